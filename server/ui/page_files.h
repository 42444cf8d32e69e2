// Serves the static files of the web UI (docs/internals/web-ui.md). They contain no data, so they
// need no login even with auth enabled (Page U2). Thread-safe.
#pragma once

#include <optional>

#include "wire/http/http_message.h"

namespace holdfast::server {

// Returns the file under /ui/ that the request names, a redirect for /ui, or a 405 response unless
// the method is GET or HEAD. Returns nullopt for any other path.
std::optional<HttpResponse> ServeWebUiFile(const HttpRequest& request);

}  // namespace holdfast::server
