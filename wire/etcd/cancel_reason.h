// Formats the reason why a watch is cancelled for lack of permissions, in the form that etcd's
// clients expect.
#pragma once

#include <string_view>

#include <fmt/format.h>

#include "absl/status/status.h"
#include "base/strings.h"

namespace holdfast::server {

// Formats `error` as Go prints a gRPC error. etcd's clients compare the whole string to decide that
// they must log in again. The status keeps its code. In the message, any code other than
// PermissionDenied and Unauthenticated appears as InvalidArgument.
inline absl::Status AsCancelReason(const absl::Status& error) {
  std::string_view code = "InvalidArgument";
  if (absl::IsPermissionDenied(error)) code = "PermissionDenied";
  if (absl::IsUnauthenticated(error)) code = "Unauthenticated";
  return {error.code(), fmt::format("rpc error: code = {} desc = {}", code, base::Message(error))};
}

}  // namespace holdfast::server
