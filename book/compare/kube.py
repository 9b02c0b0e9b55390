"""The client of kube.sh.

    kube.py PORT CA_FILE TOKEN SERVER_PID OBJECTS create BYTES   creates the objects, and prints the figures
    kube.py PORT CA_FILE TOKEN SERVER_PID OBJECTS restart        adds the time to ready to those on standard input
"""

import http.client
import json
import os
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor

WRITERS, READY_SECONDS_MAX = 32, 180
MAPS = "/api/v1/namespaces/judge/configmaps"
port, ca_file, token, server, objects, step, *rest = sys.argv[1:]
objects, tls = int(objects), ssl.create_default_context(cafile=ca_file)


def connect():
    return http.client.HTTPSConnection("127.0.0.1", int(port), context=tls, timeout=60)


def request(connection, method, path, body=None):
    connection.request(method, path, body, {"Authorization": f"Bearer {token}", "Content-Type": "application/json"})
    response = connection.getresponse()
    body = response.read()
    if response.status >= 300:
        raise OSError(f"{method} {path}: {response.status} {body[:200]}")
    return body


def server_cpu():
    with open(f"/proc/{server}/stat") as stat:
        return sum(map(int, stat.read().rsplit(") ", 1)[1].split()[11:13])) / os.sysconf("SC_CLK_TCK")


def write(writer):
    connection, value, latencies = connect(), os.urandom(int(rest[0]) // 2).hex(), []
    for n in range(writer, objects, WRITERS):
        began = time.monotonic()
        request(connection, "POST", MAPS, f'{{"metadata":{{"name":"o{n}"}},"data":{{"v":"{value}"}}}}'.encode())
        latencies.append((time.monotonic() - began) * 1e3)
    return latencies


def create():
    began, cpu = time.monotonic(), server_cpu()
    with ThreadPoolExecutor(WRITERS) as pool:
        latencies = sorted(it for part in pool.map(write, range(WRITERS)) for it in part)
    return {"ops": objects, "ops_per_s": objects / (time.monotonic() - began), "errors": 0,
            "p99_ms": latencies[objects * 99 // 100], "longest_gap_ms": latencies[-1],
            "client_cpu_us": (server_cpu() - cpu) * 1e6 / objects}


def restart():
    began = time.monotonic()
    while True:
        try:
            request(connection := connect(), "GET", "/readyz")
            break
        except OSError:
            if time.monotonic() - began > READY_SECONDS_MAX:
                raise
            time.sleep(0.05)
    took = time.monotonic() - began
    print(f"ready after {took:.2f} s, in which the API server used {server_cpu():.2f} s of CPU time", file=sys.stderr)
    if json.loads(request(connection, "GET", f"{MAPS}?limit=1"))["metadata"]["remainingItemCount"] != objects - 1:
        sys.exit("the API server does not list every object")
    return {**json.load(sys.stdin), "ready_s": took}


print(json.dumps(create() if step == "create" else restart()))
