// Implements the HTTP protocol of the KV binding in workerd, Cloudflare's Workers runtime. The
// protocol is also served at /kv/NAMESPACE/KEY, for curl and for Miniflare.
#pragma once

#include "absl/status/status.h"
#include "wire/http/http_message.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// Handles one request. It may move the body out of `request`. `store` makes the etcd calls for this
// request, and Store::Init must have succeeded. Errors are returned as responses.
Task<server::HttpResponse> ServeBinding(Store& store, server::HttpRequest& request);

// Converts an error of errors.h into a response of this protocol.
server::HttpResponse BindingError(const absl::Status& error);

}  // namespace holdfast::workers_kv
