// Implements `holdfastctl cluster install`, `cluster start` and `cluster record`.
#pragma once

#include "ctl/cluster/cluster_command.h"

namespace holdfast::ctl {

// In both, a machine that fails does not hold up the others.
ChangedMembers InstallMembers(const ClusterWork& work);
ChangedMembers StartMembers(const ClusterWork& work);

ChangedMembers RecordMembers(const ClusterWork& work);

}  // namespace holdfast::ctl
