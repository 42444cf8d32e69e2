// Implements `holdfastctl cluster restore`. It first restores the backup beside each member's data,
// and stops no member until that has succeeded on all machines.
#pragma once

#include "ctl/cluster/cluster_command.h"

namespace holdfast::ctl {

ChangedMembers RestoreMembers(const ClusterWork& work);

}  // namespace holdfast::ctl
