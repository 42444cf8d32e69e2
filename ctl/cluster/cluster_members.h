// Implements `holdfastctl cluster add` and `cluster replace`, which change the members in the
// cluster and in its directory.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "ctl/cluster/cluster_command.h"

namespace holdfast::ctl {

// The cluster's members, as a quorum has confirmed them.
struct Membership {
  struct Member {
    uint64_t id = 0;
    std::vector<std::string> peer_urls;
    bool has_started = false;
    bool is_joining = false;
    bool is_leaving = false;  // Another one is joining in its place.
  };

  // Returns Unavailable without a quorum.
  static absl::StatusOr<Membership> Ask(const Common& root);

  // Returns the member at that address, or null. During a repair, that is the one which joins.
  const Member* At(const PlannedMember& member) const;

  std::vector<Member> members;
};

// Adds `args.new_member`, in the place of `args.old_member` unless that is empty.
ChangedMembers AdmitMember(const ClusterWork& work);

}  // namespace holdfast::ctl
