// Chooses a signer and signs a login session, which is a JWT (Accounts U7). A signer is a record
// with a public key. Its private key is stored under a separate signing prefix.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/jwt.h"
#include "client/accounts/account_snapshot.h"

namespace holdfast::internal {

// Returns the private key in `entry`, a record under the signing prefix. Returns INVALID_ARGUMENT
// if the record is invalid, or is not the key of `signer`.
absl::StatusOr<base::JwtKey> PrivateKeyOf(const accounts::Signer& signer, const EntryView& entry);

// Returns a signed token for `grant`. `grant` is what a verified credential has established. If it
// names a signer, no other is used. `snapshot` holds the account records from the mirror, the
// client's local copy. `later` is `snapshot` combined with any update that the mirror has rejected,
// and the signer must be valid in both. `keys` holds all records under `signing_prefix`. Returns
// FAILED_PRECONDITION if none of them may sign. The newest signer whose `from` time has passed is
// preferred, and the token expires no later than that signer.
absl::StatusOr<std::string> SignSession(const AccountSnapshot& snapshot,
                                        const AccountSnapshot& later,
                                        std::string_view signing_prefix, const MirrorSnapshot& keys,
                                        AccountGrant grant);

}  // namespace holdfast::internal
