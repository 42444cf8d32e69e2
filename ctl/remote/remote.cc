#include "ctl/remote/remote.h"

#include <algorithm>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "base/percent.h"
#include "base/steady.h"
#include "base/strings.h"
#include "client/call/handshake_errors.h"
#include "client/call/rpc.h"
#include "client/common/claim.h"
#include "client/config/endpoint.h"
#include "client/config/host_address.h"
#include "ctl/remote/first_to_connect.h"
#include "etcd/auth.grpc.pb.h"
#include "holdfast/access.grpc.pb.h"
#include "protocol/etcd_texts.h"
#include "protocol/reasons.h"

namespace holdfast::ctl {
namespace {

// How long a lookup is waited for if there may be another address to connect to.
constexpr absl::Duration kLookupWaitWithAddress = absl::Milliseconds(250);
// A channel that has failed is replaced at its next use, but no more often than this.
constexpr absl::Duration kFailedChannelAgeMax = absl::Seconds(3);
constexpr char kStateKey[] = "holdfastctl/state";  // it need not exist
constexpr absl::Duration kReconnect = absl::Milliseconds(200);
// Leases of one keep-alive stream that are sent before their answers are read.
constexpr size_t kKeepAliveBurst = 256;

}  // namespace

void AddReason(const std::string& why, grpc::ClientContext& context) {
  if (!why.empty()) context.AddMetadata("holdfast-why", base::PercentEncodedForGrpc(why));
}

std::optional<std::string_view> Trailer(const grpc::ClientContext& context, const char* key) {
  const auto& trailing = context.GetServerTrailingMetadata();
  const auto it = trailing.find(key);
  if (it == trailing.end()) return std::nullopt;
  return std::string_view(it->second.data(), it->second.size());
}

Freshness FreshnessTold(const grpc::ClientContext& context, const base::ClockSample& before,
                        int64_t revision) {
  const internal::AgeReport told = internal::ParseAgeReport(Trailer(context, "holdfast-age-ms"),
                                                            Trailer(context, "holdfast-proof"),
                                                            Trailer(context, "holdfast-source"));
  internal::Claim claim = {.at = before, .revision = static_cast<uint64_t>(revision)};
  told.FillClaim(&claim);
  return internal::FreshnessAccess::Make(claim, internal::RealClockPtr(),
                                         base::kDefaultMaxClockSlow);
}

absl::Status WhyCanceled(const etcdserverpb::WatchResponse& response) {
  const absl::Status status = absl::FailedPreconditionError(response.cancel_reason());
  return IsAuthDataStale(status) ? absl::UnavailableError(status.message()) : status;
}

std::string AllKeys() { return std::string(kFirstKey, 1); }

absl::Status FromGrpc(const grpc::Status& status) {
  if (status.ok()) return absl::OkStatus();
  return absl::Status(static_cast<absl::StatusCode>(status.error_code()),
                      base::ToAbsl(base::Printable(status.error_message(), 400)));
}

absl::Status FromGrpc(const grpc::Status& status, const internal::Endpoint& from) {
  if (status.ok()) return absl::OkStatus();
  const auto cause = internal::ExplainHandshake(from, status.error_message());
  return cause.has_value() ? absl::UnavailableError(*cause) : FromGrpc(status);
}

absl::StatusOr<internal::Endpoint> EndpointOf(const std::string& text, const TlsOptions& tls) {
  return internal::ParseEndpoint(text, std::make_shared<internal::TlsFiles>(tls));
}

Route ConnectTo(const internal::Endpoint& endpoint, absl::Duration timeout, bool asks_why) {
  if (endpoint.address != nullptr) {
    endpoint.address->StartLookup();
    endpoint.address->AwaitLookup(timeout);
  }
  return {endpoint,
          internal::MakeChannel(endpoint, internal::Dialing::kByItself, /*slowness=*/1, asks_why)};
}

bool IsPausedMember(const absl::Status& status) {
  return protocol::HasReason(base::Message(status), protocol::Reason::kMemberPaused);
}

void Route::Address(const internal::AuthToken& token, grpc::ClientContext& context) const {
  internal::AddToken(token, context);
  internal::AddSeenStores(stores, context);
}

absl::StatusOr<std::unique_ptr<Remote>> Remote::Open(const std::vector<std::string>& endpoints,
                                                     absl::Duration timeout, const TlsOptions& tls,
                                                     const Credentials& credentials) {
  std::unique_ptr<Remote> remote(new Remote(credentials, endpoints.size()));
  remote->timeout_ = timeout;
  const auto files = std::make_shared<internal::TlsFiles>(tls);
  for (const std::string& text : endpoints) {
    const auto endpoint = internal::ParseEndpoint(text, files);
    if (!endpoint.ok()) return endpoint.status();
    if (endpoint->address != nullptr) endpoint->address->StartLookup();
    remote->routes_.push_back(
        {.endpoint = *endpoint, .stores = &remote->stores_, .index = remote->routes_.size()});
  }
  if (remote->routes_.empty()) return absl::InvalidArgumentError("no endpoint is given");
  return remote;
}

Route Remote::RouteTo(size_t endpoint, absl::Duration lookup_wait) const {
  const std::lock_guard lock(mutex_);
  Route& route = routes_[endpoint];
  const bool connected = route.channel != nullptr &&
                         route.channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_READY;
  // gRPC's own attempts progress only while a call waits, and on a failed channel none does.
  if (base::SteadyNow() - route.made_at > kFailedChannelAgeMax && route.channel != nullptr &&
      route.channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_TRANSIENT_FAILURE) {
    route.channel = nullptr;
  }
  if (route.endpoint.tls != nullptr && !connected) {
    const auto newest = route.endpoint.tls->Read().material;
    if (std::exchange(route.made_with, newest) != newest) route.channel = nullptr;
  }
  if (route.endpoint.address != nullptr && !connected) {
    internal::HostAddress& address = *route.endpoint.address;
    address.NoteConnecting();
    if (address.WantsLookup()) address.StartLookup();
    const bool has_address = !address.state().target.empty();
    address.AwaitLookup(has_address ? std::min(lookup_wait, kLookupWaitWithAddress) : lookup_wait);
    // A channel without an address is replaced for the sake of its error message.
    const uint64_t version = address.version();
    if (std::exchange(route.address_version, version) != version || !has_address)
      route.channel = nullptr;
  }
  if (route.channel == nullptr) {
    route.channel = internal::MakeChannel(route.endpoint);
    route.made_at = base::SteadyNow();
  }
  return route;
}

size_t Remote::Preferred() const {
  std::call_once(chosen_, [this] {
    std::vector<std::shared_ptr<grpc::Channel>> channels(routes_.size());
    for (size_t i = 0; i < channels.size(); ++i)
      channels[i] = RouteTo(i, kLookupWaitWithAddress).channel;
    preferred_ = FirstToConnect(channels);
  });
  return preferred_.load();
}

std::vector<Route> Remote::routes() const {
  std::vector<Route> all;
  const size_t first = Preferred();
  for (size_t i = 0; i < routes_.size(); ++i) {
    // The others are needed only if the first fails, so a slow lookup does not hold it up.
    const bool has_route = !all.empty() && all.front().channel->GetState(
                                               /*try_to_connect=*/false) == GRPC_CHANNEL_READY;
    all.push_back(
        RouteTo((first + i) % routes_.size(), has_route ? absl::ZeroDuration() : timeout_));
  }
  return all;
}

absl::Status Remote::CallAt(const Route& route, absl::Duration timeout, const ChannelCall& call) {
  return login_.Call(route, timeout, [&](grpc::ClientContext* context) {
    grpc::Status status = call(route.channel, context);
    if (!status.ok()) return status;
    const absl::Status newest = stores_.Admit(internal::StoreTold(*context), route.index);
    if (newest.ok()) return status;
    return grpc::Status(grpc::StatusCode::UNAVAILABLE, std::string(newest.message()));
  });
}

absl::Status Remote::Once(const ChannelCall& call) {
  return CallAt(RouteTo(Preferred(), timeout_), timeout_, call);
}

absl::Status Remote::Try(const ChannelCall& call) {
  const absl::Duration share = timeout_ / static_cast<int64_t>(routes_.size());
  std::string said;
  const size_t first = Preferred();
  for (size_t i = 0; i < routes_.size(); ++i) {
    const size_t at = (first + i) % routes_.size();
    const Route route = RouteTo(at, timeout_);
    absl::Status status = CallAt(route, share, call);
    if (stores_.OnError(at, base::Message(status))) status = CallAt(route, share, call);
    if (!absl::IsUnavailable(status) && !absl::IsDeadlineExceeded(status)) {
      preferred_.store(at);
      return status;
    }
    said += fmt::format("{}{}: {}", said.empty() ? "" : "; ", route.endpoint.name,
                        base::Message(status));
  }
  return absl::UnavailableError(base::ToAbsl(said));
}

absl::Status Remote::Range(const etcdserverpb::RangeRequest& request,
                           etcdserverpb::RangeResponse* response, StoreState* state) {
  return Try([&](const auto& channel, grpc::ClientContext* context) {
    const grpc::Status status =
        etcdserverpb::KV::NewStub(channel)->Range(context, request, response);
    if (status.ok() && state != nullptr) {
      state->store = internal::StoreTold(*context);
      state->store.cluster_id = response->header().cluster_id();
      state->revision = response->header().revision();
      state->epoch = response->holdfast_epoch();
      stores_.AddFromFile(state->store);  // Only here is the cluster id known for every store.
    }
    return status;
  });
}

absl::StatusOr<StoreState> Remote::State() {
  etcdserverpb::RangeRequest request;
  request.set_key(kStateKey);
  request.set_holdfast_epoch(true);
  etcdserverpb::RangeResponse response;
  StoreState state;
  if (absl::Status status = Range(request, &response, &state); !status.ok()) return status;
  return state;
}

absl::Status Remote::CheckContinues(const StoreState& earlier) {
  const absl::StatusOr<StoreState> now = State();
  return now.ok() ? CheckContinues(earlier, *now) : now.status();
}

absl::Status Remote::CheckContinues(const StoreState& earlier, const StoreState& now) {
  if (now.store != earlier.store) {
    return absl::FailedPreconditionError(fmt::format(
        "the incarnation has changed: now cluster {:x}, incarnation {:x}; previously {:x}, {:x}",
        now.store.cluster_id, now.store.incarnation, earlier.store.cluster_id,
        earlier.store.incarnation));
  }
  if (now.revision < earlier.revision) {
    return absl::FailedPreconditionError(
        fmt::format("the revision went back, from {} to {}", earlier.revision, now.revision));
  }
  if (now.epoch == earlier.epoch) return absl::OkStatus();
  etcdserverpb::RangeRequest request;
  request.set_key(kStateKey);
  request.set_revision(earlier.revision);
  request.set_holdfast_epoch(true);
  etcdserverpb::RangeResponse response;
  const absl::Status status = Range(request, &response);
  if (absl::IsOutOfRange(status)) {
    return absl::OutOfRangeError(fmt::format("revision {} was compacted", earlier.revision));
  }
  if (!status.ok() || response.holdfast_epoch() == earlier.epoch) return status;
  if (response.holdfast_epoch() == 0 || earlier.epoch == 0) {
    return absl::UnknownError(fmt::format(
        "revision {} cannot be checked, because an earlier release handled it", earlier.revision));
  }
  return absl::FailedPreconditionError(
      fmt::format("the store was rolled back and has written revision {} again", earlier.revision));
}

absl::StatusOr<std::vector<int64_t>> Remote::Leases() {
  etcdserverpb::LeaseLeasesResponse response;
  const absl::Status status = Try([&](const auto& channel, grpc::ClientContext* context) {
    return etcdserverpb::Lease::NewStub(channel)->LeaseLeases(context, {}, &response);
  });
  if (!status.ok()) return status;
  std::vector<int64_t> ids;
  for (const etcdserverpb::LeaseStatus& lease : response.leases()) ids.push_back(lease.id());
  return ids;
}

absl::StatusOr<etcdserverpb::LeaseTimeToLiveResponse> Remote::TimeToLive(int64_t lease, bool keys) {
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(lease);
  request.set_keys(keys);
  etcdserverpb::LeaseTimeToLiveResponse response;
  const absl::Status status = Try([&](const auto& channel, grpc::ClientContext* context) {
    return etcdserverpb::Lease::NewStub(channel)->LeaseTimeToLive(context, request, &response);
  });
  if (!status.ok()) {
    // Holdfast and etcd answer -1; some proxies the error.
    if (!absl::IsNotFound(status)) return status;
    response.set_ttl(-1);
  }
  return response;
}

absl::Status Remote::Grant(int64_t lease, int64_t ttl_s) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_id(lease);
  request.set_ttl(ttl_s);
  etcdserverpb::LeaseGrantResponse response;
  const absl::Status status = Try([&](const auto& channel, grpc::ClientContext* context) {
    return etcdserverpb::Lease::NewStub(channel)->LeaseGrant(context, request, &response);
  });
  const bool exists =
      absl::IsFailedPrecondition(status) && base::Message(status) == protocol::etcd::kLeaseExists;
  return exists ? absl::OkStatus() : status;
}

absl::Status Remote::KeepAlive(const std::vector<int64_t>& leases) {
  if (leases.empty()) return absl::OkStatus();
  return Try([&](const auto& channel, grpc::ClientContext* context) {
    const auto stub = etcdserverpb::Lease::NewStub(channel);
    const auto stream = stub->LeaseKeepAlive(context);
    etcdserverpb::LeaseKeepAliveResponse response;
    for (size_t begin = 0; begin < leases.size(); begin += kKeepAliveBurst) {
      const size_t end = std::min(leases.size(), begin + kKeepAliveBurst);
      for (size_t i = begin; i < end; ++i) {
        etcdserverpb::LeaseKeepAliveRequest request;
        request.set_id(leases[i]);
        if (!stream->Write(request)) return stream->Finish();
      }
      for (size_t i = begin; i < end; ++i) {
        if (!stream->Read(&response)) return stream->Finish();
      }
    }
    stream->WritesDone();
    while (stream->Read(&response)) continue;
    return stream->Finish();
  });
}

absl::StatusOr<bool> Remote::AuthIsOn() {
  v1::WhoAmIResponse response;
  const absl::Status status = Try([&](const auto& channel, grpc::ClientContext* context) {
    return v1::Access::NewStub(channel)->WhoAmI(context, {}, &response);
  });
  if (!status.ok()) return status;
  return response.auth_enabled();
}

absl::StatusOr<AuthState> Remote::AuthStatus() {
  etcdserverpb::AuthStatusResponse response;
  const absl::Status status = Call(&etcdserverpb::Auth::Stub::AuthStatus, {}, &response);
  if (!status.ok()) return status;
  return AuthState{response.enabled(), response.authrevision()};
}

void RevisionWatch::Stop() {
  std::lock_guard lock(mutex_);
  stopped_ = true;
  if (context_ != nullptr) context_->TryCancel();
}

absl::Status RevisionWatch::Run(int64_t from_revision, absl::Duration give_up, const Visit& visit) {
  next_ = from_revision;
  last_heard_ = base::SteadyNow();
  absl::Status status;
  while (true) {
    for (const Route& route : remote_.routes()) {
      {
        std::lock_guard lock(mutex_);
        if (stopped_) return absl::CancelledError("stopped");
      }
      End end = End::kBroken;  // also if the login fails: its file may be about to be replaced
      status = remote_.LoggedIn(route, [&](const internal::AuthToken& token) {
        absl::Status said;
        end = RunOnce(route, token, visit, &said);
        return said;
      });
      if (end == End::kEnough) return absl::OkStatus();
      if (end == End::kFailed) return status;
    }
    if (base::SteadyNow() - last_heard_ > give_up) return status;
    std::this_thread::sleep_for(absl::ToChronoMilliseconds(kReconnect));
  }
}

RevisionWatch::End RevisionWatch::RunOnce(const Route& route, const internal::AuthToken& token,
                                          const Visit& visit, absl::Status* status) {
  grpc::ClientContext context;
  route.Address(token, context);
  // A member that lost its quorum would hold us on old data without a word.
  context.AddMetadata("hasleader", "true");
  {
    std::lock_guard lock(mutex_);
    if (stopped_) {
      *status = absl::CancelledError("stopped");
      return End::kFailed;
    }
    context_ = &context;
  }
  const auto stub = etcdserverpb::Watch::NewStub(route.channel);
  const auto stream = stub->Watch(&context);
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(AllKeys());
  request.mutable_create_request()->set_range_end(AllKeys());
  request.mutable_create_request()->set_start_revision(next_);
  stream->Write(request);
  etcdserverpb::WatchResponse response;
  End end = End::kBroken;
  bool served = false;
  while (end == End::kBroken && stream->Read(&response)) {
    served |= !response.canceled();
    if (response.compact_revision() > 0) {
      *status = absl::OutOfRangeError(base::ToAbsl(
          fmt::format("revision {} was compacted: the history starts after revision {}", next_,
                      response.compact_revision())));
      end = End::kFailed;
    } else if (response.canceled()) {
      *status = WhyCanceled(response);
      end = End::kFailed;
    }
    // Without fragments a response holds whole revisions.
    for (int i = 0; end == End::kBroken && i < response.events_size();) {
      WatchedRevision revision{.revision = response.events(i).kv().mod_revision(), .events = {}};
      for (; i < response.events_size() &&
             response.events(i).kv().mod_revision() == revision.revision;
           ++i) {
        revision.events.push_back(std::move(*response.mutable_events(i)));
      }
      if (revision.revision < next_) continue;
      next_ = revision.revision + 1;
      if (!visit(std::move(revision))) end = End::kEnough;
    }
  }
  if (served) last_heard_ = base::SteadyNow();
  if (end != End::kBroken) context.TryCancel();
  const grpc::Status finished = stream->Finish();
  {
    std::lock_guard lock(mutex_);
    context_ = nullptr;
    if (stopped_ && end == End::kBroken) {
      *status = absl::CancelledError("stopped");
      return End::kFailed;
    }
  }
  if (end == End::kBroken) {
    *status = FromGrpc(finished, route.endpoint);
    if (status->ok()) *status = absl::UnavailableError("the watch ended");
    if (absl::IsUnimplemented(*status) || absl::IsPermissionDenied(*status)) {
      return End::kFailed;
    }
  }
  return NeedsNewLogin(*status) || IsAuthDataStale(*status) ? End::kBroken : end;
}

}  // namespace holdfast::ctl
