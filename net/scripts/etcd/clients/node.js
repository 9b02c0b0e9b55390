// A lock, a watch and a lease through the etcd3 package. The arguments are endpoint URLs.
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { Etcd3, EtcdLockFailedError } = require('etcd3');

async function lock(one, two, key) {
  const held = await one.lock(key).acquire();
  await assert.rejects(two.lock(key).acquire(), EtcdLockFailedError);
  await held.release();
  await (await two.lock(key).acquire()).release();
  console.log('ok: a lock excludes a second client until it is released');
}

async function watch(one, two, key) {
  const watcher = await two.watch().key(key).withPreviousKV().create();
  const found = [];
  for (const kind of ['put', 'delete']) {
    watcher.on(kind, (pair, previous) => found.push([kind, pair.value.toString(), previous?.value.toString()]));
  }
  await one.put(key).value('1');
  await one.put(key).value('2');
  await one.delete().key(key);
  while (found.length < 3) await sleep(20);
  assert.deepEqual(found, [['put', '1', undefined], ['put', '2', '1'], ['delete', '', '2']]);
  await watcher.cancel();
  console.log('ok: a watch delivers each change with its previous value');
}

async function lease(one, two, key) {
  const granted = one.lease(3);
  granted.on('lost', assert.ifError);
  await granted.put(key).value('x');
  await sleep(5000);
  assert.equal(await two.get(key).string(), 'x');
  granted.release(); // Ends the renewals without revoking the lease.
  while ((await two.get(key).string()) !== null) await sleep(200);
  console.log('ok: a lease keeps its key while it is renewed, and then expires');
}

async function main() {
  // Node also exits when a promise can never settle, which must not count as success.
  process.exitCode = 1;
  const clients = [process.argv[2], process.argv.at(-1)].map(hosts => new Etcd3({ hosts }));
  for (const test of [lock, watch, lease]) await test(...clients, `/node-${process.pid}/${test.name}`);
  process.exit(0);
}

main();
