#include "base/boot_identity.h"

#include <unistd.h>

#include <fstream>

namespace holdfast::base {

std::string BootId(const std::string& proc) {
  std::string id;
  std::ifstream(proc + "/sys/kernel/random/boot_id") >> id;
  return id;
}

std::string TimeNamespace(const std::string& proc) {
  char link[64];
  const ssize_t n = readlink((proc + "/self/ns/time").c_str(), link, sizeof(link));
  if (n <= 0) return "";
  std::string name(link, static_cast<size_t>(n));
  // The file has a line "monotonic SECONDS NANOSECONDS", and a similar one for boottime.
  std::ifstream offsets(proc + "/self/timens_offsets");
  bool first = true;
  for (std::string line; std::getline(offsets, line); first = false) {
    if (!first) name += ';';
    for (const char c : line) {
      if (c != ' ' || name.back() != ' ') name += c;
    }
  }
  return name;
}

}  // namespace holdfast::base
