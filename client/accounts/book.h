// The records of a prefix at one revision, for the time of one check, and what they allow whoever
// has proven a secret. Every record is parsed where it is used: a copy on disk, an operator's file
// and defaults come by no other judge.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/accounts/grant.h"
#include "client/accounts/parse_memo.h"
#include "client/mirror/refused_set.h"
#include "client/versions/version_store.h"
#include "holdfast/account_records.h"
#include "holdfast/accounts.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// The records that one credential stands on.
struct Standing {
  std::string name;
  accounts::User user;
  std::optional<accounts::ApiKey> key;
  std::string stamp;
};

using RecordMemos =
    std::tuple<ParseMemo<accounts::User>, ParseMemo<accounts::ApiKey>, ParseMemo<accounts::Signer>>;

// Errors: those of holdfast/accounts.h.
struct AccountBook {
  std::string_view prefix;
  MirrorSnapshot records;
  Freshness fresh;
  absl::Time now;
  RecordMemos* memos;
  RefusedSet newer = {};  // what is sound or meant in it stands in the place of `records`
  std::shared_ptr<const WithdrawnKeys> withdrawn = nullptr;  // By an agent; may be null.

  absl::StatusOr<Standing> OfUser(std::string_view name) const;
  absl::StatusOr<Standing> OfKey(std::string_view id) const;
  absl::StatusOr<Standing> Of(const AccountGrant& grant) const;
  // One that is not retired.
  absl::StatusOr<accounts::Signer> SignerOf(std::string_view id) const;

  // Fills name, scopes and expiry. `young`: fresh scopes are granted.
  absl::StatusOr<Identity> Admit(const AccountGrant& grant, const Standing& standing,
                                 bool young) const;

  // What most passwords here cost to check.
  int UsualCost() const;
  // UNAUTHENTICATED, with the copy's age.
  absl::Status No(std::string_view why) const;
};

// Whether the key was made for this user, and not for an earlier one of his name. Records written
// by hand may have no ids: then the revisions at which they were created tell.
inline bool IsKeyOf(const accounts::ApiKey& key, uint64_t key_created, const accounts::User& user,
                    uint64_t user_created) {
  return key.user_id.empty() ? key_created >= user_created : key.user_id == user.id;
}

// InfiniteFuture for none.
absl::Time EndAt(std::optional<int64_t> unix_seconds);

}  // namespace holdfast::internal
