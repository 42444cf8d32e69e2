// Identifies the current boot and time namespace. A reading of the monotonic or boot clock is only
// meaningful in the boot and namespace in which it was taken. Anywhere else, an age that is
// computed from it is wrong.
#pragma once

#include <string>

namespace holdfast::base {

// Returns the kernel's id of the current boot, or an empty string if it cannot be read. `proc` is
// the mount point of procfs.
std::string BootId(const std::string& proc = "/proc");

// Returns a string that identifies the origins of CLOCK_BOOTTIME and CLOCK_MONOTONIC for this
// process, or an empty string if the kernel has no time namespaces. It includes the clock offsets,
// because the kernel reuses a namespace's number for namespaces with other offsets.
std::string TimeNamespace(const std::string& proc = "/proc");

}  // namespace holdfast::base
