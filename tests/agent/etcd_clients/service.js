// A service that uses npm's etcd3 with its default settings. etcd_clients_test.py starts it, and
// describes what it does and prints.
//
// usage: service.js MODULE HOST:PORT
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');

const [modulePath, hosts] = process.argv.slice(2);
const { Etcd3, GRPCFailedPreconditionError } = require(modulePath);
const client = new Etcd3({ hosts });

async function repeat(pause, what, step) {
  for (; ; await sleep(pause)) {
    await step().catch((error) => console.log(error instanceof GRPCFailedPreconditionError
      ? `refused ${what}` : `failed ${what} ${JSON.stringify(String(error))}`));
  }
}

async function hold(key, ttl) {
  const lease = client.lease(ttl);
  const lost = new Promise((resolve) => lease.on('lost', resolve));
  lease.on('keepaliveSucceeded', () => console.log('renewed', key));
  try {
    await lease.grant();
    await lease.put(key).value('up');
  } catch (error) {
    lease.release();
    throw error;
  }
  await lost;
  console.log('lost', key);
}

async function watch() {
  const show = (revision, { key, value }) => console.log(`event ${revision} ${key} ${value}`);
  const { header, kvs } = await client.getAll().prefix('/config/').exec();
  for (const entry of kvs) show(header.revision, entry);
  const watcher = client.watch().prefix('/config/').startRevision(Number(header.revision) + 1)
    .watcher();
  const showEvent = (entry) => show(entry.mod_revision, entry);
  watcher.on('put', showEvent).on('delete', showEvent);
  watcher.on('error', (error) => {
    console.error('the watch has ended:', error);
    process.exit(1);
  });
}

for (const [key, pause] of [['/config/limit', 50], ['/unmirrored', 250]]) {
  repeat(pause, key, async () => console.log('read', key, await client.get(key).string()));
}
for (const [key, ttl] of [['/leased/long', 60], ['/leased/short', 2]]) {
  repeat(250, key, () => hold(key, ttl));
}
let writes = 0;
repeat(250, '/status', async () => {
  await client.put('/status').value(++writes);
  console.log(`wrote /status ${writes}`);
});
watch();
