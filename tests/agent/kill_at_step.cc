// A library for LD_PRELOAD that kills an agent in the middle of a change of its files. It counts
// the calls with which the thread "hf-files" changes a directory, and kills the process before the
// one whose number is $KILL_AT_STEP.
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <csignal>
#include <cstdint>
#include <cstdlib>
#include <string_view>

namespace {

constexpr size_t kThreadNameBytes = 16;

void CountStep() {
  static std::atomic<int64_t> steps = 0;
  std::array<char, kThreadNameBytes> thread{};
  prctl(PR_GET_NAME, thread.data());
  const char* const last = getenv("KILL_AT_STEP");
  if (last != nullptr && std::string_view(thread.data()) == "hf-files" &&
      ++steps == strtol(last, nullptr, 10)) {
    kill(getpid(), SIGKILL);
  }
}

int Step(int system_call, auto... arguments) {
  CountStep();
  return static_cast<int>(syscall(system_call, arguments...));
}

}  // namespace

// NOLINTBEGIN(readability-*): these have the C library's names.
extern "C" int renameat2(int from_at, const char* from, int to_at, const char* to,
                         unsigned flags) noexcept {
  return Step(SYS_renameat2, from_at, from, to_at, to, flags);
}
extern "C" int renameat(int from_at, const char* from, int to_at, const char* to) noexcept {
  return Step(SYS_renameat2, from_at, from, to_at, to, 0U);
}
extern "C" int linkat(int from_at, const char* from, int to_at, const char* to,
                      int flags) noexcept {
  return Step(SYS_linkat, from_at, from, to_at, to, flags);
}
extern "C" int unlinkat(int at, const char* path, int flags) noexcept {
  return Step(SYS_unlinkat, at, path, flags);
}
// NOLINTEND(readability-*)
