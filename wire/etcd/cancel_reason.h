// Why a watch is refused for its caller's rights, in the form that etcd's clients look for.
#pragma once

#include <string_view>

#include <fmt/format.h>

#include "absl/status/status.h"
#include "base/strings.h"

namespace holdfast::server {

// As Go prints a gRPC error: by this whole text etcd's clients know that they must log in again.
inline absl::Status AsCancelReason(const absl::Status& refusal) {
  std::string_view code = "InvalidArgument";
  if (absl::IsPermissionDenied(refusal)) code = "PermissionDenied";
  if (absl::IsUnauthenticated(refusal)) code = "Unauthenticated";
  return {refusal.code(),
          fmt::format("rpc error: code = {} desc = {}", code, base::Message(refusal))};
}

}  // namespace holdfast::server
