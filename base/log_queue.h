// Keeps a blocked reader of standard error from blocking holdfastd or holdfast-agent. Log lines
// wait in a bounded queue, and one thread writes them in order (decision 030).
//
// Threads: any thread may call anything here, unless a comment says otherwise.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>

#include "base/runtime.h"

namespace holdfast::base {

// Sends this process's log through a LogQueue until the process ends. From here on, FlushLog() is
// LogQueue::Flush(), and must precede every exit. Call it once, after SetUpLog() (base/log.h) and
// after blocking the signals that the program waits for, while no other thread logs.
// With `as_json`, each line is an object with etcd's fields `level`, `ts` and `msg`.
void StartLogQueue(bool as_json = false);

// Returns the number of lines that this process has dropped or failed to write.
uint64_t DroppedLogLines();

// Writes `text` unformatted to standard error, by LogQueue::AddAndWait() if there is a queue.
// An empty text syncs what was written before. Returns 0 or an errno value.
int WriteLogAndWait(std::string_view text);

// Writes `text` unformatted to standard error after all earlier lines, and flushes the log.
void WriteLastLogLine(std::string_view text);

// Blocks until all of `text` is written to standard error. An empty text syncs it instead. Returns
// 0 or an errno value.
int WriteStandardError(std::string_view text);

// A full queue drops its oldest lines, so it always holds the last lines before an exit.
class LogQueue {
 public:
  // The queue is full at this many lines, or this many bytes of text in total.
  static constexpr size_t kLinesMax = 10000;
  static constexpr size_t kBytesMax = size_t{4} << 20;  // The newest line may exceed it.
  static constexpr size_t kLastLines = 20;              // Flush() always keeps this many lines.
  // The default for `max_wait`, which limits each wait in AddAndWait() and the flushes.
  static constexpr std::chrono::milliseconds kMaxWait{1000};

  // Both run on the queue's thread. Write may block, and returns 0 or an errno value. Notice
  // returns the line that takes the place of `count` dropped lines.
  using Write = std::function<int(std::string_view text)>;
  using Notice = std::function<std::string(uint64_t count)>;

  LogQueue(Write write, Notice notice, std::chrono::milliseconds max_wait = kMaxWait);
  // Waits without a time limit for the reader of the log, so programs never destroy their queue.
  ~LogQueue();

  // Queues a line, which must include its newline. Never waits for the reader of the log.
  void Add(std::string text);

  // Queues a line that is never dropped, and waits up to `max_wait` for it to be written. Returns
  // the errno of the write, or 0 if the line was written or is still queued. While it is queued,
  // further calls return EAGAIN. This is meant for a single thread that has a queue of its own and
  // must know whether each line was written.
  int AddAndWait(std::string text);

  // Waits until the lines added so far are written, and returns whether they are. After `max_wait`,
  // it drops all but the last kLastLines so that a slow reader gets those, and waits as long again.
  // It does not wait if the reader has read nothing since an earlier call gave up.
  bool Flush();

  // Waits up to `max_wait` for the lines added so far. It is safe in a signal handler.
  void FlushWithoutLocks() const;

  // The number of lines that were dropped or whose write failed.
  uint64_t dropped() const { return dropped_; }

 private:
  struct Line {
    uint64_t number;  // Counts from 1, so a gap shows how many lines were dropped.
    std::string text;
    bool kept = false;  // It must not be dropped.
  };

  // These three require mutex_.
  void Push(std::string text);
  bool DropOldestBefore(uint64_t number);
  bool Await(uint64_t number, std::unique_lock<std::mutex>& lock);
  void WriteLines();

  const Write write_;
  const Notice notice_;
  const std::chrono::milliseconds max_wait_;

  std::mutex mutex_;  // Guards changes of everything below. It is never held during a write.
  std::condition_variable added_;
  std::condition_variable progressed_;
  std::deque<Line> lines_;
  size_t bytes_ = 0;
  uint64_t awaited_ = 0;  // The number of the last line from AddAndWait().
  int awaited_error_ = 0;
  bool stopping_ = false;
  std::atomic<uint64_t> newest_ = 0;
  std::atomic<uint64_t> finished_ = 0;             // The last line whose write has returned.
  std::atomic<uint64_t> gave_up_at_ = UINT64_MAX;  // finished_ when Flush() last gave up.
  std::atomic<uint64_t> dropped_ = 0;
  Thread thread_;
};

}  // namespace holdfast::base
