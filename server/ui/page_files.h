// Serves the files of the operators' page (docs/internals/web-ui.md). They hold no data, so
// everybody gets them, also with auth on (Page U2). Threads: all.
#pragma once

#include <optional>

#include "wire/http_message.h"

namespace holdfast::server {

// nullopt: the path is none of the page's.
std::optional<HttpResponse> AnswerForPage(const HttpRequest& request);

}  // namespace holdfast::server
