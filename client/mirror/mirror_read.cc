#include "client/mirror/mirror_reader.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include <fmt/format.h>

#include "base/prefix_end.h"
#include "base/strings.h"
#include "client/common/claim.h"
#include "client/core/freshness_proofs.h"
#include "client/core/override_layer.h"
#include "client/core/rollout_participant.h"
#include "client/mirror/mirror_impl.h"
#include "client/mirror/trial_use.h"
#include "client/process/threads.h"
#include "protocol/key_attributes.h"

namespace holdfast::internal {
namespace {

// Where a revocation matters, a frozen mirror serves data up to this age. That is enough for a
// child that handles one request.
constexpr absl::Duration kFrozenAgeMax = absl::Seconds(5);

std::string AgeText(absl::Duration age) {
  return age == absl::InfiniteDuration()
             ? "of unknown age"
             : fmt::format("up to {} old",
                           absl::FormatDuration(absl::Trunc(age, absl::Milliseconds(1))));
}

}  // namespace

MirrorReader::MirrorReader(Options options)
    : options_(std::move(options)),
      defaults_(Overlay(&store_, &options_.policy.defaults()).DefaultsWith({})) {}

const MirrorSnapshot& MirrorReader::DefaultsOf(const VersionInfo& info) const {
  return info.layer != nullptr ? info.layer->defaults : defaults_;
}

VersionInfo MirrorReader::Info() const {
  VersionInfo now;
  store_.Visit("", [&now](const EntryView*, const VersionInfo& info) { now = info; });
  return now;
}

absl::Duration MirrorReader::AgeOf(const Claim& claim) const {
  if (claim.extra == absl::InfiniteDuration()) return claim.extra;
  return claim.extra + base::Elapsed(claim.at, options_.clock->Sample(), options_.max_clock_slow);
}

void MirrorReader::MarkFrozen(std::string_view why) {
  const auto* const text = new std::string(why);
  const std::string* none = nullptr;
  if (!frozen_why_.compare_exchange_strong(none, text)) delete text;
}

absl::StatusOr<bool> MirrorReader::MayServe(const VersionInfo& info) const {
  const Policy& policy = options_.policy;
  if (!info.usable) {
    if (!policy.defaults().empty()) return false;
    if (forgotten_) {
      return absl::DataLossError(
          fmt::format("\"{}\": nothing to serve: the store has denied access for longer than "
                      "forget_when_denied, so the mirror and its disk cache were deleted (see the "
                      "client's state dump)",
                      base::Printable(options_.prefix)));
    }
    return absl::DataLossError(base::ToAbsl(
        fmt::format("\"{}\": nothing to serve: the store has not been reached yet, and there is "
                    "neither a usable disk cache nor a default (see the client's state dump)",
                    base::Printable(options_.prefix))));
  }
  if (const std::string* const why = frozen_why_.load(std::memory_order_acquire);
      why != nullptr && (policy.rule() == Policy::Rule::kFailClosed || adopted_) &&
      AgeOf(info.claim) > kFrozenAgeMax) {
    absl::Status status = absl::FailedPreconditionError(
        fmt::format("\"{}\": the data is {}, and may lack a revocation, because this process gets "
                    "no updates: {}",
                    base::Printable(options_.prefix), AgeText(AgeOf(info.claim)), *why));
    SetBestAvailable(status, FreshnessOf(info));
    return status;
  }
  if (policy.rule() != Policy::Rule::kFailClosed && policy.rule() != Policy::Rule::kFailOpen) {
    return true;
  }
  const absl::Duration age = AgeOf(info.claim);
  if (IsYoungEnough(policy, info.claim.proof, age)) return true;
  if (policy.rule() == Policy::Rule::kFailOpen) return false;
  absl::Status status = absl::FailedPreconditionError(base::ToAbsl(
      fmt::format("\"{}\": the data is {} ({}), and the policy serves it only up to {} ({}): reads "
                  "resume once the store is reachable",
                  base::Printable(options_.prefix), AgeText(age), ToString(info.claim.proof),
                  absl::FormatDuration(policy.max_age()), ToString(policy.at_least()))));
  SetBestAvailable(status, FreshnessOf(info));
  return status;
}

bool MirrorReader::IsFresh(const Claim& claim) const {
  return claim.proof == Proof::kProven && AgeOf(claim) <= kFreshWithin;
}

// Expiry E4. While the data is fresh, only the cluster's deletion counts.
int64_t MirrorReader::ExpiredUntil(const VersionInfo& info) const {
  if (!info.has_expiries || IsFresh(info.claim)) return 0;
  return std::max<int64_t>(absl::ToUnixSeconds(info.time_at_boot + Uptime()), 0);
}

absl::StatusOr<MirrorReader::ReadRule> MirrorReader::RuleFor(const VersionInfo& info,
                                                             Lifetimes lifetimes) const {
  const absl::StatusOr<bool> may = MayServe(info);
  if (!may.ok()) return may.status();
  if (!*may || lifetimes == Lifetimes::kIgnore) return ReadRule{.serves_defaults = !*may};
  // Freshness W5. A mirror cannot know when a lease ends, and that may be a revocation.
  const bool doubts_leases = info.has_leases && policy().rule() == Policy::Rule::kFailClosed;
  return ReadRule{.serves_leases = !doubts_leases || IsFresh(info.claim),
                  .expired_until = ExpiredUntil(info)};
}

absl::Status MirrorReader::LeaseError(std::string_view key, const Freshness& fresh) const {
  absl::Status status = absl::FailedPreconditionError(
      fmt::format("\"{}\" has a lease, which may have expired: a fail-closed prefix serves leased "
                  "keys only from data that is proven to be at most {} old",
                  base::Printable(key), absl::FormatDuration(kFreshWithin)));
  SetBestAvailable(status, fresh);
  return status;
}

absl::Status MirrorReader::CheckWithdrawn(std::string_view begin, std::string_view end,
                                          const VersionInfo& info) const {
  if (info.withdrawn == nullptr || (adopted_ && policy().rule() != Policy::Rule::kFailClosed))
    return absl::OkStatus();
  const auto refuse = [&](std::string_view key, std::string_view state) {
    absl::Status status = absl::FailedPreconditionError(
        fmt::format("\"{}\" {} in the store, but the update is blocked by an earlier "
                    "change that was rejected. A fail-closed prefix does not serve the old value. "
                    "`holdfastctl clients` shows the rejected revision",
                    base::Printable(key), state));
    SetBestAvailable(status, FreshnessOf(info));
    return status;
  };
  const bool is_override =
      info.layer != nullptr && info.layer->file.Names(begin) && end == std::string(begin) + '\0';
  if (info.withdrawn->contains("") && !is_override) return refuse(begin, "may have changed");
  for (auto key = info.withdrawn->lower_bound(begin);
       key != info.withdrawn->end() && (end.empty() || *key < end); ++key) {
    if (info.layer != nullptr && info.layer->file.Names(*key)) continue;
    return refuse(*key, "has changed");
  }
  return absl::OkStatus();
}

Freshness MirrorReader::FreshnessOf(const VersionInfo& info, bool trial) const {
  Claim claim = info.claim;
  claim.trial = trial;
  claim.revision = info.revision;
  claim.superseded = info.superseded;
  claim.reduced_after = options_.policy.reduced_after().value_or(absl::InfiniteDuration());
  return FreshnessAccess::Make(claim, options_.clock, options_.max_clock_slow);
}

Freshness MirrorReader::FreshnessWithoutAge(Source source, const VersionInfo* info) const {
  Claim claim;
  claim.source = source;
  if (info != nullptr) {
    claim.revision = info->revision;
    claim.superseded = info->superseded;
  }
  claim.reduced_after = options_.policy.reduced_after().value_or(absl::InfiniteDuration());
  return FreshnessAccess::Make(claim, options_.clock, options_.max_clock_slow);
}

absl::Status MirrorReader::CheckUnderPrefix(std::string_view key) const {
  if (key.starts_with(options_.prefix)) return absl::OkStatus();
  return absl::InvalidArgumentError(fmt::format("\"{}\" is not under the mirrored prefix \"{}\"",
                                                base::Printable(key),
                                                base::Printable(options_.prefix)));
}

void MirrorReader::NoteRead(std::string_view key, const VersionInfo& info) const {
  NoteRead();
  if (info.trial != nullptr) info.trial_use->MarkKeyUsed(key);
}

absl::StatusOr<MirrorReader::KeyRead> MirrorReader::ReadKey(std::string_view key,
                                                            const EntryView* record,
                                                            const VersionInfo& info) const {
  if (info.layer != nullptr && info.layer->file.Names(key))
    return KeyRead{FreshnessWithoutAge(Source::kOverride, &info), record != nullptr};
  // Most keys are permanent, and a read of those need not look at the clock for them.
  const bool is_temporary = record != nullptr && (record->lease != 0 || record->expires != 0);
  const absl::StatusOr<ReadRule> rule =
      RuleFor(info, is_temporary ? Lifetimes::kApply : Lifetimes::kIgnore);
  if (!rule.ok()) return rule.status();
  if (info.withdrawn != nullptr) {
    const absl::Status status = CheckWithdrawn(key, std::string(key) + '\0', info);
    if (!status.ok()) return status;
  }
  if (rule->serves_defaults)
    return KeyRead{.fresh = FreshnessWithoutAge(Source::kDefault), .is_default = true};
  if (!rule->serves_leases && record->lease != 0) return LeaseError(key, FreshnessOf(info));
  return KeyRead{FreshnessOf(info, info.trial != nullptr && info.trial->keys.Names(key)),
                 record != nullptr && !protocol::HasExpired(record->expires, rule->expired_until)};
}

absl::StatusOr<Freshness> MirrorReader::Visit(
    std::string_view key, absl::FunctionRef<void(const EntryView*)> visit) const {
  return VisitWith(key, [visit](const EntryView* entry, uint64_t) { visit(entry); });
}

absl::StatusOr<Freshness> MirrorReader::VisitWith(std::string_view key, EntryVisitor look) const {
  absl::Status status = CheckUnderPrefix(key);
  if (!status.ok()) return status;
  Freshness fresh;
  store_.Visit(key, [&](const EntryView* record, const VersionInfo& info) {
    NoteRead(key, info);
    absl::StatusOr<KeyRead> read = ReadKey(key, record, info);
    if (!read.ok()) return status.Update(read.status());
    fresh = std::move(read->fresh);
    if (!read->is_default) return look(read->has_record ? record : nullptr, info.store.incarnation);
    const std::optional<EntryView> fallback = defaults_.Find(key);
    look(fallback.has_value() ? &*fallback : nullptr, 0);
  });
  if (!status.ok()) return status;
  return fresh;
}

Result<std::optional<Entry>> MirrorReader::Get(std::string_view key) const {
  Read<std::optional<Entry>> read;
  absl::StatusOr<Freshness> fresh =
      VisitWith(key, [&read](const EntryView* entry, uint64_t incarnation) {
        if (entry != nullptr) read.value = entry->ToEntry();
        read.incarnation = incarnation;
      });
  if (!fresh.ok()) return fresh.status();
  read.fresh = *std::move(fresh);
  return read;
}

Result<MirrorSnapshot> MirrorReader::Snapshot(Lifetimes lifetimes) const {
  return SnapshotFor("", "", lifetimes);
}

Result<MirrorSnapshot> MirrorReader::SnapshotFor(std::string_view begin, std::string_view end,
                                                 Lifetimes lifetimes) const {
  return ReadRange(begin, end, lifetimes, /*checks_withdrawn=*/true);
}

Result<MirrorSnapshot> MirrorReader::ReadRange(std::string_view begin, std::string_view end,
                                               Lifetimes lifetimes, bool checks_withdrawn) const {
  const bool one_key = end.size() == begin.size() + 1 && end.starts_with(begin) && end.back() == 0;
  absl::StatusOr<ReadRule> rule = ReadRule();
  MirrorSnapshot defaults;
  Read<MirrorSnapshot> read;
  NoteRead();
  MirrorSnapshot records = store_.Current([&](const VersionInfo& info) {
    if (info.trial != nullptr) info.trial_use->MarkRangeUsed(begin, end);
    const bool overridden = info.layer != nullptr && info.layer->file.NamesAnyBetween(begin, end);
    if (!overridden || !one_key) rule = RuleFor(info, lifetimes);
    if (!rule.ok()) return;
    if (absl::Status status =
            checks_withdrawn ? CheckWithdrawn(begin, end, info) : absl::OkStatus();
        !status.ok()) {
      rule = std::move(status);
      return;
    }
    if (rule->serves_defaults) {
      defaults = DefaultsOf(info);
    } else {
      read.incarnation = info.store.incarnation;
    }
    // One value without an age, and the whole has none.
    const bool trial = info.trial != nullptr && info.trial->keys.NamesAnyBetween(begin, end);
    read.fresh = overridden              ? FreshnessWithoutAge(Source::kOverride, &info)
                 : rule->serves_defaults ? FreshnessWithoutAge(Source::kDefault)
                                         : FreshnessOf(info, trial);
  });
  if (!rule.ok()) return rule.status();
  if (!rule->serves_leases) {
    absl::Status status;
    records.ScanFrom(begin, [&](const EntryView& record) {
      if (!end.empty() && record.key >= end) return false;
      if (record.lease != 0) status = LeaseError(record.key, read.fresh);
      return status.ok();
    });
    if (!status.ok()) return status;
  }
  read.value = rule->serves_defaults
                   ? std::move(defaults)
                   : VersionStore::WithoutExpired(std::move(records), rule->expired_until);
  return read;
}

absl::StatusOr<MirrorReader::Export> MirrorReader::ExportRecords() const {
  Export all;
  all.records.shown = store_.Current(&all.info);
  all.records.hidden = all.info.hidden;
  all.fresh = FreshnessOf(all.info);
  const absl::StatusOr<bool> may = MayServe(all.info);
  if (!may.ok()) return may.status();
  if (!*may) return absl::DataLossError("only the policy's defaults are served");
  return all;
}

Result<std::vector<Entry>> MirrorReader::Scan(std::string_view prefix) const {
  if (absl::Status status = CheckUnderPrefix(prefix); !status.ok()) return status;
  const std::string end = base::PrefixEnd(prefix);
  Result<MirrorSnapshot> read = SnapshotFor(prefix, end > prefix ? end : "");
  if (!read.ok()) return read.status();
  return Read<std::vector<Entry>>{read->value.Entries(prefix), read->fresh, read->incarnation};
}

absl::Status MirrorReader::CheckMayWait(absl::Duration timeout) const {
  if (timeout <= absl::ZeroDuration() || !options_.scheduler->OnThread()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "cannot wait in a mirror's callback: it would block the thread that it waits for");
}

template <class Ready>
absl::Status MirrorReader::WaitUntil(Ready ready, absl::Duration timeout, const char* what) const {
  const auto deadline = std::chrono::steady_clock::now() +
                        absl::ToChronoNanoseconds(std::min(timeout, absl::Hours(24 * 365)));
  std::unique_lock lock(waiters_.mutex);
  ++waiters_.count;
  std::optional<absl::Status> result;
  for (;;) {
    result = ready();
    if (result.has_value()) break;
    if (waiters_.changed.wait_until(lock, deadline) == std::cv_status::timeout) {
      result = ready();
      break;
    }
  }
  --waiters_.count;
  if (result.has_value()) return *result;
  return absl::DeadlineExceededError(base::ToAbsl(fmt::format(
      "\"{}\": {} did not arrive within {}; the link is {}", base::Printable(options_.prefix), what,
      absl::FormatDuration(timeout), ToString(link_.load()))));
}

absl::Status MirrorReader::WaitFresh(absl::Duration max_age, absl::Duration timeout) const {
  if (absl::Status status = CheckMayWait(timeout); !status.ok()) return status;
  return WaitUntil(
      [&]() -> std::optional<absl::Status> {
        const VersionInfo info = Info();
        if (info.usable && FreshnessOf(info).Within(max_age)) return absl::OkStatus();
        return std::nullopt;
      },
      timeout, "fresh data");
}

void MirrorReader::RequestBookmarks(uint64_t revision) const {
  // A forked child has no engine.
  if (request_bookmarks_ != nullptr && !IsInForkedChild()) request_bookmarks_(revision);
}

bool MirrorReader::Confirm(Confirmations::Id first, Confirmations::Waiter waiter) const {
  if (request_confirmation_ == nullptr || IsInForkedChild() || link() != Link::kLive) return false;
  if (const VersionInfo info = Info(); info.superseded || !IsFresh(info.claim)) return false;
  const Confirmations::Admission admission =
      confirmations_.Await(first, options_.scheduler->Now(), std::move(waiter));
  if (admission == Confirmations::Admission::kNeedsProbe) request_confirmation_();
  return admission != Confirmations::Admission::kRefused;
}

std::optional<Confirmations::Id> MirrorReader::AwaitConfirmation(Confirmations::Id first) const {
  if (IsLibraryThread()) return std::nullopt;
  const auto ended = std::make_shared<std::atomic<Confirmations::Id>>(0);
  const auto wake = [this, ended](Confirmations::Id id) {
    *ended = id;
    WakeWaiters();
  };
  const auto has_ended = [&] {
    return *ended != 0 ? std::optional(absl::OkStatus()) : std::nullopt;
  };
  if (!Confirm(first, wake) || !WaitUntil(has_ended, Confirmations::kWaitMax, "a bookmark").ok())
    return std::nullopt;
  return ended->load();
}

absl::Status MirrorReader::WaitFor(const Token& token, absl::Duration timeout) const {
  if (absl::Status status = CheckMayWait(timeout); !status.ok()) return status;
  if (timeout > absl::ZeroDuration() && Info().revision < token.revision)
    RequestBookmarks(token.revision);
  const auto other = [](uint64_t a, uint64_t b) { return a != 0 && b != 0 && a != b; };
  return WaitUntil(
      [&]() -> std::optional<absl::Status> {
        const VersionInfo info = Info();
        if (!info.usable) return std::nullopt;
        if (other(token.cluster_id, info.store.cluster_id) ||
            other(token.incarnation, info.store.incarnation)) {
          return absl::FailedPreconditionError(
              "the token comes from a different cluster or incarnation than the mirror's data, so "
              "its revision does not apply");
        }
        if (info.revision >= token.revision) return absl::OkStatus();
        return std::nullopt;
      },
      timeout, "the token's revision");
}

void MirrorReader::AwaitOwnWrite(const Token& token, absl::Duration timeout) const {
  if (IsLibraryThread()) return;
  const auto is_settled = [&]() -> std::optional<absl::Status> {
    const VersionInfo info = Info();
    const bool is_same_store =
        token.incarnation == 0 || token.incarnation == info.store.incarnation;
    if (is_same_store && info.revision >= token.revision) return absl::OkStatus();
    const std::lock_guard lock(reported_.mutex);
    // A mirror that is too large or is denied access does not receive the write.
    const bool is_too_large =
        reported_.rejected_revision != 0 && reported_.cause.reason == RejectionCause::Reason::kSize;
    if (reported_.rejected_revision >= token.revision || is_too_large || !reported_.denied.ok())
      return absl::OkStatus();
    return std::nullopt;
  };
  WaitUntil(is_settled, timeout, "the write").IgnoreError();
}

bool MirrorReader::WaitServing(absl::Duration timeout) const {
  return WaitUntil(
             [&]() -> std::optional<absl::Status> {
               const VersionInfo info = Info();
               if (const absl::StatusOr<bool> may = MayServe(info);
                   info.usable && may.ok() && *may) {
                 return absl::OkStatus();
               }
               return std::nullopt;
             },
             timeout, "any data")
      .ok();
}

bool MirrorReader::WaitStarted(absl::Duration timeout) const {
  const auto ready = [this] {
    return has_started_ ? std::optional(absl::OkStatus()) : std::nullopt;
  };
  return WaitUntil(ready, timeout, "the cluster's data").ok();
}

bool MirrorReader::has_data() const {
  const VersionInfo info = Info();
  return info.usable || info.layer != nullptr || !options_.policy.defaults().empty();
}

Freshness MirrorReader::fresh() const {
  const VersionInfo info = Info();
  return ServesDefaults(info) ? FreshnessWithoutAge(Source::kDefault) : FreshnessOf(info);
}

MirrorStatus MirrorReader::status() const {
  VersionInfo info;
  const MirrorSnapshot snapshot = store_.Current(&info);
  MirrorStatus status;
  status.link = link_.load();
  status.fresh = fresh();
  status.records = snapshot.size();
  status.bytes = snapshot.bytes();
  {
    std::lock_guard lock(reported_.mutex);
    status.refused_revision = reported_.rejected_revision;
    status.refused_why = reported_.cause.why;
    status.denied = reported_.denied;
  }
  status.forgotten = forgotten_;
  status.trial = gauges_.trial;
  status.updates = gauges_.updates;
  status.rejections = gauges_.rejections;
  status.loads = gauges_.loads;
  status.resumes = gauges_.resumes;
  status.overridden = info.layer != nullptr;
  return status;
}

std::optional<RejectionCause> MirrorReader::rejection_cause() const {
  const std::lock_guard lock(reported_.mutex);
  if (reported_.rejected_revision == 0) return std::nullopt;
  RejectionCause hold = reported_.cause;
  hold.until = std::max(hold.until - options_.scheduler->Now(), absl::ZeroDuration());
  return hold;
}

std::optional<RejectedRecords> MirrorReader::GetRejectedRecords() const {
  std::unique_lock lock(reported_.mutex, std::defer_lock);
  // In a forked child nobody writes, and the lock may be held by a thread that is not there.
  if (!IsInForkedChild()) lock.lock();
  if (reported_.rejected_records.records.revision() == 0) return std::nullopt;
  return reported_.rejected_records;
}

std::shared_ptr<const WithdrawnKeys> MirrorReader::EnforcedKeys() const {
  const std::lock_guard lock(reported_.mutex);
  return reported_.rejected_records.enforced;
}

void MirrorReader::Heartbeat(absl::Duration next_within) {
  const absl::Duration now = options_.scheduler->Now();
  const bool goes_on = next_within != absl::InfiniteDuration();
  liveness_.heartbeat = goes_on ? absl::ToInt64Nanoseconds(now) : INT64_MAX;
  liveness_.heartbeat_due = absl::ToInt64Nanoseconds(now + next_within);
}

bool MirrorReader::MissesHeartbeat() const {
  return absl::ToInt64Nanoseconds(options_.scheduler->Now()) > liveness_.heartbeat_due;
}

void MirrorReader::WakeWaiters() const {
  if (waiters_.count == 0) return;
  std::lock_guard lock(waiters_.mutex);
  waiters_.changed.notify_all();
}

std::optional<absl::Status> MirrorReader::expired() const {
  const absl::StatusOr<bool> may = MayServe(Info());
  if (may.ok() && *may) return std::nullopt;
  return may.ok() ? absl::FailedPreconditionError("the policy's defaults are served")
                  : may.status();
}

std::string MirrorReader::Dump() const {
  const MirrorStatus now = status();
  std::string text = fmt::format(
      "prefix {}: {}, {} records, {} bytes, revision {}, {}, {}, source {}\n"
      "  updates {}, refusals {}, loads {}, resumes {}{}\n",
      base::Printable(options_.prefix), ToString(now.link), now.records, now.bytes,
      now.fresh.revision(), AgeText(now.fresh.MaxAge()), ToString(now.fresh.proof()),
      ToString(now.fresh.source()), now.updates, now.rejections, now.loads, now.resumes,
      now.overridden ? ", override in force" : "");
  if (now.refused_revision != 0) {
    text += fmt::format("  rejected: revision {}: {}\n", now.refused_revision,
                        base::Message(now.refused_why));
  }
  if (const auto held = rejection_cause())
    text += fmt::format("  held back {}\n", held->DescribeEnd({}));
  if (now.trial != 0) text += fmt::format("  on trial: the change of rollout {}\n", now.trial);
  if (disk_failing()) text += "  the disk cache cannot be written\n";
  if (!now.denied.ok()) {
    text += fmt::format("  denied{}: {}\n", now.forgotten ? ", and data deleted" : "",
                        base::Message(now.denied));
  }
  text += fmt::format("  memory: {} bytes, {} of them for old versions\n",
                      gauges_.memory_total.load(), gauges_.memory_retired.load());
  return text;
}

}  // namespace holdfast::internal

namespace holdfast {

Result<std::optional<Entry>> Mirror::Get(std::string_view key) const { return impl_->Get(key); }
absl::StatusOr<Freshness> Mirror::Visit(std::string_view key,
                                        absl::FunctionRef<void(const EntryView*)> visit) const {
  return impl_->Visit(key, visit);
}
Result<MirrorSnapshot> Mirror::Snapshot() const { return impl_->Snapshot(); }
Result<std::vector<Entry>> Mirror::Scan(std::string_view prefix) const {
  return impl_->Scan(prefix);
}
absl::Status Mirror::WaitFresh(absl::Duration max_age, absl::Duration timeout) const {
  return impl_->WaitFresh(max_age, timeout);
}
absl::Status Mirror::WaitFor(const Token& token, absl::Duration timeout) const {
  return impl_->WaitFor(token, timeout);
}
void Mirror::OnChange(Changed changed) { impl_->OnChange(std::move(changed)); }
void Mirror::MarkGood(uint64_t revision) { impl_->MarkGood(revision); }
void Mirror::MarkAccepted(uint64_t revision) { impl_->MarkAccepted(revision); }
void Mirror::MarkBad(std::string_view why) { impl_->MarkBad(why); }
void Mirror::ReportHealth(const absl::Status& health) { impl_->ReportHealth(health); }
void Mirror::Heartbeat(absl::Duration next_within) { impl_->Heartbeat(next_within); }
const std::string& Mirror::prefix() const { return impl_->prefix(); }
MirrorStatus Mirror::status() const { return impl_->status(); }

}  // namespace holdfast
