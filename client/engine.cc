#include "client/engine.h"

#include <utility>

#include "base/rng.h"
#include "client/common/fixed_endpoints.h"
#include "client/disk/machine_clock.h"
#include "client/mirror/mirror_log.h"
#include "client/process/fork_support.h"
#include "client/process/process.h"
#include "holdfast/client.h"

namespace holdfast::internal {

absl::Status Engine::OpenMirrors(const ClientOptions& options, MirrorHosting hosting) {
  if (options.prefixes.empty()) {
    dispatcher_.FollowMembers(/*has_mirrors=*/false);
    return absl::OkStatus();
  }
  scheduler_ = std::make_shared<ThreadScheduler>();
  auto log = [logs = std::map<const MirrorImpl*, MirrorLog>(), scheduler = scheduler_,
              has_observer = options.observer != nullptr](const MirrorImpl& mirror,
                                                          std::string_view link_problem) mutable {
    logs[&mirror].Update(mirror, has_observer, link_problem, scheduler->Now());
  };
  mirrors_ = std::make_shared<MirrorSet>(
      MirrorSet::Options{
          .endpoints = dispatcher_.endpoints().configured(),
          .prefixes = options.prefixes,
          .disk_dir = options.disk_dir.empty() ? DefaultCacheDir() : options.disk_dir,
          .handle_termination = options.handle_termination,
          .name = options.name.empty() ? ProgramName() : options.name,
          .observer = options.observer,
          .clock = dispatcher_.clock(),
          .max_clock_slow = options.max_clock_slow,
          .seed = options.seed.value_or(base::RandomSeed()),
          .timing = hosting.is_site_agent ? MirrorTiming::OfSiteAgent() : MirrorTiming(),
          .surroundings = SurroundingsOf(dispatcher_.clock()),
          .logins = dispatcher_.logins(),
          .monitor = &dispatcher_.monitor(),
          .first_endpoint =
              [this](absl::AnyInvocable<void(size_t) &&> then) {
                dispatcher_.FollowMembers(/*has_mirrors=*/true);
                dispatcher_.monitor().AfterFirstChoice([this, then = std::move(then)]() mutable {
                  std::move(then)(dispatcher_.router().InUse());
                });
              },
          .hosting = std::move(hosting),
          .labels = options.labels,
          .stores = &dispatcher_.stores(),
          .log = std::move(log),
          .endpoint_list = &dispatcher_.endpoints(),
          .site_monitor = dispatcher_.site_monitor()},
      scheduler_, MakeGrpcUplinks(scheduler_));
  return mirrors_->Open();
}

void Engine::Disconnect() {
  if (!grpc_.has_value()) return;
  if (mirrors_ != nullptr) mirrors_->SuspendConnection();
  session_exit_.Suspend();
  sessions_.CancelTimer();
  dispatcher_.Disconnect();
  grpc_.reset();
  GrpcUse::AnnounceFork();
}

void Engine::Reconnect() {
  if (grpc_.has_value()) return;
  grpc_.emplace();
  dispatcher_.Reconnect();
  session_exit_.Resume();
  if (mirrors_ != nullptr)
    mirrors_->ResumeConnection(&dispatcher_.monitor(), dispatcher_.site_monitor());
}

void Engine::Close() {
  Reconnect();  // The cluster has to learn that this is an orderly exit.
  sessions_.Close();
  session_exit_.Suspend();
  if (mirrors_ != nullptr) mirrors_->Close();
  if (scheduler_ != nullptr) scheduler_->Stop();
  dispatcher_.Close();
}

absl::StatusOr<std::unique_ptr<Client>> OpenWithFixedEndpoints(ClientOptions options) {
  Dispatcher::has_fixed_endpoints = true;
  auto client = Client::Open(std::move(options));
  Dispatcher::has_fixed_endpoints = false;
  return client;
}

void SetConnected(Client& client, bool is_connected) {
  is_connected ? EngineOf(client).Reconnect() : EngineOf(client).Disconnect();
}

void SetPaused(Client& client, bool is_paused) {
  if (MirrorSet* const mirrors = EngineOf(client).mirrors())
    is_paused ? mirrors->PauseThreads() : mirrors->ResumeThreads();
}

void CancelCalls(Client& client) { EngineOf(client).dispatcher().CancelCalls(); }

void CloseWriteSessions(Client& client) { EngineOf(client).session_exit().CloseSessions(); }

void InheritCredentialsFrom(Client* parent) {
  Dispatcher::parent = parent != nullptr ? &EngineOf(*parent).dispatcher() : nullptr;
}

}  // namespace holdfast::internal
