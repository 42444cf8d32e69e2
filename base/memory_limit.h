// Finds out how much memory this process may use before the kernel throttles or kills it.
#pragma once

#include <cstddef>
#include <optional>
#include <string>

namespace holdfast::base {

// Returns the lowest memory limit, in bytes, of this process's cgroup and its ancestors, or nullopt
// if there is none. Tests pass a directory as `root`, which replaces the root of the file system.
std::optional<size_t> CgroupMemory(const std::string& root = "");
// The same without `memory.high`, above which the kernel only throttles the process.
std::optional<size_t> CgroupHardMemory();
// Returns CgroupMemory, or the machine's memory and swap if that is less and under
// kSmallMachineBytes. A larger machine has room for a member at all of its fixed limits.
inline constexpr size_t kSmallMachineBytes = size_t{4} << 30;
std::optional<size_t> MemoryLimit(const std::string& root = "");

}  // namespace holdfast::base
