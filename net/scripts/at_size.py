#!/usr/bin/env python3
"""Measures snapshots and restarts of a large state, with real nodes on this machine.

One node is filled and restarted. Then, while clients write random keys, it takes snapshots and sends one to a second
node, which is killed half way. The directory needs about ten times as much space as the state.
Exit status: 0 nothing was lost and the states are equal, 1 not so, 2 usage. No figure changes it.
"""
import argparse
import json
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import urlopen

MIB = 1 << 20
# What the lane does that applies entries: each holds up the next.
JOBS = ["apply", "checkpoint", "pin"]


class Node:
    def __init__(self, args, root, number):
        self.bin, self.name, self.dir = args.bin, f"n{number}", root / f"n{number}"
        self.url = f"http://127.0.0.1:{args.port + number}"
        self.flags = ["--http-addr", self.url[7:], "--peer-addr", f"127.0.0.1:{args.port + 10 + number}"]
        listed = ",".join(f"n{n}=127.0.0.1:{args.port + 10 + n}" for n in range(1, number + 1))
        self.flags += ["--initial-members", listed]
        self.process = None

    def start(self, *more):
        with open(f"{self.dir}.log", "ab") as log:
            command = [self.bin, "serve", "--name", self.name, "--data-dir", self.dir, *self.flags, *more]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def end(self, orderly=False):
        if self.process:
            self.process.terminate() if orderly else self.process.kill()
            self.process.wait()

    def get(self, path):
        try:
            with urlopen(self.url + path, timeout=10) as answer:
                return answer.read().decode()
        except OSError:
            if self.process.poll() is not None:
                sys.exit(f"{self.name} has ended: {Path(f'{self.dir}.log').read_text().splitlines()[-1]}")
            return None

    def metrics(self):
        lines = (line.rsplit(" ", 1) for line in (self.get("/metrics") or "").splitlines() if line[0] != "#")
        return {name: float(value) for name, value in lines}

    def state(self):
        said = json.loads(self.get("/v1/status?scope=local"))
        said = said["members"][0] if "members" in said else said
        return said["applied"], said["digest"]

    def memory(self):
        """MiB of the process's own memory: without files that the system caches."""
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith("RssAnon")) / 1024

    def size(self, pattern):
        """Bytes of the largest file of this name; it may go at any time."""
        try:
            return max((path.stat().st_size for path in self.dir.glob(pattern)), default=0)
        except FileNotFoundError:
            return 0

    def command(self, *words):
        return [self.bin, *map(str, words), "--endpoint", self.url]

    def run(self, *words):
        done = subprocess.run(self.command(*words), capture_output=True, text=True)
        if done.returncode:
            sys.exit(f"{' '.join(map(str, words))}: {done.stdout}{done.stderr}")
        return done.stdout


def until(what, holds, pause=0.02):
    ends = time.monotonic() + 600
    while not holds():
        if time.monotonic() > ends:
            sys.exit(f"not within ten minutes: {what}")
        time.sleep(pause)


def load(args, clients, seconds):
    keys = ["--keys", 2**32 - 1, "--value-bytes", args.value_bytes]
    return ["bench", "--protocol", "binary", *keys, "--clients", clients, "--seconds", seconds, "--json"]


def fill(args, node):
    while (applied := node.state()[0]) < args.entries:
        print(f"{applied} of {args.entries} entries", file=sys.stderr)
        node.run(*load(args, 1024, 3))


def restarts(node, ledger):
    """A write that was applied twice, or not at all, breaks the chain of swaps."""
    for orderly in (True, False):
        times = []
        for _ in range(3):
            node.run("bench", "--protocol", "binary", "--sessions", "--op", "swap", "--seconds", 1, "--acked", ledger)
            node.end(orderly)
            began = time.monotonic()
            node.start()
            until("it is ready", lambda: node.get("/readyz"), 0.002)
            times.append(time.monotonic() - began)
            node.run("bench", "--check", ledger)
            ledger.unlink()
        how = "an orderly stop" if orderly else "kill -9"
        print(f"ready after {how}, {node.state()[0]} entries: {', '.join(f'{t:.2f}' for t in sorted(times))} s")


def held(before, after):
    for job in JOBS:
        name = f'holdfast_job_seconds_bucket{{job="{job}",le="'
        counts = {key[len(name):-2]: n - before.get(key, 0) for key, n in after.items() if key.startswith(name)}
        total = counts.get("+Inf", 0)
        longest = min((float(bound) for bound, n in counts.items() if n == total), default=0)
        longer = total - counts.get("0.010000", 0)
        print(f"  {job}: {total:.0f} jobs, {longer:.0f} longer than 10 ms, none longer than {longest * 1000:g} ms")


def taken(node):
    """The most memory while snapshots are written, and between them."""
    most, first = [0, 0], node.metrics()["holdfast_snapshot_index"]

    def look():
        writes = node.size("snap/*.partial") > 0
        most[writes] = max(most[writes], node.memory())
        return all(most) and not writes and node.metrics()["holdfast_snapshot_index"] > first

    until("a snapshot is taken", look)
    print(f"taken: {node.size('snap/*.snap') / MIB:.0f} MiB; memory {most[1]:.0f} MiB, before it {most[0]:.0f}")


def sent(leader, joiner, stack):
    whole, most = leader.size("snap/*.snap"), {leader: 0, joiner: 0}
    joiner.start()
    until("it lives", lambda: joiner.get("/livez"))
    before, began = {node: node.memory() for node in most}, time.monotonic()
    join = leader.command("cluster", "join", joiner.name, "--learner", "--timeout", 600)
    stack.callback(subprocess.Popen(join, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL).kill)

    def looking(holds):
        def look():
            most.update({node: max(mib, node.memory()) for node, mib in most.items()})
            return holds()

        return look

    until("half is received", looking(lambda: joiner.size("snap/*.partial") > whole / 2), 0.005)
    joiner.end()
    joiner.start()
    until("all is received", looking(lambda: joiner.size("snap/*.snap")))
    again = joiner.metrics()["holdfast_peer_received_bytes_total"]
    until("it is installed", looking(lambda: joiner.size("store/meta.redb") > whole / 2))
    print(f"sent and installed in {time.monotonic() - began:.0f} s; killed half way, {again / MIB:.0f} MiB came after that")
    for node, role in ((leader, "sender"), (joiner, "receiver")):
        print(f"  memory of the {role}: {most[node]:.0f} MiB at most, before it {before[node]:.0f}")


def installed_alone(node):
    """Without its store a node installs its own snapshot, and no entries come in beside that."""
    whole, most = node.size("snap/*.snap"), 0
    node.end(orderly=True)
    (node.dir / "store/meta.redb").unlink()
    node.start()
    until("it lives", lambda: node.get("/livez"))

    def look():
        nonlocal most
        memory = node.memory()
        if node.size("store/meta.redb") > whole / 2:
            return True
        most = max(most, memory)

    until("it is installed again", look, 0.005)
    print(f"installed with nothing else to do: {most:.0f} MiB at most, all that the process has")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", default="target/release/holdfast")
    parser.add_argument("--dir", help="where the nodes keep their data")
    parser.add_argument("--entries", type=int, default=1_000_000)
    parser.add_argument("--value-bytes", type=int, default=1024)
    parser.add_argument("--clients", type=int, default=1, help="that write meanwhile")
    parser.add_argument("--port", type=int, default=7660, help="the next 12 ports are used")
    args = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=args.dir)))
        first, second = Node(args, root, 1), Node(args, root, 2)
        stack.callback(first.end)
        stack.callback(second.end)
        first.start("--cluster-state", "new")
        until("it is ready", lambda: first.get("/readyz"))
        fill(args, first)
        restarts(first, root / "acked")
        # The cache fills whether snapshots are taken or not.
        first.run(*load(args, args.clients, 5))
        before = first.metrics()
        writes = subprocess.Popen(first.command(*load(args, args.clients, 3600)), stdout=subprocess.PIPE)
        stack.callback(writes.kill)
        taken(first)
        sent(first, second, stack)
        writes.terminate()
        said = json.loads(writes.communicate()[0])
        print(f"meanwhile {said['ops']} writes, {said['errors']} failed, longest gap {said['longest_gap_ms']} ms")
        held(before, first.metrics())
        until("it has caught up", lambda: second.state()[0] == first.state()[0])
        equal = second.state() == first.state()
        installed_alone(second)
        until("it has caught up", lambda: second.get("/readyz") and second.state()[0] == first.state()[0])
        equal = equal and second.state() == first.state()
        print(f"the states are {'equal' if equal else 'NOT equal'}")
        return 0 if equal and not said["errors"] else 1


if __name__ == "__main__":
    sys.exit(main())
