#include "agent/agent.h"

#include <malloc.h>
#include <sys/resource.h>

#include <algorithm>
#include <climits>
#include <mutex>
#include <utility>

#include <fmt/format.h>

#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

// File descriptors that callers cannot use up. They are reserved for connections to members, the
// disk cache, check programs and a graceful reload.
constexpr int kOwnDescriptors = 192;
// Shorter than the reload's timeout, so that the old process still learns the reason of a failure.
constexpr absl::Duration kCatchUpTimeMax = absl::Seconds(20);
constexpr absl::Duration kLookAgainAfter = absl::Milliseconds(5);
// How long a connection that was accepted just before a shutdown gets to reveal its protocol, and
// then to have its first request read.
constexpr absl::Duration kGreetingTimeMax = absl::Seconds(1);
constexpr absl::Duration kFirstRequestTime = absl::Milliseconds(100);
constexpr absl::Duration kCallsTimeMax = absl::Seconds(10);
constexpr absl::Duration kTrimEvery = absl::Seconds(2);

int DescriptorsForCallers() {
  rlimit limit{};
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  if (setrlimit(RLIMIT_NOFILE, &limit) != 0) getrlimit(RLIMIT_NOFILE, &limit);
  const int all = static_cast<int>(std::min<rlim_t>(limit.rlim_cur, INT_MAX));
  return std::max(all - kOwnDescriptors, all / 2);
}

// Periodically returns free memory to the kernel. Otherwise glibc keeps what a full sync or a large
// response has used, which is twice the size of a mirror.
void GiveMemoryBack(internal::Scheduler* timers) {
  malloc_trim(0);
  timers->After(kTrimEvery, [timers] { GiveMemoryBack(timers); });
}

// Returns true if `mirror` has every change that the old process served (Agent H2). Data from a
// different store cannot be compared, so it does not count as behind.
bool Shows(const Copy& copy, const v1::AgentEstate::Ring& old) {
  if (old.changed_at() == 0) return true;
  const Position now = copy.position();
  return now.revision != 0 && (now.origin != Origin{{old.cluster_id(), old.incarnation()}} ||
                               now.revision >= old.changed_at());
}

}  // namespace

Agent::Agent(base::Runtime* runtime, Config config, Directory directory,
             std::vector<server::ListenSockets> sockets)
    : runtime_(runtime),
      config_(std::move(config)),
      directory_(std::move(directory)),
      sockets_(std::move(sockets)),
      engine_(config_.client),
      members_(runtime, &engine_.dispatcher(), !config_.client.tls.cert_file.empty()),
      copies_(runtime, config_, &engine_, &timers_, [this] { return Callers(); }) {}

absl::Status Agent::Serve(const Predecessor& predecessor) {
  const int fds_end = DescriptorsForCallers();
  for (const ListenerConfig& config : config_.listeners) {
    auto listener = Listener::Make({parts_, config, [this] { return Callers(); }, fds_end});
    if (!listener.ok()) return listener.status();
    listeners_.push_back(*std::move(listener));
  }
  has_listeners_ = true;
  if (!predecessor.exists()) {
    InheritRings(directory_.TakeRings());
    readers_.LoadFromDisk();
  } else if (absl::Status status = Succeed(predecessor); !status.ok()) {
    return status;
  }
  std::ranges::any_of(config_.listeners, &ListenerConfig::by_token) ? readers_.Start()
                                                                    : readers_.Disable();
  time_.Start(/*asks=*/std::ranges::any_of(config_.terms, &PrefixTerms::workers_kv));
  for (size_t i = 0; i < listeners_.size(); ++i) {
    listening_.insert(listening_.end(), sockets_[i].fds().begin(), sockets_[i].fds().end());
    if (absl::Status status = listeners_[i]->Accept(std::move(sockets_[i])); !status.ok())
      return status;
  }
  directory_.SignLock();
  copies_.KeepFiles(true);
  GiveMemoryBack(&timers_);
  return absl::OkStatus();
}

absl::Status Agent::Succeed(const Predecessor& predecessor) {
  const base::ClockSample asked = runtime_->Sample();
  const absl::StatusOr<v1::AgentEstate> estate = predecessor.AskForEstate();
  if (!estate.ok()) {
    return absl::InternalError(
        fmt::format("cannot read the handoff state from the previous agent: {}",
                    base::Message(estate.status())));
  }
  if (absl::Status status = AwaitCopies(*estate); !status.ok()) return status;
  InheritRings(*estate);
  readers_.Inherit(*estate, asked);
  return absl::OkStatus();
}

absl::Status Agent::AwaitCopies(const v1::AgentEstate& estate) {
  const absl::Duration give_up = runtime_->Now() + kCatchUpTimeMax;
  for (const v1::AgentEstate::Ring& ring : estate.rings()) {
    const Copy* const copy = CopyOf(ring);
    while (copy != nullptr && !Shows(*copy, ring)) {
      const MirrorStatus status = copy->mirror().status();
      if (status.refused_revision == 0 && runtime_->Now() < give_up) {
        runtime_->Sleep(kLookAgainAfter);
        continue;
      }
      return absl::FailedPreconditionError(fmt::format(
          "the new agent could not serve the current data of {}: {}", base::Legible(copy->prefix()),
          status.refused_revision != 0
              ? base::Message(status.refused_why)
              : "it is available neither from the disk cache nor from the store"));
    }
  }
  // Catch up with the cluster, because the old process has continued to follow it meanwhile, unless
  // the cluster is unreachable.
  std::mutex mutex;
  base::SteadyCondVar answered;
  size_t waiting = copies_.all().size();
  for (const auto& copy : copies_.all()) {
    copy->catch_up().AwaitCurrent(CatchUp::kQuestionTimeMax, [&](CatchUp::Verdict) {
      const std::lock_guard lock(mutex);
      if (--waiting == 0) answered.Signal();
    });
  }
  std::unique_lock lock(mutex);
  answered.Wait(&lock, [&waiting] { return waiting == 0; });
  return absl::OkStatus();
}

Copy* Agent::CopyOf(const v1::AgentEstate::Ring& ring) const {
  Copy* const copy = copies_.Holding(KeySpan::OfPrefix(ring.prefix()));
  return copy != nullptr && copy->prefix() == ring.prefix() ? copy : nullptr;
}

void Agent::InheritRings(const v1::AgentEstate& estate) {
  for (const v1::AgentEstate::Ring& ring : estate.rings()) {
    if (const Copy* const copy = CopyOf(ring)) copies_.hub().Inherit(copy->topic(), ring);
  }
}

v1::AgentEstate Agent::Rings(bool for_disk) {
  v1::AgentEstate estate;
  for (const auto& copy : copies_.all()) {
    if (for_disk && !copy->on_disk()) continue;
    v1::AgentEstate::Ring* const ring = estate.add_rings();
    ring->set_prefix(copy->prefix());
    copies_.hub().Bequeath(copy->topic(), ring);
  }
  return estate;
}

uint32_t Agent::Callers() const {
  uint32_t callers = 0;
  if (!has_listeners_) return callers;
  for (const auto& listener : listeners_) callers += listener->callers();
  return callers;
}

absl::StatusOr<pid_t> Agent::HandOver(Succession succession) {
  if (engine_.mirrors() != nullptr) engine_.mirrors()->WriteCopies();
  copies_.KeepFiles(false);  // Two agents must not write the files at once.
  succession.descriptors = listening_;
  if (directory_.lock().valid()) succession.descriptors.push_back(directory_.lock().get());
  absl::StatusOr<pid_t> successor = StartSuccessor(runtime_, succession, [this] {
    v1::AgentEstate estate = Rings(/*for_disk=*/false);
    readers_.Bequeath(&estate);
    return estate;
  });
  successor.ok() ? readers_.Close(/*for_successor=*/true) : copies_.KeepFiles(true);
  successor.ok() ? directory_.LetGo() : directory_.SignLock();
  return successor;
}

void Agent::Stop() {
  // End the trials of staged rollouts while the watches are still open, so that no client keeps an
  // uncommitted value.
  if (engine_.mirrors() != nullptr) engine_.mirrors()->LeaveRollouts();
  for (const auto& listener : listeners_) listener->StopAccepting();
  const absl::Duration give_up = runtime_->Now() + kGreetingTimeMax;
  do {
    runtime_->Sleep(kLookAgainAfter);
  } while (runtime_->Now() < give_up && std::ranges::any_of(listeners_, &Listener::HasUndecided));
  runtime_->Sleep(kFirstRequestTime);
  for (const auto& listener : listeners_) listener->Drain();
  endless_.EndAll();
  for (const auto& listener : listeners_) listener->DrainHttp1();
  const absl::Duration deadline = runtime_->Now() + kCallsTimeMax;
  for (const auto& listener : listeners_) listener->AwaitCalls(deadline);
  copies_.KeepFiles(false);
  time_.Stop();
  readers_.Close(/*for_successor=*/false);
  engine_.sessions().Close();
  if (engine_.mirrors() == nullptr) return;
  engine_.mirrors()->Close();
  directory_.LeaveRings(Rings(/*for_disk=*/true));
}

}  // namespace holdfast::agent
