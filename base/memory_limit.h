// How much memory this process may use before the kernel kills it.
#pragma once

#include <cstddef>
#include <optional>

namespace holdfast::base {

// The lowest limit of this process's cgroup and of those above it. nullopt if there is none.
std::optional<size_t> CgroupMemory();

}  // namespace holdfast::base
