// RangeStream (etcd 3.7): a range of any size in parts, with bounded memory on both sides.
//
// The revision is the newest at the first part, unless the request names one, and stays. Each part
// is read on a view of its own when the one before is on its way, so a slow caller pins nothing; a
// compaction that passes the revision meanwhile ends the stream with etcd's ErrCompacted.
// Merging all parts gives what Range answers; header, more and count come with the last.
//
// Freshness 5: request metadata as for Range (server/kv/kv_service.h), looked at before the first
// part. The trailing metadata tells the age as of the end: the time the stream took is in it.
// Threads: parts are read on the scan pool.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>

#include "absl/status/status.h"
#include "etcd/rpc.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/scan_pool.h"
#include "server/rpc/member_context.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// Everything pointed at outlives the stream.
struct RangeStreamOptions {
  const MemberContext* member = nullptr;
  size_t part_bytes = size_t{1} << 20;
  ScanPool* scans = nullptr;
};

WriteReactor<etcdserverpb::RangeStreamResponse>* StartRangeStream(
    CallContext* context, const etcdserverpb::RangeRequest* request, RangeStreamOptions options);

}  // namespace holdfast::server
