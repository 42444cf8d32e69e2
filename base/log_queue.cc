#include "base/log_queue.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

namespace holdfast::base {

int WriteStandardError(std::string_view text) {
  // fdatasync fails with EINVAL on a pipe, a socket or a terminal.
  if (text.empty()) return fdatasync(STDERR_FILENO) == 0 || errno == EINVAL ? 0 : errno;
  while (!text.empty()) {
    const ssize_t written = write(STDERR_FILENO, text.data(), text.size());
    if (written >= 0) {
      text.remove_prefix(static_cast<size_t>(written));
    } else if (errno == EAGAIN) {  // Another process has made the descriptor non-blocking.
      pollfd writable = {.fd = STDERR_FILENO, .events = POLLOUT, .revents = 0};
      poll(&writable, 1, -1);
    } else if (errno != EINTR) {
      return errno;
    }
  }
  return 0;
}

LogQueue::LogQueue(Write write, Notice notice, std::chrono::milliseconds max_wait)
    : write_(std::move(write)), notice_(std::move(notice)), max_wait_(max_wait) {
  thread_.Start(Runtime::System(), "hf-stderr", [this] { WriteLines(); });
}

LogQueue::~LogQueue() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  added_.notify_one();
  thread_.Join();
}

void LogQueue::Add(std::string text) {
  {
    const std::lock_guard lock(mutex_);
    Push(std::move(text));
  }
  added_.notify_one();
}

int LogQueue::AddAndWait(std::string text) {
  std::unique_lock lock(mutex_);
  if (finished_ < awaited_) return EAGAIN;
  Push(std::move(text));
  lines_.back().kept = true;
  awaited_ = newest_;
  added_.notify_one();
  return Await(awaited_, lock) ? awaited_error_ : 0;
}

bool LogQueue::Flush() {
  std::unique_lock lock(mutex_);
  const uint64_t last = newest_;
  const size_t kept = std::min(kLastLines, lines_.size());
  for (size_t i = lines_.size() - kept; i < lines_.size(); ++i) lines_[i].kept = true;
  if (finished_ == gave_up_at_) return false;
  if (Await(last, lock)) return true;
  while (DropOldestBefore(last)) {
  }
  if (Await(last, lock)) return true;
  gave_up_at_ = finished_.load();
  return false;
}

void LogQueue::FlushWithoutLocks() const {
  const uint64_t last = newest_;
  for (auto left = max_wait_.count(); left > 0; --left) {
    if (finished_ >= last || finished_ == gave_up_at_) return;
    poll(nullptr, 0, /*timeout=*/1);
  }
}

void LogQueue::Push(std::string text) {
  bytes_ += text.size();
  lines_.push_back({.number = ++newest_, .text = std::move(text)});
  while ((lines_.size() > kLinesMax || bytes_ > kBytesMax) && DropOldestBefore(newest_)) {
  }
}

bool LogQueue::DropOldestBefore(uint64_t number) {
  const auto oldest = std::ranges::find(lines_, false, &Line::kept);
  if (oldest == lines_.end() || oldest->number >= number) return false;
  bytes_ -= oldest->text.size();
  lines_.erase(oldest);
  ++dropped_;
  return true;
}

bool LogQueue::Await(uint64_t number, std::unique_lock<std::mutex>& lock) {
  return progressed_.wait_for(lock, max_wait_, [&] { return finished_ >= number; });
}

// Each line has its own write, so that it does not mix with those of another process on the pipe.
void LogQueue::WriteLines() {
  uint64_t last_written = 0;
  std::unique_lock lock(mutex_);
  while (true) {
    added_.wait(lock, [this] { return !lines_.empty() || stopping_; });
    if (lines_.empty()) return;
    const Line line = std::move(lines_.front());
    lines_.pop_front();
    bytes_ -= line.text.size();
    lock.unlock();
    const uint64_t missing = line.number - last_written - 1;
    int error = write_(missing == 0 ? line.text : notice_(missing) + line.text);
    if (error == 0 && missing != 0 && line.text.empty()) error = write_(line.text);
    lock.lock();
    if (error == 0) {
      last_written = line.number;
    } else {
      ++dropped_;
    }
    if (line.number == awaited_) awaited_error_ = error;
    finished_ = line.number;
    progressed_.notify_all();
  }
}

}  // namespace holdfast::base
