// Serves the static files of the web UI (docs/internals/web-ui.md). They contain no data, so they
// need no login even with auth enabled (Page U2). Thread-safe.
#pragma once

#include <optional>

#include "wire/http_message.h"

namespace holdfast::server {

// Returns nullopt if the request's path does not belong to the web UI.
std::optional<HttpResponse> ServeWebUiFile(const HttpRequest& request);

}  // namespace holdfast::server
