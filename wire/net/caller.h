// The identity of a call's sender, as the auth interceptor has determined it from the token or,
// without one, from the client certificate (Auth I1, I2 in docs/internals/auth.md). It holds ids
// instead of a name, because a user that was deleted and created again is a different user.
#pragma once

#include <compare>
#include <cstdint>

namespace holdfast::server {

// The certificates of a client's connection, by base::NumberOfCertificate. 0 means none.
struct CallerCertificates {
  uint64_t own = 0;
  uint64_t intermediate = 0;  // Its issuer, unless that is the top of the verified chain.
  int64_t own_end = 0;        // When `own` expires, in Unix seconds.

  auto operator<=>(const CallerCertificates&) const = default;  // NOLINT(modernize-use-nullptr)
};

struct Caller {
  enum class Kind : uint64_t {
    kAnonymous,           // No user is identified, which is enough while auth is disabled.
    kUser,                // The user `user_id`.
    kUnknownCertificate,  // The certificate is verified, but no user has its name.
    kBadToken,            // The call has a token that is not valid.
    // A user who lacks the permission for a write. The call is admitted only so that a retry can
    // learn the outcome of an earlier request with the same id (Auth P7).
    kDeniedUser,
    kMember,  // This process itself, acting for no user.
    // Not logged in, and admitted only to call MemberList, which --auth-open-member-list allows
    // (Auth P9).
    kMemberListOnly,
  };
  Kind kind = Kind::kAnonymous;
  uint64_t user_id = 0;  // The id in the user's record, or 0 if there is no user.
  // The password that it logged in with, or 0 for a certificate. The id is the auth revision at
  // which the password was last set or the user's tokens were last ended, as of the login. Once the
  // user has a newer one, this caller is rejected.
  uint64_t password_id = 0;
  CallerCertificates certificates = {};  // The transport sets these.

  auto operator<=>(const Caller&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
};

}  // namespace holdfast::server
