#include "agent/store/token_authorizer.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <openssl/sha.h>

#include "agent/messages.h"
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
constexpr absl::Duration kAskAgainAfter = absl::Milliseconds(250);
constexpr absl::Duration kReadersTick = absl::Milliseconds(100);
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

Readers::Readers(base::Runtime* runtime, Members* members, const std::string& dir,
                 std::function<StoreSeen()> store_seen)
    : runtime_(runtime),
      members_(*members),
      store_seen_(std::move(store_seen)),
      file_(runtime, dir),
      table_(std::bind_front(&RightsFile::Append, &file_)) {}

void Readers::LoadFromDisk() { file_.Load(&table_); }

void Readers::Inherit(const v1::AgentEstate& estate, const base::ClockSample& asked) {
  for (const v1::AgentEstate::Rights& record : estate.rights()) file_.Take(record, &table_);
  // Merge the file too, because the old process kept updating it while this one waited for its
  // mirrors.
  RightsTable written([](const Reader*, const Era&, const Said*) {});
  if (!estate.rights().empty()) file_.Load(&written);
  for (const Reader& reader : written.readers()) {
    for (const auto& [era, said] : reader.answers) {
      const Reader* const known = table_.Find(reader.digest);
      if (known == nullptr || !known->answers.contains(era) || !said.refusal.ok() ||
          (known->answers.at(era).refusal.ok() &&
           said.version() > known->answers.at(era).version())) {
        table_.RestoreReader(reader.digest, era, said).used_at = runtime_->Now();
      }
    }
  }
  // Earlier releases do not record which store has responded, and an empty store has auth disabled,
  // so such results are skipped.
  const Era of_copies = {store_seen_().incarnation};
  for (const v1::AgentEstate::Reader& reader : estate.readers()) {
    if (!reader.rights().auth_enabled()) continue;
    Said said = {.rights = reader.rights(), .arrival = asked};
    if (reader.has_age_ms()) {
      said.claim = {asked, absl::Milliseconds(reader.age_ms()), Proof::kProven};
    }
    table_.RestoreReader(reader.token_digest(), of_copies, std::move(said)).used_at =
        runtime_->Now();
  }
}

void Readers::Start() {
  file_.Rewrite(table_);
  timers_.Post([this] { Tick(); });
}

void Readers::Bequeath(v1::AgentEstate* out) {
  const std::lock_guard lock(mutex_);
  file_.Bequeath(table_, out);
}

void Readers::Close(bool for_successor) {
  const std::lock_guard lock(mutex_);
  if (!for_successor) {
    if (const Said* const state = table_.StateOf(era_)) file_.Append(nullptr, era_, state);
    file_.SyncIfChanged();
  }
  file_.Close();
}

// --- Authorizing reads ---

bool Readers::IsCurrent(const Reader& reader, const Era& era, const Said& said) const {
  if (era_.incarnation == 0) return false;  // No member has responded to this process yet.
  if (era != era_) return true;             // The store that could renew the result is absent.
  const absl::Duration now = runtime_->Now();
  const Said* const state = table_.StateOf(era);
  if (state != nullptr && said.version() != 0 && said.version() < state->version()) return false;
  // An idle token may have expired, which does not change the auth version.
  return now - reader.asked_at < kRightsStandFor;
}

Readers::Verdict Readers::VerdictOf(const Reader* reader, const std::vector<Wanted>& wanted) const {
  if (reader == nullptr) return {};
  const base::ClockSample now = runtime_->Sample();
  Verdict verdict = {absl::OkStatus()};
  for (const Wanted& one : wanted) {
    Era era = one.incarnation != 0 ? table_.EraOf(one.incarnation) : era_;
    if (one.lost_history && era.rollbacks > 0) --era.rollbacks;
    const auto said = reader->answers.find(era);
    if (said == reader->answers.end()) return {};
    verdict.current = verdict.current && IsCurrent(*reader, era, said->second);
    if (absl::Status may = table_.Judge(era, said->second, one.keys, now); !may.ok()) return {may};
  }
  return verdict;
}

void Readers::Judge(std::string_view token, std::vector<Wanted> wanted, Done done) {
  const std::string digest = DigestOf(token);
  const absl::Duration now = runtime_->Now();
  std::unique_lock lock(mutex_);
  Reader* const reader = table_.Use(digest);
  const Verdict verdict = VerdictOf(reader, wanted);
  bool waits = true;
  bool due = true;
  if (reader != nullptr) {
    reader->used_at = now;
    if (!reader->token.has_value()) reader->token = token;
  }
  if (reader != nullptr && verdict.status.has_value()) {
    const absl::Duration since = now - reader->asked_at;
    const bool in_doubt = verdict.status->ok() ? !verdict.current : since >= kAskAgainAfter;
    waits = in_doubt && !silent_;
    // A token in use is rechecked in any case, so that the member sees it used and does not expire
    // it (Auth T3).
    due = waits || since >= kRightsStandFor;
  }
  const bool asks = due && asking_.try_emplace(digest).second;
  if (waits) asking_[digest].push_back({std::move(wanted), std::exchange(done, nullptr)});
  lock.unlock();
  if (asks) Ask(std::string(token));
  if (!waits) std::move(done)(verdict.status.value_or(absl::UnknownError("")));
}

// --- Querying the cluster ---

void Readers::Ask(std::optional<std::string> token) {
  v1::WhoAmIRequest request;
  request.set_with_readable(token.has_value());
  Envelope envelope = {.path = kWhoAmIPath,
                       .identity = token.has_value() ? Identity::kCaller : Identity::kAgent,
                       .token = token.value_or(""),
                       .deadline = runtime_->Now() + kWhoAmITimeMax,
                       .own = true};
  MemberCall::Start(
      &members_, std::move(envelope), Encode(request),
      [this, token = std::move(token), asked = runtime_->Sample()](const Reply& reply) {
        token ? OnAnswer(*token, asked, reply) : OnOwnAnswer(asked, reply);
      });
}

std::optional<std::pair<Era, Said>> Readers::Read(const Reply& reply,
                                                  const base::ClockSample& asked,
                                                  const StoreSeen& seen) {
  Said said = {.claim = {.at = asked}, .arrival = runtime_->Sample()};
  AgeIn(reply.trailers).FillClaim(&said.claim);
  const internal::AuthWord word = internal::AuthWordOf(reply.status);
  if (word == internal::AuthWord::kNoLogin || word == internal::AuthWord::kDenied) {
    said.refusal = server::FromGrpc(reply.status);
  } else if (!reply.status.ok() || !Decode(reply.body, &said.rights)) {
    return std::nullopt;
  }
  const std::optional<std::string_view> told = Find(reply.trailers, server::kIncarnationKey);
  uint64_t incarnation = internal::ParseIncarnation(told);
  if (told.has_value() && incarnation == 0) return std::nullopt;  // The member has no data yet.
  if (incarnation == 0) {
    // Members of 0.12.0 and earlier do not report the incarnation. While the mirrors are not
    // connected, a result that allows everything may come from an empty store.
    if (said.refusal.ok() && !said.rights.auth_enabled() && !seen.live) return std::nullopt;
    incarnation = seen.incarnation;
  }
  silent_ = false;
  era_ = table_.NoteStore(incarnation, said);
  if (said.version() != 0) version_told_at_ = runtime_->Now();
  return std::pair(era_, std::move(said));
}

void Readers::OnOwnAnswer(const base::ClockSample& asked, const Reply& reply) {
  const StoreSeen seen = store_seen_();
  {
    const std::lock_guard lock(mutex_);
    polling_ = false;
    const auto answer = Read(reply, asked, seen);
    silent_ = !answer.has_value();
    if (silent_) return;
    if (!answer->second.refusal.ok()) next_poll_ = runtime_->Now() + kRightsStandFor;
    PlanRenewals();
  }
  Renew();
}

void Readers::OnAnswer(const std::string& token, const base::ClockSample& asked,
                       const Reply& reply) {
  const std::string digest = DigestOf(token);
  const StoreSeen seen = store_seen_();
  std::unique_lock lock(mutex_);
  absl::Status unknown =
      absl::UnavailableError(fmt::format("holdfast: this agent has not seen the caller's token, "
                                         "and cannot verify it with a member: {}",
                                         reply.status.error_message()));
  if (auto answer = Read(reply, asked, seen)) {
    auto& [era, said] = *answer;
    said.expires = CanExpire(token);
    unknown =
        said.refusal.ok()
            ? absl::UnavailableError(
                  "holdfast: this agent's mirror comes from a different store than the one that "
                  "responds now, and the caller's token was never verified with the original store")
            : said.refusal;
    // Do not cache a result from a store that no mirror's data is from. It would only evict useful
    // results.
    const uint64_t incarnation = era.incarnation;
    const auto asks_for_it = [incarnation](const Waiter& waiter) {
      return std::ranges::any_of(waiter.wanted, [incarnation](const Wanted& one) {
        return one.incarnation == 0 || one.incarnation == incarnation;
      });
    };
    const Reader* const known = table_.Find(digest);
    if ((known != nullptr && known->answers.contains(era)) ||
        std::ranges::any_of(asking_[digest], asks_for_it)) {
      table_.NoteReader(digest, era, std::move(said));
    }
  }
  Reader* const reader = table_.Find(digest);
  if (reader != nullptr) {
    reader->asked_at = runtime_->Now();
    if (!reader->token.has_value()) reader->used_at = reader->asked_at;
    reader->token = token;
  }
  std::vector<std::pair<Done, absl::Status>> verdicts;
  for (Waiter& waiter : asking_[digest]) {
    verdicts.emplace_back(std::move(waiter.done),
                          VerdictOf(reader, waiter.wanted).status.value_or(unknown));
  }
  asking_.erase(digest);
  const bool more = !to_renew_.empty();
  lock.unlock();
  for (auto& [done, verdict] : verdicts) std::move(done)(verdict);
  if (more) timers_.Post([this] { Renew(); });
}

// --- Keeping idle tokens current ---

void Readers::PlanRenewals() {
  const absl::Duration now = runtime_->Now();
  const Said* const state = table_.StateOf(era_);
  const bool told = state != nullptr && now - version_told_at_ < kRightsStandFor;
  const uint64_t version = told ? state->version() : 0;
  if (std::exchange(version_planned_, version) == version && now < next_plan_) return;
  next_plan_ = now + kPollEvery;
  to_renew_.clear();
  std::vector<std::string> lost;
  for (const Reader& reader : table_.readers()) {
    const auto answer = reader.answers.find(era_);
    if (answer == reader.answers.end() || !answer->second.refusal.ok()) continue;
    const Said& said = answer->second;
    const bool outdated = said.version() != 0 && said.version() < version;
    const bool unproven = version == 0 || said.version() == 0 || said.expires;
    const bool idle = now - reader.used_at > kReaderIdleMax;
    if (!idle && !outdated && !(unproven && now - reader.asked_at >= kRenewIdleEvery)) continue;
    // A result that cannot be renewed may have been revoked, so it is dropped.
    if (!reader.token.has_value() || idle) {
      lost.push_back(reader.digest);
    } else {
      to_renew_.push_back(reader.digest);
    }
  }
  for (const std::string& digest : lost) table_.Forget(digest, era_);
}

void Readers::Renew() {
  std::vector<std::string> tokens;
  {
    const std::lock_guard lock(mutex_);
    // Renew at least one token, however many queries of callers are in flight.
    while (!silent_ && !to_renew_.empty() && (tokens.empty() || asking_.size() < kRenewalsAtOnce)) {
      const Reader* const reader = table_.Find(to_renew_.front());
      to_renew_.pop_front();
      if (reader == nullptr || !reader->token.has_value()) continue;
      if (asking_.try_emplace(reader->digest).second) tokens.push_back(*reader->token);
    }
  }
  for (std::string& token : tokens) Ask(std::move(token));
}

void Readers::Tick() {
  timers_.After(kReadersTick, [this] { Tick(); });
  const absl::Duration now = runtime_->Now();
  const uint64_t updates = store_seen_().updates;
  std::unique_lock lock(mutex_);
  // A secret is often changed right after a revocation, so new data triggers an immediate poll.
  const bool changed = updates != updates_polled_ && now - version_told_at_ < kRightsStandFor;
  const bool polls = !polling_ && (now >= next_poll_ || changed);
  if (polls) {
    polling_ = true;
    next_poll_ = now + kPollEvery;
    updates_polled_ = updates;
  }
  if (now >= next_save_) {
    next_save_ = now + kRightsStandFor;
    const Said* const state = table_.StateOf(era_);
    if (file_.wants_rewrite()) {
      file_.Rewrite(table_);
    } else if (state != nullptr && !silent_) {
      file_.Append(nullptr, era_, state);  // This saves its newer freshness proof.
    }
  }
  lock.unlock();
  if (polls) Ask(std::nullopt);
  file_.SyncIfChanged();
}

}  // namespace holdfast::agent
