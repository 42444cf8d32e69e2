// The identity of a call's sender, as the auth interceptor has determined it (Auth I1, I2). It
// holds ids instead of a name, because a user that was deleted and created again is a different
// user.
#pragma once

#include <compare>
#include <cstdint>

namespace holdfast::server {

struct Caller {
  enum class Kind : uint64_t {
    kAnonymous,
    kUser,
    kUnknownCertificate,  // The certificate is verified, but no user has its name.
    kBadToken,
    kDeniedUser,      // Admitted only to learn the outcome of an earlier request id (Auth P7).
    kMember,          // This process itself, acting for no user.
    kMemberListOnly,  // Not logged in, and admitted only to read the open member list (Auth P9).
  };
  Kind kind = Kind::kAnonymous;
  uint64_t user_id = 0;
  uint64_t password_id = 0;  // The password that it logged in with, or 0 for a certificate.

  auto operator<=>(const Caller&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
};

}  // namespace holdfast::server
