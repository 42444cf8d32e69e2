#include "peer_test_util.h"

#include <fmt/format.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>

#include "absl/synchronization/notification.h"
#include "base/check.h"
#include "base/rng.h"
#include "server/peers/peer_calls.h"

namespace holdfast::server::test {

raft::Message Heartbeat(uint64_t from, uint64_t to, uint64_t round) {
  raft::Message message;
  message.type = raft::MessageType::kHeartbeat;
  message.from = NodeId(from);
  message.to = NodeId(to);
  message.term = Term(1);
  message.round = round;
  return message;
}

raft::Message Append(uint64_t from, uint64_t to, uint64_t prev_index, size_t payload_bytes) {
  raft::Message message = Heartbeat(from, to, prev_index);
  message.type = raft::MessageType::kAppend;
  message.prev_index = Index(prev_index);
  message.prev_term = Term(1);
  auto entry = std::make_shared<storage::Entry>();
  entry->term = Term(1);
  entry->index = Index(prev_index + 1);
  entry->payload.assign(payload_bytes, 'p');
  message.entries.push_back(std::move(entry));
  return message;
}

// --- PeerRecorder ---

bool PeerRecorder::WaitUntil(const std::function<bool()>& condition) {
  absl::MutexLock lock(&mutex_);
  return mutex_.AwaitWithTimeout(
      absl::Condition(
          +[](const std::function<bool()>* c) { return (*c)(); }, &condition),
      kDeadline);
}

bool PeerRecorder::WaitConnected(uint64_t peer, int times) {
  return WaitUntil([this, peer, times] { return peers_[peer].connected >= times; });
}

bool PeerRecorder::WaitLost(uint64_t peer, int times) {
  return WaitUntil([this, peer, times] { return peers_[peer].lost >= times; });
}

bool PeerRecorder::WaitReceived(uint64_t peer, size_t messages) {
  return WaitUntil([this, peer, messages] { return peers_[peer].rounds.size() >= messages; });
}

bool PeerRecorder::WaitSnapshot() {
  return WaitUntil([this] { return !snapshots_.empty(); });
}

int PeerRecorder::connected(uint64_t peer) {
  absl::MutexLock lock(&mutex_);
  return peers_[peer].connected;
}

int PeerRecorder::lost(uint64_t peer) {
  absl::MutexLock lock(&mutex_);
  return peers_[peer].lost;
}

std::vector<uint64_t> PeerRecorder::rounds(uint64_t peer) {
  absl::MutexLock lock(&mutex_);
  return peers_[peer].rounds;
}

size_t PeerRecorder::receive_calls() {
  absl::MutexLock lock(&mutex_);
  return receive_calls_;
}

size_t PeerRecorder::most_bytes_at_once() {
  absl::MutexLock lock(&mutex_);
  return most_bytes_at_once_;
}

PeerRecorder::Snapshot PeerRecorder::TakeSnapshot() {
  absl::MutexLock lock(&mutex_);
  CHECK(!snapshots_.empty());
  Snapshot first = std::move(snapshots_.front());
  snapshots_.erase(snapshots_.begin());
  return first;
}

raft::NodeStatus PeerRecorder::status() const {
  raft::NodeStatus status;
  status.role = raft::Role::kLeader;
  status.term = Term(leading_term_);
  absl::MutexLock lock(&mutex_);
  status.membership = std::make_shared<raft::Membership>(membership_);
  status.last = Index(last_);
  status.commit = Index(commit_);
  return status;
}

void PeerRecorder::KnowRemoved(const std::vector<uint64_t>& removed, uint64_t last,
                               uint64_t commit) {
  absl::MutexLock lock(&mutex_);
  membership_.removed.clear();
  for (const uint64_t id : removed) membership_.removed.push_back(NodeId(id));
  last_ = last;
  commit_ = commit;
}

void PeerRecorder::AnswerSnapshots(absl::Status answer) {
  absl::MutexLock lock(&mutex_);
  snapshot_answer_ = std::move(answer);
}

void PeerRecorder::CheckOpen(const char* call) {
  EXPECT_FALSE(closed_.load()) << call << " after Stop() had returned";
}

void PeerRecorder::Receive(std::vector<raft::Message> messages) {
  CheckOpen("Receive");
  absl::MutexLock lock(&mutex_);
  ++receive_calls_;
  size_t bytes = 0;
  for (const raft::Message& message : messages) {
    PerPeer& peer = peers_[message.from.value];
    // The connection may be that of a relay.
    const auto connected = [](const auto& one) {
      return one.second.connected == one.second.lost + 1;
    };
    EXPECT_TRUE(std::ranges::any_of(peers_, connected)) << "a message without a connection";
    peer.rounds.push_back(message.round);
    for (const raft::EntryRef& entry : message.entries) bytes += entry->payload.size();
  }
  most_bytes_at_once_ = std::max(most_bytes_at_once_, bytes);
}

void PeerRecorder::OnPeerConnected(NodeId peer) {
  CheckOpen("OnPeerConnected");
  absl::MutexLock lock(&mutex_);
  PerPeer& state = peers_[peer.value];
  EXPECT_EQ(state.connected, state.lost) << "connected twice";
  ++state.connected;
}

void PeerRecorder::OnPeerLost(NodeId peer) {
  CheckOpen("OnPeerLost");
  absl::MutexLock lock(&mutex_);
  PerPeer& state = peers_[peer.value];
  EXPECT_EQ(state.connected, state.lost + 1) << "lost without a connection";
  ++state.lost;
}

void PeerRecorder::OnSnapshotReceived(NodeId from, Term term, const storage::LogMark& mark,
                                      std::string dir,
                                      absl::AnyInvocable<void(absl::Status) &&> done) {
  CheckOpen("OnSnapshotReceived");
  std::optional<absl::Status> answer;
  {
    absl::MutexLock lock(&mutex_);
    answer = snapshot_answer_;
    if (answer) {
      snapshots_.push_back({from, term, mark, std::move(dir), nullptr});
    } else {
      snapshots_.push_back({from, term, mark, std::move(dir), std::move(done)});
    }
  }
  if (answer) std::move(done)(*answer);
}

// --- TestMember ---

TestMember::TestMember(uint64_t id, std::function<void(PeerTransport::Options*)> adjust,
                       Messenger::Options links)
    : links_(std::move(links)) {
  static std::atomic<int> next{0};
  options_.runtime = base::Runtime::System();
  options_.self = NodeId(id);
  options_.cluster_id = kCluster;
  options_.program_level = kNewestClusterVersion;
  options_.snapshot_dir =
      fmt::format("{}/peer-{}-{}-{}", testing::TempDir(), ::getpid(), next.fetch_add(1), id);
  if (adjust) adjust(&options_);
  Start();
}

TestMember::~TestMember() {
  Stop();
  std::filesystem::remove_all(options_.snapshot_dir);
}

void TestMember::Start() {
  server_ = std::make_unique<TestPort>(port_.number(), links_, [this](Messenger* links) {
    transport_ = PeerTransport::Create(options_, links).value();
    node_ = std::make_unique<PeerRecorder>();
    transport_->SetNode(node_.get());
  });
}

void TestMember::Stop() {
  if (transport_ == nullptr) return;
  transport_->Stop();
  node_->ExpectNoMoreCalls();
  server_.reset();
  transport_.reset();
}

std::string TestMember::url() const { return fmt::format("http://127.0.0.1:{}", port_.number()); }

void TestMember::Know(const std::vector<const TestMember*>& members) {
  std::map<uint64_t, std::vector<std::string>> urls;
  for (const TestMember* member : members) urls[member->id()] = {member->url()};
  KnowUrls(urls);
}

void TestMember::KnowUrls(const std::map<uint64_t, std::vector<std::string>>& urls) {
  raft::Membership membership;
  for (const auto& [id, list] : urls) {
    membership.voters.insert(NodeId(id));
    membership.peer_urls[NodeId(id)] = list;
  }
  transport_->SetMembership(membership);
}

void TestMember::Send(raft::Message message) {
  std::vector<raft::Message> messages;
  messages.push_back(std::move(message));
  transport_->Send(std::move(messages));
}

std::vector<std::string> TestMember::SnapshotDirs() const {
  std::vector<std::string> names;
  for (const auto& item : std::filesystem::directory_iterator(options_.snapshot_dir)) {
    if (item.is_directory()) names.push_back(item.path().filename().string());
  }
  return names;
}

// --- peers that the test plays ---

constexpr size_t kAnyMessageBytes = size_t{64} << 20;

FakePeer::FakePeer(std::string_view path, const Handler& handler, const Handler& on_entries)
    : port_(0, {}, [&](Messenger* messenger) {
        const auto serve = [messenger](std::string_view method, const Handler& answer) {
          messenger->Serve({method, kAnyMessageBytes}, [=](const PeerCallRef& call) {
            if (answer) messenger->RunOnThread(call, [=] { call->Finish(answer(call.get())); });
          });
        };
        serve(path, handler);
        serve(kEntriesPath, on_entries);
      }) {}

HandCall::HandCall(const TestMember& to, std::string_view path)
    : call_(messenger_->Call({to.url()}, {path, kAnyMessageBytes}, kDeadline)) {}

absl::Status HandCall::Cancel() {
  call_->Cancel(absl::CancelledError());
  return Wait();
}

bool HandStream::Read(raft::v1::Frame* frame) {
  while (ReadMessage(call_.get(), frame)) {
    if (!frame->has_neighbors()) return true;
  }
  return false;
}

raft::v1::Frame HelloFrame(uint64_t from, uint64_t to) {
  raft::v1::Frame frame;
  frame.mutable_hello()->set_protocol(kPeerProtocol);
  frame.mutable_hello()->set_cluster_id(kCluster);
  frame.mutable_hello()->set_from(from);
  frame.mutable_hello()->set_to(to);
  frame.mutable_hello()->set_level(kNewestClusterVersion);
  return frame;
}

}  // namespace holdfast::server::test
