#include "agent/store/readers.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <openssl/sha.h>

#include "agent/messages.h"
#include "agent/store/member_call.h"
#include "base/steady.h"
#include "client/call/outcome.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

constexpr char kWhoAmIPath[] = "/holdfast.v1.Access/WhoAmI";
constexpr absl::Duration kWhoAmITimeMax = absl::Seconds(2);
// After a refusal, or no answer: a change is to count soon, and to cost the store little.
constexpr absl::Duration kAskAgainAfter = absl::Milliseconds(250);

std::string DigestOf(std::string_view token) {
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  SHA256(reinterpret_cast<const unsigned char*>(token.data()), token.size(),
         reinterpret_cast<unsigned char*>(digest.data()));
  return digest;
}

bool IsBeyond(uint64_t limit_ms, absl::Duration age) {
  return limit_ms != 0 && absl::ToDoubleMilliseconds(age) > static_cast<double>(limit_ms);
}

bool Covers(const v1::Readable& readable, absl::Duration age, const KeySpan& keys) {
  std::string_view reach = keys.begin;
  for (const v1::Readable::Interval& interval : readable.intervals()) {
    if (interval.begin() > reach) return false;
    if (IsBeyond(interval.max_age_ms(), age)) continue;
    if (interval.end().empty()) return true;
    reach = std::max<std::string_view>(reach, interval.end());
    if (reach > keys.begin && !keys.open() && reach >= keys.end) return true;
  }
  return false;
}

absl::Duration AgeIn(const Metadata& trailers) {
  const auto find = [&trailers](std::string_view key) -> std::optional<std::string_view> {
    const auto it = std::ranges::find(trailers, key, &Metadata::value_type::first);
    return it == trailers.end() ? std::nullopt : std::optional<std::string_view>(it->second);
  };
  return internal::ParseAgeReport(find(server::kAgeKey), find(server::kProofKey), std::nullopt)
      .age.value_or(absl::InfiniteDuration());
}

}  // namespace

absl::Status MayRead(const v1::WhoAmIResponse& rights, absl::Duration age, const KeySpan& keys) {
  if (!rights.auth_enabled()) return absl::OkStatus();
  if (!rights.has_readable()) {
    return absl::FailedPreconditionError(
        "holdfast: this listener reads by token, which needs members of 0.10.0 or later");
  }
  const bool young = !IsBeyond(rights.max_age_ms(), age);
  if (young && Covers(rights.readable(), age, keys)) return absl::OkStatus();
  if (young && !Covers(rights.readable(), absl::ZeroDuration(), keys)) {
    return server::ErrPermissionDenied();
  }
  return server::ErrRightsTooOld(
      "what this agent knows of the caller's rights is beyond the limit of the caller or its role");
}

absl::Duration Readers::Known::Age() const {
  return extra + base::Elapsed(at, base::RealClock::Get()->Sample());
}

absl::Status Readers::Known::Verdict(const std::vector<KeySpan>& keys) const {
  const absl::Duration age = Age();
  absl::Status verdict;
  for (size_t i = 0; verdict.ok() && i < keys.size(); ++i) verdict = MayRead(rights, age, keys[i]);
  return verdict;
}

void Readers::Judge(std::string_view token, std::vector<KeySpan> keys, Done done) {
  const std::string digest = DigestOf(token);
  std::unique_lock lock(mutex_);
  std::optional<absl::Status> verdict;
  bool due = true;
  if (const Known* const known = Use(digest)) {
    verdict = known->Verdict(keys);
    const absl::Duration since = base::SteadyNow() - known->tried_at;
    due = since >= (verdict->ok() && !known->in_vain ? kRightsStandFor : kAskAgainAfter);
    // In an outage nobody waits for the question, if the last one has shown that there still is
    // one.
    if (known->in_vain ? since >= kRightsStandFor : due) verdict.reset();
  }
  const bool asks = due && asking_.try_emplace(digest).second;
  if (!verdict.has_value())
    asking_[digest].push_back({std::move(keys), std::exchange(done, nullptr)});
  lock.unlock();
  if (asks) Ask(token, digest);
  if (verdict.has_value()) std::move(done)(*verdict);
}

void Readers::Ask(std::string_view token, const std::string& digest) {
  v1::WhoAmIRequest request;
  request.set_with_readable(true);
  MemberCall::Start(&members_,
                    {.path = kWhoAmIPath,
                     .token = std::string(token),
                     .deadline = base::SteadyNow() + kWhoAmITimeMax,
                     .own = true},
                    Encode(request),
                    [this, digest, asked = base::RealClock::Get()->Sample()](const Reply& reply) {
                      OnAnswer(digest, asked, reply);
                    });
}

void Readers::OnAnswer(const std::string& digest, const base::ClockSample& asked,
                       const Reply& reply) {
  Known told = {.digest = digest, .rights = {}, .at = asked, .extra = AgeIn(reply.trailers)};
  const bool answered = reply.status.ok() && Decode(reply.body, &told.rights);
  const internal::AuthWord word = internal::AuthWordOf(reply.status);
  const bool refused = word == internal::AuthWord::kNoLogin || word == internal::AuthWord::kDenied;
  std::unique_lock lock(mutex_);
  Known* known = Use(digest);
  if (known != nullptr && refused) {
    known_.pop_front();
    by_digest_.erase(digest);
    known = nullptr;
  }
  // A member that is cut off brings back no right that another one has ended.
  if (answered && (known == nullptr || told.Age() <= known->Age() + kAskAgainAfter)) {
    known = Remember(std::move(told));
  }
  if (known != nullptr) {
    known->tried_at = base::SteadyNow();
    known->in_vain = !answered;
  }
  const absl::Status unknown =
      refused ? server::FromGrpc(reply.status)
              : absl::UnavailableError(fmt::format(
                    "holdfast: this agent does not know the caller's token, and cannot ask: {}",
                    reply.status.error_message()));
  std::vector<std::pair<Done, absl::Status>> verdicts;
  for (Waiter& waiter : asking_[digest]) {
    verdicts.emplace_back(std::move(waiter.done), known ? known->Verdict(waiter.keys) : unknown);
  }
  asking_.erase(digest);
  lock.unlock();
  for (auto& [done, verdict] : verdicts) std::move(done)(verdict);
}

Readers::Known* Readers::Use(const std::string& digest) {
  const auto it = by_digest_.find(digest);
  if (it == by_digest_.end()) return nullptr;
  known_.splice(known_.begin(), known_, it->second);
  return &known_.front();
}

Readers::Known* Readers::Remember(Known known) {
  if (known.rights.has_readable()) {
    auto& intervals = *known.rights.mutable_readable()->mutable_intervals();
    std::sort(intervals.pointer_begin(), intervals.pointer_end(),
              [](const auto* a, const auto* b) { return a->begin() < b->begin(); });
  }
  if (Use(known.digest) != nullptr) known_.pop_front();
  known_.push_front(std::move(known));
  by_digest_[known_.front().digest] = known_.begin();
  if (known_.size() > kReadersMax) {
    by_digest_.erase(known_.back().digest);
    known_.pop_back();
  }
  return &known_.front();
}

void Readers::Bequeath(v1::AgentEstate* out) {
  const std::lock_guard lock(mutex_);
  for (auto known = known_.rbegin(); known != known_.rend(); ++known) {
    v1::AgentEstate::Reader* const reader = out->add_readers();
    reader->set_token_digest(known->digest);
    *reader->mutable_rights() = known->rights;
    if (known->extra != absl::InfiniteDuration()) {
      reader->set_age_ms(server::RoundUpToMs(known->Age()));
    }
  }
}

void Readers::Inherit(const v1::AgentEstate& estate, const base::ClockSample& asked) {
  const std::lock_guard lock(mutex_);
  for (const v1::AgentEstate::Reader& reader : estate.readers()) {
    Remember({.digest = reader.token_digest(),
              .rights = reader.rights(),
              .at = asked,
              .extra = reader.has_age_ms() ? absl::Milliseconds(reader.age_ms())
                                           : absl::InfiniteDuration()});
  }
}

}  // namespace holdfast::agent
