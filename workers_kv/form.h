// Parses the multipart/form-data body (RFC 7578) in which Cloudflare's clients send a value with
// its metadata.
#pragma once

#include <string_view>

#include "absl/status/status.h"
#include "workers_kv/input.h"

namespace holdfast::workers_kv {

bool IsForm(std::string_view content_type);

// Sets the value and the metadata of `pair`. The metadata is either one field of JSON, or fields
// such as `metadata[list][]`, from which an object of strings is rebuilt (Workers KV C7).
// `content_type` is the request's Content-Type header, which names the boundary. Returns a 400
// (errors.h) if the form is malformed or has no field `value`, and a 413 if it has too many fields
// or too much metadata. `pair` may be partly set then.
absl::Status ParseForm(std::string_view content_type, std::string_view body, Pair* pair);

}  // namespace holdfast::workers_kv
