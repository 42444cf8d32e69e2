#include "client/call/dispatcher.h"

#include <algorithm>
#include <atomic>
#include <iterator>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "base/rng.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/exchange_wire.h"
#include "client/common/claim.h"
#include "client/config/host_address.h"
#include "client/config/tls_files.h"
#include "client/process/process.h"
#include "client/process/threads.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kSweepCallsEvery = absl::Milliseconds(25);

// Keeps the memory of the last call that ended for the next one. A Call is too large for the C
// library's per-thread cache, and each allocation of its size would first merge all free blocks.
template <class T>
struct CallAllocator {
  using value_type = T;
  static inline std::atomic<T*> spare = nullptr;

  CallAllocator() = default;
  template <class Other>
  explicit CallAllocator(const CallAllocator<Other>&) {}
  bool operator==(const CallAllocator&) const = default;

  T* allocate(size_t count) {
    CHECK(count == 1);
    T* const block = spare.exchange(nullptr, std::memory_order_acq_rel);
    return block != nullptr ? block : static_cast<T*>(::operator new(sizeof(T)));
  }
  void deallocate(T* block, size_t /*count*/) {
    ::operator delete(spare.exchange(block, std::memory_order_acq_rel));
  }
};

std::shared_ptr<const base::Clock> ClockOf(const ClientOptions& options) {
  return options.clock != nullptr ? options.clock : RealClockPtr();
}

uint64_t SeedOf(const ClientOptions& options) {
  return options.seed.has_value() ? *options.seed : base::RandomSeed();
}

// Every client starts at another endpoint, or a restart of a fleet would meet on the first.
std::vector<Endpoint> Shuffled(const std::vector<std::string>& texts,
                               const std::shared_ptr<TlsFiles>& tls, uint64_t seed) {
  base::Rng rng(seed);
  std::vector<Endpoint> endpoints;
  for (const std::string& text : texts) endpoints.push_back(*ParseEndpoint(text, tls));
  for (size_t i = endpoints.size(); i > 1; --i) {
    std::swap(endpoints[i - 1], endpoints[rng.Below(i)]);
  }
  return endpoints;
}

// Returns the TLS files that the endpoints of `dispatcher` use, or else those of the options.
std::shared_ptr<TlsFiles> TlsFilesOf(const Dispatcher* dispatcher, const ClientOptions& options) {
  if (dispatcher != nullptr) {
    for (const Endpoint& one : dispatcher->endpoints().configured()) {
      if (one.tls != nullptr) return one.tls;
    }
  }
  return std::make_shared<TlsFiles>(options.tls);
}

// A site agent feeds only mirrors, and knows its callers only by their certificates.
std::vector<std::string> SiteAgentsOf(const ClientOptions& options) {
  const auto is_mirrored = [](const PrefixOptions& one) {
    return one.policy.rule() != Policy::Rule::kNeverStale;
  };
  if (options.credentials.given() || std::ranges::none_of(options.prefixes, is_mirrored)) return {};
  return options.site_agents;
}

// A client that was given no directory and has no disk cache writes no files.
std::string AddressDirOf(const ClientOptions& options) {
  if (!options.disk_dir.empty()) return options.disk_dir;
  for (const PrefixOptions& one : options.prefixes) {
    if (one.policy.memory_only() || one.policy.rule() == Policy::Rule::kNeverStale) continue;
    return one.policy.disk_dir().value_or(DefaultCacheDir());
  }
  return "";
}

ClientOptions NetworkOptionsOf(const ClientOptions& options) {
  ClientOptions kept;
  kept.hedge = options.hedge;
  kept.seed = options.seed;
  kept.endpoint_choice = options.endpoint_choice;
  kept.batch_stream = options.batch_stream;
  kept.disk_dir = AddressDirOf(options);
  return kept;
}

std::string ProbeDump(const EndpointMonitor& monitor, const Endpoint& endpoint, size_t index) {
  std::string out;
  if (monitor.IsUnresponsive(index)) out += ", no response to probes";
  if (const auto round_trip = monitor.RoundTrip(index)) {
    out += fmt::format(", round trip {:.1f} ms", absl::ToDoubleMilliseconds(*round_trip));
  }
  if (endpoint.address == nullptr) return out;
  const HostAddress::State address = endpoint.address->state();
  if (address.is_remembered) out += ", DNS fails: using the remembered address " + address.target;
  return out;
}

std::string RoundTripMetrics(const EndpointMonitor& monitor,
                             const std::vector<Endpoint>& endpoints) {
  std::string out =
      "# HELP holdfast_client_endpoint_round_trip_seconds Round trip of the client's probes.\n"
      "# TYPE holdfast_client_endpoint_round_trip_seconds gauge\n";
  for (size_t i = 0; i < endpoints.size(); ++i) {
    if (const auto round_trip = monitor.RoundTrip(i)) {
      out +=
          fmt::format("holdfast_client_endpoint_round_trip_seconds{{endpoint=\"{}\"}} {:.6f}\n",
                      base::EscapeForLabel(endpoints[i].name), absl::ToDoubleSeconds(*round_trip));
    }
  }
  return out;
}

std::string Rounded(absl::Duration d) {
  return absl::FormatDuration(absl::Trunc(d, absl::Milliseconds(100)));
}

std::optional<absl::Duration> CertificateLeft(const TlsFiles::State& files) {
  if (files.material == nullptr || !files.material->identity.has_value()) return std::nullopt;
  return files.material->identity->TimeUntilExpiry();
}

std::string TlsDump(const TlsFiles::State& files) {
  std::string out = fmt::format(
      "TLS: {}", files.problem.ok() ? "the files are valid" : base::Message(files.problem));
  if (const auto left = CertificateLeft(files)) {
    out += *left > absl::ZeroDuration() ? "; the certificate expires in " + Rounded(*left)
                                        : "; the certificate has expired";
  }
  return out + "\n";
}

std::string TlsMetrics(const TlsFiles::State& files) {
  std::string out = fmt::format(
      "# HELP holdfast_client_tls_files_ok 1 if the TLS files on disk are valid.\n"
      "# TYPE holdfast_client_tls_files_ok gauge\n"
      "holdfast_client_tls_files_ok {}\n",
      files.problem.ok() ? 1 : 0);
  if (const auto left = CertificateLeft(files)) {
    out += fmt::format(
        "# HELP holdfast_client_tls_expiry_seconds Seconds until the client certificate expires.\n"
        "# TYPE holdfast_client_tls_expiry_seconds gauge\n"
        "holdfast_client_tls_expiry_seconds {}\n",
        absl::ToInt64Seconds(*left));
  }
  return out;
}

}  // namespace

Dispatcher::Network::Network(Dispatcher& owner, const std::vector<Endpoint>& endpoints,
                             const ClientOptions& options)
    : connections(endpoints, owner.clock_),
      router(endpoints.size(), owner.policy_, options.hedge, owner.clock_, SeedOf(options),
             VacanciesOf(endpoints)),
      follower(&owner, &loop, &owner.following_),
      monitor({.endpoints = endpoints,
               .configured = owner.endpoints_.configured().size(),
               .loop = &loop,
               .router = &router,
               .connections = &connections,
               .stores = &owner.stores_,
               .clock = owner.clock_,
               .seed = SeedOf(options),
               .prefer_nearest = options.endpoint_choice == EndpointChoice::kNearest,
               .address_dir = options.disk_dir,
               .on_connection_lost = [this] { follower.OnConnectionLost(); }}) {
  const size_t indexes =
      owner.endpoints_.configured().size() + (owner.follows_members_ ? kLearnedUrlsMax : 0);
  for (size_t i = 0; options.batch_stream && i < indexes; ++i)
    links.push_back(std::make_unique<ExchangeLink>(&loop));
  if (owner.site_agents_.empty()) return;
  site_monitor = std::make_unique<SiteMonitor>(
      &owner, EndpointMonitor::Options{
                  .endpoints = owner.site_agents_,
                  .loop = &loop,
                  .clock = owner.clock_,
                  .seed = SeedOf(options),
                  .prefer_nearest = options.endpoint_choice == EndpointChoice::kNearest,
                  .address_dir = options.disk_dir,
                  .on_connection_lost = nullptr});
}

std::unique_ptr<Dispatcher::Network> Dispatcher::MakeNetwork() {
  const SignalsBlocked blocked;
  return std::make_unique<Network>(*this, endpoints_.All(), network_options_);
}

Dispatcher::Dispatcher(const ClientOptions& options)
    : process_(ProcessGeneration()),
      policy_(options.retry),
      max_clock_slow_(options.max_clock_slow),
      clock_(ClockOf(options)),
      follows_members_(!has_fixed_endpoints),
      endpoints_(Shuffled(options.endpoints, TlsFilesOf(parent, options), SeedOf(options))),
      site_agents_(Shuffled(SiteAgentsOf(options), TlsFilesOf(this, options), SeedOf(options))),
      stores_(AddressDirOf(options), endpoints_.configured().size()),
      following_(&endpoints_, &stores_, follows_members_ ? AddressDirOf(options) : "",
                 SeedOf(options)),
      network_options_(NetworkOptionsOf(options)),
      network_(MakeNetwork()) {
  if (options.credentials.given()) {
    logins_ = std::make_unique<Logins>(this, options.credentials, SeedOf(options));
    if (parent != nullptr && parent->logins_ != nullptr) logins_->InheritSecret(*parent->logins_);
  }
}

void Dispatcher::FollowMembers(bool has_mirrors) {
  // A unix socket is never advertised.
  const auto is_socket = [](const Endpoint& one) { return one.target.starts_with("unix:"); };
  if (follows_members_ && !std::ranges::all_of(endpoints_.configured(), is_socket))
    network_->follower.Start(has_mirrors);
}

void Dispatcher::CloseIdleConnections() {
  for (size_t i = 0; i < kEndpointsMax; ++i) {
    if (network_->connections.CloseIfIdle(i) && i < network_->links.size())
      network_->links[i]->CloseIfIdle();
  }
}

void Dispatcher::CancelCalls() {
  const SignalsBlocked blocked;
  std::vector<std::shared_ptr<Call>> calls;
  {
    const absl::MutexLock lock(&mutex_);
    std::ranges::copy_if(calls_, std::back_inserter(calls),
                         [](const auto& call) { return call != nullptr; });
  }
  for (const auto& call : calls) call->Cancel();
}

void Dispatcher::Close() {
  CHECK_MSG(!network_->loop.OnLoopThread(),
            "a holdfast::Client was destroyed from one of its own callbacks");
  const SignalsBlocked blocked;
  network_->follower.Close();
  {
    absl::MutexLock lock(&mutex_);
    closing_ = true;
    if (sweep_ != nullptr) sweep_->Cancel();
  }
  CancelCalls();
  {
    absl::MutexLock lock(&mutex_);
    while (free_.size() < calls_.size()) empty_.Wait(&mutex_);
  }
  network_->hedges.Close();
  network_->monitor.Close();
  if (network_->site_monitor != nullptr) network_->site_monitor->Close();
  for (const auto& link : network_->links) link->Close();
  network_->loop.Stop();
}

bool Dispatcher::IsClosing() const {
  const absl::MutexLock lock(&mutex_);
  return closing_;
}

void Dispatcher::Disconnect() {
  Close();
  network_.reset();
}

void Dispatcher::Reconnect() {
  network_ = MakeNetwork();
  {
    const absl::MutexLock lock(&mutex_);
    closing_ = false;
  }
  network_->follower.Resume();
}

bool Dispatcher::InOwnProcess() const { return ProcessGeneration() == process_; }

absl::Status Dispatcher::AfterFork() {
  return absl::AbortedError(base::ToAbsl(
      fmt::format("SESSION_FORKED: this client was opened by the parent process before a fork(), "
                  "and its threads and connections exist only in the parent. Nothing was sent. {}",
                  kForkAdvice)));
}

void Dispatcher::Start(CallSpec&& spec, Call::Done&& done) {
  // Before any lock: a thread that is not here may have held it.
  if (!InOwnProcess()) return std::move(done)(AfterFork());
  const SignalsBlocked blocked;
  const auto call =
      std::allocate_shared<Call>(CallAllocator<Call>(), this, std::move(spec), std::move(done));
  bool closing;
  {
    absl::MutexLock lock(&mutex_);
    closing = closing_;
    if (!closing) {
      if (free_.empty()) {
        free_.push_back(calls_.size());
        calls_.emplace_back();
      }
      call->set_place(free_.back());
      calls_[free_.back()] = call;
      free_.pop_back();
      ArmSweep();
    }
  }
  stats_.calls.Add();
  if (closing) call->Cancel();
  call->Start();
}

void Dispatcher::ArmSweep() {
  if (sweep_ == nullptr) sweep_ = network_->loop.After(kSweepCallsEvery, [this] { Sweep(); });
}

void Dispatcher::Sweep() {
  std::vector<std::shared_ptr<Call>> slow;
  {
    absl::MutexLock lock(&mutex_);
    sweep_ = nullptr;
    if (closing_ || free_.size() == calls_.size()) return;
    const auto now = std::chrono::steady_clock::now();
    for (const std::shared_ptr<Call>& call : calls_) {
      if (call != nullptr && call->inspect_at() <= now) slow.push_back(call);
    }
    ArmSweep();
  }
  for (const std::shared_ptr<Call>& call : slow) call->Inspect();
}

TryHandle Dispatcher::StartTry(size_t endpoint, const std::shared_ptr<grpc::Channel>& channel,
                               RpcRequest request, std::shared_ptr<TryOwner> owner, bool hedge) {
  if (!network_->links.empty() && OnStream(request.method) && request.why.empty()) {
    return network_->links[endpoint]->Start(channel, std::move(request), std::move(owner), hedge);
  }
  return TryHandle(Rpc::Start(
      &network_->loop, channel, std::move(request),
      [owner = std::move(owner), hedge](RpcReply reply) { owner->OnTryDone(hedge, reply); }));
}

TlsFiles* Dispatcher::tls() const {
  for (const Endpoint& endpoint : endpoints_.configured()) {
    if (endpoint.tls != nullptr) return endpoint.tls.get();
  }
  return nullptr;
}

void Dispatcher::DumpTo(std::string* out) {
  stats_.DumpTo(out);
  const std::vector<Endpoint> endpoints = endpoints_.All();
  for (size_t i = 0; i < endpoints.size(); ++i) {
    if (endpoints[i].is_vacant()) continue;
    const Router::EndpointView view = network_->router.View(i);
    const std::optional<absl::Duration> left_out = network_->connections.OutFor(i);
    *out += fmt::format(
        "{}endpoint {}{}: {}{}{}{}\n", i < endpoints_.configured().size() ? "" : "learned ",
        endpoints[i].name, view.in_use ? " (in use)" : "",
        left_out.has_value() ? fmt::format("unreachable for {}", Rounded(*left_out))
                             : (view.reachable ? "reachable" : "backing off"),
        view.reachable && view.quorum_suspect ? ", cut off from the quorum" : "",
        view.alone_for > absl::ZeroDuration()
            ? fmt::format(", asked this client to back off for {}", Rounded(view.alone_for))
            : "",
        ProbeDump(network_->monitor, endpoints[i], i));
    if (const std::string cause = network_->connections.Cause(i); !cause.empty())
      *out += "  " + cause + "\n";
  }
  for (size_t i = 0; i < site_agents_.size(); ++i) {
    const EndpointMonitor& probes = network_->site_monitor->probes();
    *out += fmt::format("site agent {}: {}{}\n", site_agents_[i].name,
                        probes.HasFailed(i) ? "unreachable" : "reachable",
                        ProbeDump(probes, site_agents_[i], i));
  }
  if (TlsFiles* const files = tls()) *out += TlsDump(files->Read());
  if (logins_ != nullptr) logins_->DumpTo(out);
}

void Dispatcher::MetricsTo(std::string* out) {
  stats_.MetricsTo(out);
  *out +=
      "# HELP holdfast_client_redials_total Reconnection attempts for calls during a long outage.\n"
      "# TYPE holdfast_client_redials_total counter\n";
  *out += fmt::format("holdfast_client_redials_total {}\n", network_->connections.redials());
  *out +=
      "# HELP holdfast_client_endpoint_up 1 if the last attempt reached the endpoint.\n"
      "# TYPE holdfast_client_endpoint_up gauge\n";
  const std::vector<Endpoint> endpoints = endpoints_.All();
  for (size_t i = 0; i < endpoints.size(); ++i) {
    if (endpoints[i].is_vacant()) continue;
    const bool up =
        !network_->connections.OutFor(i).has_value() && network_->router.View(i).reachable;
    *out += fmt::format("holdfast_client_endpoint_up{{endpoint=\"{}\"}} {}\n",
                        base::EscapeForLabel(endpoints[i].name), up ? 1 : 0);
  }
  *out += RoundTripMetrics(network_->monitor, endpoints);
  if (TlsFiles* const files = tls()) *out += TlsMetrics(files->Read());
  if (logins_ != nullptr) logins_->MetricsTo(out);
}

void Dispatcher::Forget(const Call& call) {
  if (!call.place().has_value()) return;
  std::shared_ptr<Call> forgotten;  // it may end here, and not under the lock
  absl::MutexLock lock(&mutex_);
  forgotten = std::move(calls_[*call.place()]);
  CHECK(forgotten.get() == &call);
  free_.push_back(*call.place());
  if (free_.size() == calls_.size()) empty_.SignalAll();
}

}  // namespace holdfast::internal
