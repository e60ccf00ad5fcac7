// What programs in Node.js do with etcd, against the servers at HOST:PORT: session.js HOST:PORT...
'use strict';
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { Etcd3 } = require('etcd3');

const hosts = process.argv.slice(2);

async function main() {
  const client = new Etcd3({ hosts });

  // Keys.
  await client.put('fruit/apple').value('green');
  await client.put('fruit/pear').value('yellow');
  assert.equal(await client.get('fruit/apple').string(), 'green');
  assert.equal(await client.get('nothing').string(), null);
  assert.deepEqual(await client.getAll().prefix('fruit/').sort('Key', 'Descend').keys(), ['fruit/pear', 'fruit/apple']);
  assert.equal(await client.getAll().prefix('fruit/').count(), 2);
  assert.equal((await client.delete().key('fruit/pear')).deleted, '1');

  // A transaction.
  const answer = await client
    .if('fruit/apple', 'Value', '==', 'green')
    .and('fruit/pear', 'Version', '==', 0)
    .then(client.put('fruit/pear').value('ripe'), client.get('fruit/apple'))
    .else(client.delete().key('fruit/apple'))
    .commit();
  assert.equal(answer.succeeded, true);
  assert.equal(answer.responses[1].response_range.kvs[0].value.toString(), 'green');

  // Software transactional memory.
  await client.put('count').value(1);
  const add = () => client.stm().transact(async tx => tx.put('count').value((await tx.get('count').number()) + 1));
  await Promise.all([add(), add(), add()]);
  assert.equal(await client.get('count').number(), 4);

  // A watch.
  const watcher = await client.watch().prefix('fruit/').create();
  const put = once(watcher, 'put');
  const deleted = once(watcher, 'delete');
  await client.put('fruit/fig').value('1');
  assert.equal((await put)[0].value.toString(), '1');
  await client.delete().key('fruit/fig');
  assert.equal((await deleted)[0].key.toString(), 'fruit/fig');
  await watcher.cancel();

  // A lease, whose end deletes the key.
  const lease = client.lease(600);
  await lease.put('leased').value('x');
  assert.equal((await lease.keepaliveOnce()).TTL, '600');
  await lease.revoke();
  assert.equal(await client.get('leased').exists(), false);

  // A lock.
  const lock = await client.lock('door').ttl(600).acquire();
  await assert.rejects(client.lock('door').ttl(600).acquire());
  await lock.release();
  await client.lock('door').ttl(600).do(async () => {});

  // An election.
  const campaign = client.election('office', 600).campaign('ann');
  await once(campaign, 'elected');
  assert.equal(await client.election('office').leader(), 'ann');
  await campaign.resign();

  client.close();
}

// The package may leave a timer behind when a lease is revoked while it is renewed.
main().then(
  () => process.exit(0),
  err => {
    console.error(err);
    process.exit(1);
  },
);
