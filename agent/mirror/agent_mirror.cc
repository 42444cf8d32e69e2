#include "agent/mirror/agent_mirror.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "agent/common/messages.h"
#include "agent/config/check_program.h"
#include "agent/store/feeder_call.h"
#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/claim.h"
#include "client/disk/cache_directory.h"
#include "protocol/reasons.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::agent {
namespace {

// The validator's time limit. A check program is killed sooner, so the rest of this time is for
// writing a large snapshot to its input.
constexpr absl::Duration kCheckBudget = absl::Minutes(1);

constexpr absl::Duration kLogCheckEvery = absl::Seconds(1);

// Data from etcd has no age, and that of a held update says nothing about the cluster.
bool FollowsQuorum(const AgentMirror& mirror) {
  const Freshness fresh = mirror.impl().RecordsFreshness();
  return mirror.impl().link() == Link::kLive &&
         (fresh.Within(kFreshWithin, Proof::kEstimated) || fresh.superseded() ||
          mirror.position().origin.store.incarnation == 0);
}

absl::Status RunChecks(const AgentMirror& mirror, const MirrorSnapshot& records, bool is_control) {
  const std::vector<std::string>& command = mirror.settings().check;
  absl::Status verdict =
      mirror.files() != nullptr ? mirror.files()->Check(records, is_control) : absl::OkStatus();
  return verdict.ok() && !command.empty() ? RunCheck(command, mirror.prefix(), records) : verdict;
}

Validator ValidatorOf(const AgentMirror* mirror) {
  // Data from the disk cache is validated on the thread that opens the mirrors.
  return [mirror, opener = std::this_thread::get_id()](const MirrorSnapshot& before,
                                                       const MirrorSnapshot& after) {
    const std::string& prefix = mirror->prefix();
    absl::Status verdict = RunChecks(*mirror, after, /*is_control=*/false);
    // A check that fails for any data must not count against a staged change (Rollout D1).
    if (absl::IsFailedPrecondition(verdict) && before.size() > 0 &&
        absl::IsFailedPrecondition(RunChecks(*mirror, before, /*is_control=*/true))) {
      return absl::FailedPreconditionError(fmt::format(
          "{}{}", PhraseOf(protocol::Reason::kCheckFailsAnyway), base::Message(verdict)));
    }
    if (!absl::IsDeadlineExceeded(verdict) || std::this_thread::get_id() != opener) return verdict;
    // The check gave no verdict at startup. A machine that is slow to boot must not come up without
    // its configuration.
    LOG_WARN("{}: serving the disk cache unchecked: {}", base::EscapeForMessage(prefix),
             base::Message(verdict));
    return absl::OkStatus();
  };
}

// A growth limit of at least this value means that the guard is off.
constexpr double kGrowthWithoutGuard = 1e9;

bool IsOverSizeLimit(const internal::MirrorImpl& impl) {
  const std::optional<internal::RejectionCause> hold = impl.rejection_cause();
  return hold.has_value() && hold->reason == internal::RejectionCause::Reason::kSize;
}

// The revision query of CatchUp reads the prefix itself as a key, which the agent is permitted to
// read and which costs a member one lookup.
etcdserverpb::RangeRequest RevisionQueryOf(const std::string& prefix) {
  etcdserverpb::RangeRequest request;
  request.set_key(prefix);
  request.set_count_only(true);
  request.set_holdfast_epoch(true);
  return request;
}

}  // namespace

AgentMirror::AgentMirror(base::Runtime* runtime, const PrefixOptions& options,
                         const PrefixConfig& settings, internal::Engine* engine,
                         MemberClient* members, internal::Scheduler* scheduler, WatchHub* hub,
                         const std::string& disk_dir)
    // An operator who sets a guard or a check wants the old data after a rejection (Agent R10).
    : keeps_deletions_(settings.workers_kv && !settings.validates() &&
                       options.policy.hold_if_deletes() >= 1 &&
                       options.policy.hold_if_grows() >= kGrowthWithoutGuard),
      options_(options),
      settings_(settings),
      span_(KeySpan::OfPrefix(options.prefix)),
      engine_(*engine),
      members_(*members),
      scheduler_(*scheduler),
      hub_(*hub),
      topic_(hub->AddTopic(/*checked=*/settings.validates())),
      served_path_(disk_dir.empty()
                       ? ""
                       : fmt::format("{}/{}.served", disk_dir, internal::CacheStem(prefix()))),
      writes_(on_disk() ? fmt::format("{}/{}.writes", disk_dir, internal::CacheStem(prefix()))
                        : ""),
      catch_up_(
          {.scheduler = scheduler,
           .send_query = [this] { QueryRevision(); },
           .request_bookmarks = [this](int64_t revision) { impl_->RequestBookmarks(revision); },
           .follow_time_max = CatchUp::kFollowTimeMax +
                              (settings.validates() ? kCheckTimeMax : absl::ZeroDuration())}) {
  if (!settings.files.has_value()) return;
  files_ = std::make_unique<FileKeeper>(
      runtime, options.prefix, *settings.files,
      [this](const absl::Status& health) { impl_->ReportHealth(health); });
}

void AgentMirror::Attach(internal::MirrorImpl* impl) {
  impl_ = impl;
  if (settings_.has_accounts) {
    client_ = internal::ClientOn(engine_);
    auto accounts = Accounts::Open(client_.get(), prefix());
    CHECK(accounts.ok());  // The settings have been validated.
    accounts_ = *std::move(accounts);
  }
  if (impl->follows_crashed_trial()) hub_.InvalidateEarlierReads(topic_);
}

void AgentMirror::FollowReads(std::optional<std::string> handed_over) {
  const bool fails_open = options_.policy.rule() == Policy::Rule::kFailOpen;
  const auto defaults = [this, fails_open](bool has_data) -> std::optional<MirrorSnapshot> {
    if (has_data && !fails_open) return std::nullopt;
    // The range is empty, so that this does not count as using the keys of a trial.
    const std::string key = prefix() + '\0';
    Result<MirrorSnapshot> read = impl_->SnapshotFor(key, key);
    if (!read.ok() || read->fresh.source() != Source::kDefault) return std::nullopt;
    return std::move(read->value);
  };
  if (!on_disk()) ServedFile(served_path_).Remove();  // It is about to become outdated.
  hub_.FollowReads(topic_, {on_disk() ? served_path_ : "", std::move(handed_over), defaults});
}

bool AgentMirror::ForbidsForwarding() const {
  if (settings_.validates()) return true;
  const MirrorStatus status = impl_->status();
  if (status.overridden) return true;
  // An update that was rejected only for its size is no reason to keep the data from a caller.
  return (status.refused_revision != 0 || status.fresh.superseded()) && !IsOverSizeLimit(*impl_);
}

bool AgentMirror::ServesDeletedKeyIn(const KeySpan& keys) const {
  // A full sync that was too large may have deleted any key.
  if (IsOverSizeLimit(*impl_) && ForbidsForwarding()) return true;
  const std::shared_ptr<const internal::WithdrawnKeys> deleted = impl_->EnforcedKeys();
  if (deleted == nullptr) return false;
  const auto first = deleted->lower_bound(keys.begin);
  return deleted->contains("") || (first != deleted->end() && keys.Contains(*first));
}

void AgentMirror::NoteLateWrite(const std::vector<KeySpan>& keys, int64_t revision) {
  const uint64_t incarnation = loaded_incarnation();
  for (const KeySpan& written : keys) {
    if (span_.Overlaps(written)) writes_.Add(written, incarnation, revision);
  }
  DropServedWrites(position());
  writes_.Save();
}

bool AgentMirror::LacksWriteTo(const std::vector<KeySpan>& keys) const {
  return writes_.Overlap(keys, [this](const KeySpan& written) {
    if (!written.is_single_key()) return false;
    const Result<MirrorSnapshot> read = impl_->SnapshotFor(written.begin, written.end);
    return read.ok() && read->fresh.source() == Source::kOverride;
  });
}

void AgentMirror::DropServedWrites(const Position& served) {
  // The revision of a store that has been replaced says nothing about these writes.
  const uint64_t incarnation = served.origin.store.incarnation;
  const bool is_replaced = served.origin.forks != forks_ ||
                           (loaded_incarnation_ != 0 && incarnation != loaded_incarnation_);
  if (served.revision != 0 && !is_replaced) writes_.DropUpTo(incarnation, served.revision);
}

void AgentMirror::QueryRevision() {
  const internal::MirrorSet::Feeder feeder = engine_.mirrors()->feeder();
  feeder.is_site_agent&& feeder.channel != nullptr ? QuerySiteAgent(feeder)
                                                   : QueryMembers(CatchUp::kQueryTimeMax);
}

// A query that the site agent cannot confirm goes to the members, unless they are known to have no
// leader. A fleet would otherwise fall on the last of them (Site S9).
void AgentMirror::QuerySiteAgent(const internal::MirrorSet::Feeder& feeder) {
  const absl::Duration began = scheduler_.Now();
  const Envelope envelope = {.path = internal::PathOf(internal::Method::kRange),
                             .identity = Identity::kAgent,
                             .deadline = began + CatchUp::kQueryTimeMax / 2,
                             .from_agent = true};
  const auto done = [this, began, is_outage = feeder.finds_no_leader](const Reply& reply) {
    etcdserverpb::RangeResponse response;
    if (reply.status.ok() && Decode(reply.body, &response)) {
      const protocol::StoreId store =
          members_.stores().Complete({.cluster_id = response.header().cluster_id(),
                                      .incarnation = internal::ParseIncarnation(
                                          Find(reply.trailers, server::kIncarnationKey))});
      if (members_.stores().CheckFromSiteAgent(store).ok()) {
        return catch_up_.OnQueryResult(
            Position{{store}, response.header().revision(), response.holdfast_epoch()});
      }
    }
    is_outage ? catch_up_.OnQueryResult(std::nullopt)
              : QueryMembers(began + CatchUp::kQueryTimeMax - scheduler_.Now());
  };
  CallFeeder(members_, feeder.channel, envelope, Encode(RevisionQueryOf(prefix())), done);
}

void AgentMirror::QueryMembers(absl::Duration timeout) {
  internal::CallSpec spec;
  spec.what = {.verb = "Revision check of", .key = internal::ShortText(prefix())};
  spec.rungs = {{}};
  spec.strict = true;  // The endpoint may be another agent.
  spec.deadline = timeout;
  spec.encode = [this](const internal::Rung&) {
    return RevisionQueryOf(prefix()).SerializeAsString();
  };
  const auto epoch = std::make_shared<uint64_t>(0);
  spec.decode = [epoch](internal::RpcReply& reply, internal::AnswerHeader* header) {
    etcdserverpb::RangeResponse response;
    if (!ExtractResponse(reply, &response)) return false;
    *header = {response.header().cluster_id(), response.header().revision()};
    *epoch = response.holdfast_epoch();
    return header->revision > 0;
  };
  engine_.dispatcher().Start(std::move(spec), [this, epoch](const internal::Call::Verdict& result) {
    if (!result.ok()) {
      LOG_DEBUG("{}", base::Message(result.status()));
      return catch_up_.OnQueryResult(std::nullopt);
    }
    catch_up_.OnQueryResult(
        Position{{result->store}, static_cast<int64_t>(result->revision), *epoch});
  });
}

void AgentMirror::OnLoaded(const v1::LoadHead& head) {
  if (head.forked()) {
    LOG_WARN("{}: the store's history has diverged from this mirror; starting a full sync",
             base::EscapeForMessage(prefix()));
    ++forks_;
    writes_.DropUpTo(head.incarnation(), INT64_MAX);
    const std::lock_guard lock(mutex_);
    kept_.clear();
  }
  loaded_incarnation_ = head.incarnation();
  hub_.OnLoaded(topic_, {{internal::StoreOf(head), forks_}, static_cast<int64_t>(head.revision())});
}

void AgentMirror::OnEvents(const etcdserverpb::WatchResponse& response) {
  hub_.OnEvents(topic_, response);
}

void AgentMirror::OnInitialEvents(uint64_t revision, const etcdserverpb::WatchResponse& events) {
  hub_.OnBaseEvents(topic_, static_cast<int64_t>(revision), events);
}

void AgentMirror::OnPublished(const MirrorSnapshot& records, const internal::VersionInfo& info) {
  const Position now = PositionOf(info);
  {
    const std::lock_guard lock(mutex_);
    position_ = now;
  }
  DropServedWrites(now);
  const internal::Dispatcher& dispatcher = engine_.dispatcher();
  const Freshness fresh =
      internal::FreshnessAccess::Make(info.claim, dispatcher.clock(), dispatcher.max_clock_slow());
  hub_.OnPublished(topic_, records, info, fresh);
  if (files_ != nullptr && info.usable) files_->SetData(records, info.trial != nullptr);
  Position in_store = now;
  in_store.origin.forks = 0;  // Responses from the cluster do not count forks.
  catch_up_.OnPublished(
      in_store, info.superseded,
      fresh.proof() == Proof::kProven ? fresh.MaxAge() : absl::InfiniteDuration());
}

Position AgentMirror::position() const {
  const std::lock_guard lock(mutex_);
  return position_;
}

KeyAccess AgentMirror::AccessTo(KeySpan keys) const {
  const Position served = position();
  if (served.revision == 0) return {std::move(keys)};
  return {std::move(keys), served.origin.store.incarnation, served.origin.forks != forks_};
}

uint64_t AgentMirror::loaded_incarnation() const {
  const uint64_t loaded = loaded_incarnation_;
  return loaded != 0 ? loaded : position().origin.store.incarnation;
}

uint64_t AgentMirrors::updates() const {
  uint64_t sum = 0;
  for (const auto& mirror : mirrors_) sum += mirror->updates();
  return sum;
}

uint64_t AgentMirror::updates() const { return impl_->status().updates; }

void AgentMirror::RetainVersion(const Read<MirrorSnapshot>& version) {
  const std::lock_guard lock(mutex_);
  std::erase_if(kept_, [&version](const KeptVersion& kept) {
    return kept.version.fresh.revision() == version.fresh.revision();
  });
  if (kept_.size() == kKeptVersions) kept_.pop_front();
  kept_.push_back({version, scheduler_.Now() + kKeptFor});
  if (!std::exchange(dropping_, true)) scheduler_.After(kKeptFor, [this] { DropOldVersions(); });
}

std::optional<Read<MirrorSnapshot>> AgentMirror::FindVersion(uint64_t incarnation,
                                                             int64_t revision) {
  const std::lock_guard lock(mutex_);
  for (const auto& [version, until] : kept_) {
    if (version.incarnation == incarnation && std::cmp_equal(version.fresh.revision(), revision)) {
      return version;
    }
  }
  return std::nullopt;
}

// Versions must expire, because each keeps its records in memory after they were replaced.
void AgentMirror::DropOldVersions() {
  const std::lock_guard lock(mutex_);
  while (!kept_.empty() && kept_.front().until <= scheduler_.Now()) kept_.pop_front();
  dropping_ = !kept_.empty();
  if (dropping_) scheduler_.At(kept_.front().until, [this] { DropOldVersions(); });
}

AgentMirrors::AgentMirrors(base::Runtime* runtime, const Config& config, internal::Engine* engine,
                           MemberClient* members, internal::Scheduler* scheduler,
                           std::function<uint32_t()> callers)
    : engine_(*engine) {
  ClientOptions options = config.client;
  options.observer = log_;
  for (size_t i = 0; i < options.prefixes.size(); ++i) {
    auto& [prefix, policy] = options.prefixes[i];
    const PrefixConfig& settings = config.prefix_configs[i];
    if (policy.rule() == Policy::Rule::kNeverStale) {
      never_stale_.push_back(KeySpan::OfPrefix(prefix));
      continue;
    }
    if (settings.strict) policy.NoTrials();  // A proposed value is not linearizable.
    mirrors_.push_back(std::make_unique<AgentMirror>(runtime, config.client.prefixes[i], settings,
                                                     engine, members, scheduler, &hub_,
                                                     options.disk_dir));
    const absl::Duration of_files =
        settings.files.has_value() ? settings.files->check_timeout : absl::ZeroDuration();
    if (settings.validates())
      policy.Validate(ValidatorOf(mirrors_.back().get()), kCheckBudget + 2 * of_files);
  }
  const auto tap_of = [this](std::string_view prefix) -> internal::MirrorTap* {
    return Containing(KeySpan::OfPrefix(std::string(prefix)));
  };
  // OpenMirrors cannot fail with start_empty.
  engine
      ->OpenMirrors(options, {.start_empty = true,
                              .tap_of = tap_of,
                              .callers = std::move(callers),
                              .is_site_agent = config.is_site_agent})
      .IgnoreError();
  for (const auto& mirror : mirrors_) mirror->Attach(engine->mirrors()->Find(mirror->prefix()));
  LogStalenessPeriodically(scheduler);
}

void AgentMirrors::LogStalenessPeriodically(internal::Scheduler* scheduler) {
  for (const auto& mirror : mirrors_)
    log_->OnCheck(mirror->prefix(), FollowsQuorum(*mirror), scheduler->Now());
  if (engine_.mirrors() != nullptr) log_->OnSiteCheck(engine_.mirrors()->feeder().site_problem);
  scheduler->After(kLogCheckEvery, [this, scheduler] { LogStalenessPeriodically(scheduler); });
}

std::string AgentMirrors::MissingFiles() const {
  std::string text;
  for (const auto& mirror : mirrors_) {
    if (mirror->files() != nullptr && !mirror->files()->has_version())
      text += "no files for " + base::EscapeForMessage(mirror->prefix()) + " yet\n";
  }
  return text;
}

void AgentMirrors::EnableFileUpdates(bool enable) {
  for (const auto& mirror : mirrors_) {
    if (mirror->files() != nullptr) enable ? mirror->files()->Resume() : mirror->files()->Pause();
  }
}

AgentMirror* AgentMirrors::Containing(const KeySpan& keys) const {
  for (const auto& mirror : mirrors_) {
    if (mirror->span().Contains(keys)) return mirror.get();
  }
  return nullptr;
}

bool AgentMirrors::OverlapsNeverStale(const KeySpan& keys) const {
  return std::ranges::any_of(never_stale_, [&](const KeySpan& one) { return one.Overlaps(keys); });
}

}  // namespace holdfast::agent
