#!/usr/bin/env python3
"""Sends the same seeded requests to two servers of etcd's v3 API, and compares every response.

    differ.py REFERENCE CANDIDATE[,CANDIDATE...] [--seeds 0..20] [--steps 400]

Both must be disposable and have no other writers, because they are compacted. Each seed uses the next member of the
candidate. Revisions are compared by rank, so a server may leave gaps, but its revision must rise exactly when a key
changes. The exit status is 1 at the first difference.

These cases are omitted because etcd's behaviour in them is accidental: the order of ties in a sort, a sort target
without an order, a watch that starts exactly at a compacted revision, a put and a delete of one key in one transaction,
and which error is reported for a request with two.
"""

import argparse
import collections
import itertools
import queue
import random
import sys
import threading
import time

import grpc
from google.protobuf.message import Message
from wire import connect, covers, pb

PREFIX, PREFIX_END = b"\xffdiffer/", b"\xffdiffer0"
NAMES = [b"a", b"a\0", b"a\0\0", b"a\0b", b"a/", b"a/b", b"a/c", b"a0", b"ab", b"b", b"b\xff", b"c", b"\xff", b"l" * 300]
KEYS, FENCE = [PREFIX + name for name in NAMES], PREFIX + b"fence"
REVISIONS = {"revision", "create_revision", "mod_revision", "compact_revision", "start_revision", "min_mod_revision",
             "max_mod_revision", "min_create_revision", "max_create_revision"}
SORTED_BY = {1: "version", 2: "create_revision", 3: "mod_revision", 4: "value"}
BY_STATE = ("not found", "has been compacted", "future revision")
FUTURE, TIMEOUT = 1 << 40, 10


class Difference(Exception):
    pass


def same(what, reference, candidate):
    if reference != candidate:
        raise Difference(f"{what}\n  expected: {str(reference)[:1500]}\n  found:    {str(candidate)[:1500]}")


def until(what, holds, again=lambda: None):
    end = time.monotonic() + TIMEOUT
    for turn in itertools.count():
        if holds():
            return
        if time.monotonic() > end:
            raise Difference(f"timed out waiting for {what}")
        if turn % 20 == 0:
            again()
        time.sleep(0.005)


class Side:
    """One server. The sequence uses ranks: rank n is the revision of the n-th change of this run."""

    def __init__(self, endpoint):
        self.name, self.calls, self.revisions, self.ranks = endpoint, connect(endpoint), [0], {0: 0}
        self.requests, self.received = queue.Queue(), collections.defaultdict(list)
        self.stream = self.calls["Watch"](iter(self.requests.get, None))
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        try:
            for answer in self.stream:
                self.received[answer.watch_id].append(answer)
        except grpc.RpcError:
            pass

    def close(self):
        self.requests.put(None)
        self.stream.cancel()

    def note(self, revision):
        if revision > self.revisions[-1]:
            self.ranks[revision] = len(self.revisions)
            self.revisions.append(revision)

    def translated(self, request):
        copy = type(request)()
        copy.CopyFrom(request)
        self.translate(copy)
        return copy

    def translate(self, message):
        for field, value in message.ListFields():
            if field.name in REVISIONS and 0 < value < len(self.revisions):
                revision = self.revisions[value]
                if isinstance(message, pb.Range) and field.name == "revision" and value + 1 < len(self.revisions):
                    revision = (revision + self.revisions[value + 1]) // 2  # In a gap, if there is one.
                setattr(message, field.name, revision)
            elif field.message_type:
                for part in [value] if isinstance(value, Message) else value:
                    self.translate(part)

    def plain(self, message):
        found = {}
        for field, value in message.ListFields():
            if field.name in REVISIONS:
                value = self.ranks.get(value, f"revision {value}, which no change has")
            elif isinstance(value, Message):
                value = self.plain(value)
            elif field.message_type:
                value = [self.plain(part) for part in value]
            elif field.name == "keys":
                value = sorted(value)
            if field.name not in ("cluster_id", "member_id", "raft_term"):
                found[field.name] = value
        return found

    def call(self, method, request):
        request = self.translated(request)
        try:
            if method == "LeaseKeepAlive":
                (answer,) = self.calls[method](iter([request]), timeout=TIMEOUT)
            else:
                answer = self.calls[method](request, timeout=TIMEOUT)
        except grpc.RpcError as e:
            if e.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
                raise Difference(f"{self.name} does not answer {method}: {e.details()}") from None
            return {"error": (e.code().name, e.details())}
        self.note(answer.header.revision)
        return normalized(request, self.plain(answer))

    def events(self, watch):
        answers = [answer for answer in self.received[watch] if answer.events]
        for before, answer in zip([None] + answers, answers):
            if before and before.events[-1].kv.mod_revision >= answer.events[0].kv.mod_revision:
                raise Difference(f"{self.name} splits or repeats a revision in watch {watch}")
            if answer.header.revision < answer.events[-1].kv.mod_revision:
                raise Difference(f"{self.name} sends events of watch {watch} with an older revision in the header")
        return [event for answer in answers for event in answer.events]


def normalized(request, answer):
    """Removes the parts of an answer in which two correct servers may differ."""
    if isinstance(request, pb.Range) and request.sort_target:
        pairs = answer.pop("kvs", [])
        answer["order"] = [pair.get(SORTED_BY[request.sort_target]) for pair in pairs]
        answer["kvs"] = None if answer.get("more") else sorted(pairs, key=lambda pair: pair["key"])
    elif isinstance(request, pb.Txn):
        branch = request.success if answer.get("succeeded") else request.failure
        for op, outcome in zip(branch, answer.get("responses", [])):
            for kind, inner in outcome.items():
                if kind == "response_txn":
                    inner.pop("header", None)
                normalized(getattr(op, op.WhichOneof("choice")), inner)
    elif "grantedTTL" in answer:
        answer["TTL"] = 0 < answer.get("TTL", 0) <= answer["grantedTTL"]
    elif "leases" in answer:
        answer["leases"] = sorted(lease["ID"] for lease in answer["leases"] if lease["ID"] in range(7001, 7010))
    if not answer.get("leases"):
        answer.pop("leases", None)
    return answer


class Run:
    def __init__(self, endpoints, seed, seen):
        self.rng, self.seen, self.sides = random.Random(seed), seen, [Side(endpoint) for endpoint in endpoints]
        self.watches, self.last_watch, self.floor = {}, 0, 1

    def begin(self):
        for side in self.sides:
            for lease in range(7001, 7010):
                side.call("LeaseRevoke", pb.Lease(ID=lease))
            side.call("DeleteRange", pb.Delete(key=PREFIX, range_end=PREFIX_END))
            side.revisions, side.ranks = [0], {0: 0}
        self.both("Put", pb.Put(key=FENCE))
        self.both("Compact", pb.Compact(revision=1, physical=True))
        self.watch(pb.Create(key=PREFIX, range_end=PREFIX_END, prev_kv=True))

    def now(self):
        return len(self.sides[0].revisions) - 1

    def both(self, method, request):
        reference, candidate = (side.call(method, request) for side in self.sides)
        may_have_two = method == "Txn" or method == "Put" and request.ignore_value and request.lease
        if may_have_two and all(answer.get("error", ("", ""))[1].endswith(BY_STATE) for answer in (reference, candidate)):
            candidate = reference
        same(f"{method} {' '.join(str(request).split())[:1500]}", reference, candidate)
        note = reference["error"][1] if "error" in reference else {True: "held"}.get(reference.get("succeeded"), "")
        self.seen[f"{method} {note}".strip()] += 1
        return reference

    def chance(self, percent):
        return self.rng.randrange(100) < percent

    def key(self):
        return self.rng.choice(KEYS)

    def span(self):
        key, other = self.key(), self.key()
        return self.rng.choice([
            {"key": key}, {"key": key}, {"key": key, "range_end": other}, {"key": key, "range_end": b"\0"},
            {"key": min(key, other), "range_end": max(key, other)}, {"key": PREFIX, "range_end": PREFIX_END}])

    def rank(self):
        return self.rng.randint(max(1, self.floor - 2), self.now())

    def value(self):
        return self.rng.choice([b"", b"1", b"2", b"\0\xff", self.rng.randbytes(self.rng.choice([9, 9, 9, 70_000]))])

    def lease(self):
        return self.rng.randint(7001, 7004)

    def range(self):
        request = pb.Range(**self.span(), limit=self.rng.choice([0, 0, 1, 3]), keys_only=self.chance(15),
                           count_only=self.chance(10))
        if self.chance(50):
            request.revision = FUTURE if self.chance(4) else self.rank()
        if self.chance(30):
            request.sort_order = self.rng.randint(1, 2)
            request.sort_target = self.rng.randint(0, 3 if request.keys_only else 4)
        if self.chance(20):
            bound = self.rng.choice(["min_mod", "max_mod", "min_create", "max_create"])
            setattr(request, bound + "_revision", self.rank())
        return request

    def put(self):
        request = pb.Put(key=self.key(), prev_kv=self.chance(50), ignore_value=self.chance(6),
                         ignore_lease=self.chance(6))
        if not request.ignore_value or self.chance(10):
            request.value = self.value()
        if self.chance(3 if request.ignore_lease else 25):
            request.lease = self.lease()
        return request

    def delete(self):
        return pb.Delete(**(self.span() if self.chance(30) else {"key": self.key()}), prev_kv=self.chance(50))

    def compare(self):
        target = self.rng.randrange(5)
        rank = self.rng.choice([0, self.rank(), self.now()])
        field = [{"version": self.rng.randrange(4)}, {"create_revision": rank}, {"mod_revision": rank},
                 {"value": self.value()}, {"lease": self.rng.choice([0, self.lease()])}][target]
        span = self.span() if self.chance(20) else {"key": self.key()}
        return pb.Compare(result=self.rng.randrange(4), target=target, **span, **field)

    def txn(self, puts, deletes, depth=0):
        request = pb.Txn(compare=[self.compare() for _ in range(self.rng.randrange(3))])
        for branch in (request.success, request.failure):
            for kind in self.rng.choices("rrppdt", k=self.rng.randrange(4)):
                put, delete = self.put(), self.delete()
                if kind == "r":
                    branch.add(request_range=self.range())
                elif kind == "p" and put.key not in puts and not any(covers(span, put.key) for span in deletes):
                    puts.append(put.key)
                    branch.add(request_put=put)
                elif kind == "d" and not any(covers(delete, key) for key in puts):
                    deletes.append(delete)
                    branch.add(request_delete_range=delete)
                elif kind == "t" and depth < 2:
                    branch.add(request_txn=self.txn(puts, deletes, depth + 1))
        return request

    def invalid(self):
        twice, get = [pb.Op(request_put=pb.Put(key=KEYS[0]))] * 2, pb.Op(request_range=pb.Range(key=KEYS[0]))
        self.both(*self.rng.choice([
            ("Put", pb.Put()), ("Range", pb.Range()), ("DeleteRange", pb.Delete()), ("Txn", pb.Txn(failure=twice)),
            ("Txn", pb.Txn(success=[get] * 129)), ("Txn", pb.Txn(success=[get] * 128, failure=[get] * 128)),
            ("Put", pb.Put(key=KEYS[0], value=bytes(1_700_000))), ("Compact", pb.Compact(revision=FUTURE))]))

    def watch(self, request):
        self.last_watch += 1
        request.watch_id = watch = self.last_watch
        start = request.start_revision or self.now() + 1
        for side in self.sides:
            mine = side.translated(request)
            if request.start_revision > self.floor:
                mine.start_revision = side.revisions[start - 1] + 1  # As clients resume after a list.
            side.requests.put(pb.Watch(create_request=mine))
            answers = 2 if start < self.floor else 1
            until(f"{side.name} to begin watch {watch}", lambda: len(side.received[watch]) >= answers)
        same(f"the beginning of watch {watch}", *(side.plain(side.received[watch][0]) for side in self.sides))
        if start < self.floor:
            for side in self.sides:
                end = side.plain(side.received[watch][1])
                same(f"watch {watch} at {side.name}", (True, self.floor), (end.get("canceled"), end.get("compact_revision")))
            # etcd 3.5 counts a compacted watch as lagging, and withholds the stream's progress until the client cancels it.
            self.sides[0].requests.put(pb.Watch(cancel_request=pb.Cancel(watch_id=watch)))
            self.seen["Watch compacted"] += 1
        else:
            self.watches[watch] = (request, start)
            self.seen["Watch"] += 1

    def some_watch(self):
        start, span = self.rng.choice([0, self.rank(), self.rank()]), self.span()
        is_empty = span.get("range_end", b"\0") != b"\0" and span["range_end"] <= span["key"]
        if start != self.floor and not is_empty:
            filters = self.rng.choice([[], [], [0], [1]])
            self.watch(pb.Create(**span, start_revision=start, prev_kv=self.chance(60), filters=filters))

    def settle(self):
        """Checks the events of every watch against the reference's first watch, which covers all keys."""
        self.both("Put", pb.Put(key=FENCE))
        reference = self.sides[0]
        until("the fence", lambda: [e for e in reference.events(1)[-1:] if e.kv.mod_revision == reference.revisions[-1]])
        for watch, (request, start) in self.watches.items():
            due = [reference.plain(event) for event in reference.events(1)
                   if covers(request, event.kv.key) and reference.ranks[event.kv.mod_revision] >= start
                   and event.type not in request.filters]
            for event in [] if request.prev_kv else due:
                event.pop("prev_kv", None)
            for side in self.sides:
                what = f"{len(due)} events of watch {watch} at {side.name} ({' '.join(str(request).split())[:900]})"
                until(what, lambda: len(side.events(watch)) >= len(due))
                for expected, found in itertools.zip_longest(due, map(side.plain, side.events(watch))):
                    same(f"an event of watch {watch} at {side.name}", expected, found)
        for side in self.sides:
            current = lambda: any(last.header.revision == side.revisions[-1] for last in side.received[-1][-1:])
            until(f"progress at {side.name}", current, lambda: side.requests.put(pb.Watch(progress_request=pb.Empty())))
        # A watch from a past revision that has no events may still be catching up, so a compaction could cancel it.
        silent = [watch for watch, (asked, _) in self.watches.items() if asked.start_revision and not reference.events(watch)]
        for watch in [watch for watch in self.watches if watch > 1 and (self.chance(40) or watch in silent)]:
            self.seen["events"] += len(reference.events(watch))
            del self.watches[watch]
            for side in self.sides:
                side.requests.put(pb.Watch(cancel_request=pb.Cancel(watch_id=watch)))
                until(f"{side.name} to end watch {watch}", lambda: side.received[watch][-1].canceled)

    def compact(self):
        self.settle()
        rank = self.rank()
        if "error" not in self.both("Compact", pb.Compact(revision=rank, physical=True)):
            self.floor = rank

    def step(self):
        weights, steps = zip(
            (26, lambda: self.both("Put", self.put())),
            (22, lambda: self.both("Range", self.range())),
            (7, lambda: self.both("DeleteRange", self.delete())),
            (22, lambda: self.both("Txn", self.txn([], []))),
            (5, lambda: self.both("LeaseGrant", pb.Grant(ID=self.lease(), TTL=600))),
            (2, lambda: self.both("LeaseRevoke", pb.Lease(ID=self.lease()))),
            (2, lambda: self.both("LeaseKeepAlive", pb.Lease(ID=self.lease()))),
            (3, lambda: self.both("LeaseTimeToLive", pb.Lease(ID=self.lease(), keys=True))),
            (1, lambda: self.both("LeaseLeases", pb.Empty())),
            (5, self.some_watch), (2, self.compact), (1, self.invalid))
        self.rng.choices(steps, weights)[0]()

    def expire(self):
        """The keys of a lease expire in one revision, and not early."""
        began = time.monotonic()
        self.both("LeaseGrant", pb.Grant(ID=7009, TTL=3))
        for key in reversed(KEYS[:3]):
            self.both("Put", pb.Put(key=key, lease=7009))
        for side in self.sides:
            gone = lambda: [event for event in side.events(1) if event.kv.mod_revision > side.revisions[-1]]
            until(f"a lease to end at {side.name}", gone)
            same(f"a lease at {side.name} does not expire early", True, time.monotonic() - began >= 3)
            side.note(gone()[0].kv.mod_revision)
        self.settle()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("reference")
    parser.add_argument("candidates", type=lambda urls: urls.split(","))
    parser.add_argument("--seeds", default="0..5", help="A..B, without B")
    parser.add_argument("--steps", type=int, default=400)
    args, seen = parser.parse_args(), collections.Counter()
    seeds = range(*map(int, args.seeds.split("..")))
    if not seeds:
        parser.error("--seeds is an empty range")
    for seed in seeds:
        run, step = Run([args.reference, args.candidates[seed % len(args.candidates)]], seed, seen), -1
        try:
            run.begin()
            for step in range(args.steps):
                run.step()
            run.expire() if seed == seeds[-1] else run.settle()
        except Difference as e:
            print(f"seed {seed}, step {step} (revisions are ranks): {e}")
            return 1
        finally:
            for side in run.sides:
                side.close()
    for what, count in sorted(seen.items()):
        print(f"{count:7} {what}")
    print(f"no difference in {len(seeds)} seeds of {args.steps} steps")
    return 0


if __name__ == "__main__":
    sys.exit(main())
