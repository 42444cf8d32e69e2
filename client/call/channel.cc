#include "client/call/channel.h"

#include <algorithm>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include <grpc/grpc.h>
#include <grpcpp/create_channel.h>
#include <grpcpp/support/client_interceptor.h>

#include "base/steady.h"
#include "client/call/channel_sockets.h"
#include "client/call/credentials.h"
#include "client/call/grpc_internals.h"
#include "client/call/grpc_time.h"
#include "client/config/host_address.h"
#include "client/process/threads.h"
#include "protocol/member_probes.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kPlainConnectTimeout = absl::Seconds(1);
constexpr absl::Duration kTlsConnectTimeout = absl::Milliseconds(1500);  // One more round trip.
constexpr int kReconnectFirstMs = 50;
constexpr int kReconnectMaxMs = 3000;
// Once a call has asked for it, gRPC keeps connecting, whether or not there are more calls. A
// client that keeps a channel through long outages wants that to be rare, and connects by itself
// when there are calls (connections.h).
constexpr int kReconnectSeldomMs = 120'000;
// An attempt in a long outage may take two minutes. The back-off after it is long enough to drop
// the channel before it connects again, and no longer, because its timer keeps gRPC alive.
constexpr int kPatientConnectTimeoutMs = 120'000;
constexpr int kPatientReconnectFirstMs = 1000;
// etcd rejects pings that are less than 5 s apart.
constexpr int kKeepaliveTimeMs = 10'000;
constexpr int kKeepaliveTimeoutMs = 3000;
constexpr absl::Duration kClosingPollInterval = absl::Milliseconds(1);

struct ClosingChannel {
  std::shared_ptr<grpc::Channel> channel;
  std::shared_ptr<ChannelSockets> sockets;

  // Ends the connection attempt, if there is one. Returns true if the channel can be released.
  bool TryToEnd() const {
    return channel->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_READY ||
           !sockets->ShutDown();
  }
  // Ending the back-off starts one more attempt, which gets no socket.
  void Release() {
    grpc::experimental::ChannelResetConnectionBackoff(channel.get());
    channel = nullptr;
  }
};

// The channels whose sockets gRPC has not closed yet. It does so as soon as any thread polls, and
// the list is pruned whenever a channel is created or dropped, so it stays short.
struct ClosingChannels {
  std::mutex mutex;
  std::vector<ClosingChannel> all;

  static ClosingChannels& Get() {
    static auto* const channels = new ClosingChannels;  // Threads may outlive main().
    return *channels;
  }
  std::vector<ClosingChannel> TakeAll() {
    const std::lock_guard lock(mutex);
    return std::exchange(all, {});
  }
  void ReleaseOrAdd(ClosingChannel closing) {
    if (closing.TryToEnd()) return closing.Release();
    const std::lock_guard lock(mutex);
    all.push_back(std::move(closing));
  }
  void Prune() {
    for (ClosingChannel& closing : TakeAll()) ReleaseOrAdd(std::move(closing));
  }
};

// The sockets of all channels, with the names of their endpoints.
struct OpenChannels {
  std::mutex mutex;
  std::vector<std::pair<std::string, std::weak_ptr<ChannelSockets>>> all;

  static OpenChannels& Get() {
    static auto* const channels = new OpenChannels;  // Threads may outlive main().
    return *channels;
  }
  void Add(const std::string& name, const std::shared_ptr<ChannelSockets>& sockets) {
    const std::lock_guard lock(mutex);
    if (all.size() == all.capacity())
      std::erase_if(all, [](const auto& one) { return one.second.expired(); });
    all.emplace_back(name, sockets);
  }
};

grpc::ChannelArguments ChannelArgumentsFor(Dialing dialing, absl::Duration connect_timeout) {
  grpc::ChannelArguments args;
  args.SetString(GRPC_ARG_SECONDARY_USER_AGENT_STRING, kUserAgent);
  args.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  // No proxy from the environment is used, and no connection is shared with another client of this
  // process, whose back-off would then apply to both.
  args.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  args.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  const bool patient = dialing == Dialing::kPatiently;
  const auto timeout_ms = static_cast<int>(absl::ToInt64Milliseconds(connect_timeout));
  // gRPC uses the "min reconnect backoff" as its connect timeout.
  args.SetInt(GRPC_ARG_MIN_RECONNECT_BACKOFF_MS, patient ? kPatientConnectTimeoutMs : timeout_ms);
  args.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS,
              patient ? kPatientReconnectFirstMs : kReconnectFirstMs);
  args.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS,
              dialing == Dialing::kByItself ? kReconnectMaxMs : kReconnectSeldomMs);
  args.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, kKeepaliveTimeMs);
  args.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, kKeepaliveTimeoutMs);
  // By default gRPC stops after two pings without data, and a quiet watch would never notice that
  // its member is gone. Connections without a call are still not pinged, because etcd forbids it.
  args.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);
  // Pages bound a response. A limit here would turn a large one into an error after the fact.
  args.SetMaxReceiveMessageSize(-1);
  return args;
}

std::shared_ptr<grpc::Channel> UnavailableChannel(const std::string& why) {
  grpc_init();
  auto channel = grpc::CreateChannelInternal(
      "", grpc_lame_client_channel_create("lame", GRPC_STATUS_UNAVAILABLE, why.c_str()), {});
  grpc_shutdown();  // The channel keeps gRPC running from now on.
  return channel;
}

}  // namespace

absl::Duration ConnectTimeoutOf(const Endpoint& endpoint) {
  return endpoint.tls != nullptr ? kTlsConnectTimeout : kPlainConnectTimeout;
}

std::shared_ptr<grpc::Channel> MakeChannel(const Endpoint& endpoint, Dialing dialing, int slowness,
                                           bool asks_why) {
  const SignalsBlocked blocked;
  FinishAbseilSetup();
  ClosingChannels::Get().Prune();
  const std::shared_ptr<HostAddress>& address = endpoint.address;
  const std::string target = address != nullptr ? address->state().target : endpoint.target;
  if (address != nullptr && target.empty()) return UnavailableChannel(address->WhyNoTarget());
  // Without credentials, gRPC makes a channel that connects nowhere and fails every call.
  const auto credentials = CredentialsFor(endpoint).value_or(nullptr);
  grpc::ChannelArguments args = ChannelArgumentsFor(dialing, ConnectTimeoutOf(endpoint) * slowness);
  if (asks_why) args.SetInt(GRPC_ARG_HTTP2_HPACK_TABLE_SIZE_DECODER, protocol::kAsksWhyTableBytes);
  // TLS verifies this name.
  if (!target.starts_with("unix:")) args.SetString(GRPC_ARG_DEFAULT_AUTHORITY, endpoint.name);
  ClosingChannel owned;
  owned.sockets = ChannelSockets::Follow(args, [address] {
    if (address != nullptr) address->NoteConnecting();
  });
  OpenChannels::Get().Add(endpoint.name, owned.sockets);
  owned.channel = grpc::CreateCustomChannel(target, credentials, args);
  grpc::Channel* const channel = owned.channel.get();
  return {channel, [owned = std::move(owned)](grpc::Channel*) mutable {
            const SignalsBlocked blocked_here;
            owned.sockets->RefuseNew();
            ClosingChannels::Get().Prune();
            ClosingChannels::Get().ReleaseOrAdd(std::move(owned));
          }};
}

bool HasReceivedWithin(const Endpoint& endpoint, absl::Duration time) {
  OpenChannels& channels = OpenChannels::Get();
  const std::lock_guard lock(channels.mutex);
  return std::ranges::any_of(channels.all, [&](const auto& one) {
    const auto sockets = one.first == endpoint.name ? one.second.lock() : nullptr;
    return sockets != nullptr && sockets->HasReceivedWithin(time);
  });
}

void FinishClosingChannels(absl::Duration limit) {
  const SignalsBlocked blocked;
  const absl::Duration give_up_at = base::SteadyNow() + limit;
  for (ClosingChannel& closing : ClosingChannels::Get().TakeAll()) {
    // gRPC notices that a socket was shut down only while a thread waits inside it.
    while (!closing.TryToEnd() && base::SteadyNow() < give_up_at) {
      closing.channel->WaitForStateChange(closing.channel->GetState(/*try_to_connect=*/false),
                                          GrpcDeadlineIn(kClosingPollInterval));
    }
    closing.Release();
  }
}

}  // namespace holdfast::internal
