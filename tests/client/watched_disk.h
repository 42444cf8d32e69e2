// Watches the calls that change one directory, and builds what a kill or a power cut would leave of
// it. The program that links this gets its own write, pwrite, fsync, rename, unlink, mknod and
// nanosleep. It must have only one thread.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/time/time.h"
#include "base/file.h"
#include "base/rng.h"

namespace holdfast::test {

class WatchedDisk {
 public:
  enum class Call { kWrite, kSync, kChangeOfNames };
  enum class Fate {
    kRuns,
    kIsTorn,  // A write takes effect in part, and then fails.
    kIsLost,  // It fails without any effect.
  };
  // Is called before each call. The calls that it makes itself are watched too.
  using Hook = std::function<Fate(Call call)>;

  // At most one may exist at a time.
  WatchedDisk(std::string dir, base::Rng* rng, Hook hook);
  ~WatchedDisk();
  WatchedDisk(const WatchedDisk&) = delete;
  WatchedDisk& operator=(const WatchedDisk&) = delete;

  // Fills the directory `image` with the files whose names pass `is_wanted`, and calls `inspect`,
  // whose calls are not watched. A power cut may leave any sector and any length of a file since
  // its last sync, and the names of any moment since the last sync of the directory.
  void Inspect(const std::string& image, bool after_power_cut,
               absl::FunctionRef<bool(const std::string& name)> is_wanted,
               absl::FunctionRef<void()> inspect);
  // Returns how long the program has slept since the last call. No real time passes in a sleep.
  absl::Duration TakeSleep() { return std::exchange(slept_, {}); }

  // These are for the replaced functions. `perform` makes the call with that many bytes.
  static ssize_t Make(Call call, int fd, size_t bytes, absl::FunctionRef<ssize_t(size_t)> perform);
  static void Sleep(absl::Duration length);

 private:
  using Names = std::map<std::string, ino_t>;
  struct File {
    base::OwnedFd fd;  // It keeps the content, and the number of the inode.
    std::string synced = {};
  };

  void Look();
  std::string AfterPowerCut(const File& file);

  const std::string dir_;
  base::Rng& rng_;
  const Hook hook_;
  bool is_inspecting_ = false;
  std::map<ino_t, File> files_;
  std::vector<Names> names_;  // Since the last sync of the directory.
  absl::Duration slept_;
};

}  // namespace holdfast::test
