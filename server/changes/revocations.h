// Decides whether the revert of a key could give access back (Changes H13). A rollback skips such a
// key, and an undo warns of it.
#pragma once

#include <cstdint>
#include <string>

#include "server/apply/credential_prefixes.h"
#include "server/changes/changed_keys.h"
#include "server/changes/search.h"

namespace holdfast::server {

struct AccessChange {
  bool is_credential = false;  // Whether some change of this key could be a revocation.
  std::string regained = {};   // What the revert could give back, or an empty string.
};

// Examines the return of `changed` to its state at the revision `older`. A disk error goes to the
// status of `search`.
AccessChange AccessChangeOf(HistorySearch* search, const CredentialPrefixes& credentials,
                            const ChangedKey& changed, int64_t older);

}  // namespace holdfast::server
