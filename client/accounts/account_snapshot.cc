#include "client/accounts/account_snapshot.h"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/password.h"
#include "base/strings.h"
#include "client/accounts/digests.h"
#include "client/accounts/names.h"

namespace holdfast::internal {
namespace {

constexpr size_t kStampChars = 32;
constexpr int kCostSample = 32;  // The number of users that UsualCost looks at.

std::string DescribeMirrorAge(const Freshness& fresh) {
  const absl::Duration age = absl::Ceil(fresh.MaxAge(), absl::Seconds(1));
  return age == absl::InfiniteDuration() ? "of unknown age"
                                         : fmt::format("up to {} old", absl::FormatDuration(age));
}

template <class Record>
struct Found {
  Record record;
  uint64_t created = 0;
};

template <class Record>
absl::StatusOr<Record> RecordIn(const AccountSnapshot& snapshot, const EntryView& entry) {
  const auto parse = [&] { return accounts::Parse<Record>(entry); };
  if (entry.lease != 0 || entry.expires != 0) return parse();  // The cache sees only the value.
  return std::get<ParseMemo<Record>>(*snapshot.memos).Get(entry.value, parse);
}

// Returns true if the rejected update has a new tombstone for the record at `key`. That tells a
// removal from a record that a replaced store has merely lost.
bool HasNewTombstone(const AccountSnapshot& snapshot, const std::string& key) {
  if (snapshot.newer.records.size() == 0) return false;
  const std::string tombstone = accounts::RemovalPath(snapshot.prefix, key);
  const std::optional<EntryView> is = snapshot.newer.records.Find(tombstone);
  return is.has_value() &&
         is->mod_revision != snapshot.records.Find(tombstone).value_or(EntryView()).mod_revision;
}

bool IsChangedOnPurpose(const AccountSnapshot& snapshot, const std::string& key) {
  return snapshot.newer.IsIntended(key) || HasNewTombstone(snapshot, key);
}

// Finds and parses a record. Returns nullopt if there is none.
template <class Record>
absl::StatusOr<std::optional<Found<Record>>> LookUpIfThere(const AccountSnapshot& snapshot,
                                                           const std::string& key,
                                                           const char* what) {
  if (snapshot.withdrawn != nullptr &&
      (snapshot.withdrawn->contains(key) || snapshot.withdrawn->contains(""))) {
    return absl::UnavailableError(
        fmt::format("the {} has changed in the store, and this service or its agent has not "
                    "accepted the change",
                    what));
  }
  std::optional<EntryView> entry = snapshot.newer.records.Find(key);
  if (!IsChangedOnPurpose(snapshot, key) &&
      (!entry.has_value() || !RecordIn<Record>(snapshot, *entry).ok())) {
    entry = snapshot.records.Find(key);
  }
  if (!entry.has_value()) return std::nullopt;
  auto record = RecordIn<Record>(snapshot, *entry);
  if (record.ok()) return Found<Record>{*std::move(record), entry->create_revision};
  return absl::DataLossError(
      fmt::format("the record is invalid, so it admits no login (`holdfastctl accounts check` "
                  "lists all invalid records): {}",
                  base::Message(record.status())));
}

// The same for a record that must exist. Errors do not quote an unknown name, because people type
// their password in place of their name.
template <class Record>
absl::StatusOr<Found<Record>> LookUp(const AccountSnapshot& snapshot, const std::string& key,
                                     const char* what) {
  auto found = LookUpIfThere<Record>(snapshot, key, what);
  if (!found.ok()) return found.status();
  if (std::optional<Found<Record>>& record = *found; record.has_value()) return *std::move(record);
  if (IsChangedOnPurpose(snapshot, key))
    return snapshot.Deny(fmt::format("the {} was removed", what));
  // A missing record is a definite denial only if the data is recent (Accounts U2).
  if (snapshot.fresh.Within(kFreshWithin) && !snapshot.fresh.superseded()) {
    return snapshot.DenyForNow(fmt::format("there is no such {}", what));
  }
  return absl::UnavailableError(fmt::format(
      "the {} is unknown, and may be newer than this mirror, which is {}: try again later", what,
      DescribeMirrorAge(snapshot.fresh)));
}

// Everything that must end a login session goes into the stamp, so no clocks have to be compared
// (Accounts U5).
CredentialRecords MakeCredentialRecords(std::string name, Found<accounts::User> found,
                                        std::optional<accounts::ApiKey> key) {
  accounts::User& user = found.record;
  std::string stamp =
      Sha256Hex({user.id.empty() ? fmt::to_string(found.created) : user.id, user.hash,
                 fmt::to_string(user.sessions_after.value_or(0)), key ? key->sha256 : ""});
  stamp.resize(kStampChars);
  return {std::move(name), std::move(user), std::move(key), std::move(stamp), found.created};
}

bool Among(const std::vector<std::string>& scopes, const std::string& scope) {
  return std::ranges::find(scopes, scope) != scopes.end();
}

}  // namespace

absl::Time ExpiryTimeOf(std::optional<int64_t> unix_seconds) {
  return unix_seconds.has_value() ? absl::FromUnixSeconds(*unix_seconds) : absl::InfiniteFuture();
}

absl::Status AccountSnapshot::Deny(std::string_view why) const {
  return absl::UnauthenticatedError(
      fmt::format("{} (according to data that is {})", why, DescribeMirrorAge(fresh)));
}

absl::Status AccountSnapshot::DenyForNow(std::string_view why) const {
  absl::Status status = Deny(why);
  status.SetPayload(kProvisional, absl::Cord());
  return status;
}

absl::StatusOr<CredentialRecords> AccountSnapshot::FindUser(std::string_view name) const {
  if (const std::string error = UserNameError(name); !error.empty()) {
    return absl::UnauthenticatedError("a user's name " + error);
  }
  auto user = LookUp<accounts::User>(*this, accounts::UserPath(prefix, name), "user");
  if (!user.ok()) return user.status();
  return MakeCredentialRecords(std::string(name), *std::move(user), std::nullopt);
}

absl::StatusOr<CredentialRecords> AccountSnapshot::FindApiKey(std::string_view id) const {
  auto key = LookUp<accounts::ApiKey>(*this, accounts::ApiKeyPath(prefix, id), "API key");
  if (!key.ok()) return key.status();
  const std::string name = key->record.user;
  auto user = LookUp<accounts::User>(*this, accounts::UserPath(prefix, name), "user");
  if (!user.ok()) return user.status();
  if (!BelongsToUser(key->record, key->created, user->record, user->created)) {
    return DenyForNow("the API key belongs to an earlier user with that name");
  }
  return MakeCredentialRecords(name, *std::move(user), std::move(key->record));
}

absl::StatusOr<CredentialRecords> AccountSnapshot::FindForGrant(const AccountGrant& grant) const {
  return grant.key.empty() ? FindUser(grant.name) : FindApiKey(grant.key);
}

absl::StatusOr<AccountFields> AccountSnapshot::FindFields(
    const CredentialRecords& credential) const {
  auto found = LookUpIfThere<accounts::UserFields>(
      *this, accounts::FieldsPath(prefix, credential.name), "record of the user's fields");
  if (!found.ok()) return found.status();
  std::optional<Found<accounts::UserFields>>& own = *found;
  if (!own.has_value() ||
      !BelongsToUser(own->record, own->created, credential.user, credential.user_created)) {
    return AccountFields();
  }
  return std::move(own->record.fields);
}

absl::StatusOr<accounts::Signer> AccountSnapshot::FindSigner(std::string_view id) const {
  auto signer = LookUp<accounts::Signer>(*this, accounts::SignerPath(prefix, id), "signer");
  if (!signer.ok()) return signer.status();
  if (now >= ExpiryTimeOf(signer->record.until)) return Deny("the signer is retired");
  return std::move(signer->record);
}

absl::StatusOr<Identity> AccountSnapshot::Admit(const AccountGrant& grant,
                                                const CredentialRecords& credential,
                                                bool is_fresh) const {
  const accounts::User& user = credential.user;
  if (user.disabled) return DenyForNow("the user is disabled");
  if (grant.stamp != credential.stamp || grant.name != credential.name) {
    return DenyForNow(
        "the session was revoked: the user's password changed, the user was recreated, or its "
        "sessions were ended");
  }
  // An issuer whose clock is years ahead must not create sessions that last for years.
  if (now < grant.begins - Accounts::kClockGrace) {
    return Deny(
        "the session begins in the future: this machine's clock, or the issuer's, is wrong");
  }
  if (now >= grant.expires + Accounts::kClockGrace) return Deny("the session has expired");
  Identity who{.name = grant.name, .expires = grant.expires};
  if (credential.key.has_value()) {
    if (now >= ExpiryTimeOf(credential.key->expires)) return Deny("the API key has expired");
    who.expires = std::min(who.expires, ExpiryTimeOf(credential.key->expires));
  }
  if (!grant.signer.empty()) {
    const auto signer = FindSigner(grant.signer);
    if (!signer.ok()) return signer.status();
    who.expires = std::min(who.expires, ExpiryTimeOf(signer->until));
  }
  std::vector<std::string> all = user.scopes;
  all.insert(all.end(), user.fresh_scopes.begin(), user.fresh_scopes.end());
  std::sort(all.begin(), all.end());
  all.erase(std::unique(all.begin(), all.end()), all.end());
  for (std::string& scope : all) {
    // Intersect the scopes (Accounts U6), and then withhold the fresh scopes if the data is old
    // (U1).
    if (grant.scopes.has_value() && !Among(*grant.scopes, scope)) continue;
    if (credential.key.has_value() && !Among(credential.key->scopes, scope)) continue;
    const bool granted = is_fresh || !Among(user.fresh_scopes, scope);
    (granted ? who.scopes : who.withheld_scopes).push_back(std::move(scope));
  }
  return who;
}

int AccountSnapshot::UsualCost() const {
  std::array<int, base::kImportedCostMax + 1> users_at = {};
  int usual = accounts::kCostDefault;
  int seen = 0;
  records.Scan(accounts::UserPath(prefix, ""), [&](const EntryView& entry) {
    const auto user = RecordIn<accounts::User>(*this, entry);
    const std::optional<int> cost = user.ok() ? base::BcryptCostOf(user->hash) : std::nullopt;
    if (cost.has_value()) {
      ++users_at[*cost];
      if (users_at[*cost] > users_at[usual]) usual = *cost;
    }
    return ++seen < kCostSample;
  });
  return usual;
}

}  // namespace holdfast::internal
