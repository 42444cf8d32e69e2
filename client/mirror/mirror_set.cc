#include "client/mirror/mirror_set.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/handshake_errors.h"
#include "client/call/site_monitor.h"
#include "client/common/claim.h"
#include "holdfast/types.h"
#include "protocol/site_agents.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;

constexpr int kLoadDoublingsMax = 20;

// A set that is larger than its policy allows is not fetched again at once.
constexpr absl::Duration kTooLargeRetry = absl::Seconds(60);

int RankOf(const std::string& klass) { return klass == "auth" ? 0 : klass == "config" ? 1 : 2; }

// The range is given as in etcd's requests.
bool OverlapsPrefix(std::string_view key, std::string_view range_end, const std::string& prefix) {
  const bool ends_behind = range_end == std::string_view("\0", 1) || range_end > prefix;
  return key.starts_with(prefix) || (key < prefix && ends_behind);
}

// Of records and events: a copy that took them would be refused by the next start, on disk.
absl::Status NotOfPrefix(const mvccpb::KeyValue& kv, const std::string& prefix) {
  return absl::InternalError(fmt::format("the member sent the key \"{}\" for the prefix \"{}\"",
                                         base::Printable(kv.key()), base::Printable(prefix)));
}

// Moves `*through` behind the events, if they follow it in order.
absl::Status CheckEvents(const WatchResponse& response, const std::string& prefix,
                         uint64_t* through) {
  int64_t least = static_cast<int64_t>(*through) + 1;
  for (const mvccpb::Event& event : response.events()) {
    if (!event.kv().key().starts_with(prefix)) return NotOfPrefix(event.kv(), prefix);
    if (event.kv().mod_revision() < least) {
      return absl::InternalError(fmt::format("the member sent an event of revision {} out of order",
                                             event.kv().mod_revision()));
    }
    least = event.kv().mod_revision();
    *through = static_cast<uint64_t>(least);
  }
  return absl::OkStatus();
}

}  // namespace

MirrorSet::MirrorSet(Options options, std::shared_ptr<Scheduler> scheduler,
                     std::shared_ptr<UplinkFactory> uplinks)
    : options_(std::move(options)),
      scheduler_(std::move(scheduler)),
      uplinks_(std::move(uplinks)),
      client_id_(fmt::format("{:016x}", base::RandomSeed())),
      rng_(options_.seed),
      turns_(options_.endpoints.size(), options_.timing.turns, &rng_) {
  std::vector<PrefixOptions> prefixes = options_.prefixes;
  std::stable_sort(prefixes.begin(), prefixes.end(),
                   [](const PrefixOptions& a, const PrefixOptions& b) {
                     return RankOf(a.policy.class_name()) < RankOf(b.policy.class_name());
                   });
  const auto& tap_of = options_.hosting.tap_of;
  for (const PrefixOptions& one : prefixes) {
    MirrorImpl* mirror = nullptr;
    if (one.policy.rule() != Policy::Rule::kNeverStale) {
      feeds_.push_back({});
      feeds_.back().mirror = std::make_shared<MirrorImpl>(
          MirrorImpl::Options{.prefix = one.prefix,
                              .policy = one.policy,
                              .clock = options_.clock,
                              .max_clock_slow = options_.max_clock_slow,
                              .observer = options_.observer,
                              .scheduler = scheduler_,
                              .tap = tap_of != nullptr ? tap_of(one.prefix) : nullptr,
                              .wall = options_.surroundings.wall});
      mirror = feeds_.back().mirror.get();
      if (const auto after = one.policy.forget_when_denied()) {
        feeds_.back().denials.emplace(options_.endpoints.size(), *after);
      }
    }
    by_prefix_.emplace_back(one.prefix, mirror);
  }
  std::sort(by_prefix_.begin(), by_prefix_.end());
}

MirrorSet::~MirrorSet() = default;

MirrorImpl* MirrorSet::Find(std::string_view key_or_prefix) const {
  for (const auto& [prefix, mirror] : by_prefix_) {
    if (key_or_prefix.starts_with(prefix)) return mirror;
  }
  return nullptr;
}

std::vector<const MirrorImpl*> MirrorSet::Overlapping(std::string_view key,
                                                      std::string_view range_end) const {
  std::vector<const MirrorImpl*> found;
  for (const auto& [prefix, mirror] : by_prefix_) {
    if (mirror != nullptr && OverlapsPrefix(key, range_end, prefix)) found.push_back(mirror);
  }
  return found;
}

bool MirrorSet::NeverStaleIn(std::string_view key, std::string_view range_end) const {
  return std::ranges::any_of(by_prefix_, [&](const auto& one) {
    return one.second == nullptr && OverlapsPrefix(key, range_end, one.first);
  });
}

// --- the connection ---

void MirrorSet::Attempt() {
  if (closed_ || is_suspended_ || uplink_ != nullptr || feeds_.empty()) return;
  ++connection_;
  ++attempts_;
  TakeLearnedEndpoints();
  // The monitor may name an index just before the list has it.
  if (endpoint_ >= endpoints_.size() || endpoints_[endpoint_].is_vacant()) endpoint_ = 0;
  site_.agent = ChooseSiteAgent();
  connected_to_ = site_.agent.has_value() ? options_.site_monitor->agents()[*site_.agent]
                                          : endpoints_[endpoint_];
  connected_at_ = scheduler_->Now();
  silent_since_ = connected_at_;
  etcd_ = false;
  asked_at_.reset();
  if (options_.monitor != nullptr) address_version_ = options_.monitor->AddressVersion(endpoint_);
  uplink_ = uplinks_->Connect(connected_to_, connection_, weak_from_this());
  {
    std::lock_guard lock(told_mutex_);
    told_endpoint_ = connected_to_.name;
    feeder_.channel = uplink_->channel();
    feeder_.is_site_agent = site_.agent.has_value();
  }
  uplink_->UseClientId(client_id_);
  uplink_->UseOwnStore(stores_.OwnHeader());
  pass_ = TakePass();
  for (Feed& feed : feeds_) feed.heard = connected_at_;
  LoadNext();
}

void MirrorSet::AttemptAfter(absl::Duration pause) {
  scheduler_->After(pause, [weak = weak_from_this(), connection = connection_] {
    const auto self = weak.lock();
    if (self != nullptr && self->connection_ == connection) self->Attempt();
  });
}

absl::Status MirrorSet::CheckStore(const protocol::StoreId& store) const {
  return site_.agent.has_value() ? stores_.CheckFromSiteAgent(store) : stores_.Check(store);
}

ReconnectSchedule::EndReason MirrorSet::HowItEnded(const absl::Status& why,
                                                   absl::Duration now) const {
  const absl::Duration lasted = now - connected_at_;
  if (!uplink_->answered()) {
    // A fleet whose certificates ended together must not keep the servers busy with handshakes.
    // Silence needs no back-off, because each attempt has waited for its whole time limit.
    return IsFailedHandshake(base::Message(why)) ? ReconnectSchedule::EndReason::kFailed
                                                 : ReconnectSchedule::EndReason::kRefused;
  }
  // Such a member is idle, and can serve the mirrors as soon as it has a quorum.
  if (Classify({static_cast<grpc::StatusCode>(why.code()), std::string(why.message())}, {}) ==
      Outcome::kNoLeader)
    return ReconnectSchedule::EndReason::kRefused;
  if (absl::IsFailedPrecondition(why)) return ReconnectSchedule::EndReason::kBehind;
  if (WordOf(why) == AuthWord::kOldRights) return ReconnectSchedule::EndReason::kBehind;
  const bool live =
      std::any_of(feeds_.begin(), feeds_.end(), [](const Feed& feed) { return feed.live; });
  return live && lasted >= options_.timing.healthy_after ? ReconnectSchedule::EndReason::kWasHealthy
                                                         : ReconnectSchedule::EndReason::kFailed;
}

void MirrorSet::Feed::Idle() {
  phase = Phase::kIdle;
  records = {};
  head.reset();
  last = false;
  bytes = 0;
  marks.clear();
  mirror->EndConfirmations();
  unproven.clear();
  unproven_bytes = 0;
  live = false;
  reported = 0;
  old_since.reset();
}

void MirrorSet::Disconnect(const absl::Status& why) {
  uplink_.reset();
  if (!is_suspended_) ++breaks_;
  why_broken_ = why;
  {
    std::lock_guard lock(told_mutex_);
    told_why_ = why;
    // A start that fails must also say why no site agent has helped.
    if (!site_.why.empty() && !base::Message(why).contains(site_.why)) {
      told_why_ =
          absl::Status(why.code(), fmt::format("{}; site agent {}", base::Message(why), site_.why));
    }
    feeder_.channel = nullptr;
  }
  pass_untried_ = logging_in_ = false;
  next_check_in_ = -absl::InfiniteDuration();
  for (Feed& feed : feeds_) {
    feed.Idle();
    // That was this member's word: the next one is asked at once.
    if (feed.turned_away_on == connection_ || !std::exchange(feed.site_refusal, {}).ok())
      feed.load_after = -absl::InfiniteDuration();
  }
  UpdateLinks(scheduler_->Now(), why);
  ScheduleTick(feeds_);
}

void MirrorSet::Break(const absl::Status& why, bool by_choice) {
  if (uplink_ == nullptr) return;
  if (site_.agent.has_value()) return BreakFromSiteAgent(*site_.agent, why);
  site_route_.OnMemberEnded(endpoint_list_.count());
  const absl::Duration now = scheduler_->Now();
  const ReconnectSchedule::EndReason how =
      by_choice ? ReconnectSchedule::EndReason::kLeft : HowItEnded(why, now);
  for (Feed& feed : feeds_) {
    if (feed.turned_away_on == connection_) continue;
    // Who answers anything, or could not judge a login, is there all the same.
    const bool there = uplink_->answered() || logging_in_;
    NoteSaid(feed, there ? DenialTracker::Response::kPossiblyStale
                         : DenialTracker::Response::kUnreachable);
  }
  if (options_.monitor != nullptr) {
    if (!uplink_->answered()) options_.monitor->OnNotConnected(endpoint_);
    return_.OnLeft(now, rng_);
  }
  // That a store is refused at one endpoint says more than that the others cannot be reached.
  if (!uplink_->answered() && endpoint_ == shunned_endpoint_ && why != why_shunned_)
    SetWhyShunned(absl::OkStatus());
  Disconnect(uplink_->answered() || why_shunned_.ok() ? why : why_shunned_);
  TakeLearnedEndpoints();
  EndpointFlags avoided;
  for (size_t i = 0; i < endpoints_.size(); ++i) avoided[i] = Avoids(i);
  if (avoided.count() == endpoint_list_.count()) avoided.reset();  // They changed meanwhile.
  const ReconnectSchedule::Attempt next = turns_.NextAttempt(endpoint_, how, now, avoided);
  endpoint_ = avoided[endpoint_] ? options_.monitor->AlternativeTo(endpoint_) : next.endpoint;
  // A start tries each endpoint once, without a pause, before it uses the disk cache.
  const bool is_first_round = ++failed_attempts_ < endpoint_list_.count();
  for (Feed& feed : feeds_) {
    if (!is_first_round) StartFromCache(feed);
    if (!is_first_round || now - opened_at_ >= kLoadSilenceMax)
      feed.mirror->NoteClusterUnavailable();
  }
  AttemptAfter(is_first_round && is_opening_ ? absl::ZeroDuration() : next.wait);
}

void MirrorSet::Shun(const absl::Status& why) {
  shunned_endpoint_ = endpoint_;
  const absl::Status named(why.code(),
                           fmt::format("{}: {}", connected_to_.name, base::Message(why)));
  SetWhyShunned(named);
  Break(named);
}

void MirrorSet::SetWhyShunned(const absl::Status& why) {
  why_shunned_ = why;
  for (Feed& feed : feeds_) feed.mirror->SetRefusesStore(!why.ok());
}

// --- loading ---

void MirrorSet::LoadNext() {
  if (uplink_ == nullptr || logging_in_) return;
  const absl::Duration now = scheduler_->Now();
  int loading = 0;
  for (const Feed& feed : feeds_) loading += feed.phase == Feed::Phase::kLoading ? 1 : 0;
  // feeds_ is in the order of classes: who decides over logins comes first.
  for (Feed& feed : feeds_) {
    if (loading >= kLoadsAtOnce) return;
    if (feed.phase != Feed::Phase::kIdle || now < feed.load_after) continue;
    const MirrorImpl::Position position = feed.mirror->position();
    v1::LoadRequest request;
    request.set_prefix(feed.mirror->prefix());
    request.set_revision(position.revision);
    request.set_incarnation(position.store.incarnation);
    request.set_digest(position.digest);
    request.set_epoch(position.epoch);
    request.set_takes_override(true);
    feed.phase = Feed::Phase::kLoading;
    feed.head.reset();
    feed.last = false;
    feed.records = {};
    feed.bytes = 0;
    feed.asked = options_.clock->Sample();
    uplink_->Load(IndexOf(feed), request, feed.mirror->policy().class_name());
    NoteAsked();
    ++loading;
  }
}

void MirrorSet::OnLoadPart(uint64_t connection, size_t index, v1::LoadResponse part) {
  if (!current(connection)) return;
  Feed& feed = feeds_[index];
  if (feed.phase != Feed::Phase::kLoading) return;
  NoteHeard();
  if (part.has_head()) {
    feed.head = part.head();
    etcd_ = etcd_ || part.head().incarnation() == 0;
    const protocol::StoreId store = StoreOf(*feed.head);
    const absl::Status newest = site_.agent.has_value() ? stores_.AdmitFromSiteAgent(store)
                                                        : stores_.Admit(store, endpoint_);
    if (!newest.ok()) return Shun(newest);
  }
  if (!feed.head.has_value())
    return Break(absl::InternalError("a full sync began without its header"));
  feed.last = part.last();
  const std::string& prefix = feed.mirror->prefix();
  for (const mvccpb::KeyValue& kv : part.records()) {
    if (!kv.key().starts_with(prefix)) return Break(NotOfPrefix(kv, prefix));
    feed.bytes += kv.key().size() + kv.value().size() + kv.holdfast_metadata().size();
  }
  if (feed.bytes > feed.mirror->policy().max_bytes()) {
    // Kept to itself: the rest of the connection is well.
    feed.records = {};
    return;
  }
  for (const mvccpb::KeyValue& kv : part.records()) feed.records.Add(ToView(kv));
}

void MirrorSet::OnLoadEnd(uint64_t connection, size_t index, const LoadEnd& end) {
  if (!current(connection)) return;
  Feed& feed = feeds_[index];
  if (feed.phase != Feed::Phase::kLoading) return;
  const absl::Status& status = end.status;
  asked_at_.reset();
  if (status.ok()) {
    feed.site_refusal = absl::OkStatus();
    OnPermitted(feed);
    FinishLoad(feed, end.age);
    return LoadNext();
  }
  feed.phase = Feed::Phase::kIdle;
  feed.records = {};
  if (site_.agent.has_value() && !absl::IsResourceExhausted(status) && !absl::IsAborted(status))
    return OnRefusedBySiteAgent(feed, status);
  if (base::Message(status).starts_with(protocol::kOtherStoreText)) {
    if (!stores_.OnError(endpoint_, base::Message(status)))
      return Shun(absl::FailedPreconditionError(status.message()));
    // The client has moved to this member's store.
    Disconnect(status);
    return Attempt();
  }
  if (OnTurnedAway(&feed, WordOf(status), end)) return;
  const bool others_live =
      std::any_of(feeds_.begin(), feeds_.end(), [](const Feed& other) { return other.live; });
  // Not now (the server says when); compacted away while it was read; or silent for long, while the
  // connection is well. Others that hang on it need not suffer.
  const bool own_trouble = absl::IsResourceExhausted(status) || absl::IsAborted(status) ||
                           (absl::IsCancelled(status) && others_live);
  if (!own_trouble) return Break(status);
  LoadLater(feed, end);
  LoadNext();
}

void MirrorSet::LoadLater(Feed& feed, const LoadEnd& end) {
  StartFromCache(feed);
  feed.mirror->NoteClusterUnavailable();
  const absl::Duration now = scheduler_->Now();
  const int doublings = std::min(feed.load_failures++, kLoadDoublingsMax);
  const absl::Duration wait = std::min(options_.timing.load_retry_first * (int64_t{1} << doublings),
                                       options_.timing.load_retry_max);
  feed.load_after = now + end.retry_after.value_or(absl::ZeroDuration()) + Jittered(wait);
  std::lock_guard lock(told_mutex_);
  told_why_ = end.status;
}

void MirrorSet::FinishLoad(Feed& feed, std::optional<absl::Duration> age) {
  if (!feed.head.has_value() || !std::exchange(feed.last, false)) {
    return Break(absl::InternalError("a full sync ended before its last part"));
  }
  v1::LoadHead head = *std::exchange(feed.head, std::nullopt);
  if (absl::Status newest = CheckStore(StoreOf(head)); !newest.ok()) return Shun(newest);
  RecordEndpointsOfCache(feed, head.incarnation());
  RecordBatch records = std::exchange(feed.records, {});
  const MirrorImpl::Position position = feed.mirror->position();
  feed.mirror->TakeOverrideOfAgent(head.agent_override());
  // Two histories can have the same records at one revision. A proof from one of them says nothing
  // about the later revisions of the other.
  if (head.kind() == v1::LoadHead::RESUME && head.epoch() != 0 && position.epoch != 0 &&
      head.epoch() != position.epoch &&
      feed.marked_epoch == std::pair(position.revision, position.epoch)) {
    head.set_kind(v1::LoadHead::UNCHANGED);
    head.set_forked(true);
  }
  if (head.kind() != v1::LoadHead::RESUME) feed.wants_opening = true;
  switch (head.kind()) {
    case v1::LoadHead::RESUME:
      feed.mirror->NoteResumed(head);
      break;
    case v1::LoadHead::UNCHANGED:
      feed.mirror->TakeUnchanged(head);
      break;
    default: {
      if (feed.bytes > feed.mirror->policy().max_bytes()) {
        feed.phase = Feed::Phase::kIdle;
        feed.load_after = scheduler_->Now() + kTooLargeRetry;
        feed.mirror->TakeTooLarge(head, feed.bytes);
        return FinishStart(feed);
      }
      if (StoreOf(head) == position.store && !head.forked() &&
          head.revision() < position.revision) {
        return Break(absl::FailedPreconditionError(
            base::ToAbsl(fmt::format("the member is at revision {}, behind this mirror's {}",
                                     head.revision(), position.revision))));
      }
      feed.mirror->TakeSnapshot(head, std::move(records));
    }
  }
  if (age.has_value() && head.kind() != v1::LoadHead::RESUME) {
    // Freshness W3: the copy's own. What comes next may be refused, with its claims (W4).
    feed.mirror->TakeClaim(
        head.revision(), head.epoch(),
        {.at = feed.asked, .extra = *age, .proof = Proof::kProven, .source = Source::kMirror});
  }
  feed.unchecked = head.unchecked();
  SetWhyShunned(absl::OkStatus());
  StartWatch(feed);
  if (!etcd_) return;
  UpdateLinks(scheduler_->Now(), absl::OkStatus());
  FinishStart(feed);
}

// --- watching ---

void MirrorSet::StartWatch(Feed& feed) {
  feed.load_failures = 0;
  // It sends a mark of its own now; the beat of all begins with the first. If the store was away,
  // the other clients are coming back too, and this one asks for no more until all of them are
  // there.
  if (std::none_of(feeds_.begin(), feeds_.end(),
                   [](const Feed& other) { return other.phase == Feed::Phase::kWatching; })) {
    const absl::Duration now = scheduler_->Now();
    next_mark_ = now + std::max(options_.timing.mark_every, options_.timing.turns.interval);
    next_report_ = std::max(next_report_, next_mark_ + Jittered(kReportsSpread));
  }
  feed.phase = Feed::Phase::kWatching;
  feed.live = false;
  feed.heard = feed.watching_since = scheduler_->Now();
  feed.told_through = feed.unconfirmed = feed.mirror->position().revision;
  WatchRequest request;
  etcdserverpb::WatchCreateRequest* create = request.mutable_create_request();
  create->set_key(feed.mirror->prefix());
  create->set_range_end(PrefixEnd(feed.mirror->prefix()));
  const bool opens = feed.wants_opening && feed.told_through != feed.opening_refused_at &&
                     feed.mirror->tap() != nullptr && !etcd_;
  feed.opening_at = opens ? feed.told_through : 0;
  feed.opening.Clear();
  create->set_start_revision(static_cast<int64_t>(feed.told_through) + (opens ? 0 : 1));
  create->set_watch_id(static_cast<int64_t>(IndexOf(feed)) + 1);
  // An agent recognizes a mirror by this, and passes the marks on to mirrors of release 1.0.0.
  create->set_holdfast_decisions(true);
  uplink_->Watch(request);
  SendMark(feed);
}

void MirrorSet::SendMark(Feed& feed) {
  if (feed.marks.size() >= kMarksMax) return;
  NoteAsked();
  if (!etcd_) return WriteMark(feed, rng_.Next(), /*is_linearizable=*/false);
  // etcd tells no age; but that it answers shows that the connection lives.
  WatchRequest request;
  request.mutable_progress_request();
  uplink_->Watch(request);
}

// Its response may wait for an election, so a late one is no sign of a silent member.
void MirrorSet::SendConfirmation(Feed& feed) {
  if (!feed.live || etcd_ || closed_ || feed.marks.size() >= kMarksMax)
    return feed.mirror->EndConfirmations();
  const uint64_t nonce = rng_.Next();
  if (!feed.mirror->confirmations().Send(nonce)) return;
  WriteMark(feed, nonce, /*is_linearizable=*/true);
  scheduler_->After(Confirmations::kWaitMax, [weak = weak_from_this(), index = IndexOf(feed)] {
    if (const auto self = weak.lock())
      self->feeds_[index].mirror->confirmations().ReleaseOverdue(self->scheduler_->Now());
  });
}

void MirrorSet::WriteMark(Feed& feed, uint64_t nonce, bool is_linearizable) {
  WatchRequest request;
  request.mutable_holdfast_mark()->set_linearizable(is_linearizable);
  request.mutable_holdfast_mark()->set_watch_id(static_cast<int64_t>(IndexOf(feed)) + 1);
  request.mutable_holdfast_mark()->set_nonce(nonce);
  request.mutable_holdfast_mark()->set_since_revision(static_cast<int64_t>(feed.unconfirmed));
  feed.marks[nonce] = options_.clock->Sample();  // Freshness 5: before it is sent
  uplink_->Watch(request);
}

void MirrorSet::Hurry(Feed& feed, uint64_t revision) {
  if (revision == 0) {
    if (feed.live && !etcd_ && !closed_ && feed.marks.empty()) SendMark(feed);
    return;
  }
  const absl::Duration now = scheduler_->Now();
  feed.wanted = now < feed.wanted_until ? std::max(feed.wanted, revision) : revision;
  feed.wanted_until = now + options_.timing.hurry_for;
  feed.hurry_pause = absl::ZeroDuration();
  MarkIfWanted(feed);
}

// One at a time: the answer to the one under way has this looked at again.
void MirrorSet::MarkIfWanted(Feed& feed) {
  if (scheduler_->Now() >= feed.wanted_until) return;
  // Only a bookmark ends a start, even if events have brought the wanted revision by now.
  if (feed.is_starting || feed.mirror->position().revision < feed.wanted) Hurry(feed, 0);
}

void MirrorSet::MarkAgainIfWanted(Feed& feed) {
  if (scheduler_->Now() >= feed.wanted_until) return;
  if (feed.mirror->position().revision >= feed.wanted) return;
  const absl::Duration pause = feed.hurry_pause;
  feed.hurry_pause = std::max(2 * pause, options_.timing.hurry_pause);
  scheduler_->After(pause, [weak = weak_from_this(), index = IndexOf(feed)] {
    if (const auto self = weak.lock()) self->MarkIfWanted(self->feeds_[index]);
  });
}

void MirrorSet::OnWatch(uint64_t connection, WatchResponse response) {
  if (!current(connection)) return;
  NoteHeard();
  const int64_t id = response.watch_id();
  const bool of_a_feed = id >= 1 && id <= static_cast<int64_t>(feeds_.size());
  if (response.canceled() &&
      OnTurnedAway(of_a_feed ? &feeds_[static_cast<size_t>(id) - 1] : nullptr,
                   AuthWordIn(response.cancel_reason()),
                   {absl::UnavailableError(base::EscapeForMessage(response.cancel_reason()))})) {
    return;
  }
  if (!of_a_feed) {
    // etcd's progress has id -1; so has a watch that was refused.
    if (response.canceled()) {
      Break(absl::UnavailableError(base::ToAbsl(fmt::format(
          "the member rejected a watch: {}", base::Printable(response.cancel_reason())))));
    }
    return;
  }
  Feed& feed = feeds_[static_cast<size_t>(id) - 1];
  if (feed.phase != Feed::Phase::kWatching) return;
  // A call of this client may have seen a newer store since the load.
  if (absl::Status newest = CheckStore(feed.mirror->store()); !newest.ok()) return Shun(newest);
  if (response.canceled()) {
    if (response.compact_revision() == 0) {
      return Break(absl::UnavailableError(base::ToAbsl(fmt::format(
          "the member ended the watch: {}", base::Printable(response.cancel_reason())))));
    }
    // The history was compacted under a mirror that fell behind: load again.
    feed.opening_refused_at = feed.opening_at;
    feed.Idle();
    return LoadNext();
  }
  if (response.created()) feed.member_revision = response.header().revision();
  TakeOpening(feed, response);
  const absl::Status sound = CheckEvents(response, feed.mirror->prefix(), &feed.told_through);
  if (!sound.ok()) return Break(sound);
  pass_untried_ = false;
  if (response.events_size() > 0 && feed.unconfirmed != 0 && !etcd_) {
    feed.unproven_bytes += response.ByteSizeLong();
    if (feed.unproven_bytes > kUnprovenBytesMax) {
      return Break(absl::UnavailableError("the member sends events but no bookmark"));
    }
    feed.unproven.push_back(std::move(response));
    return;
  }
  if (response.events_size() > 0) {
    feed.mirror->Apply(response);
    feed.flush = true;
    FlushSoon();
  }
  if (response.has_holdfast_bookmark()) OnBookmark(feed, response.holdfast_bookmark());
  ScheduleTick({&feed, 1});
}

void MirrorSet::TakeOpening(Feed& feed, WatchResponse& response) {
  if (feed.opening_at == 0) return;
  auto& events = *response.mutable_events();
  const auto later = std::find_if(events.begin(), events.end(), [&](const mvccpb::Event& event) {
    return std::cmp_not_equal(event.kv().mod_revision(), feed.opening_at);
  });
  feed.opening.mutable_events()->Add(events.begin(), later);
  events.erase(events.begin(), later);
}

void MirrorSet::FinishOpening(Feed& feed, uint64_t delivered) {
  if (delivered >= feed.opening_at) {
    feed.wants_opening = false;
    const uint64_t revision = std::exchange(feed.opening_at, 0);
    return feed.mirror->tap()->OnInitialEvents(revision, std::exchange(feed.opening, {}));
  }
  // The member is still reading its history. The pause doubles with each such answer.
  const absl::Duration pause =
      scheduler_->Now() - feed.watching_since + options_.timing.hurry_pause;
  scheduler_->After(pause, [weak = weak_from_this(), index = IndexOf(feed)] {
    if (const auto self = weak.lock()) self->Hurry(self->feeds_[index], 0);
  });
}

void MirrorSet::ApplyUnproven(Feed& feed) {
  for (const WatchResponse& response : feed.unproven) feed.mirror->Apply(response);
  feed.unproven.clear();
  feed.unproven_bytes = 0;
}

// All that has arrived becomes one version: the more comes at once, the less each event costs.
void MirrorSet::FlushSoon() {
  if (std::exchange(flush_posted_, true)) return;
  scheduler_->Post([weak = weak_from_this()] {
    const auto self = weak.lock();
    if (self == nullptr) return;
    self->flush_posted_ = false;
    for (Feed& feed : self->feeds_) {
      if (std::exchange(feed.flush, false)) feed.mirror->Flush();
    }
  });
}

absl::Status MirrorSet::CheckHistory(const Feed& feed,
                                     const etcdserverpb::WatchBookmark& bookmark) const {
  const MirrorImpl::Position position = feed.mirror->position();
  if (bookmark.incarnation() != 0 && bookmark.incarnation() != position.store.incarnation) {
    return absl::FailedPreconditionError(
        "the member belongs to a different incarnation of the store than the mirror's data");
  }
  if (bookmark.override_id() != feed.mirror->override_of_agent()) {
    return absl::FailedPreconditionError(
        "the agent's override has changed since the last full sync");
  }
  if (feed.unconfirmed == 0) return absl::OkStatus();
  if (bookmark.behind()) {
    // A member that has been up to date since the watch began would have reached the copy.
    const absl::Duration age = absl::Microseconds(static_cast<int64_t>(bookmark.age_us()));
    const absl::Duration waited = scheduler_->Now() - feed.watching_since;
    if (!bookmark.has_age_us() || waited <= age + options_.timing.jeopardy_after) {
      return absl::OkStatus();
    }
    return absl::FailedPreconditionError("the store remains behind this mirror's revision");
  }
  const bool comparable = bookmark.since_epoch() != 0 && position.epoch != 0;
  if (comparable ? bookmark.since_epoch() == position.epoch : !feed.unchecked) {
    return absl::OkStatus();
  }
  return absl::FailedPreconditionError("this mirror has to be checked against the store's history");
}

void MirrorSet::OnBookmark(Feed& feed, const etcdserverpb::WatchBookmark& bookmark) {
  const auto mark = feed.marks.find(bookmark.nonce());
  if (mark == feed.marks.end()) return;
  const base::ClockSample sent = mark->second;
  feed.marks.erase(mark);
  if (absl::Status same = CheckHistory(feed, bookmark); !same.ok()) return Break(same);
  const absl::Duration now = scheduler_->Now();
  Claim claim;
  claim.at = sent;
  if (bookmark.has_age_us()) {
    claim.extra = absl::Microseconds(static_cast<int64_t>(bookmark.age_us()));
    claim.proof = Proof::kProven;
  } else if (bookmark.has_records_age_us()) {
    claim.extra = absl::Microseconds(static_cast<int64_t>(bookmark.records_age_us()));
    claim.proof = bookmark.records_age_is_estimated() ? Proof::kEstimated : Proof::kProven;
  }
  claim.source = Source::kMirror;
  v1::BookmarkExtension extension;
  if (!extension.ParseFromString(bookmark.SerializeAsString())) extension.Clear();
  if (extension.time_ms() > 0)
    feed.mirror->TakeTime(absl::FromUnixMillis(extension.time_ms()), claim);
  // A member that is behind the copy cannot say yet whether the copy is from its history.
  if (!bookmark.behind()) {
    feed.unconfirmed = 0;
    ApplyUnproven(feed);
    feed.flush = false;
    const int64_t delivered = std::max<int64_t>(bookmark.delivered_revision(), 0);
    feed.marked_epoch = {delivered, bookmark.epoch()};
    feed.mirror->TakeClaim(static_cast<uint64_t>(delivered), bookmark.epoch(), claim);
    if (feed.opening_at != 0) FinishOpening(feed, static_cast<uint64_t>(delivered));
  }
  feed.mirror->confirmations().OnBookmark(
      bookmark.nonce(), static_cast<uint64_t>(std::max<int64_t>(bookmark.delivered_revision(), 0)),
      now);
  if (claim.extra > options_.timing.mark_every)
    next_mark_ = options_.timing.NextMarkWhileStale(feed.watching_since, now, next_mark_);
  feed.heard = now;
  feed.live = true;
  feed.told_through = std::max(feed.told_through, feed.mirror->position().revision);
  NoteRollouts(feed, bookmark.rollouts());
  NoteReportRequest(feed, extension);
  MarkAgainIfWanted(feed);
  UpdateLink(feed, now, absl::OkStatus());
  const absl::Duration age =
      claim.extra + base::Elapsed(sent, options_.clock->Sample(), options_.max_clock_slow);
  if (!site_.agent.has_value()) {
    ConsiderLeaving(feed, now, age > options_.timing.leave_when_older);
    if (feed.is_starting && feed.live) ContinueStart(feed, claim.extra);
    return;
  }
  // A bookmark has no age while its watch is catching up, which is no reason to leave.
  const bool is_old =
      extension.is_stale() || (claim.proof != Proof::kUnknown && age > protocol::kSiteDataAgeMax);
  if (feed.is_starting && !is_old) ContinueStart(feed, absl::ZeroDuration());
  OnSiteBookmark(feed, extension, is_old);
}

// A member that was cut off from its leader goes on answering, ever older. Another one may be
// better off; if none is (no quorum anywhere), going around ever more slowly costs little.
void MirrorSet::ConsiderLeaving(Feed& feed, absl::Duration now, bool old) {
  if (!old) {
    feed.old_since.reset();
    if (now - connected_at_ >= options_.timing.healthy_after) {
      leave_wait_ = options_.timing.leave_first;
    }
    return;
  }
  if (!feed.old_since.has_value()) feed.old_since = now;
  if (now - *feed.old_since < options_.timing.leave_after) return;
  Leave(now, "the member's data is getting older, so it may be cut off; trying another member");
}

void MirrorSet::Leave(absl::Duration now, const char* why) {
  if (endpoint_list_.count() < 2 || now < next_leave_) return;
  next_leave_ = now + leave_wait_ / 2 + Jittered(leave_wait_ / 2);
  leave_wait_ = std::min(2 * leave_wait_, options_.timing.leave_max);
  ++moves_;
  Break(absl::UnavailableError(why), /*by_choice=*/true);
}

void MirrorSet::OnWatchEnd(uint64_t connection, const absl::Status& status) {
  if (!current(connection)) return;
  if (OnTurnedAway(nullptr, WordOf(status), {status})) return;
  Break(status.ok() ? absl::UnavailableError("the member ended the watch stream") : status);
}

// --- time ---

bool MirrorSet::IsQuiet(const Feed& feed, absl::Duration now) const {
  return feed.live && now - feed.heard < options_.timing.mark_every + options_.timing.tick &&
         !feed.flush && !feed.old_since.has_value() && !feed.TakesPart() &&
         feed.report_revision <= feed.reported && feed.mirror->IsSettled();
}

void MirrorSet::ScheduleTick(std::span<const Feed> concerned) {
  const absl::Duration now = scheduler_->Now();
  absl::Duration due = now + options_.timing.tick;
  if (!std::ranges::all_of(concerned, [&](const Feed& feed) { return IsQuiet(feed, now); }))
    busy_at_ = now;
  if (now - busy_at_ >= options_.timing.idle_after)
    due = feeds_.empty() ? now + options_.timing.mark_every : std::max(due, next_mark_);
  if (due >= next_tick_) return;
  next_tick_ = due;
  tick_timer_ = scheduler_->AtUnlessDropped(due, [weak = weak_from_this()] {
    const auto self = weak.lock();
    if (self != nullptr && !self->closed_) self->Tick();
  });
}

void MirrorSet::Tick() {
  disk_->PollOverridesIfDue();
  const absl::Duration now = scheduler_->Now();
  const MirrorTiming& timing = options_.timing;
  for (Feed& feed : feeds_) feed.mirror->Tick();
  TakeLearnedEndpoints();
  LeaveIfForgotten();
  if (uplink_ != nullptr) {
    bool watching = false;
    absl::Duration heard = now;
    for (const Feed& feed : feeds_) {
      if (feed.phase != Feed::Phase::kWatching) continue;
      watching = true;
      heard = std::min(heard, etcd_ ? silent_since_ : feed.heard);
    }
    if (watching && now - heard >= timing.lost_after) {
      Break(absl::UnavailableError(
          base::ToAbsl(fmt::format("no bookmark arrived for {}: treating the connection as lost",
                                   absl::FormatDuration(timing.lost_after)))));
    } else {
      if (now >= next_mark_) {
        next_mark_ = now + timing.mark_every;
        for (Feed& feed : feeds_) {
          if (feed.phase == Feed::Phase::kWatching) SendMark(feed);
        }
      }
      LoadNext();
      ReviewSiteAgent();
      if (uplink_ != nullptr && !MoveToSiteAgent(now) && !site_.agent.has_value())
        MoveIfNearer(now);
    }
  }
  UpdateLinks(now, why_broken_);
  UpdateSiteState(now);
  UpdateLogs();
  ReportIfDue(now);
  CheckInIfDue();
  WatchForTermination();
  next_tick_ = absl::InfiniteDuration();
  ScheduleTick(feeds_);
}

void MirrorSet::UpdateLinks(absl::Duration now, const absl::Status& why) {
  for (Feed& feed : feeds_) UpdateLink(feed, now, why);
}

void MirrorSet::UpdateLink(Feed& feed, absl::Duration now, const absl::Status& why) {
  const MirrorTiming& timing = options_.timing;
  const bool watching = uplink_ != nullptr && feed.phase == Feed::Phase::kWatching;
  const bool has_data = feed.mirror->position().revision > 0;
  Link link = has_data ? Link::kStale : Link::kConnecting;
  absl::Duration silence = now - (etcd_ ? silent_since_ : feed.heard);
  if (watching && (feed.live || etcd_)) {
    link = silence >= timing.lost_after       ? Link::kStale
           : silence >= timing.jeopardy_after ? Link::kJeopardy
                                              : Link::kLive;
  } else if (watching && silence < timing.jeopardy_after) {
    link = has_data ? Link::kRecovering : Link::kConnecting;
  }
  // A connection that is replaced for a fork is no news, as long as the data stays fresh.
  if ((is_suspended_ || now < resumed_at_ + timing.jeopardy_after) &&
      feed.mirror->link() == Link::kLive &&
      feed.mirror->RecordsFreshness().Within(timing.jeopardy_after))
    link = Link::kLive;
  feed.mirror->SetLink(link, link == Link::kLive ? absl::OkStatus() : why);
}

}  // namespace holdfast::internal
