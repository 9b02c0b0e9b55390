"""A lock, a watch and a lease through the aetcd package. The arguments are endpoint URLs."""

import asyncio
import os
import sys
from urllib.parse import urlsplit

import aetcd


async def lock(one, two, key):
    first, second = one.lock(key), two.lock(key)
    assert await first.acquire()
    waiter = asyncio.create_task(second.acquire(timeout=None))
    await asyncio.sleep(1)
    assert not waiter.done(), waiter
    assert await first.release()
    assert await waiter
    assert await second.release()
    print("ok: a lock excludes a second client until it is released")


async def watch(one, two, key):
    watcher = await two.watch(key, prev_kv=True)
    await one.put(key, b"1")
    await one.put(key, b"2")
    await one.delete(key)
    stream = aiter(watcher)
    events = [await anext(stream) for _ in range(3)]
    found = [(event.kind, event.kv.value, event.prev_kv.value if event.prev_kv else b"") for event in events]
    assert found == [("PUT", b"1", b""), ("PUT", b"2", b"1"), ("DELETE", b"", b"2")], found
    await watcher.cancel()
    print("ok: a watch delivers each change with its previous value")


async def lease(one, two, key):
    granted = await one.lease(3)
    await one.put(key, b"x", lease=granted)
    for _ in range(10):
        await asyncio.sleep(0.5)
        await granted.refresh()
    assert (await two.get(key)).lease == granted.id
    while await two.get(key):
        await asyncio.sleep(0.2)
    assert (await two.get_lease_info(granted.id)).TTL == -1
    print("ok: a lease keeps its key while it is renewed, and then expires")


async def main():
    first, last = urlsplit(sys.argv[1]), urlsplit(sys.argv[-1])
    async with aetcd.Client(first.hostname, first.port) as one, aetcd.Client(last.hostname, last.port) as two:
        for test in (lock, watch, lease):
            await test(one, two, f"/python-{os.getpid()}/{test.__name__}".encode())


asyncio.run(main())
