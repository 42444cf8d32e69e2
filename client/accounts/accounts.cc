// Implements Accounts, which verifies passwords, API keys and login sessions. AccountSnapshot
// decides what a verified credential allows.
#include "holdfast/accounts.h"

#include <algorithm>
#include <atomic>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "absl/time/clock.h"
#include "base/jwt.h"
#include "base/password.h"
#include "client/accounts/account_snapshot.h"
#include "client/accounts/digests.h"
#include "client/accounts/names.h"
#include "client/accounts/signing.h"
#include "client/accounts/verification_cache.h"
#include "client/disk/machine_clock.h"
#include "client/mirror/mirror_impl.h"
#include "holdfast/client.h"

namespace holdfast {
namespace {

using internal::AccountGrant;
using internal::AccountSnapshot;
using internal::MirrorImpl;

// A shorter secret could be guessed from its unsalted hash. Also, a script that hashes an unset
// variable would create a record for the empty secret.
constexpr size_t kApiSecretCharsMin = 22;
constexpr size_t kApiKeyBytesMax = 512;
// A record with a lease or an expiry is invalid anyway, and must not stop the checks of all others.
constexpr auto kAllRecords = MirrorImpl::Lifetimes::kIgnore;

std::atomic<uint64_t> accounts_opened = 0;

absl::StatusOr<MirrorImpl*> OwnMirrorOf(const Client& client, std::string_view prefix) {
  Mirror* const mirror = client.mirror(prefix);
  if (mirror == nullptr || mirror->prefix() != prefix) {
    return absl::FailedPreconditionError(fmt::format(
        "\"{}\" has no mirror of its own: add exactly this prefix to the client's prefixes, with "
        "the policy fail-closed or latest (never-stale has no mirror)",
        prefix));
  }
  MirrorImpl* const impl = MirrorImpl::Behind(mirror);
  if (impl->policy().rule() != Policy::Rule::kFailOpen) return impl;
  return absl::FailedPreconditionError(
      fmt::format("\"{}\": with the policy fail-open, an outage would admit default users that "
                  "cannot be disabled: use fail-closed",
                  prefix));
}

}  // namespace

class Accounts::Impl {
 public:
  // The data that one call works on.
  struct View {
    AccountSnapshot snapshot;
    std::optional<internal::RejectedRecords> rejected;
    bool clock_synchronized = false;
    int64_t boot_ns = 0;

    AccountSnapshot WithRejectedUpdate() const {
      AccountSnapshot later = snapshot;
      if (rejected.has_value()) later.newer = *rejected;
      return later;
    }
  };

  Impl(const MirrorImpl* records, absl::StatusOr<MirrorImpl*> keys)
      : mirror(records), signing(std::move(keys)) {}

  // Adds to an error that the mirror has rejected an update, if it has. Otherwise the cluster would
  // get the blame. The error is meant for a log, so it loses the mirror's encoded clock readings.
  absl::Status MentionRejectedUpdate(const absl::Status& status) const {
    const std::string_view rejection =
        mirror->GetRejectedRecords().has_value()
            ? "newer account data was rejected (`holdfastctl clients` shows why), so: "
            : "";
    return {status.code(), fmt::format("{}{}", rejection, std::string(status.message()))};
  }

  // Asking the kernel whether its clock is synchronized takes a third of a check, and a lock that
  // all processes share. So the answer is used for a while.
  internal::WallReading ReadWall(int64_t boot_ns) {
    constexpr int64_t kSynchronizedReuseNs = 100'000'000;
    if (has_real_clock && boot_ns < synchronized_until_ns)
      return {.now = absl::Now(), .synchronized = is_synchronized};
    const internal::WallReading wall = machine.wall();
    is_synchronized = wall.synchronized;
    synchronized_until_ns = boot_ns + kSynchronizedReuseNs;
    return wall;
  }

  absl::StatusOr<View> CurrentView() {
    Result<MirrorSnapshot> read = mirror->Snapshot(kAllRecords);
    std::optional<internal::RejectedRecords> rejected;
    std::shared_ptr<const internal::WithdrawnKeys> withdrawn;
    if (read.ok() && read->fresh.superseded()) {
      withdrawn = mirror->Withdrawn();
      rejected = mirror->GetRejectedRecords();
      if (!rejected.has_value()) read = mirror->Snapshot(kAllRecords);  // It was just accepted.
    }
    if (!read.ok()) return MentionRejectedUpdate(read.status());
    const int64_t boot_ns = machine.clock->Sample().boot_ns;
    const internal::WallReading wall = ReadWall(boot_ns);
    return View{{mirror->prefix(),
                 std::move(read->value),
                 read->fresh,
                 wall.now,
                 &memos,
                 {},
                 std::move(withdrawn)},
                std::move(rejected),
                wall.synchronized,
                boot_ns};
  }

  // Turns a verified credential into an Identity. Every Identity is created here.
  absl::StatusOr<Identity> Admit(
      const View& view, AccountGrant grant,
      const absl::StatusOr<internal::CredentialRecords>& credential) const {
    if (!credential.ok()) return credential.status();
    const bool is_fresh =
        view.snapshot.fresh.Within(mirror->policy().reduced_after().value_or(kFreshScopesWithin));
    absl::StatusOr<Identity> who = view.snapshot.Admit(grant, *credential, is_fresh);
    if (!who.ok()) return who;
    if (view.rejected.has_value()) {
      // A rejected update grants nothing, but its revocations take effect (Accounts U4).
      const AccountSnapshot later = view.WithRejectedUpdate();
      const auto then = later.FindForGrant(grant);
      if (!then.ok()) return then.status();
      const absl::StatusOr<Identity> left = later.Admit(grant, *then, is_fresh);
      if (!left.ok()) return left.status();
      std::erase_if(who->scopes, [&](const std::string& scope) { return !left->Has(scope); });
      who->expires = std::min(who->expires, left->expires);
    }
    grant.scopes = who->scopes;
    grant.expires = who->expires;
    grant.checker = id;
    grant.checked_ns = view.boot_ns;
    who->grant = std::make_shared<const AccountGrant>(std::move(grant));
    who->fresh = view.snapshot.fresh;
    who->clock_synchronized = view.clock_synchronized;
    return who;
  }

  const MirrorImpl* const mirror;
  const absl::StatusOr<MirrorImpl*> signing;
  const internal::Surroundings machine = internal::SurroundingsOf(mirror->clock());
  const bool has_real_clock =
      dynamic_cast<const internal::MachineClock*>(machine.clock.get()) == nullptr;
  std::atomic<bool> is_synchronized = false;
  std::atomic<int64_t> synchronized_until_ns = 0;
  const uint64_t id = ++accounts_opened;
  // These are separate caches, so that many login sessions cannot evict a password, which is 500
  // times as expensive to check.
  internal::VerificationCache passwords;
  internal::VerificationCache signatures;
  internal::RecordMemos memos;
  internal::ParseMemo<std::string> headers;
  internal::ParseMemo<AccountGrant> claims;
};

bool Identity::Has(std::string_view scope) const {
  return std::ranges::find(scopes, scope) != scopes.end();
}

Accounts::Accounts(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Accounts::~Accounts() = default;

absl::StatusOr<std::unique_ptr<Accounts>> Accounts::Open(Client* client, std::string_view prefix,
                                                         const AccountsOptions& options) {
  if (client == nullptr) return absl::InvalidArgumentError("Accounts need an open client");
  const bool named = !options.signing_prefix.empty();
  const std::string signing_prefix =
      named ? options.signing_prefix : accounts::SigningPrefixOf(prefix);
  if (const std::string error = internal::AccountPrefixesError(prefix, signing_prefix);
      !error.empty()) {
    return absl::InvalidArgumentError(error);
  }
  const absl::StatusOr<MirrorImpl*> mirror = OwnMirrorOf(*client, prefix);
  if (!mirror.ok()) return mirror.status();
  const absl::StatusOr<MirrorImpl*> signing = OwnMirrorOf(*client, signing_prefix);
  if (named && !signing.ok()) return signing.status();
  return internal::AccountsOn(*mirror, signing);
}

std::unique_ptr<Accounts> internal::AccountsOn(MirrorImpl* mirror,
                                               const absl::StatusOr<MirrorImpl*>& signing) {
  mirror->Adopt();
  if (signing.ok()) (*signing)->Adopt();
  return std::unique_ptr<Accounts>(new Accounts(std::make_unique<Accounts::Impl>(mirror, signing)));
}

absl::StatusOr<Identity> Accounts::CheckPassword(std::string_view name,
                                                 std::string_view password) const {
  const auto view = impl_->CurrentView();
  if (!view.ok()) return view.status();
  const auto credential = view->snapshot.FindUser(name);
  const std::string hash = credential.ok() ? credential->user.hash : "";
  // An imported hash may be of a longer password, of which bcrypt has read only the beginning.
  const base::Secret secret(password.substr(0, base::kPasswordBytesMax));
  const auto compute = [&] {
    // Do the same work for a name without a hash, so that timing does not reveal names (Accounts
    // U9).
    const std::string none = base::UnmatchableHash(view->snapshot.UsualCost());
    return base::PasswordMatches(secret, hash.empty() ? none : hash);
  };
  const bool right = hash.empty()
                         ? compute()
                         : impl_->passwords.Verify(hash, secret.Reveal(), view->boot_ns, compute);
  if (!credential.ok()) return credential.status();
  if (!right) {
    return view->snapshot.Deny(credential->user.disabled ? "the user is disabled"
                                                         : "the password is wrong");
  }
  return impl_->Admit(*view, {.name = credential->name, .stamp = credential->stamp}, credential);
}

absl::StatusOr<Identity> Accounts::CheckApiKey(std::string_view key) const {
  const auto view = impl_->CurrentView();
  if (!view.ok()) return view.status();
  const std::string_view id = key.substr(0, key.find('.'));
  if (key.size() <= id.size() + kApiSecretCharsMin || key.size() > kApiKeyBytesMax ||
      !internal::RecordIdError(id).empty()) {
    return absl::UnauthenticatedError(fmt::format(
        "malformed API key: expected ID.SECRET, with a secret of at least {} characters",
        kApiSecretCharsMin));
  }
  const auto credential = view->snapshot.FindApiKey(id);
  if (!credential.ok()) return credential.status();
  if (!internal::SameSecret(internal::Sha256Hex({key.substr(id.size() + 1)}),
                            credential->key->sha256)) {
    return view->snapshot.Deny("the API key's secret is wrong");
  }
  return impl_->Admit(
      *view, {.name = credential->name, .stamp = credential->stamp, .key = std::string(id)},
      credential);
}

absl::StatusOr<Identity> Accounts::CheckSession(std::string_view token) const {
  const auto view = impl_->CurrentView();
  if (!view.ok()) return view.status();
  const AccountSnapshot& snapshot = view->snapshot;
  const std::string_view header = token.substr(0, token.find('.') + 1);  // With its dot, or empty.
  const std::string id =
      *impl_->headers.Get(header, [&] { return internal::SignerNamedBy(header); });
  if (id.empty() || token.size() > base::JwtKey::kTokenBytesMax) {
    return absl::UnauthenticatedError("malformed session token: expected a JWT with a kid");
  }
  const auto signer = snapshot.FindSigner(id);
  if (!signer.ok()) return signer.status();
  const bool is_signed = impl_->signatures.Verify(signer->public_key, token, view->boot_ns, [&] {
    const std::optional<base::JwtKey> key = base::JwtKey::Ed25519Public(signer->public_key);
    return key.has_value() && key->Verify(token).has_value();
  });
  if (!is_signed) return snapshot.Deny("the session's signature is wrong");
  const std::string_view payload = token.substr(0, token.rfind('.')).substr(header.size());
  auto grant = impl_->claims.Get(payload, [&] {
    return internal::GrantOfClaims(base::FromBase64Url(payload).value_or(""), snapshot.prefix);
  });
  if (!grant.ok()) return grant.status();
  grant->signer = id;
  return impl_->Admit(*view, *grant, snapshot.FindForGrant(*grant));
}

absl::StatusOr<std::string> Accounts::IssueSession(const Identity& who, absl::Duration life) const {
  if (who.grant == nullptr || who.grant->checker != impl_->id || who.grant->name != who.name) {
    return absl::InvalidArgumentError(
        "a session needs an unmodified identity that was returned by a check on the same Accounts "
        "object");
  }
  if (life < absl::Seconds(1) || life > kSessionLifeMax) {
    return absl::InvalidArgumentError(
        fmt::format("a session's lifetime must be from 1s to {}, not {}",
                    absl::FormatDuration(kSessionLifeMax), absl::FormatDuration(life)));
  }
  if (!impl_->signing.ok()) return impl_->signing.status();
  const auto view = impl_->CurrentView();
  if (!view.ok()) return view.status();
  if (absl::Nanoseconds(view->boot_ns - who.grant->checked_ns) > kIssueWithin) {
    return absl::UnauthenticatedError(
        fmt::format("the identity was checked more than {} ago: check it again",
                    absl::FormatDuration(kIssueWithin)));
  }
  const AccountSnapshot& snapshot = view->snapshot;
  const absl::StatusOr<Identity> today =
      impl_->Admit(*view, *who.grant, snapshot.FindForGrant(*who.grant));
  if (!today.ok()) return today.status();
  // A login session never gains scopes or lifetime (Accounts U6).
  AccountGrant grant = *today->grant;
  std::erase_if(*grant.scopes, [&](const std::string& scope) { return !who.Has(scope); });
  grant.expires = std::min(grant.expires, snapshot.now + life);
  if (grant.expires <= snapshot.now) return snapshot.Deny("the session has expired");
  const Result<MirrorSnapshot> keys = (*impl_->signing)->Snapshot(kAllRecords);
  if (!keys.ok()) return keys.status();
  auto token = internal::SignSession(snapshot, view->WithRejectedUpdate(),
                                     (*impl_->signing)->prefix(), keys->value, std::move(grant));
  if (!token.ok()) return impl_->MentionRejectedUpdate(token.status());
  return token;
}

}  // namespace holdfast
