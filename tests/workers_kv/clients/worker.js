// A Worker that uses every operation of its KV binding. It runs under `workerd test` and Miniflare.
import assert from 'node:assert';

const KEYS = ['a/../b', 'a%2F..%2Fb', 'a+b', 'a b', 'metrics', 'bulk/get', 'ä🤓'];

async function check(kv) {
  const metadata = { who: 'ann', smile: '🤓', list: [1, true] };
  for (const key of KEYS) await kv.put(key, `value of ${key}`, { metadata, expirationTtl: 3600 });
  for (const key of KEYS) {
    const found = await kv.getWithMetadata(key, { cacheTtl: 30 });
    assert.deepStrictEqual([found.value, found.metadata], [`value of ${key}`, metadata]);
    assert.match(found.cacheStatus, /^(HIT|MISS|STALE)$/);
  }
  assert.strictEqual(await kv.get('none'), null);

  const listed = [];
  let page = { list_complete: false };
  while (!page.list_complete) {
    page = await kv.list({ prefix: 'a', limit: 3, cursor: page.cursor });
    listed.push(...page.keys);
  }
  assert.deepStrictEqual(listed.map((key) => key.name), ['a b', 'a%2F..%2Fb', 'a+b', 'a/../b']);
  assert.deepStrictEqual(listed[0].metadata, metadata);
  assert.ok(Math.abs(listed[0].expiration - Date.now() / 1000 - 3600) < 600);

  await kv.put('json', '{"a":1}', { metadata: 'text', expiration: 2000000000 });
  assert.deepStrictEqual((await kv.list({ prefix: 'json' })).keys,
    [{ name: 'json', expiration: 2000000000, metadata: 'text' }]);
  assert.deepStrictEqual([...await kv.get(['json', 'none'], 'json')],
    [['json', { a: 1 }], ['none', null]]);
  const both = (await kv.getWithMetadata(['a+b'])).get('a+b');
  assert.deepStrictEqual([both.value, both.metadata], ['value of a+b', metadata]);

  // A stream of unknown length is sent in chunks.
  const piece = Uint8Array.from({ length: 1 << 20 }, (_, i) => i % 251);
  let pieces = 25;
  await kv.put('large', new ReadableStream({
    pull: (stream) => (pieces-- > 0 ? stream.enqueue(piece.slice()) : stream.close()),
  }));
  const large = new Uint8Array(await kv.get('large', 'arrayBuffer'));
  assert.ok(large.length === 25 << 20 && large.every((byte, i) => byte === piece[i % (1 << 20)]));
  await kv.delete('large');
  await kv.delete('large');
  assert.strictEqual(await kv.get('large'), null);

  await assert.rejects(kv.put('k', 'v', { expirationTtl: 5 }), /KV PUT failed: 400/);
  await assert.rejects(kv.put('k', 'v', { metadata: 'm'.repeat(1024) }), /413/);
  await assert.rejects(kv.list({ cursor: 'foreign' }), /400/);
}

export default {
  async test(controller, env) {
    await check(env.KV);
    await assert.rejects(env.KV.put('k', 'v', { expirationTtl: 5 }), /must be at least 60/);
    await assert.rejects(env.MISSPELLED.get('k'), /namespace not found/);
  },
  async fetch(request, env) {
    return check(env.KV).then(() => new Response('ok'), (error) => new Response(error.stack));
  },
};
