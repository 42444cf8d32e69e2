#include "base/memory_limit.h"

#include <algorithm>
#include <fstream>
#include <string>
#include <string_view>

namespace holdfast::base {

namespace {

std::optional<size_t> LowestCgroupLimit(const std::string& root, bool with_high) {
  std::optional<size_t> lowest;
  const auto read_limit = [&](const std::string& file) {
    size_t bytes = 0;
    if (std::ifstream(root + file) >> bytes) lowest = std::min(lowest.value_or(bytes), bytes);
  };
  // With cgroup v1, a container sees its own group as the root, whatever /proc/self/cgroup says.
  read_limit("/sys/fs/cgroup/memory/memory.limit_in_bytes");
  const auto read_with_ancestors = [&read_limit](const std::string& mount, std::string path,
                                                 const char* file) {
    for (;; path.resize(path.rfind('/'))) {
      read_limit(mount + path + file);
      if (path.empty()) break;
    }
  };
  constexpr std::string_view kVersion1 = ":memory:/";
  std::ifstream groups(root + "/proc/self/cgroup");
  for (std::string line; std::getline(groups, line);) {
    if (line.starts_with("0::/")) {
      read_with_ancestors("/sys/fs/cgroup", line.substr(3), "/memory.max");
      if (with_high) read_with_ancestors("/sys/fs/cgroup", line.substr(3), "/memory.high");
    } else if (const size_t at = line.find(kVersion1); at != std::string::npos) {
      read_with_ancestors("/sys/fs/cgroup/memory", line.substr(at + kVersion1.size() - 1),
                          "/memory.limit_in_bytes");
    }
  }
  return lowest;
}

}  // namespace

std::optional<size_t> CgroupMemory(const std::string& root) {
  return LowestCgroupLimit(root, /*with_high=*/true);
}

std::optional<size_t> CgroupHardMemory() { return LowestCgroupLimit("", /*with_high=*/false); }

std::optional<size_t> MemoryLimit(const std::string& root) {
  size_t machine = 0;
  std::ifstream info(root + "/proc/meminfo");
  for (std::string name; info >> name;) {
    size_t kibibytes = 0;
    if ((name == "MemTotal:" || name == "SwapTotal:") && info >> kibibytes)
      machine += kibibytes << 10;
  }
  const std::optional<size_t> cgroup = CgroupMemory(root);
  if (machine == 0 || machine >= kSmallMachineBytes) return cgroup;
  return std::min(machine, cgroup.value_or(machine));
}

}  // namespace holdfast::base
