#include "bench/cluster/move_leader.h"

#include <fmt/format.h>
#include <grpcpp/grpcpp.h>

#include <chrono>

#include "bench/cluster/connect.h"
#include "bench/cluster/endpoint.h"
#include "etcd/rpc.grpc.pb.h"

namespace holdfast::bench {

absl::Status MoveLeader(const LocalCluster& cluster, int leader, int target) {
  constexpr absl::Duration kTransferTimeout = absl::Seconds(10);
  const auto target_status = GetEndpointStatus(cluster.endpoint(target), kTransferTimeout);
  if (!target_status.ok()) return target_status.status();
  const auto stub = etcdserverpb::Maintenance::NewStub(ConnectChannel(cluster.endpoint(leader)));
  grpc::ClientContext context;
  context.set_deadline(std::chrono::system_clock::now() +
                       absl::ToChronoNanoseconds(kTransferTimeout));
  context.set_wait_for_ready(true);  // The channel is new.
  etcdserverpb::MoveLeaderRequest request;
  request.set_targetid(target_status->member_id);
  etcdserverpb::MoveLeaderResponse response;
  const grpc::Status status = stub->MoveLeader(&context, request, &response);
  if (status.ok()) return absl::OkStatus();
  return absl::UnavailableError(
      fmt::format("MoveLeader at {}: {}", cluster.endpoint(leader), status.error_message()));
}

}  // namespace holdfast::bench
