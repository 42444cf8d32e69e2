// Accounts U7: which signer signs a session.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/jwt.h"
#include "client/accounts/book.h"

namespace holdfast::internal {

// The private key in `entry`. INVALID_ARGUMENT: the record is bad, or not this signer's.
absl::StatusOr<base::JwtKey> PrivateKeyOf(const accounts::Signer& signer, const EntryView& entry);

// `later`: the book with what is held back, which must know the signer too.
// `keys`: all of `signing_prefix`. FAILED_PRECONDITION: none of them may sign.
absl::StatusOr<std::string> SignSession(const AccountBook& book, const AccountBook& later,
                                        std::string_view signing_prefix, const MirrorSnapshot& keys,
                                        AccountGrant grant);

}  // namespace holdfast::internal
