#include "base/memory_limit.h"

#include <algorithm>
#include <fstream>
#include <string>

namespace holdfast::base {

std::optional<size_t> CgroupMemory() {
  std::optional<size_t> lowest;
  const auto look = [&lowest](const std::string& file) {
    size_t bytes = 0;
    if (std::ifstream(file) >> bytes) lowest = std::min(lowest.value_or(bytes), bytes);
  };
  look("/sys/fs/cgroup/memory/memory.limit_in_bytes");  // version 1, as a container sees it
  std::ifstream groups("/proc/self/cgroup");
  for (std::string line; std::getline(groups, line);) {
    if (!line.starts_with("0::/")) continue;
    for (std::string path = line.substr(3);; path.resize(path.rfind('/'))) {
      look("/sys/fs/cgroup" + path + "/memory.max");
      if (path.empty()) break;
    }
  }
  return lowest;
}

}  // namespace holdfast::base
