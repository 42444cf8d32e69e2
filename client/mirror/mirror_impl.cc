#include "client/mirror/mirror_impl.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "absl/synchronization/notification.h"
#include "base/rng.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/mirror/trial_use.h"

namespace holdfast::internal {
namespace {

// A mirror is idle if it has no callback, and was not read for this long or for half of its life.
constexpr absl::Duration kIdleAfter = absl::Minutes(1);

}  // namespace

MirrorImpl::MirrorImpl(Options options)
    : MirrorReader(std::move(options)),
      core_({.prefix = options_.prefix,
             .policy = &options_.policy,
             .store = &store_,
             .id = base::RandomNonZero(),
             .max_clock_slow = options_.max_clock_slow,
             .serves_other_programs = options_.tap != nullptr,
             .keeps_deletions = options_.tap != nullptr && options_.tap->KeepsDeletions(),
             .logs_deletions = options_.tap != nullptr && options_.tap->LogsDeletions(),
             .repeats_validation = options_.tap != nullptr && options_.tap->RepeatsValidation(),
             .keeps_files = options_.tap != nullptr && options_.tap->KeepsFiles(),
             .is_neutral = options_.tap != nullptr && options_.tap->IsNeutral()}),
      callbacks_(&options_.policy, options_.scheduler),
      published_(store_.head()) {
  ConsultWallClock();
}

MirrorImpl::~MirrorImpl() = default;

void MirrorImpl::Step(absl::FunctionRef<void()> event) {
  core_.SetEnvironment({options_.scheduler->Now(), options_.clock->Sample(), callbacks_.IsBusy(),
                        absl::Nanoseconds(liveness_.heartbeat.load()), MissesHeartbeat()});
  event();
  core_.CheckInvariants();
  ShowCounts();
  if (std::exchange(is_stepping_, true)) return;
  do {
    while (std::optional<Effect> effect = core_.TakeEffect())
      std::visit([this](auto& one) { Run(one); }, *effect);
    RunWaitingTasks();
    if (!core_.has_effects()) CatchUpLiveValues();
    if (!core_.has_effects()) FollowTime();
  } while (core_.has_effects());
  is_stepping_ = false;
  WriteCacheFile();
  if (!has_started_ && core_.HasStarted()) {
    has_started_ = true;
    WakeWaiters();
  }
}

bool MirrorImpl::RunAndWait(absl::FunctionRef<void()> task) {
  if (options_.scheduler->OnThread()) return task(), true;
  const auto done = std::make_shared<absl::Notification>();
  if (!options_.scheduler->Post([task, done] { task(), done->Notify(); })) return false;
  done->WaitForNotification();
  return true;
}

void MirrorImpl::PostStep(absl::AnyInvocable<void(MirrorCore&)> event) {
  options_.scheduler->Post([self = shared_from_this(), event = std::move(event)]() mutable {
    self->Step([&] { event(self->core_); });
  });
}

void MirrorImpl::ShowCounts() {
  // Readers share these cache lines, so an unchanged value is not written.
  const auto show = [](std::atomic<uint64_t>& gauge, uint64_t value) {
    if (gauge.load(std::memory_order_relaxed) != value) gauge = value;
  };
  const MirrorCore::Counts& counts = core_.counts();
  show(gauges_.updates, counts.updates);
  show(gauges_.rejections, counts.rejections);
  show(gauges_.loads, counts.loads);
  show(gauges_.resumes, counts.resumes);
  const ProposedChange* const trial = core_.head().trial.get();
  show(gauges_.trial, trial != nullptr ? static_cast<uint64_t>(trial->rollout) : 0);
}

void MirrorImpl::NoteUse() {
  if (liveness_.was_read && liveness_.was_read.exchange(false))
    read_at_ = options_.scheduler->Now();
  if (core_.head().trial == nullptr) {
    if (core_.served().trial == nullptr) trial_use_ = nullptr;
    return;
  }
  const MirrorTap* const tap = options_.tap;
  if (core_.served().trial == nullptr || is_supervisor_) return;
  if (tap != nullptr && tap->KeepsFiles()) {
    if (tap->IsUpdatingFiles()) return;
    core_.NoteTrialLoaded();
    trial_use_->MarkRangeUsed("", "");
  }
  callbacks_.RecordUsedKeys(trial_use_.get());
  core_.NoteTrialUse(trial_use_->unused());
}

// --- effects ---

void MirrorImpl::Run(const effect::Validate& request) {
  CatchUpLiveValues();
  RunWaitingTasks();
  const ProposedChange* const trial = core_.head().trial.get();
  const absl::Status can_start =
      trial != nullptr ? callbacks_.CheckKeepsLiveKeys(*trial) : absl::OkStatus();
  if (!can_start.ok() || !callbacks_.IsNeededFor(request)) {
    callbacks_.FinishValidation({});
    return Step([&] { core_.OnVerdict(can_start); });
  }
  callbacks_.StartValidation(request, [weak = weak_from_this()](Verdict verdict) {
    const auto self = weak.lock();
    if (self == nullptr) return;
    self->Step([&] {
      if (!self->callbacks_.FinishValidation(std::move(verdict.parsed))) self->core_.OnNewParser();
      self->core_.OnVerdict(verdict.status);
    });
  });
}

void MirrorImpl::Run(effect::Publish& publish) {
  callbacks_.UpdateLiveValues(publish.live_source, publish.records);
  if (publish.info.usable && forgotten_) forgotten_ = false;
  published_ = std::move(publish.records);
  Publish(published_, std::move(publish.info));
}

void MirrorImpl::Publish(const MirrorSnapshot& records, VersionInfo info) {
  info.lives = callbacks_.LiveValuesOf({records, info.hidden});
  if (info.trial != nullptr) info.trial_use = trial_use_;
  info.has_leases = VersionStore::HasLeases(records);
  info.has_expiries = VersionStore::HasExpiries(records);
  info.time_at_boot = time_.at_boot;
  info.expired_until = expired_until_ = ExpiredUntil(info);
  serves_defaults_ = ServesDefaults(info);
  ShowLiveValues(records, info);  // First, so that they never lag behind a revision that was read.
  store_.Publish(records, info);
  if (options_.tap != nullptr) options_.tap->OnPublished(records, info);
  if (info.usable && info.lives != nullptr) RememberLiveValues({records, info.hidden}, info.store);
  confirmations_.OnPublished(info.revision, info.superseded, options_.scheduler->Now());
  WakeWaiters();
}

void MirrorImpl::CatchUpLiveValues() {
  if (!callbacks_.CanCatchUp(published_)) return;
  callbacks_.UpdateLiveValues(effect::LiveSource::kParseAgain, published_);
  Publish(published_, store_.info());
  Run(effect::Notify{});
}

void MirrorImpl::Run(const effect::ReportRejection& rejection) {
  {
    std::lock_guard lock(reported_.mutex);
    reported_.rejected_revision = rejection.revision;
    reported_.cause = rejection.cause;
  }
  WakeWaiters();
  if (rejection.is_new && options_.observer != nullptr)
    options_.observer->OnRejected({prefix(), rejection.revision, rejection.cause.why});
}

void MirrorImpl::Run(effect::ReportRejectedRecords& held_back) {
  std::lock_guard lock(reported_.mutex);
  std::swap(reported_.rejected_records, held_back.set);
}

void MirrorImpl::Run(const effect::ReportForgotten&) {
  forgotten_ = true;
  has_news_ = true;
}

void MirrorImpl::Run(const effect::BeginTrial& trial) {
  RecordRollout({.rollout = trial.change->rollout, .mirror = trial.mirror_id});
  trial_use_ = std::make_shared<TrialUse>(trial.change->keys);
}

void MirrorImpl::Run(const effect::ReportTrial& trial) {
  callbacks_.ForgetLiveReads();
  if (options_.observer != nullptr)
    options_.observer->OnTrial({prefix(), trial.rollout, /*serving=*/true, absl::OkStatus()});
}

void MirrorImpl::Run(const effect::EndTrial& trial) {
  if (options_.observer != nullptr)
    options_.observer->OnTrial({prefix(), trial.rollout, /*serving=*/false, trial.why});
  RecordRollout({});
}

// --- events of the connection ---

MirrorImpl::Position MirrorImpl::position() {
  core_.Build();  // The digest covers all events that were applied.
  const Version& head = core_.head();
  Position position{head.revision, head.store, "", head.epoch};
  if (head.revision > 0) position.digest = head.store_records().Digest().ToBytes();
  return position;
}

void MirrorImpl::Begin() {
  Step([this] { core_.Begin(); });
  TakeInheritedUpdate();
}

void MirrorImpl::Opened() {
  Step([this] { core_.NoteOpened(); });
}

void MirrorImpl::NoteCaughtUp() {
  has_started_ = false;
  Step([this] { core_.NoteCaughtUp(); });
}

void MirrorImpl::TakeSnapshot(const v1::LoadHead& head, RecordBatch records) {
  if (options_.tap != nullptr) options_.tap->OnLoaded(head);
  StepToLoad(head, [&] { core_.OnSnapshot(head, std::move(records)); });
}

void MirrorImpl::TakeUnchanged(const v1::LoadHead& head) {
  if (options_.tap != nullptr) options_.tap->OnLoaded(head);
  Step([&] { core_.OnUnchanged(head); });
}

void MirrorImpl::TakeTooLarge(const v1::LoadHead& head, size_t bytes) {
  Step([&] { core_.OnTooLarge(head, bytes); });
}

void MirrorImpl::NoteResumed(const v1::LoadHead& head) {
  Step([&] { core_.NoteResumed(head); });
}

void MirrorImpl::Apply(const etcdserverpb::WatchResponse& response) {
  core_.Apply(response);
  if (options_.tap != nullptr) options_.tap->OnEvents(response);
}

void MirrorImpl::Flush() {
  Step([this] { core_.Review(); });
}

void MirrorImpl::TakeClaim(uint64_t revision, uint64_t epoch, const Claim& claim) {
  Flush();  // An update that needs no validator is then served, and the claim is about it.
  Step([&] { core_.OnFreshnessProof(revision, epoch, claim); });
}

void MirrorImpl::TakeAcceptances(const v1::ReportResponse& response) {
  Step([&] { core_.OnApprovals(response); });
}

void MirrorImpl::TakeCheckIn(const v1::CheckInResponse& response, absl::Duration sent_at,
                             bool is_starting) {
  Step([&] { core_.OnCheckInResponse(response, sent_at, is_starting); });
}

void MirrorImpl::EndTrialsForGood() {
  Step([this] { core_.EndTrialsPermanently(); });
}

void MirrorImpl::Forget() {
  Step([this] { core_.Forget(); });
}

void MirrorImpl::Tick() {
  if (VersionStore::HasExpiries(published_)) ConsultWallClock();
  Step([this] {
    if (core_.AwaitsEstimatedAge() && estimate_age_ != nullptr)
      core_.OnEstimatedAge(estimate_age_());
    NoteUse();
    core_.Tick();
    UpdateLostRevocations();
  });
  const VersionStore::Memory memory = store_.memory();
  gauges_.memory_total = memory.total;
  gauges_.memory_retired = memory.retired;
  store_.ReturnFreedMemory();
}

void MirrorImpl::SetLink(Link link, const absl::Status& why) {
  // Reads may be refused whatever the connection does.
  if (forgotten_ || (core_.has_records() && expired().has_value())) link = Link::kExpired;
  const Link before = link_.exchange(link);
  const bool has_news = std::exchange(has_news_, false);
  if ((before == link && !has_news) || options_.observer == nullptr) return;
  const Freshness now = fresh();
  options_.observer->OnState({prefix(), before, link, now.MaxAge(), now.proof(),
                              reported_.denied.ok() ? why : reported_.denied});
}

void MirrorImpl::SetDenied(const absl::Status& why) {
  has_news_ = has_news_ || (!why.ok() && why.code() != reported_.denied.code());
  std::lock_guard lock(reported_.mutex);
  reported_.denied = why;
}

void MirrorImpl::FillCheckIn(v1::MirrorCheckIn* out) {
  Step([this] { NoteUse(); });
  core_.FillCheckIn(out);
  const MissingLiveKey missing = missing_live_key();
  if (core_.has_records() && missing.outcome == MissingLiveKey::Outcome::kNewMachineCannotStart)
    out->set_deleted_live_key(missing.key);
  const absl::Duration now = options_.scheduler->Now();
  out->set_up_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(now - started_at_)));
  const bool is_read = now - read_at_ <= std::min(kIdleAfter, (now - started_at_) / 2);
  out->set_is_idle(is_supervisor_ || !(is_read || callbacks_.HasListener()));
}

// --- events of the service ---

void MirrorImpl::OnChange(Mirror::Changed changed) {
  options_.scheduler->Post([self = shared_from_this(), changed = std::move(changed)]() mutable {
    const MirrorCore& core = self->core_;
    self->callbacks_.Add(std::move(changed), core.has_records() ? &core.served().records : nullptr);
  });
}

void MirrorImpl::MarkGood(uint64_t revision) {
  PostStep([revision](MirrorCore& core) { core.MarkGood(revision); });
}

void MirrorImpl::MarkAccepted(uint64_t revision) {
  PostStep([revision](MirrorCore& core) { core.MarkAccepted(revision); });
}

void MirrorImpl::MarkBad(std::string_view why) {
  PostStep([why = base::EscapeForMessage(why, RolloutParticipant::kReasonBytesMax)](
               MirrorCore& core) { core.MarkBad(why); });
}

void MirrorImpl::ReportHealth(const absl::Status& health) {
  PostStep([health](MirrorCore& core) { core.ReportHealth(health); });
}

void MirrorImpl::EndGrace() {
  PostStep([](MirrorCore& core) { core.EndGracePeriod(); });
}

void MirrorImpl::Adopt() {
  if (IsInForkedChild()) return;
  RunAndWait([&] {
    adopted_ = true;
    Step([&] { core_.Adopt(); });
  });
}

}  // namespace holdfast::internal
