#include "bench/harness/client_storm.h"

#include <fmt/format.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <deque>
#include <string_view>

#include "absl/cleanup/cleanup.h"
#include "base/check.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/auth_calls.h"
#include "bench/harness/light_connection.h"
#include "etcd/auth.pb.h"

namespace holdfast::bench {
namespace {

constexpr int64_t kStormResponseTimeoutNs = 60'000'000'000;

// One client of the storm.
class StormConnection {
 public:
  StormConnection(const LightEndpoint& member, const StormClient& client, const std::string& key)
      : key_(key), connection_(member) {
    if (client.user.empty()) {
      StartRead(client.token);
      return;
    }
    etcdserverpb::AuthenticateRequest login;
    login.set_name(client.user);
    login.set_password(kBenchPassword);
    Call("login", kAuthenticateMethod, login, client.token, [this](std::string_view bytes) {
      etcdserverpb::AuthenticateResponse response;
      if (ParseMessage(bytes, &response)) StartRead(response.token());
    });
  }

  absl::Status Connect(int poller, uint32_t number) {
    Check("connection", connection_.Connect(poller, number, /*own_address=*/false));
    // Send immediately, because a member limits the connections that have not sent anything yet.
    return PumpSocket(0);
  }

  // Receives and sends as much as the socket allows without blocking.
  absl::Status PumpSocket(uint32_t events) {
    Check("connection", connection_.Receive(events));
    Check("connection", connection_.Flush());
    return status_;
  }

  bool served() const { return served_; }

 private:
  void Call(const char* what, const char* method, const LightConnection::Message& request,
            const std::string& token, LightConnection::OnMessage on_response) {
    const auto on_end = [this, what](const absl::Status& status, absl::Duration) {
      Check(what, status);
    };
    connection_.Send(connection_.Start(method, token, std::move(on_response), on_end), request,
                     /*is_last=*/true);
  }

  void StartRead(const std::string& token) {
    etcdserverpb::RangeRequest read;
    read.set_key(key_);
    read.set_serializable(true);
    Call("read", kKvRangeMethod, read, token, [this](std::string_view bytes) {
      etcdserverpb::RangeResponse response;
      served_ = ParseMessage(bytes, &response) && response.kvs_size() == 1;
      if (!served_) Check("read", absl::NotFoundError("the response lacks the key"));
    });
  }

  void Check(const char* what, const absl::Status& status) {
    if (status.ok()) return;
    status_.Update(absl::UnavailableError(
        fmt::format("a {} in the login storm failed: {}", what, std::string(status.message()))));
  }

  const std::string& key_;
  LightConnection connection_;
  bool served_ = false;
  absl::Status status_;
};

}  // namespace
absl::StatusOr<LatencyHistogram> RunClientStorm(const StormPlan& plan,
                                                std::atomic<bool>& all_served,
                                                const std::atomic<bool>& cancelled) {
  const size_t count = plan.clients.size();
  absl::Status status = AllowConnections(count, "--crowd");
  const auto member = LightEndpoint::Resolve(fmt::format("127.0.0.1:{}", plan.port));
  if (!member.ok()) return member.status();
  const int poller = epoll_create1(EPOLL_CLOEXEC);
  if (poller < 0) return absl::ErrnoToStatus(errno, "epoll");
  const absl::Cleanup close_poller = [poller] { close(poller); };
  const int64_t begin_ns = MonotonicNs();
  const auto due_ns = [&](size_t i) {
    return begin_ns + absl::ToInt64Nanoseconds(plan.spread * int64_t(i) / int64_t(count));
  };
  std::deque<StormConnection> connections;
  LatencyHistogram waits;
  int64_t last_response_ns = begin_ns;
  while (status.ok() && waits.count() < count) {
    const int64_t now_ns = MonotonicNs();
    if (cancelled) return absl::CancelledError("interrupted");
    if (waits.count() == connections.size()) last_response_ns = now_ns;  // No client is waiting.
    if (now_ns - last_response_ns > kStormResponseTimeoutNs) {
      return absl::DeadlineExceededError(fmt::format(
          "the member stopped responding after {} of {} clients", waits.count(), count));
    }
    for (size_t i = connections.size(); status.ok() && i < count && due_ns(i) <= now_ns; ++i) {
      status = connections.emplace_back(*member, plan.clients[i], plan.key)
                   .Connect(poller, static_cast<uint32_t>(i));
    }
    std::array<epoll_event, 256> events;
    const int ready = epoll_wait(poller, events.data(), int(events.size()), /*timeout=*/1);
    for (int e = 0; e < ready; ++e) {
      const size_t i = events[size_t(e)].data.u32;
      const bool waited = !connections[i].served();
      status.Update(connections[i].PumpSocket(events[size_t(e)].events));
      if (!waited || !connections[i].served()) continue;
      last_response_ns = MonotonicNs();
      waits.Record(last_response_ns - due_ns(i));
    }
  }
  if (!status.ok()) return status;
  all_served = true;
  return waits;
}

}  // namespace holdfast::bench
