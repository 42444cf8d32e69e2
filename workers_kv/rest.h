// Implements Cloudflare's REST API for Workers KV, which wrangler and the SDKs use. Its reads are
// linearizable. The account in the path is ignored.
#pragma once

#include "absl/status/status.h"
#include "wire/http/http_message.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// Handles one request. It may move the body out of `request`. `store` makes the etcd calls for this
// request, and Store::Init must have succeeded. Errors are returned as responses.
Task<server::HttpResponse> ServeRest(Store& store, server::HttpRequest& request);

// Converts an error of errors.h into a response of the REST API.
server::HttpResponse RestError(const absl::Status& error);

}  // namespace holdfast::workers_kv
