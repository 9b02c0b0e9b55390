"""Creates, updates and deletes ConfigMaps under a watch until SIGTERM, then checks that nothing was lost.

    kube_load.py COLLECTION_URL CA_FILE TOKEN PROGRESS_FILE

It appends a line to PROGRESS_FILE for each acknowledged write, and "!" for each failed write or watch.
"""

import itertools
import json
import signal
import ssl
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

WRITERS, LAST = 4, "last"
EVENT_OF = {"POST": "ADDED", "PUT": "MODIFIED", "DELETE": "DELETED"}


def version(item):
    return int(item["metadata"]["resourceVersion"])


def require(what, violations):
    if violations:
        sys.exit(f"not true: {what}; {len(violations)} violations, such as {list(violations)[:5]}")
    print(f"ok: {what}")


class Load:
    def __init__(self, url, ca_file, token, progress):
        self.url, self.tls = url, ssl.create_default_context(cafile=ca_file)
        self.headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        self.progress, self.stop = open(progress, "ab", buffering=0), threading.Event()
        # Both hold (event type, name, resource version). The response to a deletion has no version.
        self.acknowledged, self.events = [], []
        # For each name, the values that it may have in the end. None means that it is absent.
        self.allowed = {}
        self.watches = 0

    def open(self, method, path, body=None):
        request = urllib.request.Request(self.url + path, body and json.dumps(body).encode(), self.headers, method=method)
        return urllib.request.urlopen(request, context=self.tls, timeout=90)

    def write(self, method, name, value):
        """Returns whether the write was acknowledged."""
        self.allowed.setdefault(name, {None}).add(value)
        body = value and {"metadata": {"name": name}, "data": {"v": value}}
        try:
            response = json.load(self.open(method, "" if method == "POST" else f"/{name}", body))
        except urllib.error.HTTPError as error:
            # Each object has one writer, so a conflict or a missing object is the store's fault.
            if error.code < 500 and error.code != 429:
                raise
            print(f"{method} {name} failed: {error.read()}")
            self.progress.write(b"!")
            return False
        self.allowed[name] = {value}
        self.acknowledged.append((EVENT_OF[method], name, value and version(response)))
        self.progress.write(b"\n")
        return True

    def writer(self, number):
        for n in itertools.takewhile(lambda _: not self.stop.wait(0.02), itertools.count()):
            name = f"w{number}-{n}"
            if self.write("POST", name, "1") and self.write("PUT", name, "2") and n % 3 == 0:
                self.write("DELETE", name, None)

    def watch(self, after):
        """Resumes after the last event if the server ends the watch, as an informer does. It never lists again."""
        while True:
            self.watches += 1
            for event in map(json.loads, self.open("GET", f"?watch=1&resourceVersion={after}")):
                item = event["object"]
                if event["type"] == "ERROR":
                    if item["code"] < 500:
                        raise RuntimeError(f"the watch cannot resume: {item}")
                    self.progress.write(b"!")
                    break
                after, name = version(item), item["metadata"]["name"]
                self.events.append((event["type"], name, after))
                if name == LAST:
                    return
            time.sleep(0.1)

    def check(self):
        stored = {item["metadata"]["name"]: item for item in json.load(self.open("GET", ""))["items"]}
        values = {name: item["data"]["v"] for name, item in stored.items()}
        require("no acknowledged write is lost", [it for it in self.allowed if values.get(it) not in self.allowed[it]])
        delivered = {(kind, name, None if kind == "DELETED" else at) for kind, name, at in self.events}
        require("every acknowledged write has its event", set(self.acknowledged) - delivered)
        require("events arrive once and in order", [(a, b) for a, b in itertools.pairwise(self.events) if a[2] >= b[2]])
        newest = {name: (kind, at) for kind, name, at in self.events}
        replayed = {(name, at) for name, (kind, at) in newest.items() if kind != "DELETED"}
        require("the events add up to the final list", replayed ^ {(name, version(it)) for name, it in stored.items()})
        unknown = sum(len(values) > 1 for values in self.allowed.values())
        print(f"{len(self.acknowledged)} writes acknowledged, {unknown} of unknown outcome, {len(self.events)} events, "
              f"{len(stored)} objects, watch resumed {self.watches - 1} times")


def main():
    load = Load(*sys.argv[1:])
    signal.signal(signal.SIGTERM, lambda *_: load.stop.set())
    watcher = threading.Thread(target=load.watch, args=[version(json.load(load.open("GET", "")))], daemon=True)
    watcher.start()
    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(load.writer, range(WRITERS)))
    if not load.write("POST", LAST, "1"):
        sys.exit("the last write failed on a healthy cluster")
    watcher.join(60)
    load.check()


if __name__ == "__main__":
    main()
