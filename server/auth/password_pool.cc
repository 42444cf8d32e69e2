#include "server/auth/password_pool.h"

#include <openssl/hmac.h>
#include <openssl/rand.h>
#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <list>
#include <map>
#include <mutex>
#include <optional>
#include <vector>

#include "base/check.h"
#include "base/log.h"
#include "base/steady.h"
#include "base/strings.h"
#include "server/auth/fingerprints.h"
#include "server/auth/login_throttle.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

constexpr int kHashingNice = 10;
constexpr int kCoresPerHashingThread = 4;
// The queue for hashing new passwords. No client address can have this name.
constexpr char kLineOfNewPasswords[] = "new passwords";

int HashingThreads() {
  cpu_set_t cores;
  if (sched_getaffinity(0, sizeof(cores), &cores) != 0) return 1;
  return std::max(1, CPU_COUNT(&cores) / kCoresPerHashingThread);
}

}  // namespace

class PasswordPool::Impl {
 public:
  Impl(base::Runtime* runtime, Options options) : runtime_(runtime), options_(options) {
    CHECK(RAND_priv_bytes(key_.data(), key_.size()) == 1);
  }

  void Check(Attempt attempt, Checked done);
  void Hash(base::Secret password, Hashed done);
  void Stop();
  bool Step();

  uint64_t hashes() const { return hashes_; }
  size_t waiting() const { return waiting_; }

 private:
  struct Waiter {
    Fingerprint pair;
    bool guessing = false;
    std::function<bool()> abandoned;
    Checked done;
  };
  struct Line;
  // One bcrypt computation: either the hash of a new password, or a check with all its waiters.
  struct Job {
    base::Secret password;
    Hashed hashed;
    std::string hash;
    Fingerprint print = {};
    std::list<Waiter> waiters;
    bool joinable = false;
    Line* line = nullptr;  // Null once the job has started.
  };
  using Jobs = std::list<Job>;  // Jobs are spliced between lists, so their addresses never change.
  struct Line {
    std::string address;
    Jobs jobs;  // Never empty.
  };
  struct Held {
    bool matches = false;
    Checked done;
  };

  absl::Duration Now() const { return absl::Nanoseconds(runtime_->Sample().mono_ns); }
  Fingerprint PrintOf(std::initializer_list<std::string_view> parts) const;

  // These functions require mutex_. Admit either returns the result immediately, or takes over the
  // waiter and returns nullopt.
  std::optional<absl::StatusOr<bool>> Admit(Attempt& attempt, const Fingerprint& print,
                                            Waiter& waiter);
  void Join(Jobs::iterator job, const std::string& address, Waiter waiter);
  Line& LineOf(const std::string& address);
  Jobs::iterator NewJob(const std::string& address);
  void TakeFromLine(Jobs::iterator job, Jobs& to);
  void Close(Job& job);
  Jobs Overflow(const std::string& newest_address);
  absl::Duration UntilDue() const;

  // These functions must be called without mutex_.
  template <class Done, class Answer>
  void Tell(Done& done, Answer answer) {
    --waiting_;
    std::move(done)(std::move(answer));
  }
  void Refuse(Jobs jobs, const absl::Status& why);
  bool CloseIfAllLeft(Job& job);
  void Conclude(Job& job, bool matches);
  void Work();

  base::Runtime* const runtime_;
  const Options options_;
  Fingerprint key_;
  std::atomic<uint64_t> hashes_ = 0;
  std::atomic<size_t> waiting_ = 0;

  std::mutex mutex_;
  base::SteadyCondVar changed_;
  bool stopped_ = false;
  std::list<Line> turns_;  // In round-robin order. The front is served next.
  absl::flat_hash_map<std::string, std::list<Line>::iterator> lines_;
  absl::flat_hash_map<Fingerprint, Jobs::iterator> joinable_;
  size_t queued_ = 0;   // The number of jobs in all queues.
  size_t callers_ = 0;  // The number of waiters of jobs that are not closed.
  std::multimap<absl::Duration, Held> held_;
  RecentByFingerprint<absl::Duration> passed_until_{kPassedMax};
  RecentByFingerprint<Guessing> pairs_{kPairsMax};
  // Started with the first job, so a member without users has no hashing threads.
  std::list<base::Thread> threads_;
};

// Uses an HMAC with a random secret key, so the duration of a cache lookup reveals nothing.
Fingerprint PasswordPool::Impl::PrintOf(std::initializer_list<std::string_view> parts) const {
  size_t size = 0;
  for (const std::string_view part : parts) size += sizeof(uint64_t) + part.size();
  std::string text;
  text.reserve(size);  // A reallocation would leave copies of the password in memory.
  for (const std::string_view part : parts) {
    base::AppendBigEndian64(text, part.size());
    text += part;
  }
  Fingerprint print;
  CHECK(HMAC(EVP_sha256(), key_.data(), key_.size(), reinterpret_cast<uint8_t*>(text.data()),
             text.size(), print.data(), nullptr) != nullptr);
  base::Wipe(&text);
  return print;
}

void PasswordPool::Impl::Check(Attempt attempt, Checked done) {
  ++waiting_;
  // An invalid password never matches. Neither does the empty one, which takes no memory.
  if (!base::CheckNewPassword(attempt.password.Reveal()).ok()) attempt.password = base::Secret();
  if (attempt.hash.empty() || attempt.password.empty()) attempt.proven = false;
  if (attempt.hash.empty()) attempt.hash = base::UnmatchableHash(options_.cost);
  const std::string id = std::to_string(attempt.password_id);
  const Fingerprint print = PrintOf({attempt.user, id, attempt.hash, attempt.password.Reveal()});
  Waiter waiter = {.pair = PrintOf({attempt.address, attempt.user}),
                   .abandoned = std::move(attempt.abandoned),
                   .done = std::move(done)};
  std::unique_lock lock(mutex_);
  std::optional<absl::StatusOr<bool>> answer = Admit(attempt, print, waiter);
  Jobs refused = Overflow(attempt.address);
  lock.unlock();
  if (answer.has_value()) Tell(waiter.done, *std::move(answer));
  if (!refused.empty()) Refuse(std::move(refused), ErrTooManyRequests());
}

std::optional<absl::StatusOr<bool>> PasswordPool::Impl::Admit(Attempt& attempt,
                                                              const Fingerprint& print,
                                                              Waiter& waiter) {
  if (stopped_) return ErrStopped();
  const absl::Duration now = Now();
  Guessing* pair = pairs_.Find(waiter.pair);
  waiter.guessing = pair != nullptr && pair->TriesMany(now);
  if (waiter.guessing) {
    if (!pair->TakeTurn(now)) return ErrTooManyRequests();
  } else {
    const absl::Duration* until = passed_until_.Find(print);
    if (attempt.proven || (until != nullptr && now < *until)) {
      if (pair != nullptr) pair->Passed(print);
      return true;
    }
    pairs_.FindOrAdd(waiter.pair).Tries(print, now);
    if (const auto equal = joinable_.find(print); equal != joinable_.end()) {
      if (callers_ >= kCallersMax) return ErrTooManyRequests();
      Join(equal->second, attempt.address, std::move(waiter));
      return std::nullopt;
    }
  }
  const auto job = NewJob(attempt.address);
  job->password = std::move(attempt.password);
  job->hash = std::move(attempt.hash);
  job->print = print;
  job->joinable = !waiter.guessing;
  if (job->joinable) joinable_[print] = job;
  Join(job, attempt.address, std::move(waiter));
  return std::nullopt;
}

void PasswordPool::Impl::Join(Jobs::iterator job, const std::string& address, Waiter waiter) {
  job->waiters.push_back(std::move(waiter));
  ++callers_;
  // Moves the job to a new queue for this address, so that the caller does not wait in a long queue
  // only because another address requested the same check first.
  if (job->line == nullptr || job == job->line->jobs.begin() || lines_.contains(address)) return;
  Line& own = LineOf(address);
  own.jobs.splice(own.jobs.end(), job->line->jobs, job);
  job->line = &own;
}

void PasswordPool::Impl::Hash(base::Secret password, Hashed done) {
  absl::Status status = base::CheckNewPassword(password.Reveal());
  std::unique_lock lock(mutex_);
  if (stopped_) status = ErrStopped();
  if (!status.ok()) {
    lock.unlock();
    return std::move(done)(status);
  }
  ++waiting_;
  const auto job = NewJob(kLineOfNewPasswords);
  job->password = std::move(password);
  job->hashed = std::move(done);
  Jobs refused = Overflow(kLineOfNewPasswords);
  lock.unlock();
  Refuse(std::move(refused), ErrTooManyRequests());
}

PasswordPool::Impl::Line& PasswordPool::Impl::LineOf(const std::string& address) {
  const auto [place, is_new] = lines_.try_emplace(address);
  if (is_new) place->second = turns_.insert(turns_.end(), Line{address, {}});
  return *place->second;
}

PasswordPool::Impl::Jobs::iterator PasswordPool::Impl::NewJob(const std::string& address) {
  if (options_.threads && threads_.empty()) {
    for (int i = HashingThreads(); i > 0; --i) {
      threads_.emplace_back().Start(runtime_, "passwords", [this] { Work(); });
    }
  }
  Line& line = LineOf(address);
  line.jobs.emplace_back().line = &line;
  ++queued_;
  changed_.Signal();
  return std::prev(line.jobs.end());
}

void PasswordPool::Impl::TakeFromLine(Jobs::iterator job, Jobs& to) {
  Line* line = std::exchange(job->line, nullptr);
  to.splice(to.end(), line->jobs, job);
  --queued_;
  if (line->jobs.empty()) turns_.erase(lines_.extract(line->address).mapped());
}

// Prevents further callers from joining the job.
void PasswordPool::Impl::Close(Job& job) {
  if (job.joinable) joinable_.erase(job.print);
  callers_ -= job.waiters.size();
}

PasswordPool::Impl::Jobs PasswordPool::Impl::Overflow(const std::string& newest_address) {
  Jobs refused;
  if (queued_ <= kJobsMax) return refused;
  Line* longest = &LineOf(newest_address);
  for (Line& line : turns_) {
    if (line.jobs.size() > longest->jobs.size()) longest = &line;
  }
  TakeFromLine(std::prev(longest->jobs.end()), refused);
  Close(refused.front());
  return refused;
}

void PasswordPool::Impl::Refuse(Jobs jobs, const absl::Status& why) {
  for (Job& job : jobs) {
    if (job.hashed) Tell(job.hashed, why);
    for (Waiter& waiter : job.waiters) Tell(waiter.done, why);
  }
}

bool PasswordPool::Impl::CloseIfAllLeft(Job& job) {
  std::unique_lock lock(mutex_);
  // More waiters may be appended while the mutex is released.
  for (const Waiter& waiter : job.waiters) {
    lock.unlock();
    if (!waiter.abandoned || !waiter.abandoned()) return false;
    lock.lock();
  }
  Close(job);
  return true;
}

void PasswordPool::Impl::Conclude(Job& job, bool matches) {
  const absl::Duration now = Now();
  {
    const std::lock_guard lock(mutex_);
    Close(job);
    if (matches) passed_until_.FindOrAdd(job.print) = now + kPassedFor;
  }
  // A check counts as one failure per address and user, however many of their calls waited for it.
  absl::flat_hash_map<Fingerprint, absl::Duration> holds;
  for (Waiter& waiter : job.waiters) {
    // Locks once per waiter, because event loops wait for this mutex.
    std::unique_lock lock(mutex_);
    const auto [known, is_new] = holds.try_emplace(waiter.pair);
    absl::Duration& hold = known->second;
    if (is_new) hold = pairs_.FindOrAdd(waiter.pair).Judged(job.print, matches, now);
    if (waiter.guessing) hold = std::max(hold, Guessing::kHoldMin);
    const bool at_once = hold == absl::ZeroDuration();
    if (!at_once && held_.size() < kHeldMax) {
      held_.emplace(now + hold, Held{matches, std::move(waiter.done)});
      changed_.Signal();
      continue;
    }
    lock.unlock();
    Tell(waiter.done, at_once ? absl::StatusOr<bool>(matches) : ErrTooManyRequests());
  }
}

absl::Duration PasswordPool::Impl::UntilDue() const {
  return held_.empty() ? absl::InfiniteDuration() : held_.begin()->first - Now();
}

bool PasswordPool::Impl::Step() {
  std::unique_lock lock(mutex_);
  if (UntilDue() <= absl::ZeroDuration()) {
    Held due = std::move(held_.extract(held_.begin()).mapped());
    lock.unlock();
    Tell(due.done, due.matches);
    return true;
  }
  if (turns_.empty()) return false;
  const auto next = turns_.front().jobs.begin();
  turns_.splice(turns_.end(), turns_, turns_.begin());
  Jobs begun;
  TakeFromLine(next, begun);
  lock.unlock();

  Job& job = begun.front();
  if (job.hashed) {
    ++hashes_;
    Tell(job.hashed, base::HashPassword(job.password, options_.cost));
  } else if (CloseIfAllLeft(job)) {
    Refuse(std::move(begun), ErrTooManyRequests());
  } else {
    ++hashes_;
    Conclude(job, base::PasswordMatches(job.password, job.hash));
  }
  return true;
}

void PasswordPool::Impl::Work() {
  // On Linux, nice() affects only the calling thread.
  if (nice(kHashingNice) < 0) LOG_DEBUG("cannot lower the priority of password hashing");
  std::unique_lock lock(mutex_);
  while (!stopped_) {
    const absl::Duration idle = turns_.empty() ? UntilDue() : absl::ZeroDuration();
    if (idle > absl::ZeroDuration()) {
      changed_.WaitFor(&lock, idle);
    } else {
      lock.unlock();
      Step();
      lock.lock();
    }
  }
}

void PasswordPool::Impl::Stop() {
  std::unique_lock lock(mutex_);
  stopped_ = true;
  changed_.SignalAll();
  Jobs refused;
  while (!turns_.empty()) {
    TakeFromLine(turns_.front().jobs.begin(), refused);
    Close(refused.back());
  }
  lock.unlock();
  Refuse(std::move(refused), ErrStopped());
  for (base::Thread& thread : threads_) thread.Join();

  lock.lock();
  auto held = std::exchange(held_, {});
  lock.unlock();
  for (auto& [due, answer] : held) Tell(answer.done, ErrStopped());
}

PasswordPool::PasswordPool(base::Runtime* runtime, Options options)
    : impl_(std::make_unique<Impl>(runtime, options)) {}
PasswordPool::~PasswordPool() { Stop(); }

void PasswordPool::Check(Attempt attempt, Checked done) {
  impl_->Check(std::move(attempt), std::move(done));
}
void PasswordPool::Hash(base::Secret password, Hashed done) {
  impl_->Hash(std::move(password), std::move(done));
}
void PasswordPool::Stop() { impl_->Stop(); }
bool PasswordPool::Step() { return impl_->Step(); }
uint64_t PasswordPool::hashes() const { return impl_->hashes(); }
size_t PasswordPool::waiting() const { return impl_->waiting(); }

}  // namespace holdfast::server
