// Functions that build raw HTTP/2 frames, and a decoder for the server's frames. With them, a test
// controls every byte that its client sends.
#pragma once

#include <google/protobuf/wrappers.pb.h>
#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "base/check.h"
#include "base/strings.h"
#include "wire/grpc/framing.h"
#include "wire/http/http_message.h"

namespace holdfast::server::frames {

// HTTP/2's default limit for the payload of a frame. Only Data splits a larger payload.
inline constexpr size_t kFrameBytesMax = 16'384;

// Encodes a 32-bit big-endian integer.
inline std::string Number(uint32_t value) {
  std::string bytes;
  base::AppendBigEndian32(bytes, value);
  return bytes;
}

// Returns one frame, without validating it. `type` and `flags` are NGHTTP2_* constants.
inline std::string Frame(int type, int flags, int stream, std::string_view payload = "") {
  return Number(payload.size() << 8 | type) + static_cast<char>(flags) + Number(stream) +
         std::string(payload);
}

inline std::string WindowUpdate(int stream, uint32_t bytes) {
  return Frame(NGHTTP2_WINDOW_UPDATE, 0, stream, Number(bytes));
}
inline std::string Cancel(int stream) {
  return Frame(NGHTTP2_RST_STREAM, 0, stream, Number(NGHTTP2_CANCEL));
}
inline std::string Ping(int flags = 0) { return Frame(NGHTTP2_PING, flags, 0, "12345678"); }

// Returns all that a client sends first: the preface, its settings, a settings acknowledgement and
// a large connection window. `window` is the initial flow-control window of each stream.
inline std::string ClientPreface(uint32_t window = 1 << 30) {
  return NGHTTP2_CLIENT_MAGIC +
         Frame(NGHTTP2_SETTINGS, 0, 0, std::string("\0\4", 2) + Number(window)) +
         Frame(NGHTTP2_SETTINGS, NGHTTP2_FLAG_ACK, 0) + WindowUpdate(0, 1 << 30);
}

// Encodes an HPACK string literal, without Huffman coding.
inline std::string Literal(const std::string& text) {
  std::string length(1, static_cast<char>(std::min<size_t>(text.size(), 127)));
  if (text.size() >= 127) {
    size_t rest = text.size() - 127;
    for (; rest >= 128; rest /= 128) length += static_cast<char>(rest % 128 + 128);
    length += static_cast<char>(rest);
  }
  return length + text;
}

// Returns a HEADERS frame with exactly these fields. `ends` sets END_STREAM.
inline std::string Fields(int stream, const HttpHeaders& fields, bool ends) {
  std::string block;
  for (const auto& [name, value] : fields) block += '\0' + Literal(name) + Literal(value);
  const int flags = NGHTTP2_FLAG_END_HEADERS | (ends ? NGHTTP2_FLAG_END_STREAM : 0);
  return Frame(NGHTTP2_HEADERS, flags, stream, block);
}

// Returns the HEADERS frame of an HTTP request. It ends the stream unless the method is POST.
inline std::string Head(int stream, const std::string& method, const std::string& path,
                        HttpHeaders fields = {}) {
  fields.insert(fields.begin(),
                {{":method", method}, {":scheme", "http"}, {":path", path}, {":authority", "x"}});
  return Fields(stream, fields, method != "POST");
}

// Returns `bytes` as one or more DATA frames. `ends` sets END_STREAM on the last one.
inline std::string Data(int stream, std::string_view bytes, bool ends = true) {
  std::string all;
  for (; bytes.size() > kFrameBytesMax; bytes.remove_prefix(kFrameBytesMax)) {
    all += Frame(NGHTTP2_DATA, 0, stream, bytes.substr(0, kFrameBytesMax));
  }
  return all + Frame(NGHTTP2_DATA, ends ? NGHTTP2_FLAG_END_STREAM : 0, stream, bytes);
}

// Returns a length-prefixed gRPC message that holds `value` as a BytesValue.
inline std::string Message(const std::string& value) {
  google::protobuf::BytesValue message;
  message.set_value(value);
  return MessagePrefix(message.ByteSizeLong()) + message.SerializeAsString();
}

// Returns the HEADERS frame that starts a gRPC call of /t/`method`.
inline std::string Call(int stream, const std::string& method, HttpHeaders metadata = {}) {
  metadata.insert(metadata.begin(), {"content-type", "application/grpc"});
  return Head(stream, "POST", "/t/" + method, metadata);
}

// Returns a complete request to /t/Say, the test service's unary echo method.
inline std::string EchoRequest(int stream, const std::string& value,
                               const HttpHeaders& metadata = {}) {
  return Call(stream, "Say", metadata) + Data(stream, Message(value));
}

// Decodes and records everything that a server has sent on one connection.
class ReceivedFrames {
 public:
  struct Stream {
    std::map<std::string, std::string> fields;  // Headers and trailers.
    // The number of HEADERS frames.
    int heads = 0;
    std::string body;
    size_t window = 0;  // The sum of its WINDOW_UPDATE increments.
    bool ended = false;
    // The error code of its RST_STREAM frame, if there was one.
    std::optional<uint32_t> reset;
    // Returns "CODE MESSAGE", which is "0 " for a call that succeeded.
    std::string status() { return fields["grpc-status"] + " " + fields["grpc-message"]; }
  };
  std::map<int, Stream> streams;  // By stream id. Stream 0 is the connection itself.
  std::string goaway;             // The last GOAWAY, as "LAST-STREAM ERROR TEXT".
  int pings = 0;                  // The number of PING frames, acknowledgements included.

  ReceivedFrames() { CHECK(nghttp2_hd_inflate_new(&inflater_) == 0); }
  ~ReceivedFrames() { nghttp2_hd_inflate_del(inflater_); }
  ReceivedFrames(const ReceivedFrames&) = delete;
  ReceivedFrames& operator=(const ReceivedFrames&) = delete;

  // Decodes the next bytes from the server. An incomplete frame is kept for the next call.
  void Add(std::string_view bytes) {
    rest_ += bytes;
    while (rest_.size() >= 9) {
      const size_t length = base::ReadBigEndian32(rest_) >> 8;
      if (rest_.size() < 9 + length) return;
      OnFrame(rest_[3], rest_[4], streams[base::ReadBigEndian32(rest_.substr(5, 4))],
              rest_.substr(9, length));
      rest_.erase(0, 9 + length);
    }
  }

 private:
  void OnFrame(char type, char flags, Stream& stream, const std::string& payload) {
    if (type == NGHTTP2_DATA) stream.body += payload;
    if (type == NGHTTP2_HEADERS) Inflate(payload, stream);
    if (type <= NGHTTP2_HEADERS && (flags & NGHTTP2_FLAG_END_STREAM) != 0) stream.ended = true;
    if (type == NGHTTP2_RST_STREAM) stream.reset = base::ReadBigEndian32(payload);
    if (type == NGHTTP2_WINDOW_UPDATE) stream.window += base::ReadBigEndian32(payload);
    if (type == NGHTTP2_PING) ++pings;
    if (type != NGHTTP2_GOAWAY) return;
    goaway = std::to_string(base::ReadBigEndian32(payload)) + " " +
             nghttp2_http2_strerror(base::ReadBigEndian32(payload.substr(4))) + " " +
             payload.substr(8);
  }

  void Inflate(std::string_view block, Stream& stream) {
    ++stream.heads;
    for (int flags = 0; (flags & NGHTTP2_HD_INFLATE_FINAL) == 0;) {
      nghttp2_nv field;
      const ssize_t used =
          nghttp2_hd_inflate_hd2(inflater_, &field, &flags,
                                 reinterpret_cast<const uint8_t*>(block.data()), block.size(), 1);
      CHECK(used >= 0);
      block.remove_prefix(used);
      if ((flags & NGHTTP2_HD_INFLATE_EMIT) == 0) continue;
      stream.fields[{field.name, field.name + field.namelen}] = {field.value,
                                                                 field.value + field.valuelen};
    }
    nghttp2_hd_inflate_end_headers(inflater_);
  }

  nghttp2_hd_inflater* inflater_ = nullptr;
  std::string rest_;
};

}  // namespace holdfast::server::frames
