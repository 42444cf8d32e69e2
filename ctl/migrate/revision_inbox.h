// The bounded queue between the two threads of a migration.
#pragma once

#include <condition_variable>
#include <deque>
#include <mutex>
#include <optional>
#include <utility>

#include "absl/status/status.h"
#include "ctl/migrate/migration_limits.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// Revisions on their way from the watch to the writer.
class Inbox {
 public:
  // Blocks while it is full; false: nobody wants more.
  bool Put(WatchedRevision revision) {
    size_t bytes = 0;
    for (const mvccpb::Event& event : revision.events) bytes += BytesOf(event.kv());
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [&] { return closed_ || bytes_ < kAheadBytesMax; });
    if (closed_) return false;
    bytes_ += bytes;
    revisions_.emplace_back(std::move(revision), bytes);
    changed_.notify_all();
    return true;
  }
  // nullopt: nothing came in `wait`.
  std::optional<WatchedRevision> Take(absl::Duration wait) {
    std::unique_lock lock(mutex_);
    changed_.wait_for(lock, absl::ToChronoMilliseconds(wait),
                      [this] { return !revisions_.empty() || !end_.ok(); });
    if (revisions_.empty()) return std::nullopt;
    std::optional<WatchedRevision> revision = std::move(revisions_.front().first);
    bytes_ -= revisions_.front().second;
    revisions_.pop_front();
    changed_.notify_all();
    return revision;
  }
  void Close() {
    std::lock_guard lock(mutex_);
    closed_ = true;
    changed_.notify_all();
  }
  void SetEnd(absl::Status status) {
    std::lock_guard lock(mutex_);
    end_ = std::move(status);
    changed_.notify_all();
  }
  // Of the watch, once it has ended; what it brought before is taken first.
  absl::Status end() {
    std::lock_guard lock(mutex_);
    return revisions_.empty() ? end_ : absl::OkStatus();
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::deque<std::pair<WatchedRevision, size_t>> revisions_;
  size_t bytes_ = 0;
  bool closed_ = false;
  absl::Status end_;
};

}  // namespace holdfast::ctl
