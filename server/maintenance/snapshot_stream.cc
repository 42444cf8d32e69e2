#include "server/maintenance/snapshot_stream.h"

#include <openssl/evp.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/steady.h"
#include "storage/damage.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/grpc_status.h"
#include "wire/grpc/refused_stream.h"

namespace holdfast::server {
namespace {

// A backup is ended once the room on the disk is below one share of the margin, and has shrunk by
// the other during the backup.
constexpr int64_t kMarginPerRoomLeft = 2;
constexpr int64_t kMarginPerRoomLost = 4;

class Sha256 {
 public:
  Sha256() : context_(EVP_MD_CTX_new(), EVP_MD_CTX_free) {
    CHECK(context_ != nullptr);
    CHECK(EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr) == 1);
  }
  void Add(const std::string& bytes) {
    CHECK(EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size()) == 1);
  }
  std::string Finish() {
    unsigned char out[EVP_MAX_MD_SIZE];
    unsigned int length = 0;
    CHECK(EVP_DigestFinal_ex(context_.get(), out, &length) == 1);
    return {reinterpret_cast<const char*>(out), length};
  }

 private:
  const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> context_;
};

}  // namespace

// Kept alive by its thread and by gRPC: the reactor until OnDone, the rest until both have let go.
class SnapshotStreams::Stream : public Reactor {
 public:
  Stream(CallContext* context, std::unique_ptr<SnapshotExport> source, const Options& options)
      : context_(context), source_(std::move(source)), options_(options) {}

  void HoldUntilDone(std::shared_ptr<Stream> self) { self_ = std::move(self); }

  // On the stream's thread. What Finish is to be called with.
  absl::Status Run() {
    absl::Status status = SendPieces();
    status.Update(AwaitWrite());
    return status;
  }

  // On the stream's thread: what the view holds back on the disk may go.
  void Release() { source_.reset(); }

  void Stop() {
    std::lock_guard lock(mutex_);
    stopping_ = true;
    changed_.SignalAll();
  }

  void OnWriteDone(bool ok) override {
    std::lock_guard lock(mutex_);
    writing_ = false;
    broken_ = broken_ || !ok;
    changed_.SignalAll();
  }
  void OnCancel() override {
    std::lock_guard lock(mutex_);
    broken_ = true;
    changed_.SignalAll();
  }
  void OnDone() override { const std::shared_ptr<Stream> last = std::move(self_); }

 private:
  absl::Status SendPieces() {
    Sha256 sha;
    const int64_t first_room = options_.measure_room().room;
    while (!source_->done()) {
      if (FillsTheDisk(first_room)) {
        return absl::AbortedError(
            "holdfast: the backup was stopped, because the member's disk was filling up, and a "
            "backup keeps overwritten data there: read it faster, or give the member more space");
      }
      absl::StatusOr<std::string> piece = source_->Next(kPieceBytes);
      if (!piece.ok()) {
        if (options_.on_damage && storage::DamageOf(piece.status())) {
          options_.on_damage(piece.status());
        }
        return piece.status();
      }
      if (piece->empty()) break;
      sha.Add(*piece);
      const uint64_t left = source_->done() ? 0 : source_->remaining_bytes_estimate();
      if (absl::Status sent = Send(*std::move(piece), left); !sent.ok()) return sent;
    }
    Release();
    return Send(sha.Finish(), 0);
  }

  // A disk that was already full when the stream began does not prevent a backup.
  bool FillsTheDisk(int64_t first_room) const {
    if (!source_->is_behind()) return false;
    const SpaceUse now = options_.measure_room();
    return now.room < now.margin / kMarginPerRoomLeft &&
           now.room + now.margin / kMarginPerRoomLost < first_room;
  }

  // Returns while the write is in flight, so that the next piece is read meanwhile.
  absl::Status Send(std::string blob, uint64_t remaining) {
    if (absl::Status written = AwaitWrite(); !written.ok()) return written;
    if (options_.permits) {
      if (absl::Status may = options_.permits(context_->caller()); !may.ok()) return may;
    }
    message_.Clear();
    message_.set_blob(std::move(blob));
    message_.set_remaining_bytes(remaining);
    message_.set_version(options_.version);
    std::unique_lock lock(mutex_);
    if (stopping_) return ErrStopped();
    if (broken_) return absl::CancelledError("the caller has disconnected");
    writing_ = true;
    lock.unlock();
    StartWrite(&message_);
    return absl::OkStatus();
  }

  absl::Status AwaitWrite() {
    std::unique_lock lock(mutex_);
    const bool in_time = changed_.WaitFor(&lock, options_.stall_max,
                                          [this] { return !writing_ || stopping_ || broken_; });
    if (!writing_ && !broken_) return absl::OkStatus();
    // What is being written must be given back first, and a stuck write is only by this.
    if (writing_) {
      lock.unlock();
      context_->TryCancel();
      lock.lock();
      changed_.Wait(&lock, [this] { return !writing_; });
    }
    if (stopping_) return ErrStopped();
    if (!in_time)
      return absl::DeadlineExceededError("holdfast: the caller stopped reading the stream");
    return absl::CancelledError("the caller has disconnected");
  }

  CallContext* const context_;
  std::unique_ptr<SnapshotExport> source_;  // the stream's thread
  const Options options_;
  etcdserverpb::SnapshotResponse message_;  // the stream's thread, or gRPC while writing_
  std::mutex mutex_;
  base::SteadyCondVar changed_;
  bool writing_ = false;
  bool broken_ = false;
  bool stopping_ = false;
  std::shared_ptr<Stream> self_;
};

SnapshotStreams::Reactor* SnapshotStreams::Refuse(const absl::Status& status) {
  return new RefusedStream<Reactor>(ToGrpc(status));
}

SnapshotStreams::Reactor* SnapshotStreams::Start(
    CallContext* context, const std::function<std::unique_ptr<SnapshotExport>()>& make) {
  std::lock_guard lock(mutex_);
  if (stopping_) return Refuse(ErrStopped());
  if (streams_.size() >= kStreamsMax) return Refuse(ErrTooManyRequests());
  auto stream = std::make_shared<Stream>(context, make(), options_);
  const absl::Status posted = senders_.Post([this, stream] {
    stream->HoldUntilDone(stream);
    const absl::Status status = stream->Run();
    // Nobody reads the store any more, however long the port keeps the stream.
    stream->Release();
    {
      const std::lock_guard done(mutex_);
      std::erase(streams_, stream);
    }
    stream->Finish(ToGrpc(status));
  });
  if (!posted.ok()) return Refuse(posted);
  streams_.push_back(stream);
  return stream.get();
}

void SnapshotStreams::Stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    for (const std::shared_ptr<Stream>& stream : streams_) stream->Stop();
  }
  senders_.Stop();
}

}  // namespace holdfast::server
