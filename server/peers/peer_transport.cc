// Who is connected to whom, and who dials.
//
// The member with the smaller id dials. One exception keeps a cluster from being stuck: a member
// that has been away does not know of members added meanwhile and so cannot dial them, yet one of
// those may be the leader that has to tell it. So the larger id dials too when it has had no stream
// for kReverseDialAfter; the smaller accepts that unless its own stream stands.
//
// Every stream is in live_ from its creation until the last line of OnStreamDone. Stop closes all
// of them, lets no new one in, and waits until live_ is empty: only streams call the node, so it is
// not called afterwards. They do so on one thread, the messenger's loop, so OnPeerConnected,
// Receive and OnPeerLost of one peer come in order and in pairs.
//
// Locks: mutex_ before the messenger's; never held while calling the node.
#include "server/peers/peer_transport.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/synchronization/mutex.h"
#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "base/timer.h"
#include "protocol/reasons.h"
#include "server/peers/address_file.h"
#include "server/peers/known_peers.h"
#include "server/peers/peer_calls.h"
#include "server/peers/peer_disks.h"
#include "server/peers/peer_snapshot_receiver.h"
#include "server/peers/peer_snapshot_sender.h"
#include "server/peers/peer_stream.h"
#include "server/peers/peer_validation.h"
#include "server/peers/routes.h"

namespace holdfast::server {
namespace {

constexpr absl::Duration kReverseDialAfter = absl::Seconds(2);
// From the creation of a stream to the peer's Hello, connecting included.
constexpr absl::Duration kGreetingTimeout = absl::Seconds(5);
constexpr absl::Duration kHousekeepingInterval = absl::Seconds(1);
// A member that has just stopped also seems reachable through a relay, until that one notices.
constexpr absl::Duration kRelayLoggedAfter = absl::Seconds(1);
constexpr absl::Duration kWarnInterval = absl::Seconds(10);
constexpr absl::Duration kSameRefusalInterval = absl::Minutes(10);
// Streams of all kinds, and peers that are not in our membership: what strangers could otherwise
// make us keep.
constexpr size_t kMaxStreams = 256;
constexpr size_t kMaxStrangers = 64;
constexpr size_t kMaxWarningsRemembered = 1024;

// One line in kWarnInterval for each peer that cannot be reached, and one for each new reason to be
// refused; a cluster that is set up wrongly redials for ever.
class WarnLimiter {
 public:
  // `refusal`: empty if there was none.
  bool Allow(NodeId peer, std::string_view refusal, SteadyTime now) {
    absl::MutexLock lock(&mutex_);
    if (last_.size() >= kMaxWarningsRemembered) last_.clear();
    Last& last = last_[peer];
    if (now < last.next && last.refusal == refusal) return false;
    last.next = now + ToSteady(refusal.empty() ? kWarnInterval : kSameRefusalInterval);
    last.refusal = refusal;
    return true;
  }

 private:
  struct Last {
    SteadyTime next;
    std::string refusal;
  };
  absl::Mutex mutex_;
  std::map<NodeId, Last> last_ ABSL_GUARDED_BY(mutex_);
};

class PeerTransportImpl final : public PeerTransport, public PeerStream::Owner {
 public:
  PeerTransportImpl(const Options& options, Messenger* messenger)
      : options_(options),
        messenger_(messenger),
        disks_(options.peer_disks_path),
        receiver_(options),
        sender_(options, messenger,
                {.urls = [this](NodeId to) { return UrlsOf(to); },
                 .leads_in = [this](Term term) { return LeadsIn(term); },
                 .connected = [this](NodeId to) { return HasOwnStream(to); }}) {
    housekeeper_.Wake();
  }
  ~PeerTransportImpl() override { Stop(); }

  absl::Status OpenReceiver() { return receiver_.Open(); }

  void SetNode(raft::RaftNode* node) override;
  Topology topology() override;
  NodeId NextHop(NodeId to) override;
  void Stop() override {
    std::call_once(stop_once_, [this] { StopOnce(); });
  }

  void Send(std::vector<raft::Message> messages) override;
  void SendSnapshot(SnapshotToSend snapshot,
                    absl::AnyInvocable<void(absl::Status) &&> done) override;
  void SetMembership(const raft::Membership& membership) override;

 private:
  using StreamRef = std::shared_ptr<PeerStream>;

  struct Peer {
    // Of a member; a stranger (connected, but not in our membership) has none.
    bool member = false;
    std::vector<std::string> urls;
    std::string site;          // as of its last greeting
    bool contradicts = false;  // Its history differs from ours, until a handshake succeeds.
    StreamRef stream;          // dialing, open, or ending
    // When to dial, if there is no stream by then.
    SteadyTime dial_at;
    size_t next_url = 0;
    absl::Duration backoff = absl::ZeroDuration();
  };
  using PeerMap = std::map<NodeId, Peer>;

  absl::Status Screen(const raft::v1::Hello& hello, bool dialed, bool contradicts) override;
  void Introduce(raft::v1::Hello* hello) override;
  void OnGreeted(PeerStream* stream) override;
  void OnMessages(const PeerStream& stream, std::vector<raft::Message> messages) override;
  void OnNeighbors(const PeerStream& stream, const raft::v1::Neighbors& neighbors) override;
  void OnStreamDone(PeerStream* stream, const absl::Status& why) override;

  PeerMethod Method(std::string_view path) const {
    return {path, options_.max_frame_bytes + kFrameSlackBytes};
  }
  void Accept(const PeerCallRef& call);
  void AcceptEntries(const PeerCallRef& call);
  // OK: `stream` is now its peer's stream; true if it has taken the place of an open one.
  absl::StatusOr<bool> Admit(PeerStream* stream, const raft::NodeStatus& status,
                             const absl::Status& disk) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status CheckNotRemoved(NodeId id, const raft::NodeStatus& status)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Writes to the disk when a peer is met for the first time in its life.
  absl::Status CheckDisk(NodeId id, uint64_t disk);
  void ScreenRelayed(const raft::NodeStatus& status) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // The open stream to the member, or else to a relay. Null if there is neither.
  StreamRef StreamFor(NodeId to) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // False: it was not its peer's stream, or another has taken its place.
  bool Detach(PeerStream* stream, bool refused) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ScheduleDial(NodeId id, const PeerStream& stream, bool refused, Peer* peer)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void LogEnd(const PeerStream& stream, const absl::Status& why);
  void AddMember(NodeId id, const std::vector<std::string>& urls)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void DropMember(NodeId id, bool removed, Peer* peer) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CloseRemoved(const raft::NodeStatus& status) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CloseForgetful() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CloseOtherStores() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  size_t CountStrangers() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // What the snapshot sender asks, on its threads.
  std::vector<std::string> UrlsOf(NodeId to);
  bool LeadsIn(Term term) const;
  bool HasOwnStream(NodeId to);

  void StopOnce();
  absl::Duration RunHousekeeping();
  void Housekeep(SteadyTime now);
  void RememberPeers(const raft::Membership& membership, SteadyTime now);
  void LogRelays(SteadyTime now);
  void WarnOfCriticalSite();
  std::vector<StreamRef> DialDue(SteadyTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  SteadyTime NextWake(SteadyTime now) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Options options_;
  Messenger* const messenger_;
  std::atomic<raft::RaftNode*> node_{nullptr};
  PeerDisks disks_;
  Routes routes_{options_.self};  // Its lock comes after mutex_.
  SnapshotReceiver receiver_;
  SnapshotSender sender_;
  WarnLimiter warnings_;
  std::once_flag stop_once_;
  std::atomic<bool> told_removed_{false};

  absl::Mutex mutex_;
  base::SteadyCondVar stream_ended_;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  PeerMap peers_ ABSL_GUARDED_BY(mutex_);
  // Where the log ended when a removal was first seen here: committed up to there, the removal is.
  std::map<NodeId, Index> removal_seen_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<PeerStream*, StreamRef> live_ ABSL_GUARDED_BY(mutex_);

  std::optional<std::set<std::string>> remembered_;  // housekeeping; as in known_peers.h
  AddressFile addresses_{options_.data_dir};         // housekeeping
  std::optional<std::string> warned_site_;           // housekeeping
  std::map<NodeId, SteadyTime> log_relay_at_;        // housekeeping
  base::Timer housekeeper_{options_.runtime, [this] { return RunHousekeeping(); }};
};

void PeerTransportImpl::SetNode(raft::RaftNode* node) {
  CHECK(node != nullptr);
  CHECK(node_.load() == nullptr);
  receiver_.SetNode(node);
  absl::MutexLock lock(&mutex_);  // no link is dialed before its calls can be served
  node_.store(node);
  messenger_->Serve(Method(kEntriesPath), [this](const PeerCallRef& call) { AcceptEntries(call); });
  messenger_->Serve(Method(kStreamPath), [this](const PeerCallRef& call) { Accept(call); });
  messenger_->Serve(Method(kSnapshotPath), [this](const PeerCallRef& call) {
    messenger_->RunOnThread(call, [this, call] { call->Finish(receiver_.Receive(call.get())); });
  });
  housekeeper_.Wake();
}

Topology PeerTransportImpl::topology() {
  const raft::RaftNode* const node = node_.load();
  if (node == nullptr) return {};
  const std::shared_ptr<const raft::Membership> membership = node->status().membership;
  Topology topology;
  if (!options_.site.empty()) topology.sites[options_.self] = options_.site;
  {
    absl::MutexLock lock(&mutex_);
    for (const auto& [id, peer] : peers_) {
      if (!peer.member) continue;
      if (!peer.site.empty()) topology.sites[id] = peer.site;
      const StreamRef stream = StreamFor(id);
      if (stream == nullptr) continue;
      if (stream != peer.stream) {
        topology.relays[id] = stream->peer();
      } else if (const auto time = stream->round_trip()) {
        topology.round_trips[id] = *time;
      }
    }
  }
  if (membership != nullptr) topology.critical_site = CriticalSite(*membership, topology.sites);
  return topology;
}

PeerTransportImpl::StreamRef PeerTransportImpl::StreamFor(NodeId to) {
  const auto it = peers_.find(to);
  const bool open =
      it != peers_.end() && it->second.stream != nullptr && it->second.stream->opened();
  return open ? it->second.stream : routes_.RelayFor(to);
}

NodeId PeerTransportImpl::NextHop(NodeId to) {
  absl::MutexLock lock(&mutex_);
  const StreamRef stream = StreamFor(to);
  return stream == nullptr ? to : stream->peer();
}

// --- whoever has the node's turn, and the log thread ---

void PeerTransportImpl::Send(std::vector<raft::Message> messages) {
  struct Outgoing {
    NodeId to;
    StreamRef stream;
    std::vector<const raft::Message*> messages;
  };
  std::vector<Outgoing> outgoing;  // a handful of peers: a linear search is the fastest
  for (const raft::Message& message : messages) {
    auto it = std::find_if(outgoing.begin(), outgoing.end(),
                           [&message](const Outgoing& o) { return o.to == message.to; });
    if (it == outgoing.end()) it = outgoing.insert(it, {message.to, nullptr, {}});
    it->messages.push_back(&message);
  }
  {
    absl::MutexLock lock(&mutex_);
    for (Outgoing& o : outgoing) o.stream = StreamFor(o.to);
  }
  // Without a connection everything is dropped at once: Raft repeats what still matters.
  for (Outgoing& o : outgoing) {
    if (o.stream != nullptr) {
      o.stream->Send(o.messages);
    } else {
      options_.traffic->Add(o.to, {.unsent_messages = o.messages.size()});
    }
  }
}

void PeerTransportImpl::SendSnapshot(SnapshotToSend snapshot,
                                     absl::AnyInvocable<void(absl::Status) &&> done) {
  sender_.Send(std::move(snapshot), std::move(done));
}

std::vector<std::string> PeerTransportImpl::UrlsOf(NodeId to) {
  absl::MutexLock lock(&mutex_);
  const auto it = peers_.find(to);
  return it == peers_.end() ? std::vector<std::string>() : it->second.urls;
}

bool PeerTransportImpl::HasOwnStream(NodeId to) {
  absl::MutexLock lock(&mutex_);
  const StreamRef stream = StreamFor(to);
  return stream != nullptr && stream->peer() == to;
}

bool PeerTransportImpl::LeadsIn(Term term) const {
  const raft::RaftNode* node = node_.load();
  if (node == nullptr) return true;  // it has asked, and will be set in a moment
  const raft::NodeStatus status = node->status();
  return status.role == raft::Role::kLeader && status.term == term;
}

void PeerTransportImpl::SetMembership(const raft::Membership& membership) {
  std::vector<NodeId> ids = membership.All();
  std::erase(ids, options_.self);
  options_.traffic->SetPeers({ids.begin(), ids.end()});
  {
    absl::MutexLock lock(&mutex_);
    const auto own = membership.peer_urls.find(options_.self);
    for (const auto& [id, urls] : membership.peer_urls) {
      if (id == options_.self || !membership.Contains(id)) continue;
      std::vector<std::string> others = urls;
      // A member that this one replaces at its own address: nobody is there but we.
      std::erase_if(others, [&](const std::string& url) {
        return own != membership.peer_urls.end() &&
               std::count(own->second.begin(), own->second.end(), url) > 0;
      });
      AddMember(id, others);
    }
    for (auto it = peers_.begin(); it != peers_.end();) {
      auto& [id, peer] = *it;
      if (peer.member && !membership.Contains(id)) DropMember(id, membership.Removed(id), &peer);
      const bool unused = !peer.member && peer.stream == nullptr;
      it = unused ? peers_.erase(it) : std::next(it);
    }
    // A removal that was cut off the log again.
    std::erase_if(removal_seen_,
                  [&membership](const auto& seen) { return !membership.Removed(seen.first); });
  }
  disks_.Forget(membership.removed);
  housekeeper_.Wake();
}

void PeerTransportImpl::AddMember(NodeId id, const std::vector<std::string>& urls) {
  Peer& peer = peers_[id];
  std::vector<std::string> usable;
  for (const std::string& url : urls) {
    const absl::StatusOr<Url> target = ParseUrl(url);
    if (target.ok()) {
      usable.push_back(url);
    } else {
      LOG_WARN("cannot connect to member {:x} at its peer URL: {}", id.value,
               base::Message(target.status()));
    }
  }
  if (!peer.member) {
    peer.member = true;
    peer.dial_at = SteadyNow(options_.runtime) + (options_.self < id ? SteadyTime::duration::zero()
                                                                     : ToSteady(kReverseDialAfter));
  }
  if (peer.urls == usable) return;
  peer.urls = std::move(usable);
  peer.next_url = 0;
  if (peer.stream == nullptr && options_.self < id) peer.dial_at = SteadyNow(options_.runtime);
  if (peer.stream != nullptr && peer.stream->dialed() &&
      std::count(peer.urls.begin(), peer.urls.end(), peer.stream->remote()) == 0) {
    peer.stream->Close(absl::AbortedError("the member's peer URL has changed"));
  }
}

// The streams of a member that was removed stand until the removal is committed (CloseRemoved): a
// leader that leaves has to bring about just that.
void PeerTransportImpl::DropMember(NodeId id, bool removed, Peer* peer) {
  peer->member = false;
  peer->urls.clear();
  if (removed) return;
  const absl::Status why = absl::AbortedError("it is no longer a member");
  if (peer->stream != nullptr) peer->stream->Close(why);
}

void PeerTransportImpl::CloseRemoved(const raft::NodeStatus& status) {
  for (const auto& [id, peer] : peers_) {
    if (peer.member) continue;
    const absl::Status why = CheckNotRemoved(id, status);
    if (!absl::IsPermissionDenied(why)) continue;
    if (peer.stream != nullptr) peer.stream->Close(why);
  }
}

// The log was replayed since they greeted, and the store tells another disk now.
void PeerTransportImpl::CloseForgetful() {
  if (!options_.published_disk) return;
  for (const auto& [id, peer] : peers_) {
    if (peer.stream == nullptr || !peer.stream->opened()) continue;
    const uint64_t published = options_.published_disk(id);
    if (published == 0 || peer.stream->peer_disk() == published) continue;
    peer.stream->Close(absl::FailedPreconditionError(
        base::ToAbsl(fmt::format("member {:x} has lost its data", id.value))));
  }
}

// This member did not know its own store yet when they greeted.
void PeerTransportImpl::CloseOtherStores() {
  const uint64_t ours = options_.store().incarnation;
  for (const auto& [id, peer] : peers_) {
    if (ours == 0 || peer.stream == nullptr || !peer.stream->opened()) continue;
    const uint64_t theirs = peer.stream->peer_identity().incarnation();
    if (theirs == 0 || theirs == ours) continue;
    peer.stream->Close(absl::AbortedError("it belongs to another store"));
  }
}

// --- streams ---

void PeerTransportImpl::Accept(const PeerCallRef& call) {
  const auto stream = std::make_shared<PeerStream>(options_, this, call, NodeId());
  {
    absl::MutexLock lock(&mutex_);
    if (stopping_) return call->Finish(absl::UnavailableError("this member is stopping"));
    if (live_.size() >= kMaxStreams) {
      return call->Finish(absl::ResourceExhaustedError("too many peer streams"));
    }
    live_.emplace(stream.get(), stream);
  }
  stream->Start();
}

void PeerTransportImpl::AcceptEntries(const PeerCallRef& call) {
  StreamRef stream;
  {
    absl::MutexLock lock(&mutex_);
    const auto peer = peers_.find(call->identified_member());
    if (peer != peers_.end()) stream = peer->second.stream;
  }
  // The remote address tells a newer stream on another link from the one that this call follows.
  if (stream == nullptr || stream->remote() != call->remote()) {
    return call->Finish(absl::FailedPreconditionError("this connection carries no open stream"));
  }
  stream->UseForEntries(call);
}

// A membership counts from the moment it is in the log, but a member must not stop for good over a
// removal that may yet be undone: only a committed one is told as final.
absl::Status PeerTransportImpl::CheckNotRemoved(NodeId id, const raft::NodeStatus& status) {
  if (status.membership != nullptr && status.membership->Removed(id)) {
    const Index seen = removal_seen_.try_emplace(id, status.last).first->second;
    if (status.commit >= seen) {
      return absl::PermissionDeniedError(base::ToAbsl(
          fmt::format("{}, says member {:x}", PhraseOf(protocol::Reason::kMemberRemoved),
                      options_.self.value)));
    }
    return absl::OkStatus();  // the change may still need it, and may be undone
  }
  // A peer that is merely missing from the membership is admitted. While this member replays an old
  // part of the log, that peer may be the leader, and only the leader can send the rest.
  return absl::OkStatus();
}

// What a member has published counts; before that, or before it is known here, what it had when it
// was first met.
absl::Status PeerTransportImpl::CheckDisk(NodeId id, uint64_t disk) {
  const uint64_t published = options_.published_disk ? options_.published_disk(id) : 0;
  const uint64_t known = published != 0 ? published : disks_.Of(id);
  if (known != 0 && disk != known) {
    return absl::FailedPreconditionError(base::ToAbsl(fmt::format(
        "member {:x} has lost its data (disk id {:x} instead of {:x}) and must not take part under "
        "its old ID, because it may have forgotten a vote. It replaces itself at its next start; "
        "with --repair=manual, run `holdfastctl member replace {:x}`",
        id.value, disk, known, id.value)));
  }
  return disk == 0 ? absl::OkStatus() : disks_.Note(id, disk);
}

absl::StatusOr<bool> PeerTransportImpl::Admit(PeerStream* stream, const raft::NodeStatus& status,
                                              const absl::Status& disk) {
  const NodeId id = stream->peer();
  if (stopping_) return absl::UnavailableError("this member is stopping");
  if (absl::Status removed = CheckNotRemoved(id, status); !removed.ok()) return removed;
  if (absl::Status old = stream->CheckLevel(); !old.ok()) return old;
  if (!disk.ok()) return disk;
  if (stream->dialed()) return false;  // it has been its peer's stream since it was dialed
  if (!peers_.contains(id) && CountStrangers() >= kMaxStrangers) {
    return absl::ResourceExhaustedError("too many streams from unknown members");
  }
  Peer& peer = peers_[id];
  const StreamRef& ref = live_.at(stream);
  if (peer.stream == nullptr) {
    peer.stream = ref;
    return false;
  }
  if (options_.self < id && peer.stream->dialed() && peer.stream->opened()) {
    return absl::AlreadyExistsError(
        base::ToAbsl(fmt::format("member {:x} has already opened its own connection to member {:x}",
                                 options_.self.value, id.value)));
  }
  const StreamRef older = std::exchange(peer.stream, ref);
  older->Close(absl::AbortedError("replaced by a newer stream of the same member"));
  return older->opened();
}

absl::Status PeerTransportImpl::Screen(const raft::v1::Hello& hello, bool dialed,
                                       bool contradicts) {
  const raft::NodeStatus status = node_.load()->status();
  protocol::StoreId own = options_.store();
  own.cluster_id = options_.cluster_id;
  static const raft::Membership kNoMembers;
  const PeerValidation meeting =
      ValidatePeer({.self = options_.self,
                    .store = own,
                    .membership = status.membership ? *status.membership : kNoMembers,
                    .has_leader = static_cast<bool>(status.leader),
                    .is_in_use = options_.is_in_use()},
                   hello, dialed, contradicts);
  const NodeId peer(hello.from());
  switch (meeting.consequence) {
    case PeerValidation::Consequence::kNone:
      break;
    case PeerValidation::Consequence::kReplaced:
      options_.on_replaced(StoreIn(hello));
      break;
    case PeerValidation::Consequence::kContested:
      options_.on_contested(StoreIn(hello));
      break;
    case PeerValidation::Consequence::kLostHistory:
      options_.on_lost_history();
      break;
    case PeerValidation::Consequence::kSecondStore: {
      if (!options_.on_second_store) return absl::OkStatus();
      const absl::Status noted =
          WriteKnownPeers(options_.data_dir, {hello.peer_urls().begin(), hello.peer_urls().end()});
      if (!noted.ok()) LOG_WARN("{}", base::Message(noted));
      options_.on_second_store(peer);
    }
  }
  absl::MutexLock lock(&mutex_);
  if (const auto it = peers_.find(peer); contradicts && it != peers_.end()) {
    it->second.contradicts = true;
    ScreenRelayed(status);
  }
  return meeting.rejection;
}

void PeerTransportImpl::Introduce(raft::v1::Hello* hello) {
  const raft::NodeStatus status = node_.load()->status();
  const raft::Membership* const membership = status.membership.get();
  if (membership == nullptr) return;
  for (const NodeId voter : membership->voters) {
    if (status.leader) hello->add_led_voters(voter.value);
  }
  hello->set_learner(!membership->IsVoter(options_.self));
  const auto own = membership->peer_urls.find(options_.self);
  if (own == membership->peer_urls.end()) return;
  hello->mutable_peer_urls()->Assign(own->second.begin(), own->second.end());
}

void PeerTransportImpl::OnGreeted(PeerStream* stream) {
  raft::RaftNode* const node = node_.load();
  const raft::NodeStatus status = node->status();
  const absl::Status disk = CheckDisk(stream->peer(), stream->peer_disk());
  absl::StatusOr<bool> replaces;
  {
    absl::MutexLock lock(&mutex_);
    replaces = Admit(stream, status, disk);
    const auto peer = peers_.find(stream->peer());
    if (replaces.ok() && peer != peers_.end()) {
      peer->second.site = stream->peer_site();
      peer->second.contradicts = false;
    }
  }
  if (!replaces.ok()) return stream->Refuse(replaces.status());
  if (*replaces) node->OnPeerLost(stream->peer());
  stream->Open();
  routes_.OnOpened(stream->shared_from_this());
  LOG_INFO("connected to member {:x} ({} {}, {})", stream->peer().value,
           stream->dialed() ? "dialed" : "accepted from", stream->remote(), stream->protocol());
  node->OnPeerConnected(stream->peer());
}

void PeerTransportImpl::OnMessages(const PeerStream& stream, std::vector<raft::Message> messages) {
  routes_.Relay(stream, &messages);
  if (!messages.empty()) node_.load()->Receive(std::move(messages));
}

void PeerTransportImpl::OnNeighbors(const PeerStream& stream,
                                    const raft::v1::Neighbors& neighbors) {
  const raft::NodeStatus status = node_.load()->status();
  std::vector<Routes::Member> members;
  for (const Routes::Member& member : neighbors.members()) {
    const NodeId id(member.id());
    if (!id || id == options_.self || members.size() == kMaxStreams) continue;
    if (CheckDisk(id, member.disk_id()).ok()) members.push_back(member);
  }
  routes_.SetAdvertised(stream, std::move(members));
  absl::MutexLock lock(&mutex_);
  ScreenRelayed(status);
}

// A relay has admitted these members, but this one may know more about them than it does.
void PeerTransportImpl::ScreenRelayed(const raft::NodeStatus& status) {
  const uint64_t ours = options_.store().incarnation;
  routes_.FilterReachable([&](const Routes::Member& member) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    const NodeId id(member.id());
    const uint64_t disk = options_.published_disk ? options_.published_disk(id) : 0;
    if (const auto it = peers_.find(id); it != peers_.end() && it->second.contradicts) return false;
    return CheckNotRemoved(id, status).ok() &&
           CheckSupportsClusterVersion(id, member.level(), options_.data_level()).ok() &&
           (disk == 0 || member.disk_id() == disk) &&
           (ours == 0 || member.incarnation() == 0 || member.incarnation() == ours);
  });
}

void PeerTransportImpl::OnStreamDone(PeerStream* stream, const absl::Status& why) {
  LogEnd(*stream, why);
  routes_.OnClosed(*stream);
  const bool removed = stream->refused_by_peer() && absl::IsPermissionDenied(why) &&
                       HasReason(base::Message(why), protocol::Reason::kMemberRemoved);
  const bool replaced =
      removed && HasReason(base::Message(why), protocol::Reason::kRemovedWithItsStore);
  if (replaced) {
    options_.on_replaced(protocol::StoreId());
  } else if (removed && !told_removed_.exchange(true) && options_.on_removed) {
    options_.on_removed();
  }
  bool current = false;
  {
    absl::MutexLock lock(&mutex_);
    current = Detach(stream, removed || absl::IsFailedPrecondition(why));
  }
  if (current && stream->opened()) node_.load()->OnPeerLost(stream->peer());
  housekeeper_.Wake();
  absl::MutexLock lock(&mutex_);
  live_.erase(stream);
  stream_ended_.SignalAll();
}

bool PeerTransportImpl::Detach(PeerStream* stream, bool refused) {
  const auto it = peers_.find(stream->peer());
  if (it == peers_.end() || it->second.stream.get() != stream) return false;
  it->second.stream = nullptr;
  if (it->second.member) {
    ScheduleDial(it->first, *stream, refused, &it->second);
  } else {
    peers_.erase(it);
  }
  return true;
}

void PeerTransportImpl::ScheduleDial(NodeId id, const PeerStream& stream, bool refused,
                                     Peer* peer) {
  absl::Duration wait;
  if (stream.opened()) {
    wait = peer->backoff = options_.reconnect_min;
  } else {
    wait = peer->backoff =
        std::clamp(peer->backoff * 2, options_.reconnect_min, options_.reconnect_max);
    // Another of its URLs may be the right one; only when all were tried it is time to wait.
    ++peer->next_url;
    if (refused && peer->next_url % std::max<size_t>(1, peer->urls.size()) == 0) {
      wait = options_.refused_redial;
    }
  }
  if (id < options_.self) wait = std::max(wait, kReverseDialAfter);
  peer->dial_at = SteadyNow(options_.runtime) + ToSteady(wait);
}

void PeerTransportImpl::LogEnd(const PeerStream& stream, const absl::Status& why) {
  if (stream.opened()) {
    LOG_INFO("lost member {:x}: {}", stream.peer().value, base::Message(why));
    return;
  }
  // An accepted stream that has not said who it is ends with its connection: no news.
  if (stream.peer() == NodeId() && why.code() == absl::StatusCode::kUnavailable) return;
  const bool unreachable = why.code() == absl::StatusCode::kUnavailable;
  if (!warnings_.Allow(stream.peer(), unreachable ? "" : base::Message(why),
                       SteadyNow(options_.runtime)))
    return;
  if (stream.dialed()) {
    LOG_WARN("no stream to member {:x} at {}: {}", stream.peer().value, stream.remote(),
             base::Message(why));
  } else {
    LOG_WARN("peer stream from {} refused: {}", stream.remote(), base::Message(why));
  }
}

size_t PeerTransportImpl::CountStrangers() const {
  return std::count_if(peers_.begin(), peers_.end(),
                       [](const auto& item) { return !item.second.member; });
}

// --- housekeeping ---

absl::Duration PeerTransportImpl::RunHousekeeping() {
  const SteadyTime now = SteadyNow(options_.runtime);
  Housekeep(now);
  absl::MutexLock lock(&mutex_);
  return absl::FromChrono(NextWake(now) - SteadyNow(options_.runtime));
}

void PeerTransportImpl::Housekeep(SteadyTime now) {
  const raft::RaftNode* const node = node_.load();
  const raft::NodeStatus status = node != nullptr ? node->status() : raft::NodeStatus();
  std::vector<StreamRef> dialing;
  {
    absl::MutexLock lock(&mutex_);
    for (const auto& [stream, ref] : live_) {
      if (!stream->opened() && now - stream->created() > ToSteady(kGreetingTimeout)) {
        stream->Close(absl::DeadlineExceededError("the peer handshake timed out"));
      }
      // Two followers may have nothing to say to each other.
      if (absl::Status old = stream->CheckLevel(); !old.ok() && stream->opened())
        stream->Close(old);
    }
    CloseRemoved(status);
    CloseForgetful();
    CloseOtherStores();
    ScreenRelayed(status);
    if (!stopping_ && node != nullptr) dialing = DialDue(now);
  }
  // In live_ already: Stop waits for them. A stream closed meanwhile ends by itself.
  for (const StreamRef& stream : dialing) stream->Start();
  sender_.Tend(now);
  receiver_.Tend(now);
  if (status.membership == nullptr) return;
  if (!options_.data_dir.empty()) RememberPeers(*status.membership, now);
  for (const auto& [id, time] : topology().round_trips) options_.traffic->AddRoundTrip(id, time);
  LogRelays(now);
  WarnOfCriticalSite();
}

void PeerTransportImpl::LogRelays(SteadyTime now) {
  std::map<NodeId, SteadyTime> before = std::exchange(log_relay_at_, {});
  const std::map<NodeId, NodeId> relays = topology().relays;
  for (const auto& [id, relay] : relays) {
    SteadyTime& at = log_relay_at_[id];
    at = before.try_emplace(id, now + ToSteady(kRelayLoggedAfter)).first->second;
    if (now < at) continue;
    at = SteadyTime::max();
    LOG_INFO("member {:x} is reached only through member {:x}", id.value, relay.value);
  }
}

void PeerTransportImpl::WarnOfCriticalSite() {
  const std::optional<std::string> site = topology().critical_site;
  if (std::exchange(warned_site_, site) == site || !site.has_value()) return;
  LOG_WARN(
      "the cluster would lose its quorum if site {} failed: spread the voters over more sites "
      "(docs/run/providers.md)",
      *site);
}

void PeerTransportImpl::RememberPeers(const raft::Membership& membership, SteadyTime now) {
  std::set<std::string> urls;
  for (const auto& [id, theirs] : membership.peer_urls) {
    if (id != options_.self && membership.Contains(id)) urls.insert(theirs.begin(), theirs.end());
  }
  addresses_.Update(urls, now);
  if (!remembered_.has_value()) remembered_ = ReadKnownPeers(options_.data_dir);
  if (urls == *remembered_) return;
  const absl::Status status = WriteKnownPeers(options_.data_dir, urls);
  if (!status.ok()) LOG_WARN("{}", base::Message(status));
  remembered_ = std::move(urls);
}

std::vector<PeerTransportImpl::StreamRef> PeerTransportImpl::DialDue(SteadyTime now) {
  std::vector<StreamRef> dialing;
  for (auto& [id, peer] : peers_) {
    if (!peer.member || peer.urls.empty() || peer.stream != nullptr || now < peer.dial_at) continue;
    const std::string& url = peer.urls[peer.next_url % peer.urls.size()];
    auto stream = std::make_shared<PeerStream>(
        options_, this, messenger_->CallOnNewConnection(url, Method(kStreamPath)), id);
    peer.stream = stream;
    live_.emplace(stream.get(), stream);
    dialing.push_back(std::move(stream));
  }
  return dialing;
}

SteadyTime PeerTransportImpl::NextWake(SteadyTime now) const {
  SteadyTime next = now + ToSteady(kHousekeepingInterval);
  if (stopping_ || node_.load() == nullptr) return next;
  for (const auto& [id, peer] : peers_) {
    const bool waits_to_dial = peer.member && !peer.urls.empty() && peer.stream == nullptr;
    if (waits_to_dial) next = std::min(next, peer.dial_at);
  }
  return next;
}

void PeerTransportImpl::StopOnce() {
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
    for (const auto& [stream, ref] : live_) {
      stream->Close(absl::AbortedError("this member is stopping"));
    }
  }
  receiver_.Stop();
  sender_.Stop();
  {
    absl::MutexLock lock(&mutex_);
    while (!live_.empty()) stream_ended_.Wait(&mutex_);
  }
  housekeeper_.Stop();
}

absl::Status Validate(const PeerTransport::Options& options) {
  constexpr size_t kMaxFrameBytes = size_t{1} << 30;
  if (options.self == NodeId()) return absl::InvalidArgumentError("peer transport: self is 0");
  if (options.snapshot_dir.empty()) {
    return absl::InvalidArgumentError("peer transport: snapshot_dir is empty");
  }
  if (options.max_frame_bytes == 0 || options.max_frame_bytes > kMaxFrameBytes) {
    return absl::InvalidArgumentError("peer transport: max_frame_bytes must be in (0, 1 GiB]");
  }
  if (options.snapshot_chunk_bytes == 0 || options.snapshot_chunk_bytes > options.max_frame_bytes) {
    return absl::InvalidArgumentError(
        "peer transport: snapshot_chunk_bytes must be in (0, max_frame_bytes]");
  }
  if (options.reconnect_min <= absl::ZeroDuration() ||
      options.reconnect_max < options.reconnect_min) {
    return absl::InvalidArgumentError("peer transport: 0 < reconnect_min <= reconnect_max");
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::unique_ptr<PeerTransport>> PeerTransport::Create(const Options& options,
                                                                     Messenger* messenger) {
  if (absl::Status status = Validate(options); !status.ok()) return status;
  auto transport = std::make_unique<PeerTransportImpl>(options, messenger);
  if (absl::Status status = transport->OpenReceiver(); !status.ok()) return status;
  return transport;
}

}  // namespace holdfast::server
