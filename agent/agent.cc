#include "agent/agent.h"

#include <malloc.h>
#include <sys/resource.h>

#include <algorithm>
#include <climits>
#include <fstream>
#include <mutex>
#include <utility>

#include <fmt/format.h>

#include "base/memory_limit.h"
#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/disk/override_file.h"

namespace holdfast::agent {
namespace {

// File descriptors that callers cannot use up. They are reserved for connections to members, the
// disk cache, check programs and a graceful reload.
constexpr int kReservedDescriptors = 192;
// Shorter than the reload's timeout, so that the old process still learns the reason of a failure.
constexpr absl::Duration kCatchUpTimeMax = absl::Seconds(20);
constexpr absl::Duration kAgentPollInterval = absl::Milliseconds(5);
// How long a connection that was accepted just before a shutdown gets to reveal its protocol, and
// then to have its first request read.
constexpr absl::Duration kHandshakeTimeMax = absl::Seconds(1);
constexpr absl::Duration kFirstRequestTime = absl::Milliseconds(100);
constexpr absl::Duration kCallsTimeMax = absl::Seconds(10);
constexpr absl::Duration kTrimEvery = absl::Seconds(2);

int DescriptorsForCallers() {
  rlimit limit{};
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  if (setrlimit(RLIMIT_NOFILE, &limit) != 0) getrlimit(RLIMIT_NOFILE, &limit);
  const int all = static_cast<int>(std::min<rlim_t>(limit.rlim_cur, INT_MAX));
  return std::max(all - kReservedDescriptors, all / 2);
}

// Periodically returns free memory to the kernel. Otherwise glibc keeps what a full sync or a large
// response has used, which is twice the size of a mirror.
void TrimMemoryPeriodically(internal::Scheduler* timers) {
  malloc_trim(0);
  timers->After(kTrimEvery, [timers] { TrimMemoryPeriodically(timers); });
}

// Returns true if `mirror` has every change that the old process served (Agent H2). Data from a
// different store cannot be compared, so it does not count as behind. The prefixes may differ.
bool HasCaughtUpWith(const AgentMirror& mirror, const v1::AgentEstate::Ring& old) {
  if (old.changed_at() == 0) return true;
  const Position now = mirror.position();
  return now.revision != 0 && (now.origin != Origin{{old.cluster_id(), old.incarnation()}} ||
                               now.revision >= old.changed_at());
}

absl::Status CannotServe(std::string_view prefix, const MirrorStatus& status) {
  const absl::Status& cause = status.refused_revision != 0 ? status.refused_why : status.denied;
  return absl::FailedPreconditionError(fmt::format(
      "the new agent could not serve the current data of {}: {}", base::EscapeForMessage(prefix),
      cause.ok() ? "it is available neither from the disk cache nor from the store"
                 : base::Message(cause)));
}

absl::Status CannotFollow(std::string_view prefix, const MirrorStatus& status) {
  return absl::FailedPreconditionError(
      fmt::format("the new agent gets no updates of {}, although the old one does: {}",
                  base::EscapeForMessage(prefix),
                  status.denied.ok() ? "check its endpoints and certificates, and see its log"
                                     : base::Message(status.denied)));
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
      mirrors_(runtime, config_, &engine_, &members_, &timers_,
               [this] { return CountConnections(); }) {}

std::unique_ptr<SiteReaders> Agent::MakeSiteReaders() {
  if (!config_.is_site_agent) return nullptr;
  return std::make_unique<SiteReaders>(SiteReaders::Options{runtime_, &engine_, &members_,
                                                            &mirrors_, config_.client.disk_dir,
                                                            [this] { return CountConnections(); }});
}

absl::Status Agent::Serve(const Predecessor& predecessor) {
  const int fds_end = DescriptorsForCallers();
  for (const ListenerConfig& config : config_.listeners) {
    auto listener =
        Listener::Make({context_, config, [this] { return CountConnections(); }, fds_end});
    if (!listener.ok()) return listener.status();
    listeners_.push_back(*std::move(listener));
  }
  has_listeners_ = true;
  if (!predecessor.exists()) {
    RestoreEventBuffers(directory_.TakeEventBuffers());
    authorizer_.LoadFromDisk();
    if (engine_.mirrors() != nullptr) engine_.mirrors()->AwaitCluster();
    StartWatches(nullptr);
  } else if (absl::Status status = TakeOverFrom(predecessor); !status.ok()) {
    return status;
  }
  std::ranges::any_of(config_.listeners, &ListenerConfig::by_token) ? authorizer_.Start()
                                                                    : authorizer_.Disable();
  time_.Start(/*polls=*/std::ranges::any_of(config_.prefix_configs, &PrefixConfig::workers_kv));
  for (size_t i = 0; i < listeners_.size(); ++i) {
    if (config_.listeners[i].is_site) site_readers_->Start(listeners_[i]->tls());
    listening_.insert(listening_.end(), sockets_[i].fds().begin(), sockets_[i].fds().end());
    if (absl::Status status = listeners_[i]->Accept(std::move(sockets_[i])); !status.ok())
      return status;
  }
  directory_.WritePid();
  mirrors_.EnableFileUpdates(true);
  TrimMemoryPeriodically(&timers_);
  return absl::OkStatus();
}

absl::Status Agent::TakeOverFrom(const Predecessor& predecessor) {
  const absl::StatusOr<v1::AgentEstate> state = predecessor.RequestHandoffState();
  if (!state.ok()) {
    return absl::InternalError(
        fmt::format("cannot read the handoff state from the previous agent: {}",
                    base::Message(state.status())));
  }
  if (absl::Status status = CheckKeepsOverrides(*state); !status.ok()) return status;
  if (absl::Status status = AwaitMirrors(*state); !status.ok()) return status;
  RestoreEventBuffers(*state);
  StartWatches(&*state);
  authorizer_.Restore(*state);
  return AwaitFirstFiles();
}

// Watches that have followed an override would keep its values, because no member knows of them.
absl::Status Agent::CheckKeepsOverrides(const v1::AgentEstate& state) const {
  for (const v1::AgentEstate::Ring& buffer : state.rings()) {
    if (buffer.served().empty() || MirrorFor(buffer) != nullptr) continue;
    const absl::StatusOr<internal::Override> file = internal::ReadOverride(
        internal::OverridePath(config_.client.disk_dir, buffer.prefix()), buffer.prefix());
    if (!file.ok() || !file->present) continue;
    return absl::FailedPreconditionError(
        fmt::format("{} would no longer be mirrored, but has an override: clear that first",
                    base::EscapeForMessage(buffer.prefix())));
  }
  return absl::OkStatus();
}

// Fails a reload whose new directories cannot be written, because a start would not become ready.
// The old process limits this wait (Agent H4).
absl::Status Agent::AwaitFirstFiles() {
  for (const auto& mirror : mirrors_.all()) {
    FileKeeper* const files = mirror->files();
    if (files == nullptr || files->has_version()) continue;
    files->Resume();
    while (!files->has_version() && files->IsUpdating()) runtime_->Sleep(kAgentPollInterval);
    if (const std::string problem = files->problem(); !problem.empty() && !files->has_version())
      return absl::FailedPreconditionError(problem);
  }
  return absl::OkStatus();
}

absl::Status Agent::AwaitMirrors(const v1::AgentEstate& state) {
  const absl::Duration wait_until = runtime_->Now() + kCatchUpTimeMax;
  for (const v1::AgentEstate::Ring& buffer : state.rings()) {
    for (const auto& mirror : mirrors_.all()) {
      // A prefix that has become wider or narrower has keys that the old process serves.
      if (!mirror->prefix().starts_with(buffer.prefix()) &&
          !buffer.prefix().starts_with(mirror->prefix()))
        continue;
      if (absl::Status status = AwaitMirror(*mirror, buffer, wait_until); !status.ok())
        return status;
    }
  }
  if (absl::Status status = AwaitAddedMirrors(state, wait_until); !status.ok()) return status;
  CatchUpWithCluster();  // The old process has continued to follow it meanwhile.
  return absl::OkStatus();
}

absl::Status Agent::AwaitMirror(const AgentMirror& mirror, const v1::AgentEstate::Ring& old,
                                absl::Duration wait_until) {
  while (!HasCaughtUpWith(mirror, old)) {
    const MirrorStatus status = mirror.impl().status();
    if (status.refused_revision != 0 || runtime_->Now() >= wait_until)
      return CannotServe(mirror.prefix(), status);
    runtime_->Sleep(kAgentPollInterval);
  }
  // With wrong endpoints or credentials, the disk cache would be served, and no revocation arrive.
  while (old.is_following()) {
    const MirrorStatus status = mirror.impl().status();
    if (status.link == Link::kLive || status.refused_revision != 0) break;
    if (runtime_->Now() >= wait_until) return CannotFollow(mirror.prefix(), status);
    runtime_->Sleep(kAgentPollInterval);
  }
  return absl::OkStatus();
}

// A mirror without data would fail /readyz, and take the other prefixes out of service with it.
absl::Status Agent::AwaitAddedMirrors(const v1::AgentEstate& state, absl::Duration wait_until) {
  for (const auto& mirror : mirrors_.all()) {
    const auto is_its = [&](const auto& buffer) { return buffer.prefix() == mirror->prefix(); };
    if (std::ranges::any_of(state.rings(), is_its)) continue;
    while (!mirror->impl().has_data()) {
      const MirrorStatus status = mirror->impl().status();
      if (status.refused_revision != 0 || runtime_->Now() >= wait_until)
        return CannotServe(mirror->prefix(), status);
      runtime_->Sleep(kAgentPollInterval);
    }
  }
  return absl::OkStatus();
}

std::set<const AgentMirror*> Agent::CatchUpWithCluster() {
  std::set<const AgentMirror*> current;
  std::mutex mutex;
  base::SteadyCondVar all_done;
  size_t waiting = mirrors_.all().size();
  for (const auto& mirror : mirrors_.all()) {
    mirror->catch_up().AwaitCurrent(CatchUp::kQueryTimeMax,
                                    [&, one = mirror.get()](CatchUp::Verdict verdict) {
                                      const std::lock_guard lock(mutex);
                                      if (verdict == CatchUp::Verdict::kCurrent)
                                        current.insert(one);
                                      if (--waiting == 0) all_done.Signal();
                                    });
  }
  std::unique_lock lock(mutex);
  all_done.Wait(&lock, [&waiting] { return waiting == 0; });
  return current;
}

AgentMirror* Agent::MirrorFor(const v1::AgentEstate::Ring& buffer) const {
  AgentMirror* const mirror = mirrors_.Containing(KeySpan::OfPrefix(buffer.prefix()));
  return mirror != nullptr && mirror->prefix() == buffer.prefix() ? mirror : nullptr;
}

void Agent::RestoreEventBuffers(const v1::AgentEstate& state) {
  for (const v1::AgentEstate::Ring& buffer : state.rings()) {
    if (const AgentMirror* const mirror = MirrorFor(buffer))
      mirrors_.hub().Restore(mirror->topic(), buffer);
  }
}

void Agent::StartWatches(const v1::AgentEstate* handoff) {
  if (config_.is_site_agent) return;  // All its watches get the cluster's events.
  for (const auto& mirror : mirrors_.all()) {
    if (handoff == nullptr) {
      mirror->FollowReads(std::nullopt);
    } else {
      const auto& buffers = handoff->rings();
      const auto own = std::ranges::find_if(
          buffers, [&](const auto& buffer) { return buffer.prefix() == mirror->prefix(); });
      mirror->FollowReads(own != buffers.end() ? own->served() : "");
    }
  }
}

v1::AgentEstate Agent::ExportEventBuffers(bool for_disk) {
  v1::AgentEstate state;
  for (const auto& mirror : mirrors_.all()) {
    if (for_disk && !mirror->on_disk()) continue;
    v1::AgentEstate::Ring* const buffer = state.add_rings();
    buffer->set_prefix(mirror->prefix());
    mirrors_.hub().SaveForReload(mirror->topic(), buffer);
  }
  return state;
}

uint32_t Agent::CountConnections() const {
  uint32_t callers = 0;
  if (!has_listeners_) return callers;
  for (const auto& listener : listeners_) callers += listener->callers();
  return callers;
}

// The new process grows as large as this one, and holds its data twice if a full sync replaces its
// cached data. Each process also holds the recent events twice more, as a message and as its bytes.
absl::Status Agent::CheckReloadFits() {
  const std::optional<size_t> limit = base::CgroupHardMemory();
  if (!limit.has_value()) return absl::OkStatus();
  size_t needed = 4 * ExportEventBuffers(/*for_disk=*/false).ByteSizeLong();
  for (const auto& mirror : mirrors_.all()) needed += mirror->impl().status().bytes;
  malloc_trim(0);
  size_t mapped = 0;
  size_t resident = 0;
  size_t of_files = 0;
  std::ifstream("/proc/self/statm") >> mapped >> resident >> of_files;
  needed += 2 * (resident - of_files) * getpagesize();
  if (needed <= *limit) return absl::OkStatus();
  constexpr size_t kMebibyte = size_t{1} << 20;
  return absl::ResourceExhaustedError(
      fmt::format("it needs about {} MiB, and the memory limit is {} MiB: raise the limit, or "
                  "restart the agent instead",
                  needed / kMebibyte, *limit / kMebibyte));
}

absl::StatusOr<pid_t> Agent::GracefulReload(SuccessorOptions options) {
  if (absl::Status status = CheckReloadFits(); !status.ok()) return status;
  // The new process cannot reach the served revision by itself behind a rejected update.
  if (engine_.mirrors() != nullptr) engine_.mirrors()->WriteCopies(/*at_served_revision=*/true);
  mirrors_.EnableFileUpdates(false);  // Two agents must not write the files at once.
  options.descriptors = listening_;
  if (directory_.lock().valid()) options.descriptors.push_back(directory_.lock().get());
  absl::StatusOr<pid_t> successor = StartSuccessor(runtime_, options, [this] {
    // A mirror may still count as live just after an outage has begun, so ask the cluster.
    const std::set<const AgentMirror*> current = CatchUpWithCluster();
    v1::AgentEstate state = ExportEventBuffers(/*for_disk=*/false);
    for (v1::AgentEstate::Ring& buffer : *state.mutable_rings()) {
      const AgentMirror* const mirror = MirrorFor(buffer);
      buffer.set_served(mirrors_.hub().HandOver(mirror->topic()));
      buffer.set_is_following(current.contains(mirror) &&
                              mirror->impl().status().link == Link::kLive);
    }
    authorizer_.SaveForReload(&state);
    return state;
  });
  for (const auto& mirror : mirrors_.all()) {
    if (!successor.ok()) mirrors_.hub().TakeBack(mirror->topic());
  }
  has_successor_ = successor.ok();
  if (has_successor_ && site_readers_ != nullptr) site_readers_->StopSaving();
  successor.ok() ? authorizer_.Close(/*for_successor=*/true) : mirrors_.EnableFileUpdates(true);
  successor.ok() ? directory_.CloseLock() : directory_.WritePid();
  return successor;
}

void Agent::Stop() {
  // End the trials of staged rollouts while the watches are still open, so that no client keeps an
  // uncommitted value.
  if (engine_.mirrors() != nullptr) engine_.mirrors()->LeaveRollouts();
  for (const auto& listener : listeners_) listener->StopAccepting();
  const absl::Duration wait_until = runtime_->Now() + kHandshakeTimeMax;
  do {
    runtime_->Sleep(kAgentPollInterval);
  } while (runtime_->Now() < wait_until &&
           std::ranges::any_of(listeners_, &Listener::HasPendingHandshakes));
  runtime_->Sleep(kFirstRequestTime);
  for (const auto& listener : listeners_) listener->Drain();
  // Without a successor, the first clients would wait for the last. npm's etcd3 gives up after 1 s.
  endless_streams_.EndAll(/*at_once=*/!has_successor_);
  for (const auto& listener : listeners_) listener->DrainHttp1();
  const absl::Duration deadline = runtime_->Now() + kCallsTimeMax;
  for (const auto& listener : listeners_) listener->AwaitCalls(deadline);
  mirrors_.EnableFileUpdates(false);
  time_.Stop();
  authorizer_.Close(/*for_successor=*/false);
  engine_.sessions().Close();
  if (engine_.mirrors() == nullptr) return;
  engine_.mirrors()->Close();
  directory_.SaveEventBuffers(ExportEventBuffers(/*for_disk=*/true));
}

}  // namespace holdfast::agent
