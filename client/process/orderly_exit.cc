#include "client/process/orderly_exit.h"

#include <unistd.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <map>
#include <mutex>
#include <utility>
#include <vector>

#include "absl/time/clock.h"
#include "client/process/termination.h"

namespace holdfast::internal {
namespace {

constexpr int kExitLockTries = 100;

std::array<std::atomic<bool>, UINT8_MAX + 1> orderly_exit_codes = {true};

struct ExitActions {
  std::mutex mutex;
  std::map<const AtOrderlyExit*, std::pair<pid_t, std::function<void(bool)>>> by_owner;
};

// Never destroyed, because it is used while the process exits.
ExitActions& AllExitActions() {
  static ExitActions* const actions = new ExitActions;
  return *actions;
}

std::vector<std::function<void(bool)>> TakeExitActions() {
  ExitActions& all = AllExitActions();
  // In a forked child, the lock may be held by a thread that does not exist there.
  for (int tries = 0; !all.mutex.try_lock(); absl::SleepFor(absl::Milliseconds(1))) {
    if (++tries == kExitLockTries) return {};
  }
  const std::lock_guard lock(all.mutex, std::adopt_lock);
  std::vector<std::function<void(bool)>> own;
  for (auto& [owner, entry] : all.by_owner) {
    auto& [process, action] = entry;
    if (process == getpid() && action != nullptr) own.push_back(std::exchange(action, nullptr));
  }
  return own;
}

void OnExit(int code, void* /*argument*/) {
  if (IsOrderlyExitCode(code)) return PrepareOrderlyExit();
  for (const auto& action : TakeExitActions()) action(/*is_orderly=*/false);
}

}  // namespace

AtOrderlyExit::AtOrderlyExit(std::function<void(bool)> action) {
  [[maybe_unused]] static const int registered = on_exit(OnExit, nullptr);
  const std::lock_guard lock(AllExitActions().mutex);
  AllExitActions().by_owner[this] = {getpid(), std::move(action)};
}

AtOrderlyExit::~AtOrderlyExit() {
  const std::lock_guard lock(AllExitActions().mutex);
  AllExitActions().by_owner.erase(this);
}

void AddOrderlyExitCode(int code) { orderly_exit_codes.at(static_cast<uint8_t>(code)) = true; }

bool IsOrderlyExitCode(int code) { return orderly_exit_codes.at(static_cast<uint8_t>(code)); }

void PrepareOrderlyExit() {
  // The files are removed first, because a signal may end the process while an action blocks.
  RemovedAtTermination::RemoveAll();
  for (const std::function<void(bool)>& action : TakeExitActions()) action(/*is_orderly=*/true);
  RemovedAtTermination::RemoveAll();  // A trial may have begun in the meantime.
}

}  // namespace holdfast::internal
