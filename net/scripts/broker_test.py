#!/usr/bin/env python3
"""Runs the example broker in Python beside three real nodes, under a continuous load.

After a drain, a rebalance, crashes, an aborted move and a restore, it checks that:

- every acknowledged record that retention has not removed is served, and no offset was acknowledged twice;
- every old copy has gone to the trash;
- no alarm remains, and `holdfast partition repair` asks nothing.

It uses nine ports. After a failure it exits with 1, and keeps the directories and the logs.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")
Json = dict[str, Any]

BROKER = Path(__file__).parent.parent / "examples/broker/broker.py"
NAMES = ["n1", "n2", "n3"]
PARTITIONS = range(6)
KEEP_RECORDS = 25
PATIENCE_S = 180


class NotYetError(Exception):
    """A condition that is expected to hold soon does not hold yet."""


def expect(condition: object, complaint: object) -> None:
    if not condition:
        raise NotYetError(complaint)


def eventually(attempt: Callable[[], T]) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        with suppress(NotYetError):
            return attempt()
        time.sleep(0.2)
    return attempt()


def call(port: int, method: str, path: str, body: str = "") -> Json:
    connection = HTTPConnection("127.0.0.1", port, timeout=15)
    try:
        connection.request(method, path, body or None)
        response = connection.getresponse()
        result: Json = json.load(response)
    except (OSError, HTTPException, ValueError) as error:
        raise NotYetError(f"{method} {path} at port {port}: {error}") from error
    finally:
        connection.close()
    expect(response.status < 300, f"{method} {path} at port {port}: {response.status} {result}")
    return result


class Cluster:
    """Three nodes with their brokers."""

    def __init__(self, binary: Path, directory: Path, port_base: int) -> None:
        self.binary = binary
        self.directory = directory
        self.node_ports = {name: port_base + number for number, name in enumerate(NAMES)}
        self.broker_ports = {name: port + 3 for name, port in self.node_ports.items()}
        self.members = ",".join(f"{name}=127.0.0.1:{port + 6}" for name, port in self.node_ports.items())
        self.urls = {name: f"http://127.0.0.1:{port}" for name, port in self.node_ports.items()}
        self.environment = {key: value for key, value in os.environ.items() if not key.startswith("HOLDFAST_")}
        self.environment |= {"HOME": str(directory), "XDG_CONFIG_HOME": str(directory)}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, process: str, command: list[str]) -> None:
        with (self.directory / f"{process}.log").open("ab") as log:
            self.processes[process] = subprocess.Popen(command, stdout=log, stderr=log, env=self.environment)

    def identity(self, name: str) -> list[str]:
        return [f"--name={name}", f"--data-dir={self.directory / name}"]

    def start_node(self, name: str, *more: str) -> None:
        addresses = [f"--http-addr=127.0.0.1:{self.node_ports[name]}", f"--initial-members={self.members}"]
        settings = ["--election-min-ms=1000", "--segment-bytes=2097152", "--insecure-loopback"]
        self.start(name, [str(self.binary), "serve", *self.identity(name), *addresses, *settings, *more])

    def start_broker(self, name: str) -> None:
        nodes = [f"--node={self.urls[node]}" for node in sorted(NAMES, key=lambda node: node != name)]
        settings = [f"--port={self.broker_ports[name]}", "--lease-ms=5000", f"--keep-records={KEEP_RECORDS}"]
        self.start(f"broker-{name}", [sys.executable, "-B", str(BROKER), *self.identity(name), *nodes, *settings])

    def stop(self, process: str, how: signal.Signals = signal.SIGKILL) -> None:
        child = self.processes[process]
        assert child.poll() is None, f"{process} has exited with {child.returncode}"
        child.send_signal(how)
        status = child.wait(PATIENCE_S)
        del self.processes[process]
        assert how == signal.SIGKILL or status == 0, f"{process} has exited with {status}"

    def run(self, *arguments: str) -> str:
        """Runs a command, and returns its output. Only exit status 3, for a timeout, is worth a retry."""
        environment = self.environment | {"HOLDFAST_ENDPOINT": ",".join(self.urls.values())}
        command = [str(self.binary), *arguments]
        result = subprocess.run(command, capture_output=True, text=True, env=environment, check=False)
        report = f"holdfast {' '.join(arguments)}: exit status {result.returncode}\n{result.stdout}{result.stderr}"
        expect(result.returncode != 3, report)
        assert result.returncode == 0, report
        return result.stdout

    def must(self, line: str) -> str:
        """Runs a command whose words contain no spaces, until it does not time out."""
        return eventually(lambda: self.run(*line.split()))

    def rows(self, name: str) -> list[Json]:
        """The partitions that a node owns or receives."""
        rows: list[Json] = call(self.node_ports[name], "GET", "/v1/partitions?here=true")["partitions"]
        return rows

    def copy_of(self, name: str, partition: int) -> Path:
        copies = [row["here"] for row in self.rows(name) if row["partition"] == partition and row["here"]]
        expect(copies, f"{name} has no copy of partition {partition}")
        return self.directory / name / str(copies[0]["dir"])

    def read(self, name: str, partition: int, first: int) -> Json:
        return call(self.broker_ports[name], "GET", f"/read/orders/{partition}?first={first}")

    def expect_step(self, action: str) -> None:
        step = call(self.node_ports["n1"], "GET", "/v1/next-step")
        expect(step["action"] == action, step)


class Producer:
    """Appends unique records to each partition in turn, and remembers the acknowledged ones."""

    def __init__(self, cluster: Cluster) -> None:
        self.ports = {partition: list(cluster.broker_ports.values()) for partition in PARTITIONS}
        self.acknowledged: dict[int, list[tuple[int, str]]] = {partition: [] for partition in PARTITIONS}
        #: Holding it pauses the producer.
        self.lock = threading.Lock()
        threading.Thread(target=self.produce, daemon=True).start()

    def produce(self) -> None:
        for number in range(sys.maxsize):
            time.sleep(0.02)
            partition = number % len(PARTITIONS)
            ports = self.ports[partition]
            record = f"record {number}"
            with self.lock:
                try:
                    offset = call(ports[0], "POST", f"/append/orders/{partition}", record)["offset"]
                except NotYetError:
                    ports.append(ports.pop(0))
                else:
                    self.acknowledged[partition].append((offset, record))

    def wait_for(self, count: int) -> None:
        """Waits until every partition has acknowledged this many more records."""
        goals = {partition: len(records) + count for partition, records in self.acknowledged.items()}

        def check() -> None:
            behind = [partition for partition, goal in goals.items() if len(self.acknowledged[partition]) < goal]
            expect(not behind, f"the partitions {behind} accept no records")

        eventually(check)


def check_records(cluster: Cluster, owner: str, partition: int, acknowledged: list[tuple[int, str]]) -> None:
    batch = cluster.read(owner, partition, 0)
    start = batch["start"]
    records = batch["records"]
    while start + len(records) < batch["end"]:
        records += cluster.read(owner, partition, start + len(records))["records"]
    offsets = [offset for offset, _ in acknowledged]
    assert offsets == sorted(set(offsets)), f"partition {partition} has reused an offset: {offsets}"
    assert start == 0 or len(records) >= KEEP_RECORDS, f"partition {partition} retains only {records}"
    served = dict(enumerate(records, start))
    lost = [(offset, record) for offset, record in acknowledged if offset >= start and served.get(offset) != record]
    assert not lost, f"{owner} does not serve these records of partition {partition}: {lost}"


def check_copies(cluster: Cluster) -> dict[int, str]:
    """Expects that no partition moves, and that only its owner has a copy outside the trash. Returns the owners."""
    owners: dict[int, str] = {}
    for name in NAMES:
        rows = cluster.rows(name)
        expect(all(row["here"] and not row["moving"] for row in rows), rows)
        live = {cluster.directory / name / row["here"]["dir"] for row in rows}
        old = set((cluster.directory / name / "data/topics").iterdir()) - live
        expect(not old, f"these old copies remain: {old}")
        owners |= {row["partition"]: name for row in rows}
    expect(set(owners) == set(PARTITIONS), owners)
    return owners


def check(cluster: Cluster, producer: Producer) -> None:
    producer.wait_for(3)
    owners = eventually(lambda: check_copies(cluster))

    def check_all_records() -> None:
        with producer.lock:
            for partition, owner in owners.items():
                check_records(cluster, owner, partition, producer.acknowledged[partition])

    eventually(check_all_records)
    eventually(lambda: cluster.expect_step("none"))
    cluster.must(f"health --strict --wait --timeout {PATIENCE_S}")
    plan = json.loads(cluster.must("partition repair --dry-run --json"))
    assert not plan["partitions"] and not plan["topics"], plan


def bootstrap(cluster: Cluster, producer: Producer) -> None:
    for name in NAMES:
        cluster.start_node(name, "--cluster-state=new")
        cluster.start_broker(name)
    cluster.must(f"health --wait --timeout {PATIENCE_S}")
    cluster.must(f"topic create orders --partitions {len(PARTITIONS)} --timeout {PATIENCE_S}")
    producer.wait_for(12)
    cluster.must("node rebalance --yes")


def drain(cluster: Cluster, _: Producer) -> None:
    assert eventually(lambda: cluster.rows("n2")), "n2 has nothing to drain"
    cluster.must("node drain n2 --yes")
    assert not eventually(lambda: cluster.rows("n2"))


def rebalance(cluster: Cluster, _: Producer) -> None:
    cluster.must("node resume n2")
    cluster.must("node rebalance --yes")
    assert eventually(lambda: cluster.rows("n2")), "n2 has received no partition"


def stall_move(cluster: Cluster) -> tuple[int, Path]:
    """Moves a partition from n1 to n2 until its source is paused, and leaves the node n1 killed.

    The move cannot complete without that node. Returns the partition and the target's directory.
    """
    row = eventually(lambda: cluster.rows("n1"))[0]
    partition: int = row["partition"]
    cluster.stop("broker-n2")
    port = cluster.node_ports["n1"]

    def start_move() -> int:
        call(port, "POST", f"/v1/partitions/orders/{partition}/move?to=n2&timeout_ms=300")
        moves: list[int] = [row["moving"]["move"] for row in cluster.rows("n1") if row["moving"]]
        expect(moves, "the move has not started")
        return moves[0]

    move = eventually(start_move)
    target = eventually(lambda: cluster.copy_of("n2", partition))
    eventually(lambda: call(cluster.broker_ports["n1"], "GET", f"/read/orders/{partition}?move={move}"))
    cluster.stop("n1")
    log = cluster.directory / "broker-n2.log"
    cluster.start_broker("n2")
    eventually(lambda: expect(f"/complete?move={move}&" in log.read_text(), "the target has not tried to complete"))
    return partition, target


def crashes_during_a_move(cluster: Cluster, _: Producer) -> None:
    partition, _target = stall_move(cluster)
    for name in "n1", "n2":
        cluster.stop(f"broker-{name}")
        cluster.start_broker(name)
    cluster.start_node("n1")
    eventually(lambda: cluster.read("n2", partition, 0))


def abort_and_retention(cluster: Cluster, _: Producer) -> None:
    """The target of an aborted move is down until the owner's retention has removed all records of its copy."""
    partition, target = stall_move(cluster)
    cluster.must(f"partition abort orders/{partition}")
    cluster.stop("n2")
    last = max(int(segment.stem) for segment in target.glob("*.log"))
    cluster.start_node("n1")
    eventually(lambda: expect(cluster.read("n1", partition, 0)["start"] > last, "retention has not passed the copy"))
    cluster.start_node("n2")


def restore(cluster: Cluster, producer: Producer) -> None:
    """A partition moves after the backup. The brokers keep running."""
    image = str(cluster.directory / "image")
    eventually(lambda: cluster.run("export", image))
    partition = eventually(lambda: cluster.rows("n2"))[0]["partition"]
    cluster.must(f"partition move orders/{partition} --to n3")
    producer.wait_for(12)
    with producer.lock:
        for name in NAMES:
            cluster.stop(name, signal.SIGTERM)
        for name in NAMES:
            cluster.run("restore", image, *cluster.identity(name), f"--members={','.join(NAMES)}")
        for name in NAMES:
            cluster.start_node(name)
        eventually(lambda: cluster.expect_step("repair"))
        cluster.must("partition repair --yes")
        eventually(lambda: cluster.read("n3", partition, 0))


def run(cluster: Cluster) -> None:
    producer = Producer(cluster)
    for phase in bootstrap, drain, rebalance, crashes_during_a_move, abort_and_retention, restore:
        started = time.monotonic()
        phase(cluster, producer)
        check(cluster, producer)
        print(f"{phase.__name__}: {time.monotonic() - started:.0f} s", flush=True)
    for name in NAMES:
        cluster.stop(f"broker-{name}", signal.SIGTERM)
    trashed = sum(entry.is_dir() for entry in cluster.directory.glob("n?/data/trash/*"))
    # Two partitions leave n2 and two return. Each later phase leaves one old copy.
    assert trashed >= 7, f"only {trashed} old copies are in the trash"
    records = sum(map(len, producer.acknowledged.values()))
    print(f"passed: {records} acknowledged records, {trashed} old copies in the trash")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bin", type=Path, default=Path("target/debug/holdfast"))
    parser.add_argument("--port-base", type=int, default=7910)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cluster = Cluster(options.bin.resolve(), Path(tempfile.mkdtemp(prefix="holdfast-broker-")), options.port_base)
    try:
        run(cluster)
    except BaseException:
        print(f"the directories and the logs are in {cluster.directory}", file=sys.stderr)
        raise
    finally:
        for child in cluster.processes.values():
            child.kill()
            child.wait()
    shutil.rmtree(cluster.directory)


if __name__ == "__main__":
    main()
