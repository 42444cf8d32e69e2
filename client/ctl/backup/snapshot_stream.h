// Maintenance.Snapshot as it comes: a backup from Holdfast, a bbolt file from etcd.
//
// Threads: one at a time. Memory: one message.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string_view>
#include <thread>

#include "absl/status/statusor.h"
#include "client/ctl/remote/remote.h"

namespace holdfast::ctl {

enum class SnapshotOf { kEverything, kUsers };

class SnapshotStream {
 public:
  SnapshotStream(const Route& route, const internal::AuthToken& token,
                 SnapshotOf what = SnapshotOf::kEverything);
  ~SnapshotStream();
  SnapshotStream(const SnapshotStream&) = delete;
  SnapshotStream& operator=(const SnapshotStream&) = delete;

  // The next piece, until the next call; empty at the end.
  absl::StatusOr<std::string_view> Next();
  // In place of Next, as a base::FrameReader::Source.
  absl::StatusOr<size_t> Read(char* out, size_t n);

 private:
  void CancelWhenSilent();

  const internal::Endpoint endpoint_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::ClientReader<etcdserverpb::SnapshotResponse>> stream_;
  etcdserverpb::SnapshotResponse response_;
  std::string_view unread_;
  bool ended_ = false;

  std::mutex mutex_;
  std::condition_variable changed_;
  bool heard_ = true;
  bool done_ = false;
  std::thread watchdog_;  // last: it uses the rest
};

// Gives `take` a snapshot that holds all that was acknowledged before this call; from one endpoint
// after the other, until it is OK.
absl::Status TakeCurrentSnapshot(const Remote& remote, SnapshotOf what,
                                 const std::function<absl::Status(SnapshotStream&)>& take);

}  // namespace holdfast::ctl
