// holdfast.v1.Mirror (api/holdfast/client.proto, docs/internals/mirror.md): how a client's copy of
// a prefix is brought up to date, and what clients tell of themselves.
//
// Load. A caller whose copy is of this incarnation, and all of whose missing events a watch can
// still be given, goes on from where it is (RESUME): one look at two numbers. Else the prefix is
// summed up (prefix_summaries.h), and its digest compared with the caller's (UNCHANGED), or its
// records are sent (SNAPSHOT), at one revision, part by part; a part is read when the one before is
// on its way, on a view of its own. So a stream holds one part, and pins nothing while its client
// is slow; a client that takes nothing for `stall_max` is cut off. Any member answers from its own
// data, with or without a leader; one that is behind the caller says so.
// Admission by class: wire/load_admission.h.
//
// Errors of Load, beside those that every read has:
//   FAILED_PRECONDITION  this member is behind the caller's copy: ask another member
//   UNAVAILABLE          this member has no data of the cluster yet: ask another member
//   RESOURCE_EXHAUSTED   not now; trailing metadata holdfast-retry-after-ms says when
//   ABORTED              what was being sent is gone (compacted, replaced): load again
//   INVALID_ARGUMENT     a prefix or digest of a wrong size
// Threads: the port's, and scan pools of its own: one thread for auth, `scan_threads` for the
// others.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>

#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/metrics/metrics.h"
#include "server/mirror/prefix_summaries.h"
#include "server/request/admission.h"
#include "server/request/client_table.h"
#include "server/request/response_helpers.h"
#include "server/rpc/component.h"
#include "wire/etcd/call_terms.h"
#include "wire/grpc/service.h"
#include "wire/load_admission.h"

namespace holdfast::server {

class MirrorService : public Component {
 public:
  struct Options {
    LoadLimits limits = {};
    size_t part_bytes = size_t{1} << 20;
    absl::Duration stall_max = absl::Seconds(30);
    int scan_threads = 2;
    ClientTable::Options clients = {};
    // A copy from before this revision is not resumed, though the history may be there: so far
    // behind, a digest is cheaper (Changes H10). Does not block. Null: the history alone decides.
    std::function<int64_t()> resume_from = nullptr;
    absl::Duration keep_summaries = absl::Seconds(2);
    uint64_t seed = 0;
  };
  static constexpr size_t kPrefixBytesMax = size_t{8} << 10;

  struct Counters {
    Counter resumed;
    Counter unchanged;
    Counter snapshots;  // begun
    std::array<Counter, kLoadClasses> refused;
    Counter bytes;  // of records sent: keys and values
  };

  // What is pointed at outlives the service and its port.
  static std::unique_ptr<MirrorService> Create(const MemberContext& member, Options options);
  // To be registered with the server that listens on the client address.
  virtual RpcService* service() = 0;
  virtual const Counters& counters() const = 0;
  virtual ClientTable* client_table() = 0;
  virtual uint64_t scans() const = 0;  // of prefixes, begun
  virtual int snapshots_under_way() const = 0;

  std::vector<RpcService*> client_services() override { return {service()}; }
};

}  // namespace holdfast::server
