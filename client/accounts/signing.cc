#include "client/accounts/signing.h"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/accounts/names.h"

namespace holdfast::internal {

absl::StatusOr<base::JwtKey> PrivateKeyOf(const accounts::Signer& signer, const EntryView& entry) {
  const auto record = accounts::Parse<accounts::SigningKey>(entry);
  if (!record.ok()) return record.status();
  std::optional<base::JwtKey> key = base::JwtKey::Ed25519Private(record->private_key);
  if (key.has_value() && key->RawPublicKey() == signer.public_key) return *std::move(key);
  return absl::InvalidArgumentError(fmt::format("\"{}\": it is not the private key of its signer",
                                                base::EscapeForMessage(entry.key)));
}

absl::StatusOr<std::string> SignSession(const AccountSnapshot& snapshot,
                                        const AccountSnapshot& later,
                                        std::string_view signing_prefix, const MirrorSnapshot& keys,
                                        AccountGrant grant) {
  struct Candidate {
    std::string_view id;
    accounts::Signer signer;
    EntryView key;
  };
  std::vector<Candidate> candidates;
  absl::Status why = absl::NotFoundError("there is none");
  keys.Scan(signing_prefix, [&](const EntryView& entry) {
    const std::string_view id = entry.key.substr(signing_prefix.size());
    // A renewed session keeps its signer, so that it cannot outlive the removal of a stolen key.
    if (!RecordIdError(id).empty() || (!grant.signer.empty() && id != grant.signer)) return true;
    auto signer = snapshot.FindSigner(id);
    if (signer.ok()) signer = later.FindSigner(id);
    if (signer.ok()) {
      candidates.push_back({id, *std::move(signer), entry});
    } else {
      why = signer.status();
    }
    return true;
  });
  // Prefer the newest signer whose `from` time has passed. If there is none, prefer the one that
  // has been known for longest.
  std::ranges::sort(candidates, std::greater(), [&](const Candidate& one) {
    const int64_t from = one.signer.from.value_or(0);
    const bool due = absl::FromUnixSeconds(from) <= snapshot.now;
    return std::tuple(due, due ? from : -from, one.key.create_revision);
  });
  for (const Candidate& one : candidates) {
    const absl::StatusOr<base::JwtKey> key = PrivateKeyOf(one.signer, one.key);
    why = key.status();
    if (!key.ok()) continue;
    grant.expires = std::min(grant.expires, ExpiryTimeOf(one.signer.until));
    return key->Sign(SessionClaims(grant, snapshot.prefix, snapshot.now), one.id);
  }
  return absl::FailedPreconditionError(
      fmt::format("no key under \"{}\" can sign this session ({}): create one with `holdfastctl "
                  "accounts signer --prefix {}`",
                  signing_prefix, base::Message(why), snapshot.prefix));
}

}  // namespace holdfast::internal
