// Uses every KV call of Cloudflare's SDK, which takes its base URL and credentials from the
// environment. It leaves the key "from/sdk" in the namespace whose id is the first argument.
const assert = require('node:assert');
const { Cloudflare, toFile } = require('cloudflare');

async function all(pages) {
  const items = [];
  for await (const item of pages) items.push(item);
  return items;
}

async function main() {
  const { namespaces } = new Cloudflare({ maxRetries: 0 }).kv;
  const account = { account_id: 'any' };
  const { id } = await namespaces.create({ ...account, title: 'made by the SDK' });
  const own = { ...account, namespace_id: id };
  await assert.rejects(namespaces.create({ ...account, title: 'made by the SDK' }), /10014/);
  await namespaces.update(id, { ...account, title: 'renamed' });
  assert.strictEqual((await namespaces.get(id, account)).title, 'renamed');
  assert.ok((await all(namespaces.list({ ...account, per_page: 1 }))).some((one) => one.id === id));

  const metadata = { who: 'ann', list: [1, true] };
  await namespaces.values.update('a/../b +', { ...own, value: 'v', metadata, expiration_ttl: 600 });
  assert.deepStrictEqual(await namespaces.metadata.get('a/../b +', own),
    { who: 'ann', list: ['1', 'true'] });
  const bytes = Buffer.alloc(3 << 20, '\r\n--\xff', 'latin1');
  await namespaces.values.update('file',
    { ...own, value: await toFile(bytes), metadata: JSON.stringify(metadata) });
  const file = await namespaces.values.get('file', own);
  assert.ok(bytes.equals(Buffer.from(await file.arrayBuffer())));
  assert.deepStrictEqual(await namespaces.metadata.get('file', own), metadata);
  await namespaces.values.delete('file', own);
  await assert.rejects(namespaces.values.get('file', own), { status: 404 });

  const keys = Array.from({ length: 25 }, (_, i) => `key-${10 + i}`);
  await namespaces.bulkUpdate(id, { ...account, body: keys.map((key) => ({ key, value: '[1]' })) });
  const listed = await all(namespaces.keys.list(id, { ...account, prefix: 'key', limit: 10 }));
  assert.deepStrictEqual(listed.map((key) => key.name), keys);
  await namespaces.bulkDelete(id, { ...account, body: keys.slice(1) });
  assert.deepStrictEqual(
    await namespaces.bulkGet(id, { ...account, keys: keys.slice(0, 2), type: 'json' }),
    { values: { 'key-10': [1], 'key-11': null } });
  await namespaces.delete(id, account);

  const shared = { ...account, namespace_id: process.argv[2] };
  await namespaces.values.update('from/sdk', { ...shared, value: 'ä sdk' });
  for (const key of process.argv.slice(3)) {
    console.log(await (await namespaces.values.get(key, shared)).text());
  }
}

main();
