// Streams the response of Maintenance.Snapshot, which is a backup file from Holdfast or a bbolt
// file from etcd.
//
// A stream may be used by one thread at a time, and holds one message in memory.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>

#include "absl/status/statusor.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// What the snapshot should contain. The default is all data.
struct SnapshotContent {
  bool users_only = false;  // See protocol::kAuthOnlyKey.
  int64_t times_after = 0;  // See protocol::kTimesAfterKey.
};

class SnapshotStream {
 public:
  // Starts the call on `route`, an endpoint and its channel from Remote::routes(). `token` is the
  // auth token, or null for none. The stream has no deadline, but is cancelled after one to two
  // minutes without a message.
  SnapshotStream(const Route& route, const internal::AuthToken& token, SnapshotContent what = {});
  ~SnapshotStream();
  SnapshotStream(const SnapshotStream&) = delete;
  SnapshotStream& operator=(const SnapshotStream&) = delete;

  // Returns the next chunk, which is valid until the next call. It is empty at the end of the
  // stream.
  absl::StatusOr<std::string_view> Next();
  // Reads up to `n` bytes and returns their number, which is 0 at the end of the stream, as a
  // base::FrameReader::Source does. Use either Read or Next.
  absl::StatusOr<size_t> Read(char* out, size_t n);

 private:
  void Supervise(grpc::Channel& channel);

  const internal::Endpoint endpoint_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::ClientReader<etcdserverpb::SnapshotResponse>> stream_;
  etcdserverpb::SnapshotResponse response_;
  std::string_view unread_;
  bool ended_ = false;

  std::mutex mutex_;
  std::condition_variable changed_;
  bool received_ = true;
  bool done_ = false;
  std::thread watchdog_;  // Declared last, because it uses the other fields.
};

// Calls `consume` with a snapshot that includes every write that was acknowledged before this call.
// Tries one endpoint of `remote` after another until `consume` succeeds or the caller is denied
// access. `consume` may therefore run several times, each time with a new stream from the start.
absl::Status TakeCurrentSnapshot(const Remote& remote, SnapshotContent what,
                                 const std::function<absl::Status(SnapshotStream&)>& consume);

// Like TakeCurrentSnapshot, but if the cluster has no quorum, it uses the member with the newest
// data, and sets `warning` to a sentence about its age.
absl::Status TakeNewestSnapshot(Remote& remote, std::string* warning,
                                const std::function<absl::Status(SnapshotStream&)>& consume);

// Calls Maintenance.Status at each endpoint, and returns the last error if all calls fail.
// `prepare` may add metadata. `receive` gets each response.
absl::Status AskAllForStatus(
    const Remote& remote, const std::function<void(grpc::ClientContext&)>& prepare,
    const std::function<void(const Route&, const grpc::ClientContext&, int64_t revision)>& receive);

}  // namespace holdfast::ctl
