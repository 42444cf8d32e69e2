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
constexpr char kNewPasswordQueue[] = "new passwords";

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

  void Check(Attempt attempt, CheckCallback done);
  void Hash(base::Secret password, HashCallback done);
  void Stop();
  bool Step();

  uint64_t hashes() const { return hashes_; }
  size_t waiting() const { return waiting_; }

 private:
  struct Waiter {
    Fingerprint throttle_key;
    bool guessing = false;
    std::function<bool()> abandoned;
    CheckCallback done;
  };
  struct AddressQueue;
  // One bcrypt computation: either the hash of a new password, or a check with all its waiters.
  struct Job {
    base::Secret password;
    HashCallback on_hashed;
    std::string hash;
    Fingerprint fingerprint = {};
    std::list<Waiter> waiters;
    bool joinable = false;
    AddressQueue* queue = nullptr;  // Null once the job has started.
  };
  using Jobs = std::list<Job>;  // Jobs are spliced between lists, so their addresses never change.
  struct AddressQueue {
    std::string address;
    Jobs jobs;  // Never empty.
  };
  struct DelayedResponse {
    bool matches = false;
    CheckCallback done;
  };

  absl::Duration Now() const { return absl::Nanoseconds(runtime_->Sample().mono_ns); }
  Fingerprint FingerprintOf(std::initializer_list<std::string_view> parts) const;

  // These functions require mutex_. Admit either returns the result immediately, or takes over the
  // waiter and returns nullopt.
  std::optional<absl::StatusOr<bool>> Admit(Attempt& attempt, const Fingerprint& fingerprint,
                                            Waiter& waiter);
  void Join(Jobs::iterator job, const std::string& address, Waiter waiter);
  AddressQueue& QueueOf(const std::string& address);
  Jobs::iterator NewJob(const std::string& address);
  void Dequeue(Jobs::iterator job, Jobs& to);
  void Close(Job& job);
  Jobs EvictIfFull(const std::string& newest_address);
  absl::Duration UntilDue() const;

  // These functions must be called without mutex_.
  template <class Done, class Result>
  void Respond(Done& done, Result result) {
    --waiting_;
    std::move(done)(std::move(result));
  }
  void FailJobs(Jobs jobs, const absl::Status& why);
  bool CloseIfAbandoned(Job& job);
  void FinishCheck(Job& job, bool matches);
  void Work();

  base::Runtime* const runtime_;
  const Options options_;
  Fingerprint key_;
  std::atomic<uint64_t> hashes_ = 0;
  std::atomic<size_t> waiting_ = 0;

  std::mutex mutex_;
  base::SteadyCondVar changed_;
  bool stopped_ = false;
  std::list<AddressQueue> queues_;  // In round-robin order. The front is served next.
  absl::flat_hash_map<std::string, std::list<AddressQueue>::iterator> queue_by_address_;
  absl::flat_hash_map<Fingerprint, Jobs::iterator> joinable_;
  size_t queued_ = 0;   // The number of jobs in all queues.
  size_t callers_ = 0;  // The number of waiters of jobs that are not closed.
  std::multimap<absl::Duration, DelayedResponse> delayed_;
  FingerprintCache<absl::Duration> cached_until_{kCachedMax};
  FingerprintCache<LoginThrottle> throttles_{kThrottlesMax};
  // Started with the first job, so a member without users has no hashing threads.
  std::list<base::Thread> threads_;
};

// Uses an HMAC with a random secret key, so the duration of a cache lookup reveals nothing.
Fingerprint PasswordPool::Impl::FingerprintOf(std::initializer_list<std::string_view> parts) const {
  size_t size = 0;
  for (const std::string_view part : parts) size += sizeof(uint64_t) + part.size();
  std::string text;
  text.reserve(size);  // A reallocation would leave copies of the password in memory.
  for (const std::string_view part : parts) {
    base::AppendBigEndian64(text, part.size());
    text += part;
  }
  Fingerprint fingerprint;
  CHECK(HMAC(EVP_sha256(), key_.data(), key_.size(), reinterpret_cast<uint8_t*>(text.data()),
             text.size(), fingerprint.data(), nullptr) != nullptr);
  base::Wipe(&text);
  return fingerprint;
}

void PasswordPool::Impl::Check(Attempt attempt, CheckCallback done) {
  ++waiting_;
  // An invalid password never matches. Neither does the empty one, which takes no memory.
  if (!base::CheckNewPassword(attempt.password.Reveal()).ok()) attempt.password = base::Secret();
  if (attempt.hash.empty() || attempt.password.empty()) attempt.proven_by_token = false;
  if (attempt.hash.empty()) attempt.hash = base::UnmatchableHash(options_.cost);
  const std::string id = std::to_string(attempt.password_id);
  const Fingerprint fingerprint =
      FingerprintOf({attempt.user, id, attempt.hash, attempt.password.Reveal()});
  Waiter waiter = {.throttle_key = FingerprintOf({attempt.address, attempt.user}),
                   .abandoned = std::move(attempt.abandoned),
                   .done = std::move(done)};
  std::unique_lock lock(mutex_);
  std::optional<absl::StatusOr<bool>> result = Admit(attempt, fingerprint, waiter);
  Jobs rejected = EvictIfFull(attempt.address);
  lock.unlock();
  if (result.has_value()) Respond(waiter.done, *std::move(result));
  if (!rejected.empty()) FailJobs(std::move(rejected), ErrTooManyRequests());
}

std::optional<absl::StatusOr<bool>> PasswordPool::Impl::Admit(Attempt& attempt,
                                                              const Fingerprint& fingerprint,
                                                              Waiter& waiter) {
  if (stopped_) return ErrStopped();
  const absl::Duration now = Now();
  LoginThrottle* throttle = throttles_.Find(waiter.throttle_key);
  waiter.guessing = throttle != nullptr && throttle->IsGuessing(now);
  if (waiter.guessing) {
    if (!throttle->TryStartHash(now)) return ErrTooManyRequests();
  } else {
    const absl::Duration* until = cached_until_.Find(fingerprint);
    if (attempt.proven_by_token || (until != nullptr && now < *until)) {
      if (throttle != nullptr) throttle->RecordSuccess(fingerprint);
      return true;
    }
    throttles_.FindOrAdd(waiter.throttle_key).RecordAttempt(fingerprint, now);
    if (const auto equal = joinable_.find(fingerprint); equal != joinable_.end()) {
      if (callers_ >= kCallersMax) return ErrTooManyRequests();
      Join(equal->second, attempt.address, std::move(waiter));
      return std::nullopt;
    }
  }
  const auto job = NewJob(attempt.address);
  job->password = std::move(attempt.password);
  job->hash = std::move(attempt.hash);
  job->fingerprint = fingerprint;
  job->joinable = !waiter.guessing;
  if (job->joinable) joinable_[fingerprint] = job;
  Join(job, attempt.address, std::move(waiter));
  return std::nullopt;
}

void PasswordPool::Impl::Join(Jobs::iterator job, const std::string& address, Waiter waiter) {
  job->waiters.push_back(std::move(waiter));
  ++callers_;
  // Moves the job to a new queue for this address, so that the caller does not wait in a long queue
  // only because another address requested the same check first.
  if (job->queue == nullptr || job == job->queue->jobs.begin() ||
      queue_by_address_.contains(address))
    return;
  AddressQueue& own = QueueOf(address);
  own.jobs.splice(own.jobs.end(), job->queue->jobs, job);
  job->queue = &own;
}

void PasswordPool::Impl::Hash(base::Secret password, HashCallback done) {
  absl::Status status = base::CheckNewPassword(password.Reveal());
  std::unique_lock lock(mutex_);
  if (stopped_) status = ErrStopped();
  if (!status.ok()) {
    lock.unlock();
    return std::move(done)(status);
  }
  ++waiting_;
  const auto job = NewJob(kNewPasswordQueue);
  job->password = std::move(password);
  job->on_hashed = std::move(done);
  Jobs rejected = EvictIfFull(kNewPasswordQueue);
  lock.unlock();
  FailJobs(std::move(rejected), ErrTooManyRequests());
}

PasswordPool::Impl::AddressQueue& PasswordPool::Impl::QueueOf(const std::string& address) {
  const auto [place, is_new] = queue_by_address_.try_emplace(address);
  if (is_new) place->second = queues_.insert(queues_.end(), AddressQueue{address, {}});
  return *place->second;
}

PasswordPool::Impl::Jobs::iterator PasswordPool::Impl::NewJob(const std::string& address) {
  if (options_.threads && threads_.empty()) {
    for (int i = HashingThreads(); i > 0; --i) {
      threads_.emplace_back().Start(runtime_, "passwords", [this] { Work(); });
    }
  }
  AddressQueue& queue = QueueOf(address);
  queue.jobs.emplace_back().queue = &queue;
  ++queued_;
  changed_.Signal();
  return std::prev(queue.jobs.end());
}

void PasswordPool::Impl::Dequeue(Jobs::iterator job, Jobs& to) {
  AddressQueue* queue = std::exchange(job->queue, nullptr);
  to.splice(to.end(), queue->jobs, job);
  --queued_;
  if (queue->jobs.empty()) queues_.erase(queue_by_address_.extract(queue->address).mapped());
}

// Prevents further callers from joining the job.
void PasswordPool::Impl::Close(Job& job) {
  if (job.joinable) joinable_.erase(job.fingerprint);
  callers_ -= job.waiters.size();
}

PasswordPool::Impl::Jobs PasswordPool::Impl::EvictIfFull(const std::string& newest_address) {
  Jobs rejected;
  if (queued_ <= kJobsMax) return rejected;
  AddressQueue* longest = &QueueOf(newest_address);
  for (AddressQueue& queue : queues_) {
    if (queue.jobs.size() > longest->jobs.size()) longest = &queue;
  }
  Dequeue(std::prev(longest->jobs.end()), rejected);
  Close(rejected.front());
  return rejected;
}

void PasswordPool::Impl::FailJobs(Jobs jobs, const absl::Status& why) {
  for (Job& job : jobs) {
    if (job.on_hashed) Respond(job.on_hashed, why);
    for (Waiter& waiter : job.waiters) Respond(waiter.done, why);
  }
}

bool PasswordPool::Impl::CloseIfAbandoned(Job& job) {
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

void PasswordPool::Impl::FinishCheck(Job& job, bool matches) {
  const absl::Duration now = Now();
  {
    const std::lock_guard lock(mutex_);
    Close(job);
    if (matches) cached_until_.FindOrAdd(job.fingerprint) = now + kCacheTtl;
  }
  // A check counts as one failure per address and user, however many of their calls waited for it.
  absl::flat_hash_map<Fingerprint, absl::Duration> delays;
  for (Waiter& waiter : job.waiters) {
    // Locks once per waiter, because event loops wait for this mutex.
    std::unique_lock lock(mutex_);
    const auto [known, is_new] = delays.try_emplace(waiter.throttle_key);
    absl::Duration& delay = known->second;
    if (is_new)
      delay = throttles_.FindOrAdd(waiter.throttle_key).RecordResult(job.fingerprint, matches, now);
    if (waiter.guessing) delay = std::max(delay, LoginThrottle::kDelayMin);
    const bool at_once = delay == absl::ZeroDuration();
    if (!at_once && delayed_.size() < kDelayedMax) {
      delayed_.emplace(now + delay, DelayedResponse{matches, std::move(waiter.done)});
      changed_.Signal();
      continue;
    }
    lock.unlock();
    Respond(waiter.done, at_once ? absl::StatusOr<bool>(matches) : ErrTooManyRequests());
  }
}

absl::Duration PasswordPool::Impl::UntilDue() const {
  return delayed_.empty() ? absl::InfiniteDuration() : delayed_.begin()->first - Now();
}

bool PasswordPool::Impl::Step() {
  std::unique_lock lock(mutex_);
  if (UntilDue() <= absl::ZeroDuration()) {
    DelayedResponse due = std::move(delayed_.extract(delayed_.begin()).mapped());
    lock.unlock();
    Respond(due.done, due.matches);
    return true;
  }
  if (queues_.empty()) return false;
  const auto next = queues_.front().jobs.begin();
  queues_.splice(queues_.end(), queues_, queues_.begin());
  Jobs begun;
  Dequeue(next, begun);
  lock.unlock();

  Job& job = begun.front();
  if (job.on_hashed) {
    ++hashes_;
    Respond(job.on_hashed, base::HashPassword(job.password, options_.cost));
  } else if (CloseIfAbandoned(job)) {
    FailJobs(std::move(begun), ErrTooManyRequests());
  } else {
    ++hashes_;
    FinishCheck(job, base::PasswordMatches(job.password, job.hash));
  }
  return true;
}

void PasswordPool::Impl::Work() {
  // On Linux, nice() affects only the calling thread.
  if (nice(kHashingNice) < 0) LOG_DEBUG("cannot lower the priority of password hashing");
  std::unique_lock lock(mutex_);
  while (!stopped_) {
    const absl::Duration idle = queues_.empty() ? UntilDue() : absl::ZeroDuration();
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
  Jobs rejected;
  while (!queues_.empty()) {
    Dequeue(queues_.front().jobs.begin(), rejected);
    Close(rejected.back());
  }
  lock.unlock();
  FailJobs(std::move(rejected), ErrStopped());
  for (base::Thread& thread : threads_) thread.Join();

  lock.lock();
  auto delayed = std::exchange(delayed_, {});
  lock.unlock();
  for (auto& [due, result] : delayed) Respond(result.done, ErrStopped());
}

PasswordPool::PasswordPool(base::Runtime* runtime, Options options)
    : impl_(std::make_unique<Impl>(runtime, options)) {}
PasswordPool::~PasswordPool() { Stop(); }

void PasswordPool::Check(Attempt attempt, CheckCallback done) {
  impl_->Check(std::move(attempt), std::move(done));
}
void PasswordPool::Hash(base::Secret password, HashCallback done) {
  impl_->Hash(std::move(password), std::move(done));
}
void PasswordPool::Stop() { impl_->Stop(); }
bool PasswordPool::Step() { return impl_->Step(); }
uint64_t PasswordPool::hashes() const { return impl_->hashes(); }
size_t PasswordPool::waiting() const { return impl_->waiting(); }

}  // namespace holdfast::server
