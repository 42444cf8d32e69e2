// Decides which HTTP requests belong to the Workers KV interface, and which protocol they use. A
// path is split first and then decoded once. It is never normalized, so `a%2F..%2Fb` is a key.
#pragma once

#include <cstddef>
#include <optional>
#include <string_view>

#include "wire/http/http_message.h"

namespace holdfast::workers_kv {

// workerd, Cloudflare's Workers runtime, adds this header to each request of a binding. If it is
// present, the whole path is a key.
inline constexpr std::string_view kNamespaceHeader = "Holdfast-Namespace";
inline constexpr std::string_view kPlainPath = "/kv/";
inline constexpr std::string_view kRestPath = "/client/v4/";

// kWorkerd is the binding's protocol with the namespace in a header, and kPlain is the same
// protocol under kPlainPath. kRest is Cloudflare's REST API.
enum class KvProtocol { kWorkerd, kPlain, kRest };

// Returns nullopt for a request to another part of the server.
inline std::optional<KvProtocol> KvProtocolOf(const server::HttpRequest& request) {
  for (const auto& [name, value] : request.headers) {
    if (server::EqualsIgnoringCase(name, kNamespaceHeader)) return KvProtocol::kWorkerd;
  }
  if (request.raw_path.starts_with(kPlainPath)) return KvProtocol::kPlain;
  if (request.raw_path.starts_with(kRestPath)) return KvProtocol::kRest;
  return std::nullopt;
}

// workerd always sends this Host. A web page can reach a server under that name only if the user's
// own resolver points the name there.
inline bool IsFromWorkerd(const server::HttpRequest& request) {
  return request.Header("Host") == "fake-host" && KvProtocolOf(request) == KvProtocol::kWorkerd;
}

// Returns an explanatory error for a request from a workerd binding that lacks kNamespaceHeader,
// and nullopt for any other request. workerd marks such requests with CF-KV-FLPROD-405. They would
// otherwise get an error that tells the Worker nothing.
inline std::optional<server::HttpResponse> RejectWithoutNamespace(
    const server::HttpRequest& request) {
  if (request.Header("CF-KV-FLPROD-405").empty() || KvProtocolOf(request).has_value()) {
    return std::nullopt;
  }
  constexpr char kWhy[] = "add the header Holdfast-Namespace to the binding's injectRequestHeaders";
  server::HttpResponse response = server::PlainError(400, kWhy);
  response.reason = kWhy;
  return response;
}

// Removes the first segment of a path and its slash, and returns the segment.
inline std::string_view TakeSegment(std::string_view* path) {
  const std::string_view segment = path->substr(0, path->find('/'));
  path->remove_prefix(segment.size() + (segment.size() < path->size() ? 1 : 0));
  return segment;
}

}  // namespace holdfast::workers_kv
