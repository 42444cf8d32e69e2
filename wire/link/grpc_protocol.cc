// Carries the calls of a peer connection as gRPC, for members of releases up to 0.7. It implements
// only as much of gRPC as those use, so it has no metadata and no compression.
#include <fmt/format.h>
#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <utility>

#include "base/check.h"
#include "base/percent.h"
#include "base/strings.h"
#include "wire/grpc/framing.h"
#include "wire/http2/limits.h"
#include "wire/http2/waste_limits.h"
#include "wire/link/limits.h"
#include "wire/link/peer_protocol.h"

namespace holdfast::server {
namespace {

constexpr size_t kQueuedFramesMax = 8 * PeerLimits::kMaxCalls;
constexpr int64_t kTimeoutMsMax = 99'999'999;  // grpc-timeout allows eight digits.

nghttp2_nv Field(std::string_view name, std::string_view value) {
  const auto bytes = [](std::string_view text) {
    return reinterpret_cast<uint8_t*>(const_cast<char*>(text.data()));
  };
  return {bytes(name), bytes(value), name.size(), value.size(), NGHTTP2_NV_FLAG_NONE};
}

std::string_view AsText(const uint8_t* bytes, size_t size) {
  return {reinterpret_cast<const char*>(bytes), size};
}

absl::Status Http2Failure(ssize_t error) {
  return absl::UnavailableError(fmt::format("HTTP/2: {}", nghttp2_strerror(int(error))));
}

bool EndsStream(const nghttp2_frame& frame) {
  return (frame.hd.type == NGHTTP2_HEADERS || frame.hd.type == NGHTTP2_DATA) &&
         (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
}

class GrpcProtocol final : public PeerProtocol {
 public:
  GrpcProtocol(std::string authority, Sink* sink);
  ~GrpcProtocol() override { nghttp2_session_del(session_); }

  absl::Status Feed(std::string_view bytes) override;
  absl::Status Produce(std::string* out, size_t bytes) override;
  absl::StatusOr<uint32_t> Open(std::string_view path, absl::Duration timeout) override;
  void Write(uint32_t call, std::string message) override {
    if (Stream* stream = Resume(call)) stream->queue.Add(std::move(message));
  }
  void Finish(uint32_t call, const absl::Status& status) override {
    if (Stream* stream = Resume(call)) stream->finish = status;
  }
  void Cancel(uint32_t call, std::string_view /*why*/) override {
    if (streams_.erase(call) > 0) nghttp2_submit_rst_stream(session_, 0, call, NGHTTP2_CANCEL);
  }
  size_t unsent(uint32_t call) const override {
    return streams_.contains(call) ? streams_.at(call).queue.bytes() : 0;
  }
  size_t unsent() const override {
    size_t bytes = 0;
    for (const auto& [call, stream] : streams_) bytes += stream.queue.bytes();
    return bytes;
  }
  void Consume(uint32_t call, size_t bytes) override {
    nghttp2_session_consume_stream(session_, call, bytes);
  }
  void Ping() override { nghttp2_submit_ping(session_, 0, nullptr); }

 private:
  struct Stream {
    MessageQueue queue;
    std::optional<absl::Status> finish;  // It is sent after the queued messages.
    bool sent_this_round = false;
  };
  // The fields of the header block that is being read.
  struct Fields {
    std::string path;
    absl::Duration timeout = absl::InfiniteDuration();
    std::optional<uint32_t> code;
    std::string text;
  };

  static GrpcProtocol& Of(void* self) { return *static_cast<GrpcProtocol*>(self); }
  static const nghttp2_session_callbacks* Callbacks();
  static ssize_t Provide(nghttp2_session* session, int32_t call, uint8_t* into, size_t capacity,
                         uint32_t* flags, nghttp2_data_source* /*source*/, void* self);
  static constexpr nghttp2_data_provider kProvider = {.source = {}, .read_callback = Provide};

  bool outgoing() const { return !authority_.empty(); }
  Stream* Resume(uint32_t call);
  bool BeginRound();
  void OnField(std::string_view name, std::string_view value);
  void OnFrame(const nghttp2_frame& frame);

  const std::string authority_;
  Sink* const sink_;
  nghttp2_session* session_ = nullptr;
  std::map<uint32_t, Stream> streams_;
  Fields fields_;
};

const nghttp2_session_callbacks* GrpcProtocol::Callbacks() {
  nghttp2_session_callbacks* all = nullptr;
  CHECK(nghttp2_session_callbacks_new(&all) == 0);
  nghttp2_session_callbacks_set_on_begin_frame_callback(all, [](auto*, auto* head, void* self) {
    if (head->type != NGHTTP2_CONTINUATION) Of(self).fields_ = {};
    return 0;
  });
  nghttp2_session_callbacks_set_on_header_callback(
      all, [](auto*, auto*, auto* name, size_t name_size, auto* value, size_t value_size, uint8_t,
              void* self) {
        Of(self).OnField(AsText(name, name_size), AsText(value, value_size));
        return 0;
      });
  nghttp2_session_callbacks_set_on_frame_recv_callback(all, [](auto*, auto* frame, void* self) {
    Of(self).OnFrame(*frame);
    return 0;
  });
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(
      all, [](auto* session, uint8_t, int32_t call, auto* bytes, size_t size, void* self) {
        nghttp2_session_consume_connection(session, size);  // Only calls apply flow control.
        Of(self).sink_->OnData(call, AsText(bytes, size));
        return 0;
      });
  nghttp2_session_callbacks_set_on_frame_send_callback(
      all, [](auto* session, auto* frame, void* self) {
        // Stops a caller that is still writing after the status was sent (RFC 9113, 8.1).
        const int32_t call = frame->hd.stream_id;
        if (!Of(self).outgoing() && EndsStream(*frame) &&
            nghttp2_session_get_stream_remote_close(session, call) == 0) {
          nghttp2_submit_rst_stream(session, 0, call, NGHTTP2_NO_ERROR);
        }
        return 0;
      });
  nghttp2_session_callbacks_set_on_stream_close_callback(
      all, [](auto*, int32_t call, uint32_t error, void* self) {
        Of(self).streams_.erase(call);
        Of(self).sink_->OnEnd(call, error == NGHTTP2_REFUSED_STREAM
                                        ? absl::UnavailableError("the peer accepts no more calls")
                                        : absl::CancelledError("the call was aborted"));
        return 0;
      });
  return all;
}

GrpcProtocol::GrpcProtocol(std::string authority, Sink* sink)
    : authority_(std::move(authority)), sink_(sink) {
  static const nghttp2_session_callbacks* const callbacks = Callbacks();
  nghttp2_option* option = nullptr;
  CHECK(nghttp2_option_new(&option) == 0);
  nghttp2_option_set_no_auto_window_update(option, 1);
  nghttp2_option_set_no_closed_streams(option, 1);
  const Http2Limits as_for_clients;
  SetWasteLimits(option, as_for_clients.resets_at_once, as_for_clients.resets_per_second);
  const auto make = outgoing() ? nghttp2_session_client_new2 : nghttp2_session_server_new2;
  CHECK(make(&session_, callbacks, this, option) == 0);
  nghttp2_option_del(option);
  if (outgoing()) {
    // Makes the session produce the bytes that were already sent, so that it expects their
    // acknowledgement.
    const nghttp2_settings_entry offer = {kHandshakeSetting, 1};
    nghttp2_submit_settings(session_, 0, &offer, 1);
    std::string produced;
    CHECK(Produce(&produced, SIZE_MAX).ok() && produced == kHandshakeOffer);
  }
  const std::array<nghttp2_settings_entry, 3> settings = {
      {{NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
       {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, PeerLimits::kMaxCalls},
       {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, PeerLimits::kWindowBytes}}};
  nghttp2_submit_settings(session_, 0, settings.data(), settings.size());
  nghttp2_session_set_local_window_size(session_, 0, 0, NGHTTP2_MAX_WINDOW_SIZE / 2);
}

absl::Status GrpcProtocol::Feed(std::string_view bytes) {
  const ssize_t taken = nghttp2_session_mem_recv(
      session_, reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size());
  if (taken < 0) return Http2Failure(taken);
  const bool flooded = nghttp2_session_get_outbound_queue_size(session_) > kQueuedFramesMax;
  return flooded ? Http2Failure(NGHTTP2_ERR_FLOODED) : absl::OkStatus();
}

absl::Status GrpcProtocol::Produce(std::string* out, size_t bytes) {
  while (out->size() < bytes) {
    const uint8_t* frame = nullptr;
    const ssize_t size = nghttp2_session_mem_send(session_, &frame);
    if (size < 0) return Http2Failure(size);
    if (size == 0 && !BeginRound()) break;
    out->append(AsText(frame, size));
  }
  const bool ended = out->empty() && nghttp2_session_want_read(session_) == 0;
  return ended ? Http2Failure(NGHTTP2_ERR_SESSION_CLOSING) : absl::OkStatus();
}

absl::StatusOr<uint32_t> GrpcProtocol::Open(std::string_view path, absl::Duration timeout) {
  if (streams_.size() >= PeerLimits::kMaxCalls) return TooManyCalls();
  const int64_t ms = std::max<int64_t>(absl::ToInt64Milliseconds(timeout), 1);
  const std::string limit = fmt::format("{}m", ms);
  const std::array fields = {Field(":method", "POST"),    Field(":scheme", "http"),
                             Field(":path", path),        Field(":authority", authority_),
                             Field("te", "trailers"),     Field("content-type", "application/grpc"),
                             Field("grpc-timeout", limit)};
  const size_t count = ms <= kTimeoutMsMax ? fields.size() : fields.size() - 1;
  const int32_t call =
      nghttp2_submit_request(session_, nullptr, fields.data(), count, &kProvider, nullptr);
  if (call < 0) {
    // The stream ids are used up, so a new connection is needed.
    nghttp2_session_terminate_session(session_, NGHTTP2_NO_ERROR);
    return Http2Failure(call);
  }
  streams_.try_emplace(call);
  return call;
}

GrpcProtocol::Stream* GrpcProtocol::Resume(uint32_t call) {
  const auto it = streams_.find(call);
  if (it == streams_.end()) return nullptr;
  nghttp2_session_resume_data(session_, call);
  return &it->second;
}

// Each call sends one frame in a round, so that a snapshot does not delay a heartbeat. Newer
// releases of nghttp2 would send all data of the oldest call first. Returns false if no call sent
// anything in the last round.
bool GrpcProtocol::BeginRound() {
  bool any = false;
  for (auto& [call, stream] : streams_) {
    if (!std::exchange(stream.sent_this_round, false)) continue;
    nghttp2_session_resume_data(session_, static_cast<int32_t>(call));
    any = true;
  }
  return any;
}

ssize_t GrpcProtocol::Provide(nghttp2_session* session, int32_t call, uint8_t* into,
                              size_t capacity, uint32_t* flags, nghttp2_data_source* /*source*/,
                              void* self) {
  const auto it = Of(self).streams_.find(call);
  if (it == Of(self).streams_.end() || it->second.sent_this_round) return NGHTTP2_ERR_DEFERRED;
  Stream& stream = it->second;
  const auto count = static_cast<ssize_t>(std::min(capacity, stream.queue.bytes()));
  stream.sent_this_round = count > 0;
  stream.queue.MoveTo(reinterpret_cast<char*>(into), count);
  if (stream.queue.bytes() > 0 || !stream.finish.has_value()) {
    return count > 0 ? count : ssize_t{NGHTTP2_ERR_DEFERRED};
  }
  *flags |= NGHTTP2_DATA_FLAG_EOF;
  if (Of(self).outgoing()) return count;
  *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
  const std::string code = std::to_string(int(stream.finish->code()));
  const std::string text = EscapeStatusText(base::Message(*stream.finish));
  const std::array trailers = {Field("grpc-status", code), Field("grpc-message", text)};
  nghttp2_submit_trailer(session, call, trailers.data(), trailers.size());
  return count;
}

void GrpcProtocol::OnField(std::string_view name, std::string_view value) {
  if (name == ":path") fields_.path = value;
  if (name == "grpc-status") {
    fields_.code = uint32_t(absl::StatusCode::kUnknown);
    std::from_chars(value.begin(), value.end(), *fields_.code);
  }
  if (name == "grpc-message") fields_.text = base::PercentDecoded(value);
  if (name != "grpc-timeout") return;
  if (const auto timeout = ParseGrpcTimeout(value)) fields_.timeout = absl::FromChrono(*timeout);
}

void GrpcProtocol::OnFrame(const nghttp2_frame& frame) {
  const int32_t call = frame.hd.stream_id;
  if (frame.hd.type == NGHTTP2_HEADERS && frame.headers.cat == NGHTTP2_HCAT_REQUEST) {
    const std::array fields = {Field(":status", "200"), Field("content-type", "application/grpc")};
    nghttp2_submit_response(session_, call, fields.data(), fields.size(), &kProvider);
    streams_.try_emplace(call);
    sink_->OnOpen(call, fields_.path, fields_.timeout);
  }
  if (!EndsStream(frame)) return;
  if (!outgoing()) return sink_->OnWritesDone(call);
  sink_->OnEnd(call, fields_.code.has_value()
                         ? StatusFromWire(*fields_.code, fields_.text)
                         : absl::UnavailableError("the response has no gRPC status"));
  if (nghttp2_session_get_stream_local_close(session_, call) == 0) Cancel(call, "");
}

}  // namespace

std::unique_ptr<PeerProtocol> NewGrpcProtocol(std::string authority, PeerProtocol::Sink* sink) {
  return std::make_unique<GrpcProtocol>(std::move(authority), sink);
}

}  // namespace holdfast::server
