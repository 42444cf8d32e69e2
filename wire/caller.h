// Who makes a call, as its doorkeeper has found (Auth I1, I2). Numbers and no name: a user that was
// deleted and made anew is somebody else.
#pragma once

#include <compare>
#include <cstdint>

namespace holdfast::server {

struct Caller {
  enum class Kind : uint64_t {
    kNobody,
    kUser,
    kUnknownCertificate,  // verified, and no user has its name
    kBadToken,
    kDeniedUser,  // let in only to learn what became of a stamp (Auth P7)
    kMember,      // this process, in nobody's name
    kStranger,    // not logged in, and let in only to read the open member list (Auth P9)
  };
  Kind kind = Kind::kNobody;
  uint64_t user_id = 0;
  uint64_t password_id = 0;  // that it logged in with; 0: it came by certificate

  auto operator<=>(const Caller&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
};

}  // namespace holdfast::server
