#!/usr/bin/env python3
"""Measures the cases of validation.toml on three real nodes, and prints their quartiles in ms.

Each node has its own network namespace, and this script delays the packets between them. It needs Python 3.11 and iproute2:

    sudo chrt 5 unshare --net --pid --fork --kill-child --mount-proc sim/experiments/validate.py target/release/holdfast
"""
import contextlib, ctypes, fcntl, heapq, http.client, os, pathlib, queue, random, select, signal, statistics, struct
import subprocess, sys, tempfile, threading, time, tomllib

if os.getpid() != 1 or len(sys.argv) != 2:
    sys.exit(__doc__)
HOLDFAST = sys.argv[1]
REGIONS = tomllib.loads(pathlib.Path(__file__).with_name("validation.toml").read_text())["regions"]
ADDRESSES = {"a": "10.9.0.1", "b": "10.9.0.2", "c": "10.9.0.3"}
CLONE_NEWNET, TUNSETIFF, IFF_TUN_NO_PI = 0x40000000, 0x400454CA, 0x1001
libc, namespaces, devices, nodes, elected = ctypes.CDLL(None), {}, {}, {}, queue.SimpleQueue()


def route():
    flying = []
    while True:
        ready = select.select(list(devices.values()), [], [], max(0, flying[0][0] - time.monotonic()) if flying else 1)[0]
        for sender in (name for name in devices if devices[name] in ready):
            packet = os.read(devices[sender], 65536)
            for receiver in (name for name in devices if ADDRESSES[name] == ".".join(map(str, packet[16:20]))):
                delay = REGIONS[min(sender, receiver)][max(sender, receiver)] / 2000
                heapq.heappush(flying, (time.monotonic() + delay, devices[receiver], packet))
        while flying and flying[0][0] <= time.monotonic():
            os.write(*heapq.heappop(flying)[1:])


def enter(name):
    assert libc.setns(namespaces[name], CLONE_NEWNET) == 0


def watch(log):
    for line in log:
        if b"this node is leader" in line and b"group" not in line:
            elected.put(time.monotonic())


def start(name, folder):
    enter(name)
    members = ",".join(f"{it}={address}:7700" for it, address in ADDRESSES.items())
    flags = f"--name {name} --http-addr {ADDRESSES[name]}:7600 --insecure-peers --insecure-plaintext --insecure-loopback --cluster-state new --initial-members {members}"
    nodes[name] = subprocess.Popen([HOLDFAST, "serve", "--data-dir", f"{folder}/{name}", *flags.split()], stderr=subprocess.PIPE)
    threading.Thread(target=watch, args=[nodes[name].stderr], daemon=True).start()


@contextlib.contextmanager
def cluster():
    """A new cluster that `a` leads. Its member ids are random, and decide who campaigns first after a kill."""
    with tempfile.TemporaryDirectory() as folder:
        for name in ADDRESSES:
            start(name, folder)
        time.sleep(1.5)
        enter("a")
        subprocess.run([HOLDFAST, "cluster", "transfer", "a", "--endpoint", "http://10.9.0.1:7600"], check=True, stdout=subprocess.DEVNULL)
        time.sleep(0.7 + random.random() / 20)
        yield
        for node in nodes.values():
            node.kill()
            node.wait()


def latencies(name, *request):
    enter(name)
    connection = http.client.HTTPConnection(ADDRESSES[name], 7600)
    for _ in range(60):
        began = time.monotonic()
        connection.request(*request)
        response = connection.getresponse()
        body = response.read()
        assert response.status == 200, body
        yield time.monotonic() - began
        time.sleep(max(0, began + 0.13 - time.monotonic()))


def failover(how):
    with cluster():
        began = time.monotonic()
        nodes["a"].send_signal(how)
        while (at := elected.get(timeout=10)) < began:
            pass
    return at - began


def report(label, times):
    print(f"{label:22}", *(f"{1000 * it:6.1f}" for it in statistics.quantiles(times)), flush=True)


for name, address in ADDRESSES.items():
    assert libc.unshare(CLONE_NEWNET) == 0
    namespaces[name], devices[name] = os.open("/proc/self/ns/net", os.O_RDONLY), os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(devices[name], TUNSETIFF, struct.pack("16sH", b"wan", IFF_TUN_NO_PI))
    subprocess.run(f"ip link set lo up && ip address add {address}/24 dev wan && ip link set wan up", shell=True, check=True)
if os.fork() == 0:
    route()
with cluster():
    for name in ADDRESSES:
        report(f"write, at={name}", latencies(name, "PUT", "/v1/kv/k", b"." * 256))
        report(f"read, at={name}", latencies(name, "GET", "/v1/kv/k?level=linearizable"))
for kind, how in ("kill", signal.SIGKILL), ("pause", signal.SIGSTOP):
    report(f"failover, kind={kind}", (failover(how) for _ in range(60)))
