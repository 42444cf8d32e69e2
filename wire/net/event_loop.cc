#include "wire/net/event_loop.h"

#include <pthread.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <system_error>
#include <utility>

#include "base/burst.h"
#include "base/check.h"
#include "base/log.h"

namespace holdfast::server {
namespace {

// So many deferred tasks run without waiting for the rest of the posted ones.
constexpr size_t kDeferredMax = 256;
constexpr int kEventsPerRound = 128;
constexpr int kWorkPerChores = 8;
// So long tasks that bring further tasks go on before sockets have their turn again.
constexpr std::chrono::microseconds kPostedSlice{200};
// The wake-up descriptor's ticket.
constexpr uint64_t kWakeTicket = 0;
// A round with more events or posted tasks than this takes no inline work, which would have to wait
// for them.
constexpr size_t kLightRoundTasks = 4;
// If no event arrives, an unattended loop is taken over within this time, so that it sweeps.
constexpr int kUnattendedMaxMs = 1000;

// A ticket has 32 bits in the event beside the descriptor; it wraps after four billion
// connections, by when the old use of the number is long forgotten.
uint64_t Pack(int fd, uint64_t ticket) {
  return (ticket & 0xffffffff) << 32 | static_cast<uint32_t>(fd);
}

}  // namespace

std::shared_ptr<EventLoop> EventLoop::Stepped(std::function<void()> sweep) {
  const int epoll_fd = epoll_create1(EPOLL_CLOEXEC);
  if (epoll_fd < 0) return nullptr;
  const int wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  if (wake_fd < 0) {
    close(epoll_fd);
    return nullptr;
  }
  std::shared_ptr<EventLoop> loop(new EventLoop(epoll_fd, wake_fd, std::move(sweep)));
  epoll_event event{};
  event.events = EPOLLIN | EPOLLET;  // each write is an edge: nobody has to read it
  event.data.u64 = Pack(wake_fd, kWakeTicket);
  if (epoll_ctl(epoll_fd, EPOLL_CTL_ADD, wake_fd, &event) != 0) return nullptr;
  return loop;
}

std::shared_ptr<EventLoop> EventLoop::Start(const char* name, std::function<void()> sweep) {
  std::shared_ptr<EventLoop> loop = Stepped(std::move(sweep));
  if (loop == nullptr) return nullptr;
  loop->stepped_ = false;
  loop->name_ = name;
  loop->thread_ = std::thread([raw = loop.get()] {
    while (raw->Serve() && raw->StandBy()) {
    }
  });
  pthread_setname_np(loop->thread_.native_handle(), name);
  return loop;
}

EventLoop::EventLoop(int epoll_fd, int wake_fd, std::function<void()> sweep)
    : epoll_fd_(epoll_fd), wake_fd_(wake_fd), sweep_(std::move(sweep)) {}

EventLoop::~EventLoop() {
  Stop();
  while (waking_ > 0) std::this_thread::yield();
  if (standby_fd_ >= 0) close(standby_fd_);
  close(wake_fd_);
  close(epoll_fd_);
}

void EventLoop::Wake() const {
  const uint64_t one = 1;
  CHECK(write(wake_fd_, &one, sizeof(one)) == sizeof(one));
}

bool EventLoop::Post(Task task) {
  {
    std::lock_guard lock(mutex_);
    if (stopping_) return false;
    posted_.push_back(std::move(task));
    // A thread that has left the loop finds its own posts when it returns.
    if (!asleep_ || absent_ == std::this_thread::get_id()) return true;
    ++waking_;
  }
  // The loop counts as asleep until then, so that no other thread's post waits for our burst.
  const auto wake = [this] {
    std::unique_lock lock(mutex_);
    const bool needed = !posted_.empty() && std::exchange(asleep_, false);
    lock.unlock();
    if (needed) Wake();
    --waking_;
  };
  // Once for all that this thread has for it: woken now, the loop would find the first alone.
  base::Burst* const burst = base::Burst::Current();
  burst != nullptr ? burst->AtEnd(wake) : wake();
  return true;
}

void EventLoop::Stop() {
  bool first = false;
  {
    std::lock_guard lock(mutex_);
    first = !std::exchange(stopping_, true);
  }
  if (stepped_ && first) Round(0);
  Wake();
  std::lock_guard lock(join_mutex_);
  if (!thread_.joinable()) return;
  thread_.join();
  if (second_thread_.joinable()) second_thread_.join();
}

bool EventLoop::Watch(int fd, uint32_t events, Handler handler) {
  const uint64_t ticket = next_ticket_++;
  epoll_event event{};
  event.events = events;
  event.data.u64 = Pack(fd, ticket);
  if (epoll_ctl(epoll_fd_, EPOLL_CTL_ADD, fd, &event) != 0) return false;
  watched_[fd] = {ticket & 0xffffffff, std::make_shared<Handler>(std::move(handler))};
  return true;
}

void EventLoop::Change(int fd, uint32_t events) {
  const auto it = watched_.find(fd);
  CHECK(it != watched_.end());
  epoll_event event{};
  event.events = events;
  event.data.u64 = Pack(fd, it->second.ticket);
  CHECK(epoll_ctl(epoll_fd_, EPOLL_CTL_MOD, fd, &event) == 0);
}

void EventLoop::Forget(int fd) {
  if (watched_.erase(fd) == 0) return;
  epoll_ctl(epoll_fd_, EPOLL_CTL_DEL, fd, nullptr);
}

bool EventLoop::RunPosted(base::InlineWork* work) {
  {
    std::lock_guard lock(mutex_);
    running_.swap(posted_);
  }
  if (running_.empty()) return false;
  if (work != nullptr && running_.size() > kLightRoundTasks) work->Decline();
  for (Task& task : running_) {
    std::exchange(task, nullptr)();
    // An event for thousands of connections is written while each is still in the CPU's cache.
    if (deferred_.size() >= deferred_next_round_ + kDeferredMax) RunDeferred();
  }
  running_.clear();
  return true;
}

void EventLoop::RunDeferred() {
  const size_t end = deferred_.size();
  for (size_t i = deferred_next_round_; i < end; ++i) std::exchange(deferred_[i], nullptr)();
  deferred_.erase(deferred_.begin() + static_cast<ptrdiff_t>(deferred_next_round_),
                  deferred_.begin() + static_cast<ptrdiff_t>(end));
  deferred_next_round_ = deferred_.size();
}

bool EventLoop::RunChores() {
  if (chores_.empty()) return false;
  const Clock::time_point begin = Clock::now();
  const Clock::time_point until = begin + (begin - now_) / kWorkPerChores;
  do {
    Task task = std::move(chores_.front());
    chores_.pop_front();
    std::move(task)();
  } while (!chores_.empty() && !stepped_ && Clock::now() < until);
  return true;
}

bool EventLoop::Round(int timeout_ms, base::InlineWork* work) {
  std::array<epoll_event, kEventsPerRound> events;
  const int count = epoll_wait(epoll_fd_, events.data(), kEventsPerRound, timeout_ms);
  CHECK(count >= 0 || errno == EINTR);
  if (timeout_ms != 0) {
    std::lock_guard lock(mutex_);
    asleep_ = false;
  }
  if (!stepped_) now_ = Clock::now();
  const bool sweeps = sweep_ != nullptr && now_ - last_sweep_ >= kSweepInterval;
  if (work != nullptr && (sweeps || !chores_.empty() || std::cmp_greater(count, kLightRoundTasks)))
    work->Decline();
  {
    base::Burst burst;
    for (int i = 0; i < count; ++i) {
      const auto it = watched_.find(static_cast<int>(events[i].data.u64 & 0xffffffff));
      if (it == watched_.end() || it->second.ticket != events[i].data.u64 >> 32) continue;
      // A copy: the handler may forget its own descriptor.
      const std::shared_ptr<Handler> handler = it->second.handler;
      (*handler)(events[i].events);
    }
  }
  if (sweeps) {
    last_sweep_ = now_;
    sweep_();
  }
  const bool had_posts = RunPosted(work);
  if (had_posts && !stepped_) {
    const Clock::time_point until = Clock::now() + kPostedSlice;
    while (RunPosted(work) && Clock::now() < until) {
    }
  }
  const bool had_deferred = !deferred_.empty();
  RunDeferred();
  deferred_next_round_ = 0;
  return RunChores() || count > 0 || had_posts || had_deferred;
}

bool EventLoop::Turn(Clock::duration passed) {
  CHECK(stepped_);
  now_ += passed;
  return Round(0);
}

bool EventLoop::Serve() {
  while (true) {
    int timeout_ms = 0;
    {
      std::lock_guard lock(mutex_);
      if (posted_.empty() && deferred_.empty() && chores_.empty()) {
        if (stopping_) break;
        asleep_ = true;
        const bool sweeps = sweep_ != nullptr && !watched_.empty();
        timeout_ms = sweeps ? static_cast<int>(kSweepInterval.count()) : -1;
      }
    }
    base::InlineWork work;
    Round(timeout_ms, &work);
    if (!work.has_work()) continue;
    if (!tried_standby_) StartStandby();
    if (Leave() && !WorkAndReturn(work)) return true;
  }
  std::lock_guard lock(mutex_);
  stopped_ = true;
  // Stop writes to wake_fd_, and nobody reads it.
  epoll_event readable = {.events = EPOLLIN, .data = {}};
  CHECK(!has_standby_ || epoll_ctl(standby_fd_, EPOLL_CTL_MOD, wake_fd_, &readable) == 0);
  return false;
}

// Without a free descriptor or thread, the loop goes on handing its work over.
void EventLoop::StartStandby() {
  tried_standby_ = true;
  standby_fd_ = epoll_create1(EPOLL_CLOEXEC);
  if (standby_fd_ < 0) return;
  epoll_event nothing{};
  if (epoll_ctl(standby_fd_, EPOLL_CTL_ADD, epoll_fd_, &nothing) != 0 ||
      epoll_ctl(standby_fd_, EPOLL_CTL_ADD, wake_fd_, &nothing) != 0) {
    return;
  }
  try {
    second_thread_ = std::thread([this] {
      while (StandBy() && Serve()) {
      }
    });
  } catch (const std::system_error& error) {
    LOG_WARN("cannot start a second thread for {}, so lone writes are slower: {}", name_,
             error.what());
    return;
  }
  pthread_setname_np(second_thread_.native_handle(), name_.c_str());
}

bool EventLoop::StandBy() {
  std::unique_lock lock(mutex_);
  has_standby_ = true;
  while (!stopped_ && absent_ == std::thread::id()) {
    lock.unlock();
    epoll_event event;
    CHECK(epoll_wait(standby_fd_, &event, 1, kUnattendedMaxMs) >= 0 || errno == EINTR);
    lock.lock();
  }
  has_standby_ = false;
  if (!stopped_) TakeLoop();
  return !stopped_;
}

bool EventLoop::Leave() {
  std::lock_guard lock(mutex_);
  if (!has_standby_ || stopping_ || !posted_.empty() || !deferred_.empty() || !chores_.empty())
    return false;
  absent_ = std::this_thread::get_id();
  asleep_ = true;
  epoll_event readable = {.events = EPOLLIN, .data = {}};
  CHECK(epoll_ctl(standby_fd_, EPOLL_CTL_MOD, epoll_fd_, &readable) == 0);
  return true;
}

bool EventLoop::WorkAndReturn(base::InlineWork& work) {
  while (true) {
    work.Run();
    std::lock_guard lock(mutex_);
    const bool is_unattended = absent_ == std::this_thread::get_id();
    if (work.has_work() && (!is_unattended || posted_.empty())) continue;
    if (is_unattended) TakeLoop();
    return is_unattended;
  }
}

void EventLoop::TakeLoop() {
  absent_ = {};
  asleep_ = false;
  epoll_event nothing{};
  CHECK(epoll_ctl(standby_fd_, EPOLL_CTL_MOD, epoll_fd_, &nothing) == 0);
}

}  // namespace holdfast::server
