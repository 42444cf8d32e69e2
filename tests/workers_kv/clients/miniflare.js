// Runs worker.js in Miniflare, with its namespace at the URL in the first argument.
const { readFileSync } = require('node:fs');
const { Miniflare, convertV4MiniflareOptions } = require('miniflare');

async function main() {
  const miniflare = new Miniflare(convertV4MiniflareOptions({
    modules: true,
    script: readFileSync(`${__dirname}/worker.js`, 'utf8'),
    compatibilityDate: '2026-01-01',
    compatibilityFlags: ['nodejs_compat'],
    cf: false,
    kvNamespaces: { KV: { id: 'unused', remoteProxyConnectionString: new URL(process.argv[2]) } },
  }));
  console.log(await (await miniflare.dispatchFetch('http://localhost/')).text());
  await miniflare.dispose();
}

main();
