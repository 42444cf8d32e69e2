// Tests Node's etcd3 against one member. outside_clients_test.cc starts both.
// usage: node_client.js MODULE --endpoint=URL [--cacert=FILE --cert=FILE --key=FILE]
'use strict';

const assert = require('node:assert/strict');
const { randomBytes } = require('node:crypto');
const { on, once } = require('node:events');
const { readFileSync } = require('node:fs');
const { parseArgs } = require('node:util');

const text = { type: 'string' };
const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: { endpoint: text, cacert: text, cert: text, key: text },
});
const { Etcd3 } = require(positionals[0]);

const client = new Etcd3({
  hosts: flags.endpoint,
  grpcOptions: {
    'grpc.enable_http_proxy': 0,
    // Current releases of Node do not accept an IP address as the server's name in TLS.
    ...(flags.cacert && { 'grpc.ssl_target_name_override': 'localhost' }),
  },
  credentials: flags.cacert && {
    rootCertificate: readFileSync(flags.cacert),
    certChain: readFileSync(flags.cert),
    privateKey: readFileSync(flags.key),
  },
});

const checks = {
  async manyPutsAndGetsAtOnce() {
    const keys = Array.from({ length: 300 }, (_, i) => `many/${i}`);
    await Promise.all(keys.map((key) => client.put(key).value(key).exec()));
    assert.deepEqual(await Promise.all(keys.map((key) => client.get(key).string())), keys);
    assert.equal(await client.get('missing').string(), null);
  },

  async smallAndLargeValuesAreReadAndWatched() {
    const watcher = await client.watch().key('watched').create();
    const puts = on(watcher, 'put');
    for (const value of [randomBytes(1), randomBytes(1 << 20)]) {
      await client.put('watched').value(value);
      assert.ok(value.equals(await client.get('watched').buffer()));
      const [seen] = (await puts.next()).value;
      assert.ok(value.equals(seen.value));
    }
    await watcher.cancel();
  },

  async aLeaseIsKeptAliveAndRevoked() {
    const lease = client.lease(600);
    await once(lease, 'keepaliveSucceeded');
    await lease.put('leased').value('v');
    assert.equal((await lease.keepaliveOnce()).TTL, '600');
    await lease.revoke();
    assert.equal(await client.get('leased').string(), null);
  },

  async anErrorHasItsCodeAndText() {
    await assert.rejects(
      client.get('k').revision(1e9).exec(),
      /11 OUT_OF_RANGE: etcdserver: mvcc: required revision is a future revision/,
    );
  },
};

async function main() {
  for (const [name, check] of Object.entries(checks)) {
    console.log(name);
    await check();
  }
  client.close();
  console.log('OK');
}

main();
