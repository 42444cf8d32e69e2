// How much memory this process may use before the kernel kills it.
#pragma once

#include <cstddef>
#include <optional>
#include <string>

namespace holdfast::base {

// The lowest limit of this process's cgroup and of those above it. nullopt if there is none. Tests
// give a directory as `root`, which then stands for the root of the file system.
std::optional<size_t> CgroupMemory(const std::string& root = "");

}  // namespace holdfast::base
