#include "client/process/process.h"

#include <pwd.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <new>
#include <string_view>

namespace holdfast::internal {
namespace {

constexpr const char* kCacheDirVariable = "HOLDFAST_CACHE_DIR";

std::string Variable(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? "" : value;
}

std::string HomeOfUser() {
  constexpr size_t kEntryBytesMax = size_t{64} << 10;
  std::string buffer(kEntryBytesMax, '\0');
  passwd entry = {};
  passwd* found = nullptr;
  getpwuid_r(geteuid(), &entry, buffer.data(), buffer.size(), &found);
  return found != nullptr && found->pw_dir != nullptr ? found->pw_dir : "";
}

// What a process knows of itself; 0: not asked for yet.
struct Kept {
  std::atomic<pid_t> id = 0;
  std::atomic<uint64_t> generation = 0;
};

// In a page that the kernel empties in every child, so that what a parent kept there is never taken
// for the child's. Null where the kernel has no such pages.
Kept* MakeKept() {
  const auto size = static_cast<size_t>(sysconf(_SC_PAGESIZE));
  void* page = mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (page == MAP_FAILED) return nullptr;
  if (madvise(page, size, MADV_WIPEONFORK) == 0) return new (page) Kept;
  munmap(page, size);
  return nullptr;
}

Kept* TheKept() {
  static Kept* const kept = MakeKept();
  return kept;
}

}  // namespace

std::string ProgramName() {
  std::ifstream file("/proc/self/comm");
  std::string name;
  std::getline(file, name);
  return name;
}

pid_t ProcessId() {
  Kept* const kept = TheKept();
  if (kept == nullptr) return getpid();
  pid_t id = kept->id.load(std::memory_order_relaxed);
  if (id == 0) {
    id = getpid();
    kept->id.store(id, std::memory_order_relaxed);
  }
  return id;
}

uint64_t ProcessGeneration() {
  static std::atomic<uint64_t> newest = 0;  // a child goes on where its parent was
  Kept* const kept = TheKept();
  if (kept == nullptr) return static_cast<uint64_t>(getpid());
  uint64_t generation = kept->generation.load();
  if (generation != 0) return generation;
  // Of two threads that ask first at once, one leaves its number unused.
  const uint64_t own = ++newest;
  return kept->generation.compare_exchange_strong(generation, own) ? own : generation;
}

std::string DefaultCacheDir() {
  if (const char* const own = std::getenv(kCacheDirVariable)) return own;
  // systemd gives several, separated by colons; the first is the service's own.
  if (std::string state = Variable("STATE_DIRECTORY"); !state.empty()) {
    return state.substr(0, state.find(':')) + "/holdfast";
  }
  if (std::string state = Variable("XDG_STATE_HOME"); !state.empty()) return state + "/holdfast";
  std::string home = Variable("HOME");
  if (home.empty()) home = HomeOfUser();
  return home.empty() ? "" : home + "/.local/state/holdfast";
}

absl::Status NoCacheDirError() {
  if (std::getenv(kCacheDirVariable) != nullptr) {
    return absl::FailedPreconditionError(
        "the environment variable HOLDFAST_CACHE_DIR is empty: name the directory of the disk "
        "cache in it, or unset it");
  }
  return absl::FailedPreconditionError(
      "this user has no home directory for the disk cache, without which the service cannot start "
      "during an outage: set disk_dir or $HOLDFAST_CACHE_DIR, or choose memory_only");
}

}  // namespace holdfast::internal
