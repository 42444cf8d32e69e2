#include "server/peers/peer_snapshot_receiver.h"

#include <fmt/format.h>

#include <chrono>
#include <optional>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/steady.h"
#include "base/strings.h"
#include "server/peers/peer_calls.h"
#include "server/peers/peer_snapshot_assembler.h"

namespace holdfast::server {
namespace {

using raft::v1::SnapshotAnswer;
using raft::v1::SnapshotChunk;
using raft::v1::SnapshotMeta;

// How often a handler that waits for the node looks whether its sender has given up.
constexpr absl::Duration kCancelPoll = absl::Milliseconds(50);
constexpr std::chrono::seconds kReceiveProgressEvery(5);
constexpr double kMebibyte = 1 << 20;

absl::Status Gone() { return absl::CancelledError("the sender gave up, or was replaced"); }

}  // namespace

// Shared with the node's callback, which may come after the handler has given up.
struct SnapshotReceiver::Installation {
  uint64_t from = 0;
  uint64_t snapshot_id = 0;
  std::mutex mutex;
  base::SteadyCondVar changed;
  std::optional<absl::Status> result;  // guarded by mutex
};

absl::Status SnapshotReceiver::Receive(PeerCall* call) {
  absl::Status status;
  if (Enter(call, &status)) {
    status = ReceiveAll(call);
    Leave(call);
  }
  static base::LogLimit limit;  // strangers may ask too
  if (const auto left_out = status.ok() ? std::nullopt : limit.Allow()) {
    LOG_WARN("snapshot from {} not installed: {}{}", call->remote(), base::Message(status),
             base::SuppressedSuffix(*left_out));
  }
  return status;
}

bool SnapshotReceiver::Enter(PeerCall* call, absl::Status* refused) {
  std::lock_guard lock(mutex_);
  if (stopping_ || node_.load() == nullptr) {
    *refused = absl::UnavailableError(stopping_ ? "this member is stopping"
                                                : "this member is starting: try again");
    return false;
  }
  if (active_.size() >= kMaxIncomingSnapshots) {
    *refused = absl::ResourceExhaustedError(base::ToAbsl(
        fmt::format("{} snapshots are being received already", kMaxIncomingSnapshots)));
    return false;
  }
  active_.insert(call);
  return true;
}

void SnapshotReceiver::Leave(PeerCall* call) {
  std::lock_guard lock(mutex_);
  active_.erase(call);
  std::erase_if(by_sender_, [call](const auto& item) { return item.second == call; });
  left_.SignalAll();
}

bool SnapshotReceiver::Replace(NodeId from, PeerCall* call) {
  std::unique_lock lock(mutex_);
  // The older one leaves what it received, for this one to go on with.
  while (by_sender_.contains(from)) {
    if (call->ended()) return false;
    by_sender_[from]->Cancel(Gone());
    left_.WaitFor(&lock, kCancelPoll);
  }
  by_sender_[from] = call;
  return !stopping_;
}

void SnapshotReceiver::Stop() {
  std::unique_lock lock(mutex_);
  stopping_ = true;
  for (PeerCall* call : active_) call->Cancel(Gone());
  left_.Wait(&lock, [this] { return active_.empty(); });
}

absl::Status SnapshotReceiver::CheckSender(const SnapshotMeta& meta) const {
  if (meta.cluster_id() != options_.cluster_id) {
    return absl::FailedPreconditionError(base::ToAbsl(
        fmt::format("member {:x} belongs to cluster {:x}, member {:x} to cluster {:x}: "
                    "check the peer URLs and the initial cluster of both",
                    meta.from(), meta.cluster_id(), options_.self.value, options_.cluster_id)));
  }
  if (meta.to() != options_.self.value || meta.from() == 0 || meta.from() == options_.self.value) {
    return absl::FailedPreconditionError(
        base::ToAbsl(fmt::format("a snapshot from member {:x} for member {:x} came to member {:x}",
                                 meta.from(), meta.to(), options_.self.value)));
  }
  absl::Status levels =
      CheckSupportsClusterVersion(NodeId(meta.from()), meta.level(), options_.data_level());
  levels.Update(
      CheckSupportsClusterVersion(options_.self, options_.program_level, meta.data_level()));
  return levels;
}

absl::Status SnapshotReceiver::ReceiveAll(PeerCall* call) {
  SnapshotChunk chunk;
  if (!ReadMessage(call, &chunk) || !chunk.has_meta()) {
    return absl::InvalidArgumentError("a snapshot must start with its metadata");
  }
  if (absl::Status status = CheckSendersStore(chunk, options_.store().incarnation); !status.ok())
    return status;
  const SnapshotMeta meta = std::move(*chunk.mutable_meta());
  if (absl::Status status = CheckSender(meta); !status.ok()) return status;
  if (absl::Status status = CheckSnapshotMeta(meta); !status.ok()) return status;
  // What arrives outlives this process, and an older program would go on with it.
  if (absl::Status status = options_.on_level(meta.data_level()); !status.ok()) return status;
  if (!Replace(NodeId(meta.from()), call)) return Gone();

  SnapshotAnswer answer;
  answer.set_level(options_.program_level);
  std::shared_ptr<Installation> installation = Find(meta);
  if (installation != nullptr) {
    answer.set_have_bytes(SnapshotBytes(meta));
    if (!call->Write(answer.SerializeAsString()) || ReadMessage(call, &chunk)) return Gone();
  } else {
    absl::StatusOr<std::string> dir = ReceiveFiles(call, meta);
    if (!dir.ok()) return dir.status();
    installation = Install(meta, *std::move(dir));
  }
  if (absl::Status status = Await(call, installation.get()); !status.ok()) return status;
  answer.set_have_bytes(SnapshotBytes(meta));
  answer.set_installed_index(meta.index());
  return call->Write(answer.SerializeAsString()) ? absl::OkStatus() : Gone();
}

absl::StatusOr<std::string> SnapshotReceiver::ReceiveFiles(PeerCall* call,
                                                           const SnapshotMeta& meta) {
  auto assembler = partials_.Claim(meta);
  if (absl::IsResourceExhausted(assembler.status()))
    options_.on_snapshot_too_large(SnapshotBytes(meta));
  if (!assembler.ok()) return assembler.status();
  const SteadyTime start = SteadyNow(options_.runtime);
  const uint64_t had = (*assembler)->have_bytes();
  LOG_INFO(
      "receiving a snapshot at index {} from member {:x}: {} files, {:.1f} MiB, {:.1f} MiB already "
      "received",
      meta.index(), meta.from(), meta.files_size(), double(SnapshotBytes(meta)) / kMebibyte,
      double(had) / kMebibyte);
  SnapshotAnswer answer;
  answer.set_level(options_.program_level);
  answer.set_have_bytes(had);
  absl::Status taken = call->Write(answer.SerializeAsString()) ? absl::OkStatus() : Gone();
  SnapshotChunk chunk;
  SteadyTime logged_at = start;
  while (taken.ok() && ReadMessage(call, &chunk)) {
    if (const SteadyTime now = SteadyNow(options_.runtime);
        now - logged_at >= kReceiveProgressEvery) {
      logged_at = now;
      LOG_INFO("received {} of {} MiB of the snapshot", (*assembler)->have_bytes() >> 20,
               SnapshotBytes(meta) >> 20);
    }
    options_.traffic->Add(NodeId(meta.from()), {.received_bytes = chunk.data().size()});
    taken = chunk.has_meta() ? absl::InvalidArgumentError("a second snapshot on one call")
                             : (*assembler)->Take(chunk);
  }
  const bool incomplete = (*assembler)->have_bytes() < SnapshotBytes(meta);
  if (taken.ok() && call->ended()) taken = Gone();
  if (taken.ok() && incomplete) taken = (*assembler)->Finish().status();  // says what is missing
  if (!taken.ok()) {
    // What came before a break or a damaged chunk is good. After anything else nothing is: the
    // sender or our disk is not what it should be, and a full disk wants its room back.
    if (absl::IsCancelled(taken) || absl::IsAborted(taken) || absl::IsDataLoss(taken)) {
      partials_.Park(*std::move(assembler), SteadyNow(options_.runtime));
    }
    return taken;
  }
  absl::StatusOr<std::string> dir = (*assembler)->Finish();
  if (dir.ok()) {
    const std::chrono::duration<double> took = SteadyNow(options_.runtime) - start;
    const uint64_t bytes = (*assembler)->have_bytes() - had;
    LOG_INFO("snapshot at index {} received: {} bytes in {:.3f} s, {} from an earlier attempt",
             meta.index(), bytes, took.count(), had);
  }
  return dir;
}

std::shared_ptr<SnapshotReceiver::Installation> SnapshotReceiver::Find(const SnapshotMeta& meta) {
  std::lock_guard lock(mutex_);
  if (installation_ == nullptr || installation_->from != meta.from() ||
      installation_->snapshot_id != meta.snapshot_id()) {
    return nullptr;
  }
  std::lock_guard result_lock(installation_->mutex);
  const bool failed = installation_->result && !installation_->result->ok();
  return failed ? nullptr : installation_;
}

std::shared_ptr<SnapshotReceiver::Installation> SnapshotReceiver::Install(const SnapshotMeta& meta,
                                                                          std::string dir) {
  auto installation = std::make_shared<Installation>();
  installation->from = meta.from();
  installation->snapshot_id = meta.snapshot_id();
  {
    std::lock_guard lock(mutex_);
    installation_ = installation;
  }
  const storage::LogMark mark{Index(meta.index()), Term(meta.index_term()), meta.membership()};
  node_.load()->OnSnapshotReceived(NodeId(meta.from()), Term(meta.term()), mark, std::move(dir),
                                   [installation](absl::Status status) {
                                     std::lock_guard lock(installation->mutex);
                                     installation->result = std::move(status);
                                     installation->changed.SignalAll();
                                   });
  return installation;
}

absl::Status SnapshotReceiver::Await(PeerCall* call, Installation* installation) const {
  std::unique_lock lock(installation->mutex);
  while (!installation->result) {
    // Stop and Replace cancel the call, so this sees them too.
    if (call->ended()) {
      return absl::CancelledError("the sender stopped waiting for the installation");
    }
    installation->changed.WaitFor(&lock, kCancelPoll);
  }
  return *installation->result;
}

}  // namespace holdfast::server
