// Maintenance.Snapshot: a backup of this member's store (snapshot_export.h) as etcd's clients
// expect it: messages with the bytes, in which remaining_bytes falls to 0, then one with the 32
// bytes of their SHA-256.
//
// Flow control is the call's own: the next piece is read when the one before has been taken. A
// caller that takes nothing for kStallMax is cut off, because the view that is held for it keeps
// compacted history on the disk.
// Threads: each stream has a worker while it lasts, at most kStreamsMax at a time.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include <grpcpp/support/status.h>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "server/maintenance/snapshot_export.h"
#include "server/maintenance/space_plan.h"
#include "server/request/scan_pool.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

class SnapshotStreams {
 public:
  static constexpr size_t kStreamsMax = 4;
  // etcd sends 32 KiB: the time of a message is hardly longer for more.
  static constexpr size_t kPieceBytes = size_t{128} << 10;

  using Reactor = WriteReactor<etcdserverpb::SnapshotResponse>;
  struct Options {
    std::string version;  // SnapshotResponse.version
    absl::Duration stall_max = absl::Seconds(60);
    // The store could not be read: must not return to business as usual. Null: the error is told.
    std::function<void(const absl::Status&)> on_damage = nullptr;
    // Auth P5: asked before each piece. Null: anybody may.
    std::function<absl::Status(const Caller&)> permits = nullptr;
    // A stream ends before the data that its view keeps on the disk can stop the writes.
    std::function<SpaceUse()> measure_room = [] { return SpaceUse(); };
  };
  SnapshotStreams(base::Runtime* runtime, Options options)
      : options_(std::move(options)), senders_(runtime, kStreamsMax, kStreamsMax) {}
  ~SnapshotStreams() { Stop(); }

  // ErrTooManyRequests and ErrStopped are the answer of the reactor, too.
  Reactor* Start(CallContext* context,
                 const std::function<std::unique_ptr<SnapshotExport>()>& make);
  // Ends all streams with ErrStopped. Before the port is shut down. Idempotent.
  void Stop();

  // A stream that ends with a status before its first message.
  static Reactor* Refuse(const absl::Status& status);

 private:
  class Stream;

  const Options options_;
  std::mutex mutex_;
  bool stopping_ = false;                         // under mutex_
  std::vector<std::shared_ptr<Stream>> streams_;  // under mutex_
  ScanPool senders_;
};

}  // namespace holdfast::server
