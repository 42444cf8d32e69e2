#include "wire/link/peer_connection.h"

#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <sys/epoll.h>

#include <algorithm>
#include <array>

#include "base/log.h"
#include "base/log_limit.h"
#include "base/strings.h"
#include "wire/link/call.h"
#include "wire/link/connector.h"
#include "wire/link/limits.h"

namespace holdfast::server {
namespace {

constexpr char kRevokedPeer[] = "its certificate is revoked";
// The limits for one read event, after which the loop serves its other connections.
constexpr size_t kPeerReadBytes = size_t{64} << 10;
constexpr int kPeerReadsPerEvent = 8;
// The shortest of this many round trips is reported, so that one pause of a process does not look
// like network distance.
constexpr size_t kRoundTripsKept = 3;

// Byte offsets in an HTTP/2 frame.
constexpr size_t kTypeAt = 3;
constexpr size_t kGoAwayTextAt = 17;

}  // namespace

PeerConnection::PeerConnection(std::shared_ptr<EventLoop> loop, Common* common, std::string remote,
                               bool outgoing)
    : loop_(std::move(loop)), common_(common), remote_(std::move(remote)), outgoing_(outgoing) {}

PeerCallRef PeerConnection::Open(const PeerMethod& method, absl::Duration timeout) {
  const auto call = std::make_shared<Call>(shared_from_this(), method, timeout);
  const Lock lock(mutex_);
  calls_.push_back(call);
  used_ = true;
  if (!failure_.ok()) {
    call->End(failure_);
  } else if (codec_ != nullptr) {
    call->Begin();
  }
  return call;
}

PeerConnection::Info PeerConnection::info() const {
  const Lock lock(mutex_);
  return {!failure_.ok(), !recently_opened_ && !busy(), member(), protocol_};
}

size_t PeerConnection::unsent() const { return codec_ == nullptr ? 0 : codec_->unsent(); }

NodeId PeerConnection::member() const {
  for (const CallRef& call : calls_) {
    if (call->member()) return call->member();
  }
  return NodeId();
}

PeerConnection::CallRef PeerConnection::Find(uint32_t number) const {
  const auto it =
      std::ranges::find_if(calls_, [=](const CallRef& c) { return c->HasNumber(number); });
  return it == calls_.end() ? nullptr : *it;
}

// --- begin and end ---

void PeerConnection::Begin(Socket socket) {
  Lock lock(mutex_);
  if (!failure_.ok()) return;
  socket_ = std::move(socket);
  socket_.EnableReadAhead();
  LimitUnsentBytes();
  begun_ = pinged_ = loop_->now();
  const auto on_event = [self = shared_from_this()](uint32_t events) {
    Lock held(self->mutex_);
    self->processing_thread_ = std::this_thread::get_id();
    if ((events & EPOLLOUT) != 0) self->backlog_ = false;
    if ((events & ~uint32_t{EPOLLOUT}) != 0) self->Receive();
    self->Process(held);
  };
  if (!loop_->Watch(socket_.fd(), EPOLLIN, on_event)) Fail("epoll rejects the connection");
  if (outgoing()) batch_ = kHandshakeOffer;
  Receive();  // TLS may have buffered the first bytes already.
  Process(lock);
}

// Examines the first bytes of the other end (Peers N1).
void PeerConnection::CheckHandshake() {
  const std::string_view first = first_bytes_;
  const std::string_view expected = outgoing() ? kHandshakeAccept : kHandshakeOffer;
  if (first.starts_with(expected)) {
    if (!outgoing()) batch_ = kHandshakeAccept;
    return Establish(first.substr(expected.size()));
  }
  if (expected.starts_with(first) || first.size() <= kTypeAt) return;
  if (outgoing() && first[kTypeAt] != NGHTTP2_SETTINGS) {
    const size_t text = first[kTypeAt] == NGHTTP2_GOAWAY ? kGoAwayTextAt : 0;
    if (first.size() < text) return;
    return Fail(
        fmt::format("the other end responded with '{}'", base::Printable(first.substr(text))),
        /*tls_mismatch=*/text > 0);
  }
  if (socket_.tls()) return Fail("the other end is not a member's peer port: it speaks HTTP/2");
  RefuseHttp2();
}

// Releases up to 0.7 speak only gRPC between members, and only in plaintext. Such a member is
// running although it cannot be asked, as after a TLS mismatch.
void PeerConnection::RefuseHttp2() {
  const std::string why = fmt::format(
      "the other end speaks gRPC, which peer ports do not. If it is a member of a release before "
      "1.0.0, {}. Otherwise, check the port",
      kOldPeerAdvice);
  static base::LogLimit limit(/*lines=*/1);
  if (const auto left_out = outgoing() ? std::nullopt : limit.Allow()) {
    LOG_WARN("peer connection from {} refused: {}{}", remote_, why,
             base::SuppressedSuffix(*left_out));
  }
  Fail(why, /*tls_mismatch=*/true);
}

void PeerConnection::Establish(std::string_view rest) {
  codec_ = std::make_unique<PeerProtocol>(outgoing(), static_cast<Sink*>(this));
  protocol_ = socket_.tls() ? "tls" : "frames";
  for (const CallRef& call : std::vector(calls_)) call->Begin();
  Feed(rest);
  std::string().swap(first_bytes_);
}

void PeerConnection::Close(std::string_view why, bool tls_mismatch) {
  const Lock lock(mutex_);
  Fail(why, tls_mismatch);
}

void PeerConnection::Fail(std::string_view why, bool tls_mismatch) {
  if (!failure_.ok()) return;
  failure_ = tls_mismatch ? TlsMismatchError(why) : absl::UnavailableError(base::ToAbsl(why));
  for (const CallRef& call : std::exchange(calls_, {})) call->End(failure_);
  ScheduleProcess();
}

void PeerConnection::FailWithSocket() {
  const std::string_view why = socket_.failure();
  Fail(why.empty() ? "connection lost" : fmt::format("connection lost: TLS: {}", why),
       /*tls_mismatch=*/!why.empty());
}

// --- receiving ---

void PeerConnection::Receive() {
  if (socket_.CertificateRevoked()) return Fail(kRevokedPeer);
  std::array<char, kPeerReadBytes> bytes;
  for (int i = 0; i < kPeerReadsPerEvent && failure_.ok(); ++i) {
    const Socket::IoResult count = socket_.Read(bytes);
    if (!count.has_value()) return FailWithSocket();
    if (*count > 0) Feed({bytes.data(), *count});
    if (*count < bytes.size() && !socket_.HasPending()) return;
  }
  // Come back later for the bytes that TLS has read ahead, which epoll does not report. Defer only
  // one such task, or each loop iteration with a busy connection would take longer than the last.
  if (!failure_.ok() || !socket_.HasPending() || std::exchange(read_deferred_, true)) return;
  loop_->Defer([self = shared_from_this()] {
    Lock lock(self->mutex_);
    self->read_deferred_ = false;
    if (self->socket_.HasPending()) self->Receive();
    self->Process(lock);
  });
}

void PeerConnection::Feed(std::string_view bytes) {
  received_since_ping_ = true;
  if (codec_ == nullptr) {
    first_bytes_.append(bytes);
    return CheckHandshake();
  }
  if (const absl::Status fed = codec_->Feed(bytes); !fed.ok()) Fail(base::Message(fed));
  changed_.SignalAll();
}

void PeerConnection::OnOpen(uint32_t number, std::string_view path, absl::Duration timeout) {
  for (const ServedMethod& served : common_->methods) {
    if (served.method.path != path) continue;
    used_ = true;
    calls_.push_back(std::make_shared<Call>(shared_from_this(), served.method, timeout));
    return calls_.back()->Accept(number, served.handler);
  }
  codec_->Finish(
      number, absl::UnimplementedError(fmt::format("this is a peer port, which does not serve {}",
                                                   base::Printable(path))));
}

void PeerConnection::OnData(uint32_t number, std::string_view bytes) {
  if (const CallRef call = Find(number)) call->OnData(bytes);
}

void PeerConnection::OnWritesDone(uint32_t number) {
  if (const CallRef call = Find(number)) call->OnWritesDone();
}

void PeerConnection::OnEnd(uint32_t number, const absl::Status& status) {
  if (status.ok()) OnWritesDone(number);
  if (const CallRef call = Find(number)) call->End(status);
}

void PeerConnection::OnPong() {
  if (pings_unanswered_ == 0 || --pings_unanswered_ > 0) return;
  if (round_trips_.size() == kRoundTripsKept) round_trips_.pop_front();
  round_trips_.push_back(loop_->now() - pinged_);
}

// Closes this connection if it is unidentified, and such connections buffer too much (Peers N6).
void PeerConnection::CountUnidentifiedBytes() {
  size_t held = 0;
  if (failure_.ok() && !outgoing() && !member()) {
    held = unsent();
    for (const CallRef& call : calls_) held += call->held_bytes();
  }
  size_t& all = common_->unidentified_bytes;
  all -= std::exchange(counted_bytes_, 0);
  if (held > PeerLimits::kSmallBytes && all + held > PeerLimits::kUnidentifiedBytes) {
    return Fail("too many bytes are buffered on connections that do not belong to a member");
  }
  all += held;
  counted_bytes_ = held;
}

// --- sending ---

// Limits the unsent bytes to what TCP delivers in kUnsentTime (Peers N7). TCP delivers one
// congestion window in each round trip.
void PeerConnection::LimitUnsentBytes() {
  tcp_info info{};
  socklen_t size = sizeof(info);
  if (getsockopt(socket_.fd(), IPPROTO_TCP, TCP_INFO, &info, &size) != 0) return;
  const uint64_t window = uint64_t{info.tcpi_snd_cwnd} * info.tcpi_snd_mss;
  const uint64_t time_us = std::chrono::microseconds(PeerLimits::kUnsentTime).count();
  unsent_limit_ = std::clamp<uint64_t>(window * time_us / std::max(info.tcpi_rtt, 1U),
                                       PeerLimits::kUnsentBytesMin, PeerLimits::kUnsentBytesMax);
  const auto limit = static_cast<int>(unsent_limit_);
  setsockopt(socket_.fd(), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &limit, sizeof(limit));
}

void PeerConnection::Flush() {
  // Whatever the listeners write is sent together, after the last one has been notified.
  if (backlog_ || !failure_.ok() || socket_.fd() < 0 || IsProcessing()) return;
  bool more = !batch_.empty();
  if (!more && codec_ != nullptr) {
    codec_->Produce(&batch_, unsent_limit_);
    more = batch_.size() >= unsent_limit_;
  }
  if (batch_.empty()) return;
  if (socket_.CertificateRevoked()) return Fail(kRevokedPeer);
  changed_.SignalAll();
  const Socket::IoResult count = socket_.Write(std::string_view(batch_).substr(batch_sent_));
  if (!count.has_value()) {
    std::array<char, 1> byte;
    socket_.Read(byte);  // The socket may hold a TLS alert that gives the reason.
    return FailWithSocket();
  }
  batch_sent_ += *count;
  if (batch_sent_ == batch_.size()) {
    batch_.clear();
    batch_sent_ = 0;
  }
  backlog_ = more || !batch_.empty();
  if (backlog_ && !awaits_writable_) ScheduleProcess();
}

// --- the loop ---

bool PeerConnection::ScheduleProcess() {
  if (IsProcessing()) return true;
  if (!process_scheduled_) {
    process_scheduled_ = loop_->Post([self = shared_from_this()] { self->Process(); });
  }
  return process_scheduled_;
}

void PeerConnection::Process() {
  Lock lock(mutex_);
  process_scheduled_ = false;
  Process(lock);
}

void PeerConnection::Process(Lock& lock) {
  do {
    processing_thread_ = std::this_thread::get_id();
    Deliver(lock);
    processing_thread_ = {};
    Flush();
    CountUnidentifiedBytes();
  } while (!calls_with_events_.empty() && !delivering_);
  if (socket_.fd() < 0) return;
  if (!failure_.ok()) {
    loop_->Forget(socket_.fd());
    socket_.EndWriting();
    socket_.DiscardInput();
    socket_ = Socket();
    codec_.reset();
  } else if (std::exchange(awaits_writable_, backlog_) != backlog_) {
    loop_->Change(socket_.fd(), backlog_ ? EPOLLIN | EPOLLOUT : EPOLLIN);
  }
}

void PeerConnection::Deliver(Lock& lock) {
  if (std::exchange(delivering_, true)) return;
  while (!calls_with_events_.empty()) {
    for (const CallRef& call : std::exchange(calls_with_events_, {})) call->Deliver(lock);
  }
  delivering_ = false;
}

void PeerConnection::Sweep() {
  Lock lock(mutex_);
  processing_thread_ = std::this_thread::get_id();
  const SteadyTime now = loop_->now();
  if (std::exchange(used_, false) || busy()) last_used_ = now;
  if (now - last_used_ >=
      (outgoing() ? PeerLimits::kOutgoingIdleTimeout : PeerLimits::kIncomingIdleTimeout)) {
    Fail("the connection was idle");
  }
  for (const CallRef& call : std::vector(calls_)) call->CheckDeadline(now);
  if (socket_.CertificateRevoked()) Fail(kRevokedPeer);
  if (socket_.fd() >= 0 && failure_.ok()) {
    LimitUnsentBytes();
    KeepAlive(now);
  }
  Process(lock);
}

// Sends pings, and closes the connection if the other end does not respond (Peers N4).
void PeerConnection::KeepAlive(SteadyTime now) {
  recently_opened_ = now - begun_ < PeerLimits::kProtocolHandshakeTimeout;
  if (codec_ == nullptr) {
    if (!recently_opened_) Fail("connected, but the handshake timed out");
    return;
  }
  if (now - pinged_ < common_->keepalive) return;
  pinged_ = now;
  if (!received_since_ping_) Receive();  // This process may be the one that was paused.
  if (!std::exchange(received_since_ping_, false))
    return Fail("connection lost: no answer to a ping");
  ++pings_unanswered_;
  codec_->Ping();
}

}  // namespace holdfast::server
