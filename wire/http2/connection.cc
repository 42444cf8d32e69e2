#include "wire/http2/connection.h"

#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <span>

#include "base/check.h"
#include "wire/grpc/framing.h"
#include "wire/http/connection_handshake.h"
#include "wire/http2/head_rules.h"
#include "wire/http2/waste_limits.h"

namespace holdfast::server {
namespace {

// The limits for one connection in one iteration of the loop.
constexpr size_t kRoundReadBytes = size_t{32} << 10;
constexpr size_t kWriteBytes = size_t{64} << 10;
constexpr int kRoundWrites = 4;
// The connection's window is reopened immediately, so that a waiting stream blocks no other. It
// only has to be large enough to fill a high-latency network path.
constexpr int32_t kConnectionWindowBytes = int32_t{16} << 20;
// The HPACK table only needs to hold the few fields that responses repeat.
constexpr size_t kResponseTableBytes = 512;
// The overhead that a header field counts in addition to its text (RFC 9113, 6.5.2).
constexpr size_t kFieldBytes = 32;
// Headers that decompress to this many times the limit are no accident, and are not read to the
// end.
constexpr size_t kHeadExcessMax = 4;
// The same limit as in gRPC's servers.
constexpr int kEarlyPingsMax = 2;
constexpr std::chrono::seconds kBusyCheckInterval{1};
// Waking a hibernated session costs a few page faults, so it should not hibernate between a
// mirror's heartbeats.
constexpr std::chrono::seconds kHibernateAfter{3};
constexpr std::chrono::seconds kRevocationCheckInterval{10};
// How long to wait for calls that were in flight when the first GOAWAY was sent, if its ping is not
// acknowledged.
constexpr std::chrono::milliseconds kNoticeMax{200};
constexpr std::chrono::seconds kFinalGoAwayLinger{2};

std::string_view View(const uint8_t* bytes, size_t length) {
  return {reinterpret_cast<const char*>(bytes), length};
}

uint8_t* Bytes(std::string_view text) {
  return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data()));
}

absl::InlinedVector<nghttp2_nv, 12> ToNghttp2(const Http2Fields& fields) {
  absl::InlinedVector<nghttp2_nv, 12> list;
  for (const auto& [name, value] : fields) {
    list.push_back({Bytes(name), Bytes(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE});
  }
  return list;
}

bool CarriesMessage(const nghttp2_frame& frame) {
  return frame.hd.type == NGHTTP2_HEADERS || frame.hd.type == NGHTTP2_DATA;
}

bool EndsStream(const nghttp2_frame& frame) {
  return CarriesMessage(frame) && (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
}

}  // namespace

struct Http2Connection::Callbacks {
  static Http2Connection& Of(void* user) { return *static_cast<Http2Connection*>(user); }
  static int CallbackResult(void* user) {
    return Of(user).error_.has_value() ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
  }

  static int BeginHead(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    Http2Connection& self = Of(user);
    self.head_stream_ = frame->hd.stream_id;
    self.head_ = {};
    self.head_bytes_ = 0;
    self.head_deadline_ = self.now() + self.worker_->limits.head_max;
    return 0;
  }
  static int Field(nghttp2_session*, const nghttp2_frame*, const uint8_t* name, size_t name_bytes,
                   const uint8_t* value, size_t value_bytes, uint8_t, void* user) {
    Of(user).OnField(View(name, name_bytes), View(value, value_bytes));
    return CallbackResult(user);
  }
  static int Frame(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    Of(user).OnFrame(*frame);
    return CallbackResult(user);
  }
  // Go's gRPC client names one of its own streams in its last GOAWAY, which nghttp2 would treat as
  // a protocol error. nghttp2 keeps the first reason that is given for ending a session.
  static int InvalidFrame(nghttp2_session* session, const nghttp2_frame* frame, int, void*) {
    if (frame->hd.type == NGHTTP2_GOAWAY && frame->hd.stream_id == 0 &&
        frame->goaway.error_code == NGHTTP2_NO_ERROR) {
      nghttp2_session_terminate_session(session, NGHTTP2_NO_ERROR);
    }
    return 0;
  }
  static int Data(nghttp2_session* session, uint8_t, int32_t id, const uint8_t* bytes,
                  size_t length, void* user) {
    nghttp2_session_consume_connection(session, length);
    Of(user).OnData(id, View(bytes, length));
    return 0;
  }
  static int FrameSent(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    Of(user).OnFrameSent(*frame);
    return 0;
  }
  // A response whose headers cannot be sent would leave its stream open forever.
  static int FrameNotSent(nghttp2_session*, const nghttp2_frame* frame, int error, void* user) {
    if (error == NGHTTP2_ERR_FRAME_SIZE_ERROR) Of(user).Reset(frame->hd.stream_id);
    return 0;
  }
  static int StreamClosed(nghttp2_session*, int32_t id, uint32_t, void* user) {
    Of(user).OnStreamClosed(id);
    return 0;
  }
  static ssize_t Produce(nghttp2_session*, int32_t id, uint8_t* into, size_t capacity,
                         uint32_t* flags, nghttp2_data_source*, void* user) {
    using Produced = Http2Stream::Produced;
    const auto stream = Of(user).Find(id);
    if (stream == nullptr) return NGHTTP2_ERR_DEFERRED;  // Its RST_STREAM is already queued.
    const Produced produced = stream->Produce({reinterpret_cast<char*>(into), capacity});
    if (produced.then == Produced::kMore && produced.bytes == 0) return NGHTTP2_ERR_DEFERRED;
    if (produced.then != Produced::kMore) *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (produced.then == Produced::kTrailers) *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return static_cast<ssize_t>(produced.bytes);
  }

  static const nghttp2_session_callbacks* All() {
    static const nghttp2_session_callbacks* const kAll = [] {
      nghttp2_session_callbacks* all = nullptr;
      CHECK(nghttp2_session_callbacks_new(&all) == 0);
      nghttp2_session_callbacks_set_on_begin_headers_callback(all, BeginHead);
      nghttp2_session_callbacks_set_on_header_callback(all, Field);
      nghttp2_session_callbacks_set_on_frame_recv_callback(all, Frame);
      nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(all, InvalidFrame);
      nghttp2_session_callbacks_set_on_data_chunk_recv_callback(all, Data);
      nghttp2_session_callbacks_set_on_frame_send_callback(all, FrameSent);
      nghttp2_session_callbacks_set_on_frame_not_send_callback(all, FrameNotSent);
      nghttp2_session_callbacks_set_on_stream_close_callback(all, StreamClosed);
      return all;
    }();
    return kAll;
  }
};

void Http2Worker::Sweep() {
  if (!std::exchange(sweeping_until, loop->now()).has_value()) ContinueSweep();
  tracker->ShedIfOver(loop->now());
}

void Http2Worker::ContinueSweep() {
  constexpr int kChecksAtOnce = 16;
  for (int done = 0; !deadline_checks.empty() && deadline_checks.begin()->first <= sweeping_until;
       ++done) {
    if (done == kChecksAtOnce) return loop->AddChore([this] { ContinueSweep(); });
    const std::shared_ptr<Http2Connection> connection =
        deadline_checks.begin()->second->shared_from_this();
    deadline_checks.erase(deadline_checks.begin());
    connection->next_check_ = Http2Stream::Time::max();
    connection->CheckDeadlines();
  }
  sweeping_until.reset();
}

void Http2Connection::Open(Http2Worker* worker, Socket socket) {
  std::shared_ptr<Http2Connection> self(new Http2Connection(worker, std::move(socket)));
  self->account_ = std::make_shared<ConnectionTracker::Account>(
      worker->tracker, RemoteAddress::Of(self->socket_.fd()), self->socket_.CertificateName(),
      [worker, weak = self->weak_from_this()](ConnectionTracker::Action action) {
        worker->loop->Post([weak, action] {
          if (const auto present = weak.lock()) present->HandleAction(action);
        });
      });
  self->account_->set_certificates(self->socket_.Certificates());
  worker->loop->Post(
      [worker, self = std::move(self)] { worker->loop->AddChore([self] { self->Start(); }); });
}

void Http2Connection::Start() {
  if (std::exchange(started_, true)) return;
  // The loop's event handler owns the connection.
  if (!worker_->loop->Watch(socket_.fd(), EPOLLIN,
                            [self = shared_from_this()](uint32_t e) { self->OnEvents(e); })) {
    return;
  }
  const Http2Limits& limits = worker_->limits;
  nghttp2_option* option = nullptr;
  CHECK(nghttp2_option_new(&option) == 0);
  nghttp2_option_set_no_auto_window_update(option, 1);
  nghttp2_option_set_no_closed_streams(option, 1);
  nghttp2_option_set_max_deflate_dynamic_table_size(option, kResponseTableBytes);
  nghttp2_option_set_no_http_messaging(option, 1);  // head_rules.h does these checks instead.
  // nghttp2's own limits are set higher, so that CountWaste acts first and tells the client the
  // reason.
  SetWasteLimits(option, uint64_t{2} * limits.resets_at_once,
                 uint64_t{2} * limits.resets_per_second);
  session_.emplace(Callbacks::All(), option, this);
  nghttp2_option_del(option);
  const std::array<nghttp2_settings_entry, 4> settings = {{
      {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, limits.max_streams},
      {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, limits.stream_window_bytes},
      {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<uint32_t>(limits.max_head_bytes)},
      // Otherwise a client could keep the loop busy with rebuilding the priority tree.
      {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
  }};
  nghttp2_submit_settings(session_->get(), NGHTTP2_FLAG_NONE, settings.data(), settings.size());
  nghttp2_session_set_local_window_size(session_->get(), NGHTTP2_FLAG_NONE, 0,
                                        kConnectionWindowBytes);
  charge_.emplace(account_.get());
  account_->SetIdle(now());
  head_deadline_ = now() + limits.head_max;
  if (worker_->turn_away != nullptr && worker_->turn_away->is_active) {
    silent_until_ = now() + TurnAway::kRequestWait;
    ScheduleCheck(*silent_until_);
  }
  socket_.EnableReadAhead();
  Flush();
  Read();
}

void Http2Connection::OnEvents(uint32_t events) {
  if (state_ == State::kLingering) {
    if (!socket_.DiscardInput()) Close();
    return;
  }
  if ((events & (EPOLLERR | EPOLLHUP)) != 0) return Close();
  if (!unsent_.empty()) {
    std::string unsent;
    unsent.swap(unsent_);
    if (!Write(unsent)) return;
    worker_->loop->Change(socket_.fd(), EPOLLIN);
    FlushSoon();
  }
  Read();
}

void Http2Connection::Read() {
  if (!serving() || !unsent_.empty() || FailIfRevoked()) return;
  if (shared_state_->work.has_backlog()) return ReadSoon();
  std::array<char, kRoundReadBytes> bytes;
  const Socket::IoResult count = socket_.Read(bytes);
  if (!count.has_value()) return Close();
  if (socket_.HasPending()) ReadSoon();
  if (*count == 0) return;
  last_activity_ = now();
  const ssize_t result =
      nghttp2_session_mem_recv(session_->get(), Bytes({bytes.data(), *count}), *count);
  if (result >= 0) return FlushSoon();
  Fail(error_.value_or(ConnectionError{Rejections::kProtocol, NGHTTP2_PROTOCOL_ERROR,
                                       nghttp2_strerror(static_cast<int>(result))}));
}

void Http2Connection::ReadSoon() {
  if (std::exchange(read_due_, true)) return;
  worker_->loop->Defer([self = shared_from_this()] {
    self->read_due_ = false;
    self->Read();
  });
}

void Http2Connection::FlushSoon() {
  if (std::exchange(flush_due_, true)) return;
  worker_->loop->Defer([self = shared_from_this()] { self->Flush(); });
}

void Http2Connection::Flush() {
  if (!serving()) return;
  if (silent_until_.has_value()) {
    flush_due_ = false;
    return;
  }
  std::string& frames = worker_->frames;
  bool more = unsent_.empty();
  for (int i = 0; more && i < kRoundWrites; ++i) {
    frames.clear();
    while (more && frames.size() < kWriteBytes) {
      const std::optional<std::string_view> frame = session_->NextFrame();
      if (!frame.has_value()) return Close();
      frames += *frame;
      more = !frame->empty();
    }
    more = Write(frames) && more;
  }
  if (!serving()) return;
  flush_due_ = false;
  if (more) FlushSoon();
  charge_->Set(session_->grown_bytes() + head_.bytes() + unsent_.size());
  worker_->tracker->ShedIfOver(now());
  ScheduleCheck(now() + kBusyCheckInterval);
  if (unsent_.empty() && nghttp2_session_want_read(session_->get()) == 0 &&
      nghttp2_session_want_write(session_->get()) == 0) {
    Linger(worker_->limits.stall_max);
  }
}

bool Http2Connection::Write(std::string_view bytes) {
  if (FailIfRevoked()) return false;
  const Socket::IoResult count = socket_.Write(bytes);
  if (!count.has_value()) {
    Close();
    return false;
  }
  if (*count > 0) last_activity_ = now();
  if (*count == bytes.size()) return true;
  unsent_ = bytes.substr(*count);
  worker_->loop->Change(socket_.fd(), EPOLLOUT);
  return false;
}

void Http2Connection::ScheduleCheck(Time time) {
  time = std::max(time, now() + Time::duration(1));  // Not again in the current sweep.
  if (time >= next_check_) return;
  worker_->deadline_checks.erase({next_check_, this});
  next_check_ = time;
  worker_->deadline_checks.emplace(time, this);
}

// It is called before each read and each write (TLS T16). Returns true if the connection has
// failed.
bool Http2Connection::FailIfRevoked() {
  if (!socket_.CertificateRevoked()) return false;
  Fail({Rejections::kRevoked, NGHTTP2_INADEQUATE_SECURITY, "certificate_revoked"});
  return true;
}

void Http2Connection::CheckDeadlines() {
  if (state_ == State::kLingering) {
    return now() >= state_deadline_ || socket_.AllAcknowledged() ? Close() : ScheduleCheck(now());
  }
  if (silent_until_.has_value()) {
    if (now() < *silent_until_) return ScheduleCheck(*silent_until_);
    last_stream_ = 0;
    WriteFinalGoAway(NGHTTP2_REFUSED_STREAM, worker_->turn_away->why);
    return Linger(kFinalGoAwayLinger);
  }
  if (FailIfRevoked()) return;
  // While reading is paused, the rest of the headers may be waiting in the socket.
  const Time until = unsent_.empty() ? head_deadline_ : last_activity_ + worker_->limits.stall_max;
  if (now() >= until) return Fail({Rejections::kTime, NGHTTP2_ENHANCE_YOUR_CALM, "too_slow"});
  if (now() >= state_deadline_) GoAway(NGHTTP2_NO_ERROR, "server_stops");
  Time next = std::min(until, state_deadline_);
  for (const auto& stream : Streams()) next = std::min(next, stream->CheckDeadlines(now()));
  if (now() < last_activity_ + kHibernateAfter) {
    next = std::min(next, now() + kBusyCheckInterval);
  } else {
    session_->Hibernate();
    if (streams_.empty()) streams_.rehash(0);
  }
  ScheduleCheck(socket_.tls() ? std::min(next, now() + kRevocationCheckInterval) : next);
}

void Http2Connection::HandleAction(ConnectionTracker::Action action) {
  Start();  // Its start may still be queued.
  if (!serving()) return action == ConnectionTracker::Action::kDrain ? void() : Close();
  switch (action) {
    case ConnectionTracker::Action::kEvictIdle:
      // A call may have arrived since the connection was chosen, or its last response may be in
      // flight.
      if (!streams_.empty() || !unsent_.empty() || !socket_.AllAcknowledged()) {
        return GoAway(NGHTTP2_NO_ERROR, "too_many_connections");
      }
      WriteFinalGoAway(NGHTTP2_NO_ERROR, "too_many_connections");
      return Close();
    case ConnectionTracker::Action::kShed:
      return Fail({Rejections::kBytes, NGHTTP2_ENHANCE_YOUR_CALM, "too_many_bytes"});
    case ConnectionTracker::Action::kDrain:
      for (const auto& stream : Streams()) stream->OnDrain();
      if (state_ != State::kOpen) return;
      // Once the ping is acknowledged, no new call can be in flight (Wire W6).
      state_ = State::kShutdownNotified;
      state_deadline_ = now() + kNoticeMax;
      nghttp2_submit_shutdown_notice(session_->get());
      ScheduleCheck(state_deadline_);
      return FlushSoon();
    case ConnectionTracker::Action::kClose:
      Flush();
      return Close();
  }
}

void Http2Connection::OnField(std::string_view name, std::string_view value) {
  const Http2Limits& limits = worker_->limits;
  head_bytes_ += name.size() + value.size() + kFieldBytes;
  if (head_bytes_ <= limits.max_head_bytes && head_.size() < limits.max_headers) {
    return head_.Add(name, value);
  }
  head_.too_large = true;
  if (head_bytes_ > kHeadExcessMax * limits.max_head_bytes) {
    error_ = {Rejections::kProtocol, NGHTTP2_ENHANCE_YOUR_CALM, "too_many_headers"};
  }
}

void Http2Connection::OnFrame(const nghttp2_frame& frame) {
  head_deadline_ = Time::max();
  if (frame.hd.type == NGHTTP2_PING) OnPing((frame.hd.flags & NGHTTP2_FLAG_ACK) != 0);
  if (frame.hd.type == NGHTTP2_SETTINGS) OnSettings(frame.settings);
  if (frame.hd.type == NGHTTP2_HEADERS) OnHead(frame.headers);
  if (!EndsStream(frame)) return;
  const auto stream = Find(frame.hd.stream_id);
  if (stream == nullptr) return;
  if (stream->remaining_body_bytes_.value_or(0) > 0) return RejectMalformed(frame.hd.stream_id);
  stream->OnRequestEnd();
}

void Http2Connection::OnData(int32_t id, std::string_view bytes) {
  const auto stream = Find(id);
  if (stream == nullptr) return;
  if (std::optional<uint64_t>& left = stream->remaining_body_bytes_; left.has_value()) {
    if (bytes.size() > *left) return RejectMalformed(id);
    *left -= bytes.size();
  }
  stream->OnData(bytes);
}

void Http2Connection::OnSettings(const nghttp2_settings& frame) {
  if (!silent_until_.has_value() || last_stream_ == 0) return;
  for (const nghttp2_settings_entry& entry : std::span(frame.iv, frame.niv)) {
    if (entry.settings_id == NGHTTP2_SETTINGS_HEADER_TABLE_SIZE &&
        entry.value == worker_->turn_away->asks_why_table_bytes)
      silent_until_.reset();
  }
}

void Http2Connection::RejectMalformed(int32_t id) {
  worker_->rejections->Record(Rejections::kProtocol, account_->remote(), "a malformed request");
  Reset(id, NGHTTP2_PROTOCOL_ERROR);
  CountWaste(1);
}

void Http2Connection::OnHead(const nghttp2_headers& frame) {
  const int32_t id = frame.hd.stream_id;
  Http2Head head = std::exchange(head_, {});
  if (frame.cat != NGHTTP2_HCAT_REQUEST) {
    const bool ends = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (!ends || !AreWellFormedTrailers(head)) RejectMalformed(id);
    return;
  }
  // The client retries streams that the GOAWAY did not cover, so they must not be executed (Wire
  // W6).
  if (id > last_stream_) return;
  if (silent_until_.has_value()) {
    if (IsGrpcContentType(head.Find("content-type").value_or(""))) {
      // This client has not waited for the SETTINGS. The GOAWAY tells it that nothing was executed.
      last_stream_ = 0;
      silent_until_ = now();
      return ScheduleCheck(now());
    }
    silent_until_.reset();
    GoAway(NGHTTP2_NO_ERROR, worker_->turn_away->why);
  }
  std::optional<uint64_t> content_length;
  if (!IsWellFormedHead(head, &content_length)) return RejectMalformed(id);
  // Send all responses round-robin, so that a snapshot does not delay the calls that came after it.
  const nghttp2_extpri round_robin = {.urgency = NGHTTP2_EXTPRI_DEFAULT_URGENCY, .inc = 1};
  nghttp2_session_change_extpri_stream_priority(session_->get(), id, &round_robin, 1);
  const std::shared_ptr<Http2Stream> stream = worker_->new_stream(this, id, std::move(head));
  stream->remaining_body_bytes_ = content_length;
  streams_.emplace(id, stream);
  account_->SetBusy();
  stream->OnHead();
}

// Uses gRPC's rule and its exact message, which makes gRPC clients ping less often (Wire W6).
void Http2Connection::OnPing(bool is_ack) {
  if (is_ack) {
    if (state_ == State::kShutdownNotified) GoAway(NGHTTP2_NO_ERROR, "server_stops");
    return;
  }
  const std::optional<Time> before = std::exchange(last_ping_, now());
  if (!before.has_value() || now() - *before >= worker_->limits.ping_pause_min) {
    early_pings_ = 0;
  } else if (++early_pings_ > kEarlyPingsMax) {
    error_ = {Rejections::kPings, NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings"};
  }
}

void Http2Connection::OnFrameSent(const nghttp2_frame& frame) {
  const int32_t id = frame.hd.stream_id;
  if (CarriesMessage(frame)) last_ping_.reset();
  if (EndsStream(frame)) {
    // The rest of the request is not needed (RFC 9113, 8.1).
    if (nghttp2_session_get_stream_remote_close(session_->get(), id) == 0) {
      nghttp2_submit_rst_stream(session_->get(), NGHTTP2_FLAG_NONE, id, NGHTTP2_NO_ERROR);
    }
    Detach(id, /*response_sent=*/true);
  } else if (frame.hd.type == NGHTTP2_GOAWAY) {
    const uint32_t error = frame.goaway.error_code;
    // nghttp2 has sent this GOAWAY by itself.
    if (error != NGHTTP2_NO_ERROR && state_ != State::kDraining) {
      worker_->rejections->Record(Rejections::kProtocol, account_->remote(),
                                  nghttp2_http2_strerror(error));
    } else if (state_ == State::kShutdownNotified) {
      // The ping cannot be submitted earlier, because it would overtake the queued GOAWAY.
      nghttp2_submit_ping(session_->get(), NGHTTP2_FLAG_NONE, nullptr);
    }
  }
}

void Http2Connection::OnStreamClosed(int32_t id) {
  // If a stream ends while its trailers are being received, they never complete.
  if (id == head_stream_) head_deadline_ = Time::max();
  if (Detach(id, /*response_sent=*/false)) CountWaste(1);
}

void Http2Connection::CountWaste(uint32_t resets) {
  const Http2Limits& limits = worker_->limits;
  const Time::duration each = Time::duration(std::chrono::seconds(1)) / limits.resets_per_second;
  resets_paid_off_at_ = std::max(resets_paid_off_at_, now()) + resets * each;
  if (resets_paid_off_at_ - now() <= limits.resets_at_once * each || state_ == State::kDraining)
    return;
  worker_->rejections->Record(Rejections::kResets, account_->remote(), "too_many_resets");
  GoAway(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_resets");
}

std::shared_ptr<Http2Stream> Http2Connection::Find(int32_t id) const {
  const auto it = streams_.find(id);
  return it == streams_.end() ? nullptr : it->second;
}

std::vector<std::shared_ptr<Http2Stream>> Http2Connection::Streams() const {
  std::vector<std::shared_ptr<Http2Stream>> all;
  all.reserve(streams_.size());
  for (const auto& [id, stream] : streams_) all.push_back(stream);
  return all;
}

bool Http2Connection::Detach(int32_t id, bool response_sent) {
  const auto entry = streams_.extract(id);
  if (entry.empty()) return false;
  if (streams_.empty()) account_->SetIdle(now());
  entry.mapped()->OnClosed(response_sent);
  return true;
}

void Http2Connection::SendContinue(int32_t id) {
  const auto list = ToNghttp2({{":status", "100"}});
  nghttp2_submit_headers(session_->get(), NGHTTP2_FLAG_NONE, id, nullptr, list.data(), list.size(),
                         nullptr);
  FlushSoon();
}

void Http2Connection::SendHead(int32_t id, const Http2Fields& fields, bool has_body) {
  const auto list = ToNghttp2(fields);
  const nghttp2_data_provider body = {.source = {}, .read_callback = Callbacks::Produce};
  nghttp2_submit_response(session_->get(), id, list.data(), list.size(),
                          has_body ? &body : nullptr);
  FlushSoon();
}

void Http2Connection::SendTrailers(int32_t id, const Http2Fields& fields) {
  const auto list = ToNghttp2(fields);
  nghttp2_submit_trailer(session_->get(), id, list.data(), list.size());
}

void Http2Connection::Resume(int32_t id) {
  nghttp2_session_resume_data(session_->get(), id);
  FlushSoon();
}

void Http2Connection::Consume(int32_t id, size_t bytes) {
  if (bytes == 0) return;
  nghttp2_session_consume_stream(session_->get(), id, bytes);
  FlushSoon();
}

void Http2Connection::Reset(int32_t id, uint32_t error) {
  nghttp2_submit_rst_stream(session_->get(), NGHTTP2_FLAG_NONE, id, error);
  FlushSoon();
  Detach(id, /*response_sent=*/false);
}

void Http2Connection::GoAway(uint32_t error, std::string_view why) {
  if (std::exchange(state_, State::kDraining) == State::kDraining) return;
  state_deadline_ = Time::max();
  last_stream_ = nghttp2_session_get_last_proc_stream_id(session_->get());
  nghttp2_submit_goaway(session_->get(), NGHTTP2_FLAG_NONE, last_stream_, error, Bytes(why),
                        why.size());
  FlushSoon();
}

void Http2Connection::Fail(const ConnectionError& failure) {
  worker_->rejections->Record(failure.reason, account_->remote(), failure.why);
  WriteFinalGoAway(failure.error, failure.why);
  Linger(kFinalGoAwayLinger);
}

// Bypasses the nghttp2 session, which may be broken. It does not wait for a client that does not
// read.
void Http2Connection::WriteFinalGoAway(uint32_t error, std::string_view why) {
  const int32_t last = nghttp2_session_get_last_proc_stream_id(session_->get());
  socket_.Write(unsent_ + GoAwayFrame(std::min(last, last_stream_), error, why));
}

void Http2Connection::Linger(Time::duration timeout) {
  EndSession();
  state_ = State::kLingering;
  state_deadline_ = now() + timeout;
  socket_.EndWriting();
  worker_->loop->Change(socket_.fd(), EPOLLIN);
  ScheduleCheck(now() + EventLoop::kSweepInterval);
}

void Http2Connection::EndSession() {
  account_->SetClosed();
  for (const auto& [id, stream] : std::exchange(streams_, {}))
    stream->OnClosed(/*response_sent=*/false);
  session_.reset();
  std::string().swap(unsent_);
  charge_.reset();
}

void Http2Connection::Close() {
  if (std::exchange(state_, State::kClosed) == State::kClosed) return;
  EndSession();
  worker_->deadline_checks.erase({next_check_, this});
  worker_->loop->Forget(socket_.fd());
  socket_ = Socket();
}

}  // namespace holdfast::server
