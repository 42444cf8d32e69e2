// Implements `holdfastctl doctor`, which prints a member's diagnosis of the cluster and its
// clients.
#pragma once

#include "ctl/common/commands.h"

namespace holdfast::ctl {

ExitCode RunDoctor(const Common& common, Io io);

}  // namespace holdfast::ctl
