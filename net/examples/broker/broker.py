#!/usr/bin/env python3
"""An example broker that runs beside a node, as book/src/broker.md describes. Start one for each node:

    broker.py --name n1 --data-dir .holdfast-dev/n1 --port 7900 --node http://127.0.0.1:7600

    POST /append/TOPIC/PARTITION           stores the body, one line of text, and returns its `offset`
    GET  /read/TOPIC/PARTITION?first=0     returns some `records` from that offset, or from `start` if that is higher
    POST /pause/TOPIC/PARTITION?move=N     for the target of a move: stops accepting records

Status 503 means that another broker has the partition, or that it is paused. Set HOLDFAST_TOKEN, unless the nodes
trust local callers, as those of `holdfast dev` do. To stay short, this broker listens on loopback without
authentication, has one lock, and receives one partition at a time.
"""

import argparse
import json
import logging
import os
import secrets
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from segments import Log

Json = dict[str, Any]

TIMEOUT_S = 5
RETRY_S = 0.3
# After a new registration, the partitions stay closed until the current wait has ended.
WAIT_MS = 10_000
logger = logging.getLogger("broker")


class RequestError(Exception):
    def __init__(self, status: int, message: str, code: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.code = code


def request(method: str, url: str, body: str = "", token: str = "", timeout: float = TIMEOUT_S) -> Json:
    """Returns the JSON of a successful response. No response counts as status 503."""
    parts = urlsplit(url)
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    connection = HTTPConnection(parts.netloc, timeout=timeout)
    try:
        connection.request(method, parts._replace(scheme="", netloc="").geturl(), body.encode() or None, headers)
        response = connection.getresponse()
        result: Json = json.load(response)
    except (OSError, HTTPException, ValueError) as error:
        raise RequestError(503, f"{method} {url}: {error}") from error
    finally:
        connection.close()
    if response.status >= 300:
        raise RequestError(response.status, f"{method} {url}: {result.get('message')}", result.get("code", ""))
    return result


@dataclass
class Cluster:
    #: The URLs of the nodes. The first is the local one.
    nodes: list[str]
    token: str

    def local(self, method: str, path: str, timeout: float = TIMEOUT_S) -> Json:
        return request(method, self.nodes[0] + path, "", self.token, timeout)

    def any_node(self, method: str, path: str, body: Json) -> Json:
        for node in self.nodes[:-1]:
            try:
                return request(method, node + path, json.dumps(body), self.token)
            except RequestError as error:
                if error.status != 503:
                    raise
        return request(method, self.nodes[-1] + path, json.dumps(body), self.token)


class Lease:
    def __init__(self, cluster: Cluster, name: str, registration: Json) -> None:
        self.cluster = cluster
        self.path = f"/v1/brokers/{name}"
        self.instance = secrets.token_hex(8)
        self.registration = registration | {"instance": self.instance}
        self.fence: int | None = None
        self.valid_until = 0.0

    def renew(self) -> None:
        started = time.monotonic()
        try:
            if self.fence is None:
                lease = self.cluster.any_node("PUT", self.path, self.registration)
            else:
                lease = self._post("heartbeat")
        except RequestError as error:
            if error.code == "lease_lost":
                self.fence = None
            raise
        self.fence = lease["fence"]
        self.valid_until = started + lease["serve_for_ms"] / 1000
        time.sleep(lease["heartbeat_every_ms"] / 1000)

    def holds(self, fence: int) -> bool:
        return time.monotonic() < self.valid_until and fence == self.fence

    def release(self) -> None:
        if self.fence is not None:
            self._post("release")

    def _post(self, verb: str) -> Json:
        return self.cluster.any_node("POST", f"{self.path}/{verb}", {"fence": self.fence, "instance": self.instance})


@dataclass
class Copy:
    log: Log
    #: The partition's row in the latest list.
    row: Json
    #: The lease under which that list was requested.
    fence: int
    accepts: bool = False

    def needs_list(self, fence: int) -> bool:
        """True if even an unchanged list would open this copy."""
        return self.fence != fence or not (self.accepts or self.row["moving"])


class Broker:
    def __init__(self, cluster: Cluster, lease: Lease, data_dir: Path, keep_records: int) -> None:
        self.cluster = cluster
        self.lease = lease
        self.data_dir = data_dir
        self.keep_records = keep_records
        self.lock = threading.Lock()
        self.copies: dict[str, Copy] = {}
        self.tag = ""
        self.has_failed = False

    def follow(self) -> None:
        """Waits for a change of the partitions, and acts on it. One thread runs this, so lists arrive in order."""
        fence = self.lease.fence
        if fence is None:
            time.sleep(RETRY_S)
            return
        with self.lock:
            needs_list = self.has_failed or any(copy.needs_list(fence) for copy in self.copies.values())
        wait_ms = int(RETRY_S * 1000) if needs_list else WAIT_MS
        path = f"/v1/partitions?here=true&tag={self.tag}&wait_ms={wait_ms}"
        listing = self.cluster.local("GET", path, wait_ms / 1000 + TIMEOUT_S)
        self.tag = listing["tag"]
        rows = {f"{row['topic']}/{row['partition']}": row for row in listing["partitions"] if row["here"]}
        with self.lock:
            self.copies = {name: copy for name, copy in self.copies.items() if name in rows}
            done = [attempt(self.update, name, row, fence) for name, row in rows.items()]
            arriving = {name: copy for name, copy in self.copies.items() if not copy.row["here"]["owns"]}
        done += [attempt(self.receive, name, copy) for name, copy in arriving.items()]
        self.has_failed = not all(done)

    def update(self, name: str, row: Json, fence: int) -> None:
        directory = self.data_dir / row["here"]["dir"]
        copy = self.copies.pop(name, None)
        if copy is None or copy.log.directory != directory or copy.fence != fence:
            # This creates a file. The copy stays paused, because only a later list proves that it is not moving.
            copy = Copy(Log(directory), row, fence)
        elif row["here"]["owns"] and not row["moving"]:
            copy.accepts = True
        copy.row = row
        self.copies[name] = copy

    def receive(self, name: str, copy: Copy) -> None:
        """Runs a move to this node. Every step can be repeated. Only a later list opens the copy."""
        brokers = self.cluster.local("GET", "/v1/brokers")["brokers"]
        addresses = {broker["node"]: broker["address"] for broker in brokers}
        if copy.row["node"] not in addresses:
            raise RequestError(503, f"the owner of {name} has no broker")
        source = f"http://{addresses[copy.row['node']]}"
        move = copy.row["moving"]["move"]
        catch_up(copy.log, f"{source}/read/{name}?move={move}")
        request("POST", f"{source}/pause/{name}?move={move}")
        catch_up(copy.log, f"{source}/read/{name}?move={move}")
        self.cluster.local("POST", f"/v1/partitions/{name}/complete?move={move}&length={copy.log.end}")

    def serve(self, method: str, url: str, body: str) -> Json:
        parts = urlsplit(url)
        _, verb, name = parts.path.split("/", 2)
        query = {key: int(value) for key, value in parse_qsl(parts.query)}
        with self.lock:
            copy = self.copies.get(name)
            if copy is None or not copy.row["here"]["owns"] or not self.lease.holds(copy.fence):
                raise RequestError(503, f"this broker does not serve {name}")
            # Only the move in the latest list counts. A later list without a move then proves that it has ended.
            if "move" in query and query["move"] != (copy.row["moving"] or {}).get("move"):
                raise RequestError(503, f"this broker does not know that move of {name}")
            match method, verb:
                case "POST", "append":
                    return self.append(name, copy, body)
                case "GET", "read":
                    return read(copy.log, query.get("first", 0))
                case "POST", "pause" if "move" in query:
                    copy.accepts = False
                    return {}
        raise RequestError(404, "no such route")

    def append(self, name: str, copy: Copy, record: str) -> Json:
        if "\n" in record:
            raise RequestError(400, "a record is one line")
        if not copy.accepts:
            raise RequestError(503, f"{name} is paused")
        try:
            copy.log.append(record)
            copy.log.retain_from(copy.log.end - self.keep_records)
        except OSError:
            # A later list opens the log again.
            del self.copies[name]
            raise
        return {"offset": copy.log.end - 1}


def read(log: Log, first: int) -> Json:
    if first > log.end:
        raise RequestError(409, f"the reader is at offset {first}, but this copy ends at {log.end}")
    return {"start": log.start, "end": log.end, "records": log.read(max(first, log.start))}


def catch_up(log: Log, url: str) -> None:
    """Copies at least the records that the source has now, and takes over its retention."""
    end = None
    while end is None or log.end < end:
        batch = request("GET", f"{url}&first={log.end}")
        end = batch["end"] if end is None else end
        log.retain_from(batch["start"])
        for record in batch["records"]:
            log.append(record)


class Server(ThreadingHTTPServer):
    broker: Broker


class Handler(BaseHTTPRequestHandler):
    server: Server

    def do_GET(self) -> None:
        status = 200
        try:
            length = int(self.headers.get("Content-Length", 0))
            body = self.rfile.read(length)
            if len(body) != length:
                raise ValueError("the body is incomplete")
            result = self.server.broker.serve(self.command, self.path, body.decode())
        except RequestError as error:
            status = error.status
            result = {"message": str(error)}
        except (ValueError, OSError) as error:
            status = 400 if isinstance(error, ValueError) else 500
            result = {"message": str(error)}
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(json.dumps(result).encode())

    do_POST = do_GET


def attempt(work: Callable[..., None], *arguments: object) -> bool:
    try:
        work(*arguments)
    except (RequestError, OSError) as error:
        logger.warning("will retry: %s", error)
        return False
    return True


def repeat(work: Callable[[], None]) -> None:
    try:
        while True:
            if not attempt(work):
                time.sleep(RETRY_S)
    except Exception:
        # The other threads must not keep serving from an outdated list.
        logger.exception("stopping")
        os._exit(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--name", required=True, help="the name of the local node")
    parser.add_argument("--data-dir", required=True, type=Path, help="its data directory")
    parser.add_argument("--node", required=True, action="append", help="its URL; repeat it for the other nodes")
    parser.add_argument("--port", required=True, type=int)
    parser.add_argument("--lease-ms", type=int, default=30_000)
    parser.add_argument("--keep-records", type=int, default=1000, help="retention keeps this many of each partition")
    options = parser.parse_args()
    logging.basicConfig(format="%(asctime)s %(message)s")

    cluster = Cluster(options.node, os.environ.get("HOLDFAST_TOKEN", ""))
    lease = Lease(cluster, options.name, {"address": f"127.0.0.1:{options.port}", "lease_ms": options.lease_ms})
    broker = Broker(cluster, lease, options.data_dir, options.keep_records)
    server = Server(("127.0.0.1", options.port), Handler)
    server.broker = broker
    stop_signals = {signal.SIGINT, signal.SIGTERM}
    signal.pthread_sigmask(signal.SIG_BLOCK, stop_signals)
    for work in lease.renew, broker.follow, server.serve_forever:
        threading.Thread(target=repeat, args=[work], daemon=True).start()
    signal.sigwait(stop_signals)
    # The lock is never released, so no record is accepted after the lease.
    broker.lock.acquire()
    attempt(lease.release)


if __name__ == "__main__":
    main()
