// One thread that waits on sockets (epoll), and on what other threads hand it.
//
// For connections that mostly wait: none costs a thread, and none that is slow holds up another.
// Threads: Post and Stop from any thread; everything else, and every callback, on the loop's own.
// Callbacks must be quick and never block: all connections of the loop wait meanwhile.
//
// A callback may offer the loop a piece of blocking work (base/inline_work.h). If the loop has
// nothing else to do, its thread leaves it and does that work. A second thread stands by, and takes
// the loop over if an event arrives meanwhile. The two then exchange their roles, so "the loop's
// thread" is whichever has the loop, and there is only one at a time.
//
// Why its queue can not grow: posts come from calls under way, and whoever starts those (a
// connection, a request) is bounded by its owner.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <unordered_map>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "base/inline_work.h"

namespace holdfast::server {

class EventLoop {
 public:
  using Task = absl::AnyInvocable<void() &&>;
  using Clock = std::chrono::steady_clock;
  // How often `sweep` is called while something is watched: deadlines are this coarse.
  static constexpr std::chrono::milliseconds kSweepInterval{100};

  // `name`: of the thread, at most 15 characters. `sweep` (may be null) looks at deadlines.
  // Null: the system has no descriptors left.
  static std::shared_ptr<EventLoop> Start(const char* name, std::function<void()> sweep);
  // One without a thread or a clock, for tests and fuzzers: whoever has it calls Turn.
  static std::shared_ptr<EventLoop> Stepped(std::function<void()> sweep);
  using Factory = std::function<std::shared_ptr<EventLoop>(const char*, std::function<void()>)>;
  ~EventLoop();
  EventLoop(const EventLoop&) = delete;
  EventLoop& operator=(const EventLoop&) = delete;

  // False, and the task is dropped: the loop was stopped. In a base::Burst the loop is woken at its
  // end: until then the caller neither waits for the task nor destroys the loop.
  bool Post(Task task);
  // Runs it at the end of the round, or once hundreds are waiting: many answers then share one
  // write. What such a task defers waits for the next round, so that others have their turn.
  void Defer(Task task) { deferred_.push_back(std::move(task)); }
  // For what comes by the thousand and can wait: a round does one chore, and more for an eighth of
  // the time that its other work took. So a crowd that connects does not stand before those who are
  // in.
  void AddChore(Task task) { chores_.push_back(std::move(task)); }
  // One round of a stepped loop, `passed` after the last one. False: there was nothing to do.
  bool Turn(Clock::duration passed = {});
  // Runs what was posted before, then ends the thread. Idempotent. Not from the loop.
  void Stop();

  // `events` are epoll's. The descriptor stays its owner's. One that is forgotten gets no further
  // event, not even one that was already fetched.
  using Handler = std::function<void(uint32_t events)>;
  bool Watch(int fd, uint32_t events, Handler handler);
  void Change(int fd, uint32_t events);
  void Forget(int fd);

  // As of the begin of the present round.
  Clock::time_point now() const { return now_; }
  // Also counts the time within the round, unless the loop is stepped.
  Clock::time_point ReadClock() const { return stepped_ ? now_ : Clock::now(); }

 private:
  EventLoop(int epoll_fd, int wake_fd, std::function<void()> sweep);
  // Each of the two threads alternates between these until the loop stops, and then gets false.
  // Serve runs rounds until the other thread takes the loop over, and StandBy waits for that.
  bool Serve();
  bool StandBy();
  void StartStandby();
  // Returns false, and stays, if the loop has something to do or no thread stands by.
  bool Leave();
  // Runs the work, and returns whether this thread has the loop again.
  bool WorkAndReturn(base::InlineWork& work);
  void TakeLoop();  // REQUIRES: mutex_ is held, and the loop is unattended.
  // False: there was nothing to do. `work` is null for a stepped loop.
  bool Round(int timeout_ms, base::InlineWork* work = nullptr);
  bool RunPosted(base::InlineWork* work);
  void RunDeferred();
  bool RunChores();
  void Wake() const;

  const int epoll_fd_;
  const int wake_fd_;
  const std::function<void()> sweep_;
  // An epoll instance that reports epoll_fd_ while the loop is unattended. It is created with the
  // second thread, when the loop is first offered work.
  int standby_fd_ = -1;
  bool tried_standby_ = false;

  // Loop thread.
  struct Watched {
    uint64_t ticket = 0;  // tells a descriptor's number from its next use
    std::shared_ptr<Handler> handler;
  };
  std::unordered_map<int, Watched> watched_;
  uint64_t next_ticket_ = 1;
  Clock::time_point now_ = Clock::now();
  Clock::time_point last_sweep_ = now_;
  bool stepped_ = true;
  std::vector<Task> deferred_;
  size_t deferred_next_round_ = 0;  // So many at the front of deferred_ wait for the next round.
  std::deque<Task> chores_;         // one for each connection at most, and the sweep's
  std::vector<Task> running_;

  // Threads inside Post whose task may have run already, and have led to the loop's end.
  std::atomic<int> waking_ = 0;
  std::mutex mutex_;
  std::vector<Task> posted_;
  bool asleep_ = false;  // only then a post costs a system call
  bool stopping_ = false;
  bool stopped_ = false;  // The last round is over.
  bool has_standby_ = false;
  std::thread::id absent_;  // The thread that has left the loop unattended, if there is one.

  std::string name_;
  std::mutex join_mutex_;
  std::thread thread_;
  std::thread second_thread_;
};

}  // namespace holdfast::server
