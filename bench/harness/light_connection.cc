#include "bench/harness/light_connection.h"

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/resource.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <span>
#include <utility>

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>

#include "base/check.h"
#include "base/endpoint.h"
#include "base/strings.h"
#include "bench/cluster/connect.h"
#include "client/config/tls_files.h"

namespace holdfast::bench {
namespace {

constexpr size_t kSpareDescriptors = 200;
constexpr size_t kGrpcPrefixBytes = 5;  // The compression flag and the length.
constexpr int32_t kReceiveWindowBytes = 4 << 20;
constexpr int kReceiveBytes = 16 << 10;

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

std::shared_ptr<BIO> PemReader(const std::string& pem) {
  return {BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free};
}

std::shared_ptr<X509> NextCertificate(const std::shared_ptr<BIO>& pem) {
  return {PEM_read_bio_X509(pem.get(), nullptr, nullptr, nullptr), X509_free};
}

absl::StatusOr<std::shared_ptr<SSL_CTX>> NewClientTlsContext(const TlsOptions& options) {
  const auto files = internal::TlsFiles(options).Read();
  if (!files.problem.ok()) return files.problem;
  std::shared_ptr<SSL_CTX> owner(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
  SSL_CTX* const context = owner.get();
  CHECK(context != nullptr);
  constexpr std::array<uint8_t, 3> kHttp2 = {2, 'h', '2'};
  SSL_CTX_set_alpn_protos(context, kHttp2.data(), kHttp2.size());
  // gRPC, and so the library, offers only this group. Another one would cost a member more or less.
  SSL_CTX_set1_groups_list(context, "P-256");
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_verify(context, options.insecure_skip_verify ? SSL_VERIFY_NONE : SSL_VERIFY_PEER,
                     nullptr);
  if (files.material->roots.empty()) SSL_CTX_set_default_verify_paths(context);
  const auto roots = PemReader(files.material->roots);
  while (const auto root = NextCertificate(roots))
    X509_STORE_add_cert(SSL_CTX_get_cert_store(context), root.get());
  if (const auto& identity = files.material->identity) {
    const auto chain = PemReader(identity->chain);
    SSL_CTX_use_certificate(context, NextCertificate(chain).get());
    while (const auto issuer = NextCertificate(chain))
      SSL_CTX_add1_chain_cert(context, issuer.get());
    EVP_PKEY* const key =
        PEM_read_bio_PrivateKey(PemReader(identity->key).get(), nullptr, nullptr, nullptr);
    SSL_CTX_use_PrivateKey(context, key);
    EVP_PKEY_free(key);
  }
  ERR_clear_error();  // The end of each list of certificates has left an error.
  return owner;
}

// Sets `*waited_ns` to how long ago the kernel received the last of the bytes, or to 0.
ssize_t ReceiveWithTime(int fd, std::span<uint8_t> bytes, int64_t* waited_ns) {
  iovec into = {bytes.data(), bytes.size()};
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(timespec))> control;
  msghdr message = {nullptr, 0, &into, 1, control.data(), control.size(), 0};
  const ssize_t size = recvmsg(fd, &message, 0);
  const cmsghdr* const header = size > 0 ? CMSG_FIRSTHDR(&message) : nullptr;
  timespec now = {};
  clock_gettime(CLOCK_REALTIME, &now);
  timespec arrived = now;
  if (header != nullptr && header->cmsg_type == SCM_TIMESTAMPNS)
    std::memcpy(&arrived, CMSG_DATA(header), sizeof(arrived));
  *waited_ns = std::max<int64_t>(
      0, absl::ToInt64Nanoseconds(absl::TimeFromTimespec(now) - absl::TimeFromTimespec(arrived)));
  return size;
}

}  // namespace

size_t ConnectionsAllowed() {
  rlimit limit = {};
  getrlimit(RLIMIT_NOFILE, &limit);
  return std::max<size_t>(limit.rlim_max, kSpareDescriptors) - kSpareDescriptors;
}

absl::Status AllowConnections(size_t count, std::string_view option) {
  rlimit limit = {};
  getrlimit(RLIMIT_NOFILE, &limit);
  limit.rlim_cur = limit.rlim_max;
  if (count <= ConnectionsAllowed() && setrlimit(RLIMIT_NOFILE, &limit) == 0)
    return absl::OkStatus();
  return absl::FailedPreconditionError(
      fmt::format("the clients need {} file descriptors: raise `ulimit -Hn`, or lower {}",
                  count + kSpareDescriptors, option));
}

absl::StatusOr<LightEndpoint> LightEndpoint::Resolve(const std::string& endpoint) {
  LightEndpoint out;
  out.authority = endpoint;
  if (endpoint.starts_with(kHttps)) {
    out.authority.erase(0, kHttps.size());
    const auto tls = NewClientTlsContext(TlsOf(endpoint));
    if (!tls.ok()) return tls.status();
    out.tls = *tls;
  }
  const std::optional<base::EndpointParts> parts = base::SplitEndpoint(out.authority);
  if (!parts.has_value()) return absl::InvalidArgumentError(endpoint + " has no port");
  out.host = base::ParseHost(parts->host).value_or(parts->host);
  const std::string port(parts->port);
  addrinfo* found = nullptr;
  if (const int error = getaddrinfo(out.host.c_str(), port.c_str(), nullptr, &found))
    return absl::UnavailableError(fmt::format("{}: {}", out.host, gai_strerror(error)));
  // A name may have addresses on which the member does not listen, as `localhost` has.
  for (const addrinfo* one = found; one != nullptr; one = one->ai_next) {
    if (one->ai_socktype != SOCK_STREAM) continue;
    std::memcpy(&out.address, one->ai_addr, one->ai_addrlen);
    out.address_bytes = one->ai_addrlen;
    const base::OwnedFd probe(socket(one->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const timeval limit = {.tv_sec = 2, .tv_usec = 0};
    setsockopt(probe.get(), SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit));
    if (connect(probe.get(), one->ai_addr, one->ai_addrlen) == 0) break;
  }
  freeaddrinfo(found);
  return out;
}

LightConnection::LightConnection(const LightEndpoint& endpoint) : endpoint_(endpoint) {
  nghttp2_session_callbacks* callbacks = nullptr;
  CHECK(nghttp2_session_callbacks_new(&callbacks) == 0);
  nghttp2_session_callbacks_set_on_header_callback(callbacks, OnHeader);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, OnData);
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, OnFrame);
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, OnClose);
  CHECK(nghttp2_session_client_new(&session_, callbacks, this) == 0);
  nghttp2_session_callbacks_del(callbacks);
  const std::array<nghttp2_settings_entry, 2> settings = {
      {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, kReceiveWindowBytes},
       {NGHTTP2_SETTINGS_ENABLE_PUSH, 0}}};
  CHECK(nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), settings.size()) ==
        0);
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0, kReceiveWindowBytes);
}

LightConnection::~LightConnection() {
  nghttp2_session_del(session_);
  SSL_free(tls_);
}

absl::Status LightConnection::Connect(int poller, uint32_t number, bool own_address) {
  fd_ = base::OwnedFd(
      socket(endpoint_.address.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!fd_.valid()) return absl::ErrnoToStatus(errno, "socket");
  const int on = 1;
  setsockopt(fd_.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
  setsockopt(fd_.get(), SOL_SOCKET, SO_TIMESTAMPNS, &on, sizeof(on));
  // Close with a reset, because sockets in TIME_WAIT would hold the ports that the next run needs.
  const linger reset = {.l_onoff = 1, .l_linger = 0};
  setsockopt(fd_.get(), SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
  if (own_address && endpoint_.host == "127.0.0.1") {
    constexpr uint32_t kFirstAddress = INADDR_LOOPBACK + (64U << 16);
    const sockaddr_in own = {AF_INET, 0, {htonl(kFirstAddress + number)}, {}};
    setsockopt(fd_.get(), IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof(on));
    if (bind(fd_.get(), reinterpret_cast<const sockaddr*>(&own), sizeof(own)) != 0)
      return absl::ErrnoToStatus(errno, "bind");
  }
  epoll_event wanted = {.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                        .data = {.u32 = number}};
  const bool has_begun = connect(fd_.get(), reinterpret_cast<const sockaddr*>(&endpoint_.address),
                                 endpoint_.address_bytes) == 0 ||
                         errno == EINPROGRESS;
  if (has_begun && epoll_ctl(poller, EPOLL_CTL_ADD, fd_.get(), &wanted) == 0)
    return absl::OkStatus();
  return absl::ErrnoToStatus(errno, endpoint_.authority);
}

int32_t LightConnection::Start(std::string_view method, const std::string& token,
                               OnMessage on_message, OnEnd on_end) {
  const std::array fields = {HeaderField(":method", "POST"),
                             HeaderField(":scheme", endpoint_.tls != nullptr ? "https" : "http"),
                             HeaderField(":path", method),
                             HeaderField(":authority", endpoint_.authority),
                             HeaderField("content-type", "application/grpc"),
                             HeaderField("te", "trailers"),
                             HeaderField("token", token)};
  const nghttp2_data_provider body = {.source = {}, .read_callback = OnBody};
  const int32_t id = nghttp2_submit_request(
      session_, nullptr, fields.data(), fields.size() - (token.empty() ? 1 : 0), &body, nullptr);
  CHECK(id > 0);
  calls_[id].on_message = std::move(on_message);
  calls_[id].on_end = std::move(on_end);
  return id;
}

void LightConnection::Send(int32_t call, const Message& message, bool is_last) {
  const auto found = calls_.find(call);
  if (found == calls_.end()) return;
  std::string& bytes = found->second.unsent;
  bytes += '\0';
  base::AppendBigEndian32(bytes, static_cast<uint32_t>(message.ByteSizeLong()));
  CHECK(message.AppendToString(&bytes));
  found->second.has_last = is_last;
  nghttp2_session_resume_data(session_, call);
}

absl::Status LightConnection::TakePlainText(const uint8_t* bytes, size_t size) {
  const ssize_t taken = nghttp2_session_mem_recv(session_, bytes, size);
  return taken < 0 ? absl::UnavailableError(nghttp2_strerror(static_cast<int>(taken)))
                   : absl::OkStatus();
}

// This also drives the handshake.
absl::Status LightConnection::Decrypt() {
  std::array<uint8_t, kReceiveBytes> bytes;
  int size = 0;
  while ((size = SSL_read(tls_, bytes.data(), kReceiveBytes)) > 0) {
    absl::Status status = TakePlainText(bytes.data(), size);
    if (!status.ok() || BIO_ctrl_pending(SSL_get_rbio(tls_)) == 0) return status;
  }
  if (SSL_get_error(tls_, size) == SSL_ERROR_WANT_READ) return absl::OkStatus();
  const char* const reason = ERR_reason_error_string(ERR_peek_error());
  ERR_clear_error();
  return absl::UnavailableError(reason != nullptr ? reason : "the TLS session has ended");
}

absl::Status LightConnection::Receive(uint32_t events) {
  const bool is_ending = (events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
  if (endpoint_.tls != nullptr && tls_ == nullptr && !is_ending) {
    tls_ = SSL_new(endpoint_.tls.get());
    CHECK(tls_ != nullptr);
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls_), endpoint_.host.c_str()) != 1) {
      SSL_set1_host(tls_, endpoint_.host.c_str());
      SSL_set_tlsext_host_name(tls_, endpoint_.host.c_str());
    }
    SSL_set_bio(tls_, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(tls_);
    return Decrypt();
  }
  while (true) {
    std::array<uint8_t, kReceiveBytes> bytes;
    const ssize_t size = ReceiveWithTime(fd_.get(), bytes, &waited_ns_);
    if (size < 0 && errno == EAGAIN) return absl::OkStatus();
    if (size <= 0)
      return absl::UnavailableError(size == 0 ? "the connection was closed" : std::strerror(errno));
    has_answered_ = true;
    if (tls_ != nullptr) BIO_write(SSL_get_rbio(tls_), bytes.data(), static_cast<int>(size));
    absl::Status status = tls_ != nullptr ? Decrypt() : TakePlainText(bytes.data(), size);
    if (!status.ok() || (size < kReceiveBytes && !is_ending)) return status;
  }
}

absl::Status LightConnection::Flush() {
  std::string frames;
  if (!is_in_handshake()) {
    const uint8_t* next = nullptr;
    for (ssize_t size = 0; (size = nghttp2_session_mem_send(session_, &next)) > 0;)
      frames += TextOf(next, size);
  }
  if (tls_ != nullptr) {
    if (!frames.empty()) SSL_write(tls_, frames.data(), static_cast<int>(frames.size()));
    frames.resize(BIO_ctrl_pending(SSL_get_wbio(tls_)));
    BIO_read(SSL_get_wbio(tls_), frames.data(), static_cast<int>(frames.size()));
  }
  unsent_ += frames;
  if (unsent_.empty()) return absl::OkStatus();
  const ssize_t sent = send(fd_.get(), unsent_.data(), unsent_.size(), MSG_NOSIGNAL);
  if (sent > 0) unsent_.erase(0, sent);
  return sent > 0 || errno == EAGAIN ? absl::OkStatus()
                                     : absl::UnavailableError(std::strerror(errno));
}

ssize_t LightConnection::OnBody(nghttp2_session*, int32_t id, uint8_t* out, size_t capacity,
                                uint32_t* flags, nghttp2_data_source*, void* self) {
  Call& call = CallOf(self, id);
  if (call.unsent.empty()) return NGHTTP2_ERR_DEFERRED;
  const size_t size = call.unsent.copy(reinterpret_cast<char*>(out), capacity);
  if (call.unsent.erase(0, size).empty() && call.has_last) *flags |= NGHTTP2_DATA_FLAG_EOF;
  return static_cast<ssize_t>(size);
}

int LightConnection::OnHeader(nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name,
                              size_t name_size, const uint8_t* value, size_t value_size, uint8_t,
                              void* self) {
  Call& call = CallOf(self, frame->hd.stream_id);
  const std::string_view field = TextOf(name, name_size);
  const std::string_view text = TextOf(value, value_size);
  if (field == "grpc-status") std::from_chars(text.begin(), text.end(), call.code);
  if (field == "grpc-message") call.error = text;
  if (field == "holdfast-retry-after-ms")
    std::from_chars(text.begin(), text.end(), call.retry_after_ms);
  return 0;
}

int LightConnection::OnData(nghttp2_session*, uint8_t, int32_t id, const uint8_t* data, size_t size,
                            void* self) {
  Call& call = CallOf(self, id);
  std::string_view rest = call.received += TextOf(data, size);
  while (rest.size() >= kGrpcPrefixBytes) {
    const size_t length = base::ReadBigEndian32(rest.substr(1));
    if (rest.size() < kGrpcPrefixBytes + length) break;
    call.on_message(rest.substr(kGrpcPrefixBytes, length));
    rest.remove_prefix(kGrpcPrefixBytes + length);
  }
  call.received.erase(0, call.received.size() - rest.size());
  return 0;
}

// A call is over when the server ends it, even if this side could still send.
int LightConnection::OnFrame(nghttp2_session* session, const nghttp2_frame* frame, void* self) {
  if (frame->hd.type == NGHTTP2_HEADERS && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0 &&
      !CallOf(self, frame->hd.stream_id).has_last)
    nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_NO_ERROR);
  return 0;
}

int LightConnection::OnClose(nghttp2_session*, int32_t id, uint32_t, void* self) {
  const auto node = static_cast<LightConnection*>(self)->calls_.extract(id);
  const Call& call = node.mapped();
  call.on_end({static_cast<absl::StatusCode>(call.code), call.error},
              absl::Milliseconds(call.retry_after_ms));
  return 0;
}

}  // namespace holdfast::bench
