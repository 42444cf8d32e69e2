#include "server/http/descriptor_plan.h"

#include <fmt/format.h>
#include <sys/resource.h>

#include <algorithm>
#include <climits>

namespace holdfast::server {

std::string DescriptorPlan::ToString() const {
  return fmt::format(
      "{} file descriptors: {} for clients and files that are already open, {} for other members, "
      "the rest for the log and the store",
      limit, clients_end, peer_connections);
}

DescriptorPlan PlanDescriptors(uint64_t limit, uint64_t clients_max) {
  DescriptorPlan plan;
  plan.limit = static_cast<int>(std::min<uint64_t>(limit, INT_MAX));
  const int quarter = plan.limit / 4;
  plan.store_files =
      std::clamp(quarter, DescriptorPlan::kStoreFilesMin, DescriptorPlan::kStoreFilesMax);
  plan.peer_connections = std::clamp(plan.limit / 16, DescriptorPlan::kPeerConnectionsMin,
                                     DescriptorPlan::kPeerConnectionsMax);
  const int own = std::min(quarter, DescriptorPlan::kOwnFiles);
  // Even with very few descriptors some are left for connections, so that an operator can still ask
  // what is wrong.
  plan.peers_end = std::max(plan.limit - plan.store_files - own, plan.limit / 3);
  const int left = std::max(plan.peers_end - plan.peer_connections, plan.limit / 4);
  // The member's own files may also have numbers below clients_end, so they are added to the
  // clients' allowance.
  const uint64_t wanted = clients_max + static_cast<uint64_t>(plan.store_files + own);
  plan.clients_end = static_cast<int>(std::min(static_cast<uint64_t>(left), wanted));
  return plan;
}

uint64_t RaiseDescriptorLimit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return DescriptorPlan::kEnough;
  const rlimit raised = {.rlim_cur = limit.rlim_max, .rlim_max = limit.rlim_max};
  return setrlimit(RLIMIT_NOFILE, &raised) == 0 ? raised.rlim_cur : limit.rlim_cur;
}

}  // namespace holdfast::server
