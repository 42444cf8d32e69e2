// The protocol of workerd's KV binding. It is also served at /kv/NAMESPACE/KEY, for curl and for
// Miniflare.
#pragma once

#include "absl/status/status.h"
#include "wire/http_message.h"
#include "workers_kv/store.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// May take the request's body.
Task<server::HttpResponse> ServeBinding(Store& store, server::HttpRequest& request);

server::HttpResponse BindingError(const absl::Status& error);

}  // namespace holdfast::workers_kv
