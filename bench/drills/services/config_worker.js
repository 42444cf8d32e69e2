// The Worker of the drill june-12. It is written for Workers KV and knows nothing of Holdfast.

/**
 * @typedef {{value: ?string, cacheStatus: ?string}} Found
 * @typedef {{getWithMetadata: (key: string) => Promise<Found>}} Namespace
 */

export default {
  /**
   * @param {Request} request
   * @param {{CONFIG: Namespace}} env
   * @returns {Promise<Response>}
   */
  async fetch(request, env) {
    const key = new URL(request.url).pathname.slice(1);
    const { value, cacheStatus } = await env.CONFIG.getWithMetadata(key);
    return new Response(`${value} ${cacheStatus}`);
  },
};
