#include "client/accounts/account_checker.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "absl/time/clock.h"
#include "base/jwt.h"
#include "base/password.h"
#include "client/accounts/digests.h"
#include "client/accounts/names.h"
#include "client/accounts/signing.h"
#include "client/disk/machine_clock.h"

namespace holdfast::internal {
namespace {

// A shorter secret could be guessed from its unsalted hash. Also, a script that hashes an unset
// variable would create a record for the empty secret.
constexpr size_t kApiSecretCharsMin = 22;
constexpr size_t kApiKeyBytesMax = 512;

std::atomic<uint64_t> checkers_made = 0;

absl::Status WithoutPayload(absl::Status status) {
  status.ErasePayload(AccountSnapshot::kProvisional);
  return status;
}

}  // namespace

AccountSnapshot AccountChecker::View::WithRejectedUpdate() const {
  AccountSnapshot later = snapshot;
  if (rejected.has_value()) later.newer = *rejected;
  return later;
}

AccountChecker::AccountChecker(const MirrorImpl* records, absl::StatusOr<MirrorImpl*> keys)
    : mirror_(records),
      signing_(std::move(keys)),
      machine_(SurroundingsOf(records->clock())),
      has_real_clock_(dynamic_cast<const MachineClock*>(machine_.clock.get()) == nullptr),
      id_(++checkers_made) {}

// Adds to an error that the mirror has rejected an update, if it has. Otherwise the cluster would
// get the blame. The error is meant for a log, so it loses the mirror's encoded clock readings.
absl::Status AccountChecker::MentionRejectedUpdate(const absl::Status& status) const {
  const std::string_view rejection =
      mirror_->GetRejectedRecords().has_value()
          ? "newer account data was rejected (`holdfastctl clients` shows why), so: "
          : "";
  return {status.code(), fmt::format("{}{}", rejection, std::string(status.message()))};
}

// Asking the kernel whether its clock is synchronized takes a third of a check, and a lock that all
// processes share. So the answer is used for a while.
WallReading AccountChecker::ReadWall(int64_t boot_ns) {
  constexpr int64_t kSynchronizedReuseNs = 100'000'000;
  if (has_real_clock_ && boot_ns < synchronized_until_ns_)
    return {.now = absl::Now(), .synchronized = is_synchronized_};
  const WallReading wall = machine_.wall();
  is_synchronized_ = wall.synchronized;
  synchronized_until_ns_ = boot_ns + kSynchronizedReuseNs;
  return wall;
}

// A record with a lease or an expiry is invalid anyway, and must not stop the checks of all others.
absl::StatusOr<AccountChecker::View> AccountChecker::CurrentView() {
  Result<MirrorSnapshot> read = mirror_->SnapshotForAdopter();
  std::optional<RejectedRecords> rejected;
  std::shared_ptr<const WithdrawnKeys> withdrawn;
  if (read.ok() && read->fresh.superseded()) {
    withdrawn = mirror_->WithdrawnFromAdopter();
    rejected = mirror_->GetRejectedRecords();
    if (!rejected.has_value()) read = mirror_->SnapshotForAdopter();  // It was just accepted.
  }
  if (!read.ok()) return MentionRejectedUpdate(read.status());
  const int64_t boot_ns = machine_.clock->Sample().boot_ns;
  const WallReading wall = ReadWall(boot_ns);
  return View{.snapshot = {.prefix = mirror_->prefix(),
                           .records = std::move(read->value),
                           .fresh = read->fresh,
                           .now = wall.now,
                           .memos = &memos_,
                           .withdrawn = std::move(withdrawn)},
              .rejected = std::move(rejected),
              .clock_synchronized = wall.synchronized,
              .boot_ns = boot_ns};
}

absl::StatusOr<Identity> AccountChecker::Attempt(const Credential& credential,
                                                 CheckProgress& progress) {
  progress.confirmation.reset();
  // Any confirmation that is sent while a password is being hashed serves this check too.
  const Confirmations::Id confirmation = mirror_->confirmations().next();
  const auto view = CurrentView();
  if (!view.ok()) return view.status();
  absl::StatusOr<Identity> who =
      credential.kind == CredentialKind::kApiKey    ? CheckApiKey(*view, credential.secret)
      : credential.kind == CredentialKind::kSession ? CheckSession(*view, credential.secret)
                                                    : CheckPassword(*view, credential, progress);
  if (!who.ok() && who.status().GetPayload(AccountSnapshot::kProvisional).has_value()) {
    progress.confirmation = confirmation;
    who = WithoutPayload(who.status());
  }
  return who;
}

absl::StatusOr<Identity> AccountChecker::AttemptAgain(const Credential& credential,
                                                      CheckProgress& progress,
                                                      std::optional<Confirmations::Id> awaited) {
  absl::StatusOr<Identity> who = Attempt(credential, progress);
  if (who.ok() && awaited.has_value()) mirror_->confirmations().Refund(*awaited);
  return who;
}

absl::StatusOr<Identity> AccountChecker::Check(const Credential& credential,
                                               CheckProgress& progress) {
  absl::StatusOr<Identity> who = Attempt(credential, progress);
  if (progress.confirmation.has_value())
    who = AttemptAgain(credential, progress, mirror_->AwaitConfirmation(*progress.confirmation));
  return who;
}

// Turns a verified credential into an Identity. Every Identity is created here.
absl::StatusOr<Identity> AccountChecker::Admit(
    const View& view, AccountGrant grant,
    const absl::StatusOr<CredentialRecords>& credential) const {
  if (!credential.ok()) return credential.status();
  const bool is_fresh = view.snapshot.fresh.Within(
      mirror_->policy().reduced_after().value_or(Accounts::kFreshScopesWithin));
  absl::StatusOr<Identity> who = view.snapshot.Admit(grant, *credential, is_fresh);
  if (!who.ok()) return who;
  absl::StatusOr<AccountFields> fields = view.snapshot.FindFields(*credential);
  if (!fields.ok()) return fields.status();
  if (view.rejected.has_value()) {
    // A rejected update grants nothing, but its revocations take effect (Accounts U4).
    const AccountSnapshot later = view.WithRejectedUpdate();
    const auto then = later.FindForGrant(grant);
    if (!then.ok()) return then.status();
    const absl::StatusOr<Identity> left = later.Admit(grant, *then, is_fresh);
    if (!left.ok()) return left.status();
    // Only the service knows whether a change of its own fields grants access or takes it away.
    if (later.FindFields(*then) != fields) {
      return absl::UnavailableError(
          "the user's fields have changed in the store, and this service has not accepted the "
          "change");
    }
    std::erase_if(who->scopes, [&](const std::string& scope) { return !left->Has(scope); });
    who->expires = std::min(who->expires, left->expires);
  }
  grant.scopes = who->scopes;
  grant.expires = who->expires;
  grant.checker = id_;
  grant.checked_ns = view.boot_ns;
  who->grant = std::make_shared<const AccountGrant>(std::move(grant));
  who->fields = *std::move(fields);
  who->fresh = view.snapshot.fresh;
  who->clock_synchronized = view.clock_synchronized;
  return who;
}

absl::StatusOr<Identity> AccountChecker::CheckPassword(const View& view, const Credential& given,
                                                       CheckProgress& progress) {
  const auto credential = view.snapshot.FindUser(given.name);
  const std::string_view hash = credential.ok() ? std::string_view(credential->user.hash) : "";
  // An imported hash may be of a longer password, of which bcrypt has read only the beginning.
  const base::Secret secret(given.secret.substr(0, base::kPasswordBytesMax));
  const auto compute = [&] {
    // Do the same work for a name without a hash, so that timing does not reveal names (Accounts
    // U9).
    const std::string none = base::UnmatchableHash(view.snapshot.UsualCost());
    return base::PasswordMatches(secret, hash.empty() ? none : hash);
  };
  if (progress.hash != hash) {
    progress.hash = hash;
    progress.matches_hash =
        hash.empty() ? compute() : passwords_.Verify(hash, secret.Reveal(), view.boot_ns, compute);
  }
  if (!credential.ok()) return credential.status();
  if (!progress.matches_hash) {
    return view.snapshot.DenyForNow(credential->user.disabled ? "the user is disabled"
                                                              : "the password is wrong");
  }
  return Admit(view, {.name = credential->name, .stamp = credential->stamp}, credential);
}

absl::StatusOr<Identity> AccountChecker::CheckApiKey(const View& view, std::string_view key) const {
  const std::string_view id = key.substr(0, key.find('.'));
  if (key.size() <= id.size() + kApiSecretCharsMin || key.size() > kApiKeyBytesMax ||
      !RecordIdError(id).empty()) {
    return absl::UnauthenticatedError(fmt::format(
        "malformed API key: expected ID.SECRET, with a secret of at least {} characters",
        kApiSecretCharsMin));
  }
  const auto credential = view.snapshot.FindApiKey(id);
  if (!credential.ok()) return credential.status();
  const std::optional<accounts::ApiKey>& record = credential->key;
  if (!record.has_value() || !SameSecret(Sha256Hex({key.substr(id.size() + 1)}), record->sha256))
    return view.snapshot.DenyForNow("the API key's secret is wrong");
  return Admit(view, {.name = credential->name, .stamp = credential->stamp, .key = std::string(id)},
               credential);
}

absl::StatusOr<Identity> AccountChecker::CheckSession(const View& view, std::string_view token) {
  const AccountSnapshot& snapshot = view.snapshot;
  const std::string_view header = token.substr(0, token.find('.') + 1);  // With its dot, or empty.
  const std::string id = *headers_.Get(header, [&] { return SignerNamedBy(header); });
  if (id.empty() || token.size() > base::JwtKey::kTokenBytesMax) {
    return absl::UnauthenticatedError("malformed session token: expected a JWT with a kid");
  }
  const auto signer = snapshot.FindSigner(id);
  if (!signer.ok()) return signer.status();
  const bool is_signed = signatures_.Verify(signer->public_key, token, view.boot_ns, [&] {
    const std::optional<base::JwtKey> key = base::JwtKey::Ed25519Public(signer->public_key);
    return key.has_value() && key->Verify(token).has_value();
  });
  if (!is_signed) return snapshot.Deny("the session's signature is wrong");
  const std::string_view payload = token.substr(0, token.rfind('.')).substr(header.size());
  auto grant = claims_.Get(payload, [&] {
    return GrantOfClaims(base::FromBase64Url(payload).value_or(""), snapshot.prefix);
  });
  if (!grant.ok()) return grant.status();
  grant->signer = id;
  return Admit(view, *grant, snapshot.FindForGrant(*grant));
}

absl::StatusOr<std::string> AccountChecker::IssueSession(const Identity& who, absl::Duration life) {
  if (who.grant == nullptr || who.grant->checker != id_ || who.grant->name != who.name) {
    return absl::InvalidArgumentError(
        "a session needs an unmodified identity that was returned by a check on the same Accounts "
        "object");
  }
  if (life < absl::Seconds(1) || life > Accounts::kSessionLifeMax) {
    return absl::InvalidArgumentError(
        fmt::format("a session's lifetime must be from 1s to {}, not {}",
                    absl::FormatDuration(Accounts::kSessionLifeMax), absl::FormatDuration(life)));
  }
  if (!signing_.ok()) return signing_.status();
  const auto view = CurrentView();
  if (!view.ok()) return view.status();
  if (absl::Nanoseconds(view->boot_ns - who.grant->checked_ns) > Accounts::kIssueWithin) {
    return absl::UnauthenticatedError(
        fmt::format("the identity was checked more than {} ago: check it again",
                    absl::FormatDuration(Accounts::kIssueWithin)));
  }
  const AccountSnapshot& snapshot = view->snapshot;
  const absl::StatusOr<Identity> today =
      Admit(*view, *who.grant, snapshot.FindForGrant(*who.grant));
  if (!today.ok()) return WithoutPayload(today.status());
  // A login session never gains scopes or lifetime (Accounts U6).
  AccountGrant grant = *today->grant;
  std::erase_if(grant.scopes.emplace(today->scopes),
                [&](const std::string& scope) { return !who.Has(scope); });
  grant.expires = std::min(grant.expires, snapshot.now + life);
  if (grant.expires <= snapshot.now) return snapshot.Deny("the session has expired");
  const Result<MirrorSnapshot> keys = (*signing_)->SnapshotForAdopter();
  if (!keys.ok()) return keys.status();
  auto token = SignSession(snapshot, view->WithRejectedUpdate(), (*signing_)->prefix(), keys->value,
                           std::move(grant));
  if (!token.ok()) return MentionRejectedUpdate(token.status());
  return token;
}

}  // namespace holdfast::internal
