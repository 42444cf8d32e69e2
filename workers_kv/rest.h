// Cloudflare's REST API for Workers KV, which wrangler and the SDKs use. Its reads are
// linearizable. The account in the path is ignored.
#pragma once

#include "absl/status/status.h"
#include "wire/http_message.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// May take the request's body.
Task<server::HttpResponse> ServeRest(Store& store, server::HttpRequest& request);

server::HttpResponse RestError(const absl::Status& error);

}  // namespace holdfast::workers_kv
