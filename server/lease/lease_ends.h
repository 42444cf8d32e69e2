// Proposes the revocation and the expiry of leases, so that no entry needs more memory than the
// member's limit allows (docs/internals/watch-and-lease.md#the-end-of-a-large-lease).
//
// A lease ends in one entry and one revision, as in etcd, unless its keys do not fit. Such a large
// lease first gets a checkpoint of 0 ms, after which no leader renews it. Transactions then delete
// its keys in batches, until the rest fits. Every release applies these commands in the same way.
// Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <mutex>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/ids.h"
#include "holdfast/command.pb.h"
#include "server/request/background_task.h"
#include "server/request/request_pipeline.h"
#include "server/request/scan_pool.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class LeaseEnds {
 public:
  struct Options {
    // The most memory that applying one write may take. With SIZE_MAX, no lease is large.
    size_t write_memory = SIZE_MAX;
    size_t max_request_bytes = size_t{1536} * 1024;
  };
  // The most ends that may wait for each of the two threads. Further ones get ErrTooManyRequests.
  static constexpr size_t kWaitingMax = 100'000;

  LeaseEnds(const MemberContext& member, const Options& options);
  ~LeaseEnds() { Stop(); }
  LeaseEnds(const LeaseEnds&) = delete;
  LeaseEnds& operator=(const LeaseEnds&) = delete;

  // As RequestPipeline::Propose, for a signed LeaseRevoke or a LeaseExpiry. An expiry fails if it
  // has left leases out, and should then be proposed again for those.
  void Propose(command::v1::Command command, RequestPipeline::Done done);

  // Returns once nothing more is proposed. Idempotent.
  void Stop();

 private:
  void Revoke(command::v1::Command command, RequestPipeline::Done done);
  ApplyResult RevokeLarge(const command::v1::Command& command);
  void Expire(command::v1::Command command, RequestPipeline::Done done);
  void ShrinkExpired(int64_t id, const command::v1::Command& expiry);
  // Deletes keys of the lease until the rest fits. `term` and `as_of` are as in a LeaseExpiry.
  // `note` is the metadata of the revisions.
  absl::Status Shrink(int64_t id, Term term, Index as_of, const std::string& note);

  const MemberContext member_;
  const size_t entry_memory_;  // What the deletions of one entry may take.
  const size_t batch_bytes_;   // The encoded size of one transaction.
  std::mutex mutex_;
  std::set<int64_t> shrinking_;  // The expired leases that have a job in `large_`.
  BackgroundTask waits_;
  // A large lease does not delay the others. These come last, because their jobs use all above.
  ScanPool large_{member_.runtime, /*threads=*/1, kWaitingMax};
  ScanPool measuring_{member_.runtime, /*threads=*/1, kWaitingMax};
};

}  // namespace holdfast::server
