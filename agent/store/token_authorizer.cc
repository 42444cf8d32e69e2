#include "agent/store/token_authorizer.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <openssl/sha.h>

#include "agent/common/messages.h"
#include "agent/store/member_call.h"
#include "client/call/outcome.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

constexpr char kWhoAmIPath[] = "/holdfast.v1.Access/WhoAmI";
constexpr absl::Duration kWhoAmITimeMax = absl::Seconds(2);
// How soon a token is rechecked after a denial or a missing response. A change should take effect
// quickly, at little cost to the cluster.
constexpr absl::Duration kRecheckTokenAfter = absl::Milliseconds(250);
constexpr absl::Duration kAuthorizerTick = absl::Milliseconds(100);
constexpr absl::Duration kPollEvery = absl::Seconds(1);
// How often an idle token is rechecked if the auth version does not show whether it is still valid.
constexpr absl::Duration kRenewIdleEvery = absl::Seconds(30);
constexpr size_t kRenewalsAtOnce = 16;

std::string DigestOf(std::string_view token) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(token.data()), token.size(),
         reinterpret_cast<unsigned char*>(digest.data()));
  return digest;
}

// A JWT expires by the wall clock (Auth T6).
bool CanExpire(std::string_view token) { return !token.empty() && !token.starts_with("hf1"); }

}  // namespace

TokenAuthorizer::TokenAuthorizer(base::Runtime* runtime, MemberClient* members,
                                 const std::string& dir, std::function<uint64_t()> mirror_updates)
    : runtime_(runtime),
      members_(*members),
      mirror_updates_(std::move(mirror_updates)),
      file_(runtime, dir),
      cache_(std::bind_front(&PermissionFile::Append, &file_)) {}

void TokenAuthorizer::LoadFromDisk() { file_.Load(&cache_); }

void TokenAuthorizer::Restore(const v1::AgentEstate& handoff) {
  for (const v1::AgentEstate::Rights& record : handoff.rights()) file_.ApplyRecord(record, &cache_);
  // Merge the file too, because the old process kept updating it while this one waited for its
  // mirrors.
  PermissionCache written([](const TokenEntry*, const AuthEra&, const AuthResult*) {});
  if (!handoff.rights().empty()) file_.Load(&written);
  for (const TokenEntry& entry : written.entries()) {
    for (const auto& [era, result] : entry.results) {
      const TokenEntry* const known = cache_.Find(entry.digest);
      if (known == nullptr || !known->results.contains(era) || !result.rejection.ok() ||
          (known->results.at(era).rejection.ok() &&
           result.version() > known->results.at(era).version())) {
        cache_.RestoreToken(entry.digest, era, result).used_at = runtime_->Now();
      }
    }
  }
}

void TokenAuthorizer::Start() {
  file_.Rewrite(cache_);
  timers_.Post([this] { Tick(); });
}

void TokenAuthorizer::SaveForReload(v1::AgentEstate* out) {
  const std::lock_guard lock(mutex_);
  file_.SaveForReload(cache_, out);
}

void TokenAuthorizer::Close(bool for_successor) {
  const std::lock_guard lock(mutex_);
  if (!for_successor) {
    if (const AuthResult* const state = cache_.StateOf(era_)) file_.Append(nullptr, era_, state);
    file_.SyncIfChanged();
  }
  file_.Close();
}

// --- Authorizing reads ---

bool TokenAuthorizer::IsCurrent(const TokenEntry& entry, const AuthEra& era,
                                const AuthResult& result) const {
  if (era_.incarnation == 0) return false;  // No member has responded to this process yet.
  if (era != era_) return true;             // The store that could renew the result is absent.
  const absl::Duration now = runtime_->Now();
  const AuthResult* const state = cache_.StateOf(era);
  if (state != nullptr && result.version() != 0 && result.version() < state->version())
    return false;
  // An idle token may have expired, which does not change the auth version.
  return now - entry.asked_at < kPermissionsValidFor;
}

TokenAuthorizer::Verdict TokenAuthorizer::VerdictOf(const TokenEntry* entry,
                                                    const std::vector<KeyAccess>& access) const {
  if (entry == nullptr) return {};
  const base::ClockSample now = runtime_->Sample();
  Verdict verdict = {absl::OkStatus()};
  for (const KeyAccess& one : access) {
    AuthEra era = one.incarnation != 0 ? cache_.EraOf(one.incarnation) : era_;
    if (one.lost_history && era.rollbacks > 0) --era.rollbacks;
    const auto result = entry->results.find(era);
    if (result == entry->results.end()) return {};
    verdict.current = verdict.current && IsCurrent(*entry, era, result->second);
    if (absl::Status allowed = cache_.Authorize(era, result->second, one.keys, now); !allowed.ok())
      return {allowed};
  }
  return verdict;
}

void TokenAuthorizer::Authorize(std::string_view token, std::vector<KeyAccess> access, Done done) {
  const std::string digest = DigestOf(token);
  const absl::Duration now = runtime_->Now();
  std::unique_lock lock(mutex_);
  TokenEntry* const entry = cache_.Use(digest);
  const Verdict verdict = VerdictOf(entry, access);
  bool waits = true;
  bool due = true;
  if (entry != nullptr) {
    entry->used_at = now;
    if (!entry->token.has_value()) entry->token = token;
  }
  if (entry != nullptr && verdict.status.has_value()) {
    const absl::Duration since = now - entry->asked_at;
    const bool in_doubt = verdict.status->ok() ? !verdict.current : since >= kRecheckTokenAfter;
    waits = in_doubt && !unreachable_;
    // A token in use is rechecked in any case, so that the member sees it used and does not expire
    // it (Auth T3).
    due = waits || since >= kPermissionsValidFor;
  }
  const bool asks = due && queries_.try_emplace(digest).second;
  if (waits) queries_[digest].push_back({std::move(access), std::exchange(done, nullptr)});
  lock.unlock();
  if (asks) SendQuery(std::string(token));
  if (!waits) std::move(done)(verdict.status.value_or(absl::UnknownError("")));
}

// --- Querying the cluster ---

void TokenAuthorizer::SendQuery(std::optional<std::string> token) {
  v1::WhoAmIRequest request;
  request.set_with_readable(token.has_value());
  Envelope envelope = {.path = kWhoAmIPath,
                       .identity = token.has_value() ? Identity::kCaller : Identity::kAgent,
                       .token = token.value_or(""),
                       .deadline = runtime_->Now() + kWhoAmITimeMax,
                       .from_agent = true};
  MemberCall::Start(
      &members_, std::move(envelope), Encode(request),
      [this, token = std::move(token), asked = runtime_->Sample()](const Reply& reply) {
        token ? OnTokenReply(*token, asked, reply) : OnPollReply(asked, reply);
      });
}

std::optional<std::pair<AuthEra, AuthResult>> TokenAuthorizer::ParseReply(
    const Reply& reply, const base::ClockSample& asked) {
  AuthResult result = {.freshness = {.at = asked}, .arrival = runtime_->Sample()};
  AgeFromTrailers(reply.trailers).FillClaim(&result.freshness);
  const internal::AuthWord auth_error = internal::AuthWordOf(reply.status);
  if (auth_error == internal::AuthWord::kNoLogin || auth_error == internal::AuthWord::kDenied) {
    result.rejection = server::FromGrpc(reply.status);
  } else if (!reply.status.ok() || !Decode(reply.body, &result.permissions)) {
    return std::nullopt;
  }
  const uint64_t incarnation =
      internal::ParseIncarnation(Find(reply.trailers, server::kIncarnationKey));
  if (incarnation == 0) return std::nullopt;  // The member has no data yet.
  unreachable_ = false;
  era_ = cache_.RecordStore(incarnation, result);
  if (result.version() != 0) version_received_at_ = runtime_->Now();
  return std::pair(era_, std::move(result));
}

void TokenAuthorizer::OnPollReply(const base::ClockSample& asked, const Reply& reply) {
  {
    const std::lock_guard lock(mutex_);
    polling_ = false;
    const auto parsed = ParseReply(reply, asked);
    unreachable_ = !parsed.has_value();
    if (unreachable_) return;
    if (!parsed->second.rejection.ok()) next_poll_ = runtime_->Now() + kPermissionsValidFor;
    PlanRenewals();
  }
  Renew();
}

void TokenAuthorizer::OnTokenReply(const std::string& token, const base::ClockSample& asked,
                                   const Reply& reply) {
  const std::string digest = DigestOf(token);
  std::unique_lock lock(mutex_);
  absl::Status unknown = absl::UnavailableError(
      fmt::format("holdfast: this agent has not seen the caller's token, "
                  "and cannot verify it with a member: {}",
                  reply.status.ok() ? "it may have no data yet" : reply.status.error_message()));
  if (auto parsed = ParseReply(reply, asked)) {
    auto& [era, result] = *parsed;
    result.expires = CanExpire(token);
    unknown =
        result.rejection.ok()
            ? absl::UnavailableError(
                  "holdfast: this agent's mirror comes from a different store than the one that "
                  "responds now, and the caller's token was never verified with the original store")
            : result.rejection;
    // Do not cache a result from a store that no mirror's data is from. It would only evict useful
    // results.
    const uint64_t incarnation = era.incarnation;
    const auto asks_for_it = [incarnation](const Waiter& waiter) {
      return std::ranges::any_of(waiter.access, [incarnation](const KeyAccess& one) {
        return one.incarnation == 0 || one.incarnation == incarnation;
      });
    };
    const TokenEntry* const known = cache_.Find(digest);
    if ((known != nullptr && known->results.contains(era)) ||
        std::ranges::any_of(queries_[digest], asks_for_it)) {
      cache_.RecordToken(digest, era, std::move(result));
    }
  }
  TokenEntry* const entry = cache_.Find(digest);
  if (entry != nullptr) {
    entry->asked_at = runtime_->Now();
    if (!entry->token.has_value()) entry->used_at = entry->asked_at;
    entry->token = token;
  }
  std::vector<std::pair<Done, absl::Status>> verdicts;
  for (Waiter& waiter : queries_[digest]) {
    verdicts.emplace_back(std::move(waiter.done),
                          VerdictOf(entry, waiter.access).status.value_or(unknown));
  }
  queries_.erase(digest);
  const bool more = !to_renew_.empty();
  lock.unlock();
  for (auto& [done, verdict] : verdicts) std::move(done)(verdict);
  if (more) timers_.Post([this] { Renew(); });
}

// --- Keeping idle tokens current ---

void TokenAuthorizer::PlanRenewals() {
  const absl::Duration now = runtime_->Now();
  const AuthResult* const state = cache_.StateOf(era_);
  const bool has_recent_version =
      state != nullptr && now - version_received_at_ < kPermissionsValidFor;
  const uint64_t version = has_recent_version ? state->version() : 0;
  if (std::exchange(version_planned_, version) == version && now < next_plan_) return;
  next_plan_ = now + kPollEvery;
  to_renew_.clear();
  std::vector<std::string> lost;
  for (const TokenEntry& entry : cache_.entries()) {
    const auto cached = entry.results.find(era_);
    if (cached == entry.results.end() || !cached->second.rejection.ok()) continue;
    const AuthResult& result = cached->second;
    const bool outdated = result.version() != 0 && result.version() < version;
    const bool unproven = version == 0 || result.version() == 0 || result.expires;
    const bool idle = now - entry.used_at > kTokenIdleMax;
    if (!idle && !outdated && !(unproven && now - entry.asked_at >= kRenewIdleEvery)) continue;
    // A result that cannot be renewed may have been revoked, so it is dropped.
    if (!entry.token.has_value() || idle) {
      lost.push_back(entry.digest);
    } else {
      to_renew_.push_back(entry.digest);
    }
  }
  for (const std::string& digest : lost) cache_.Forget(digest, era_);
}

void TokenAuthorizer::Renew() {
  std::vector<std::string> tokens;
  {
    const std::lock_guard lock(mutex_);
    // Renew at least one token, however many queries of callers are in flight.
    while (!unreachable_ && !to_renew_.empty() &&
           (tokens.empty() || queries_.size() < kRenewalsAtOnce)) {
      const TokenEntry* const entry = cache_.Find(to_renew_.front());
      to_renew_.pop_front();
      if (entry == nullptr || !entry->token.has_value()) continue;
      if (queries_.try_emplace(entry->digest).second) tokens.push_back(*entry->token);
    }
  }
  for (std::string& token : tokens) SendQuery(std::move(token));
}

void TokenAuthorizer::Tick() {
  timers_.After(kAuthorizerTick, [this] { Tick(); });
  const absl::Duration now = runtime_->Now();
  const uint64_t updates = mirror_updates_();
  std::unique_lock lock(mutex_);
  // A secret is often changed right after a revocation, so new data triggers an immediate poll.
  const bool changed =
      updates != updates_polled_ && now - version_received_at_ < kPermissionsValidFor;
  const bool polls = !polling_ && (now >= next_poll_ || changed);
  if (polls) {
    polling_ = true;
    next_poll_ = now + kPollEvery;
    updates_polled_ = updates;
  }
  if (now >= next_save_) {
    next_save_ = now + kPermissionsValidFor;
    const AuthResult* const state = cache_.StateOf(era_);
    if (file_.wants_rewrite()) {
      file_.Rewrite(cache_);
    } else if (state != nullptr && !unreachable_) {
      file_.Append(nullptr, era_, state);  // This saves its newer freshness proof.
    }
  }
  lock.unlock();
  if (polls) SendQuery(std::nullopt);
  file_.SyncIfChanged();
}

}  // namespace holdfast::agent
