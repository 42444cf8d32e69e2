#include "client/call/grpc_use.h"

#include <pthread.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <filesystem>
#include <mutex>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <grpc/grpc.h>
#include <grpcpp/client_context.h>
#include <grpcpp/create_channel.h>
#include <grpcpp/security/credentials.h>
#include <grpcpp/support/client_callback.h>

#include "absl/synchronization/mutex.h"
#include "absl/synchronization/notification.h"
#include "base/check.h"
#include "base/strings.h"
#include "client/call/channel.h"
#include "client/call/grpc_internals.h"
#include "client/call/grpc_log.h"
#include "client/call/grpc_time.h"
#include "client/config/host_address.h"
#include "client/process/process.h"
#include "client/process/threads.h"
#include "etcd/rpc.grpc.pb.h"

namespace holdfast::internal {
namespace {

// How long the requests that a client sends while it closes may take before they are cancelled.
constexpr auto kFinalCallsWaitMax = std::chrono::milliseconds(250);
// How long to wait for cancelled calls, which normally end almost immediately. If one does not,
// gRPC keeps running, and a child that is forked later cannot open a client.
constexpr auto kCallsEndMax = std::chrono::seconds(2);

// gRPC outlives the last client until its timers have fired and its threads have ended. That
// usually takes at most 100 ms, and closing the client waits for it.
constexpr auto kCloseWaitMax = std::chrono::milliseconds(250);
// The shutdown can take longer: a connection's last timer runs for a second (channel.cc), and a new
// thread in the pool of gRPC 1.51 sleeps for another second. Only a fork needs to wait for that.
// The limit is for a service that began to use gRPC itself while the client was open.
constexpr auto kForkWaitMax = std::chrono::seconds(3);
// The limit if the child needs gRPC. On an overloaded machine, a slow fork is better than a child
// that cannot follow the store.
constexpr auto kAnnouncedForkWaitMax = std::chrono::seconds(10);
constexpr auto kShutdownPollInterval = std::chrono::milliseconds(1);

using Steady = std::chrono::steady_clock;
constexpr Steady::time_point kNoWait = Steady::time_point::min();

// The time until which a fork waits for gRPC to shut down. It is kNoWait while a client is open.
std::atomic<Steady::time_point> fork_waits_until = kNoWait;
// Whether a client has been closed since the last fork at which gRPC was shut down.
std::atomic<bool> has_run = false;

// Whether a fork has waited for that in vain. Its child must not use gRPC.
std::atomic<bool> outlived_wait = false;
std::atomic<bool> is_inherited_running = false;

// Returns false if gRPC is still alive at the deadline, which another thread may change meanwhile.
bool AwaitShutdown(const std::atomic<Steady::time_point>& deadline) {
  while (Steady::now() < deadline.load()) {
    if (HasGrpcEnded()) return true;
    std::this_thread::sleep_for(kShutdownPollInterval);
  }
  return false;
}

void BeforeFork() {
  if (has_run) AwaitQuickLookups();
  Steady::time_point deadline = fork_waits_until;
  if (AwaitShutdown(fork_waits_until)) fork_waits_until.compare_exchange_strong(deadline, kNoWait);
  outlived_wait = deadline != kNoWait && IsGrpcRunning();
  // Only now is it known which descriptors outlive the shutdown.
  if (has_run && !IsGrpcRunning()) {
    RememberGrpcPoller();
    has_run = false;
  }
}

// Keeps gRPC's callback threads alive. It holds a channel that connects nowhere, which gRPC creates
// when there are no credentials. One call on it makes gRPC count it as a user of callbacks.
class CallbackThreads {
 public:
  CallbackThreads() : stub_(grpc::CreateChannel("", nullptr)) {
    context_.set_deadline(GrpcDeadlineIn(absl::ZeroDuration()));
    stub_.async()->Range(&context_, &request_, &response_,
                         [this](const grpc::Status&) { done_.Notify(); });
  }
  // REQUIRES: the caller is not one of the callback threads.
  ~CallbackThreads() { done_.WaitForNotification(); }

 private:
  etcdserverpb::KV::Stub stub_;
  grpc::ClientContext context_;
  etcdserverpb::RangeRequest request_;
  etcdserverpb::RangeResponse response_;
  absl::Notification done_;
};

const uint64_t loaded_in = ProcessGeneration();

// The state of this library's use of gRPC in one process. A forked child reads only `process` and
// `alive` of its parent's object, because the lock may be held by a thread that does not exist in
// the child.
class GrpcProcessState {
 public:
  const uint64_t process = ProcessGeneration();
  std::atomic<bool> alive = false;

  // Call this before opening a client. Returns false if gRPC's inherited descriptors cannot be
  // replaced.
  bool Prepare() {
    const std::lock_guard lock(mutex_);
    is_prepared_ =
        is_prepared_ || process == loaded_in || IsGrpcRunning() || ReplaceInheritedGrpcPoller();
    return is_prepared_;
  }

  void EnterClient() {
    const std::lock_guard lock(mutex_);
    if (clients_++ > 0) return;
    alive = true;
    shared_ = IsGrpcRunning();
    maybe_own_ = Steady::now() < fork_waits_until.exchange(kNoWait);
    const SignalsBlocked blocked;
    FinishAbseilSetup();
    if (!shared_) KeepGrpcLogFromBlocking();
    grpc_init();
  }

  void LeaveClient() {
    std::unique_lock lock(mutex_);
    const auto ended = [this] { return channels_ == 0 || clients_ > 1; };
    if (!calls_end_.wait_for(lock, kFinalCallsWaitMax, ended)) {
      const auto calls = std::exchange(calls_, {});
      lock.unlock();
      for (const auto& weak : calls) {
        const SignalsBlocked blocked;
        if (const auto call = weak.lock()) call->TryCancel();
      }
      lock.lock();
      calls_end_.wait_for(lock, kCallsEndMax, ended);
    }
    if (--clients_ > 0) return;
    has_run = true;
    ShutDown();
    if (threads_ == nullptr) {
      const Steady::time_point now = Steady::now();
      const bool fork_waits = shared_ ? maybe_own_ : !AwaitShutdown(now + kCloseWaitMax);
      if (fork_waits) fork_waits_until = now + kForkWaitMax;
    }
    alive = threads_ != nullptr;
  }

  void EnterChannel() {
    const std::lock_guard lock(mutex_);
    alive = true;
    ++channels_;
    if (threads_ == nullptr) threads_ = std::make_unique<CallbackThreads>();
  }

  void LeaveChannel() {
    const std::lock_guard lock(mutex_);
    if (--channels_ == 0) calls_end_.notify_all();
  }

  void EnterCall(std::weak_ptr<grpc::ClientContext> call) {
    const std::lock_guard lock(mutex_);
    if (calls_.size() >= prune_at_size_) {
      std::erase_if(calls_, [](const auto& old) { return old.expired(); });
      prune_at_size_ = 2 * calls_.size() + 1;
    }
    calls_.push_back(std::move(call));
  }

 private:
  void ShutDown() {
    const SignalsBlocked blocked;
    FinishClosingChannels(absl::FromChrono(kCallsEndMax));
    if (channels_ == 0) threads_ = nullptr;
    grpc_shutdown();
  }

  std::mutex mutex_;
  std::condition_variable calls_end_;
  int clients_ = 0;
  bool is_prepared_ = false;
  bool shared_ = false;     // Other code was using gRPC before the first client opened.
  bool maybe_own_ = false;  // gRPC may only have been shutting down after an earlier client.
  int channels_ = 0;        // Counts the channels whose calls complete through callbacks.
  // At most twice as many entries as there are calls in flight.
  std::vector<std::weak_ptr<grpc::ClientContext>> calls_;
  size_t prune_at_size_ = 1;
  std::unique_ptr<CallbackThreads> threads_;
};

// Returns the state of this process, or null if it was forked while gRPC was running. The object is
// never freed, because threads may outlive main().
GrpcProcessState* CurrentGrpcState() {
  static std::atomic<GrpcProcessState*> newest = nullptr;
  GrpcProcessState* grpc_state = newest.load();
  while (grpc_state == nullptr || grpc_state->process != ProcessGeneration()) {
    if (grpc_state != nullptr && grpc_state->alive) return nullptr;
    auto own = std::make_unique<GrpcProcessState>();
    if (newest.compare_exchange_strong(grpc_state, own.get())) grpc_state = own.release();
  }
  return grpc_state;
}

[[maybe_unused]] const int delays_forks = pthread_atfork(BeforeFork, nullptr, [] {
  is_inherited_running = is_inherited_running || outlived_wait;
  fork_waits_until = kNoWait;
  has_run = false;
});

// Debian's Abseil takes a process-wide lock for deadlock detection whenever any mutex is used. If a
// thread holds that lock during a fork, the child would wait for it forever.
[[maybe_unused]] const int disables_deadlock_detection = pthread_atfork(
    nullptr, nullptr, [] { absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore); });

// Returns true if other code, such as the service's own server, was using gRPC when this process
// was forked. gRPC then reports that it is initialized, but none of its threads exists.
bool InheritedFromOthers() {
  if (loaded_in == ProcessGeneration() || !IsGrpcRunning()) return false;
  if (is_inherited_running) return true;
  std::error_code error;
  int threads = 0;
  for (std::filesystem::directory_iterator thread("/proc/self/task", error), end;
       !error && thread != end; thread.increment(error)) {
    ++threads;
  }
  return threads == 1;
}

}  // namespace

absl::Status GrpcUse::Check() {
  GrpcProcessState* const grpc_state = CurrentGrpcState();
  if (grpc_state != nullptr && (grpc_state->alive || !InheritedFromOthers())) {
    if (grpc_state->Prepare()) return absl::OkStatus();
    return absl::FailedPreconditionError(
        "this process has closed descriptors that gRPC has kept from before a fork, and has used "
        "their numbers again: a daemon must open its first client after it has detached");
  }
  return absl::FailedPreconditionError(base::ToAbsl(
      fmt::format("this process was forked while its parent had {}, and gRPC cannot be used in the "
                  "child of such a fork. {}",
                  grpc_state == nullptr ? "a Holdfast client open" : "gRPC in use", kForkAdvice)));
}

void GrpcUse::AnnounceFork() {
  Steady::time_point deadline = fork_waits_until;
  if (deadline != kNoWait)
    fork_waits_until.compare_exchange_strong(deadline, Steady::now() + kAnnouncedForkWaitMax);
}

GrpcUse::GrpcUse() {
  GrpcProcessState* const grpc_state = CurrentGrpcState();
  CHECK(grpc_state != nullptr);
  grpc_state->EnterClient();
}

GrpcUse::~GrpcUse() { CurrentGrpcState()->LeaveClient(); }

std::shared_ptr<grpc::Channel> WithCallbackThreads(std::shared_ptr<grpc::Channel> channel) {
  GrpcProcessState* const grpc_state = CurrentGrpcState();
  CHECK(grpc_state != nullptr);
  grpc_state->EnterChannel();
  grpc::Channel* const same = channel.get();
  return {same, [grpc_state, channel = std::move(channel)](grpc::Channel*) mutable {
            channel = nullptr;
            grpc_state->LeaveChannel();
          }};
}

void CancelAtShutdown(const std::shared_ptr<grpc::ClientContext>& call) {
  GrpcProcessState* const grpc_state = CurrentGrpcState();
  CHECK(grpc_state != nullptr);
  grpc_state->EnterCall(call);
}

}  // namespace holdfast::internal
