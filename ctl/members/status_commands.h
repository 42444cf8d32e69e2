// holdfastctl status, endpoint health and member list.
#pragma once

#include "ctl/common/commands.h"

namespace holdfast::ctl {

ExitCode Status(const Common& common, Io io);
ExitCode Health(const Common& common, Io io);
ExitCode ListMembers(const Common& common, Io io);

}  // namespace holdfast::ctl
