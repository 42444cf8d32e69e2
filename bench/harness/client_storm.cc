#include "bench/harness/client_storm.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <deque>
#include <string_view>

#include "absl/cleanup/cleanup.h"
#include "base/check.h"
#include "bench/cluster/monotonic.h"
#include "bench/harness/auth_calls.h"
#include "etcd/auth.pb.h"

namespace holdfast::bench {
namespace {

constexpr int64_t kStormResponseTimeoutNs = 60'000'000'000;
constexpr size_t kSpareDescriptors = 200;
constexpr size_t kGrpcPrefixBytes = 5;  // The compression flag and the length.

std::string_view TextOf(const uint8_t* bytes, size_t size) {
  return {reinterpret_cast<const char*>(bytes), size};
}

// nghttp2 copies the name and the value.
nghttp2_nv HeaderField(std::string_view name, std::string_view value) {
  const auto bytes = [](std::string_view text) {
    return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data()));
  };
  return {bytes(name), bytes(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE};
}

// One client of the storm. It has only one small call in flight at a time, which bounds its
// buffers.
class StormConnection {
 public:
  StormConnection(const StormClient& client, const std::string& key)
      : key_(key), logs_in_(!client.user.empty()) {
    nghttp2_session_callbacks* callbacks = nullptr;
    CHECK(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, OnHeader);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, OnData);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, OnClose);
    CHECK(nghttp2_session_client_new(&session_, callbacks, this) == 0);
    nghttp2_session_callbacks_del(callbacks);
    CHECK(nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, nullptr, 0) == 0);
    if (logs_in_) {
      etcdserverpb::AuthenticateRequest login;
      login.set_name(client.user);
      login.set_password(kBenchPassword);
      StartCall(kAuthenticateMethod, login, client.token);
    } else {
      StartRead(client.token);
    }
  }
  ~StormConnection() {
    nghttp2_session_del(session_);
    if (fd_ >= 0) close(fd_);
  }
  StormConnection(const StormConnection&) = delete;
  StormConnection& operator=(const StormConnection&) = delete;

  absl::Status Connect(int port, int poller, uint64_t number) {
    fd_ = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd_ < 0) return absl::ErrnoToStatus(errno, "a socket of the login storm");
    const int on = 1;
    setsockopt(fd_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    // Close with a reset, because sockets in TIME_WAIT would hold the ports that the next storm
    // needs.
    const linger reset = {.l_onoff = 1, .l_linger = 0};
    setsockopt(fd_, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    const sockaddr_in member = {AF_INET, htons(uint16_t(port)), {htonl(INADDR_LOOPBACK)}, {}};
    epoll_event wanted = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data = {.u64 = number}};
    const bool begun =
        connect(fd_, reinterpret_cast<const sockaddr*>(&member), sizeof(member)) == 0 ||
        errno == EINPROGRESS;
    // Send immediately, because a member limits the connections that have not sent anything yet.
    if (begun && epoll_ctl(poller, EPOLL_CTL_ADD, fd_, &wanted) == 0) return PumpSocket();
    return absl::ErrnoToStatus(errno, "a connection of the login storm");
  }

  // Receives and sends as much as the socket allows without blocking.
  absl::Status PumpSocket() {
    std::array<uint8_t, 4096> bytes;
    ssize_t size = 0;
    while ((size = recv(fd_, bytes.data(), bytes.size(), 0)) > 0) {
      if (nghttp2_session_mem_recv(session_, bytes.data(), size_t(size)) < 0) break;
    }
    if (size >= 0 || errno != EAGAIN) Fail("the connection was closed");
    const uint8_t* next = nullptr;
    while ((size = nghttp2_session_mem_send(session_, &next)) > 0)
      unsent_ += TextOf(next, size_t(size));
    if (unsent_.empty()) return status_;
    size = send(fd_, unsent_.data(), unsent_.size(), MSG_NOSIGNAL);
    if (size > 0) unsent_.erase(0, size_t(size));  // The next recv() reports any error.
    return status_;
  }

  bool served() const { return served_; }

 private:
  void StartCall(std::string_view method, const google::protobuf::MessageLite& request,
                 const std::string& token) {
    const uint32_t size = htonl(uint32_t(request.ByteSizeLong()));
    request_.assign(1, '\0').append(reinterpret_cast<const char*>(&size), sizeof(size));
    CHECK(request.AppendToString(&request_));
    response_.clear();
    const std::array fields = {HeaderField(":method", "POST"),
                               HeaderField(":scheme", "http"),
                               HeaderField(":path", method),
                               HeaderField(":authority", "127.0.0.1"),
                               HeaderField("content-type", "application/grpc"),
                               HeaderField("te", "trailers"),
                               HeaderField("token", token)};
    const nghttp2_data_provider body = {.source = {}, .read_callback = OnBody};
    const size_t count = fields.size() - (token.empty() ? 1 : 0);
    if (nghttp2_submit_request(session_, nullptr, fields.data(), count, &body, nullptr) < 0) {
      Fail("the connection accepts no calls");
    }
  }

  void StartRead(const std::string& token) {
    etcdserverpb::RangeRequest read;
    read.set_key(key_);
    read.set_serializable(true);
    StartCall(kKvRangeMethod, read, token);
  }

  bool ParseResponse(google::protobuf::MessageLite& response) const {
    return response_.size() >= kGrpcPrefixBytes &&
           response.ParseFromString(response_.substr(kGrpcPrefixBytes));
  }

  void CallEnded() {
    etcdserverpb::AuthenticateResponse login;
    etcdserverpb::RangeResponse read;
    if (logs_in_ && ParseResponse(login)) {
      logs_in_ = false;
      StartRead(login.token());
    } else if (!logs_in_ && ParseResponse(read) && read.kvs_size() == 1) {
      served_ = true;
    } else {
      Fail("no response, or a response without the key");
    }
  }

  void Fail(std::string_view why) {
    status_.Update(absl::UnavailableError(
        fmt::format("a {} in the login storm failed: {}", logs_in_ ? "login" : "read", why)));
  }

  static ssize_t OnBody(nghttp2_session*, int32_t, uint8_t* out, size_t capacity, uint32_t* flags,
                        nghttp2_data_source*, void* self) {
    std::string& request = static_cast<StormConnection*>(self)->request_;
    const size_t size = request.copy(reinterpret_cast<char*>(out), capacity);
    if (request.erase(0, size).empty()) *flags |= NGHTTP2_DATA_FLAG_EOF;
    return ssize_t(size);
  }
  static int OnHeader(nghttp2_session*, const nghttp2_frame*, const uint8_t* name, size_t name_size,
                      const uint8_t* value, size_t value_size, uint8_t, void* self) {
    if (TextOf(name, name_size) == "grpc-message" && value_size > 0) {
      static_cast<StormConnection*>(self)->Fail(TextOf(value, value_size));
    }
    return 0;
  }
  static int OnData(nghttp2_session*, uint8_t, int32_t, const uint8_t* data, size_t size,
                    void* self) {
    static_cast<StormConnection*>(self)->response_ += TextOf(data, size);
    return 0;
  }
  static int OnClose(nghttp2_session*, int32_t, uint32_t, void* self) {
    static_cast<StormConnection*>(self)->CallEnded();
    return 0;
  }

  const std::string& key_;
  bool logs_in_;
  bool served_ = false;
  int fd_ = -1;
  nghttp2_session* session_ = nullptr;
  std::string request_, unsent_, response_;
  absl::Status status_;
};

absl::Status AllowDescriptors(size_t count) {
  rlimit limit = {};
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  if (limit.rlim_max >= count && setrlimit(RLIMIT_NOFILE, &limit) == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "the login storm needs {} file descriptors: raise `ulimit -Hn`, or lower --crowd", count));
}

}  // namespace

absl::StatusOr<LatencyHistogram> RunClientStorm(const StormPlan& plan,
                                                std::atomic<bool>& all_served,
                                                const std::atomic<bool>& cancelled) {
  const size_t count = plan.clients.size();
  absl::Status status = AllowDescriptors(count + kSpareDescriptors);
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
      status = connections.emplace_back(plan.clients[i], plan.key).Connect(plan.port, poller, i);
    }
    std::array<epoll_event, 256> events;
    const int ready = epoll_wait(poller, events.data(), int(events.size()), /*timeout=*/1);
    for (int e = 0; e < ready; ++e) {
      const size_t i = events[size_t(e)].data.u64;
      const bool waited = !connections[i].served();
      status.Update(connections[i].PumpSocket());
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
