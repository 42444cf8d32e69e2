// The interface between an HTTP/2 connection and one request on it. There are two kinds of stream:
// a gRPC call (wire/http2/call.h), and any other request (wire/http2/http_stream.h).
//
// Streams are used only on the connection's event loop.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/inlined_vector.h"

namespace holdfast::server {

struct Http2Field {
  std::string_view name;  // In lowercase.
  std::string_view value;
};
using Http2Fields = absl::InlinedVector<Http2Field, 12>;

// The header fields of a request (its "head"), stored in one buffer to avoid an allocation for
// each.
class Http2Head {
 public:
  void Add(std::string_view name, std::string_view value) {
    if (spans_.empty()) {
      text_.reserve(kUsualBytes);
      spans_.reserve(kUsualFields);
    }
    spans_.push_back({static_cast<uint32_t>(text_.size()), static_cast<uint32_t>(name.size()),
                      static_cast<uint32_t>(value.size())});
    text_.append(name).append(value);
  }
  // size returns the number of fields, and bytes the total length of their names and values.
  size_t size() const { return spans_.size(); }
  size_t bytes() const { return text_.size(); }
  Http2Field operator[](size_t index) const {
    const auto [at, name, value] = spans_[index];
    return {{text_.data() + at, name}, {text_.data() + at + name, value}};
  }
  // Returns the value of the first field with this name, after skipping `skip` such fields.
  std::optional<std::string_view> Find(std::string_view name, size_t skip = 0) const {
    for (size_t i = 0; i < size(); ++i) {
      if ((*this)[i].name == name && skip-- == 0) return (*this)[i].value;
    }
    return std::nullopt;
  }

  // Whether fields were dropped because of a limit. The request must then be rejected.
  bool too_large = false;

 private:
  static constexpr size_t kUsualBytes = 447;  // Enough for a request with a token.
  static constexpr size_t kUsualFields = 16;
  struct FieldSpan {
    uint32_t at, name_bytes, value_bytes;
  };
  std::string text_;
  std::vector<FieldSpan> spans_;
};

class Http2Stream {
 public:
  using Time = std::chrono::steady_clock::time_point;
  // The memory that a stream is charged in addition to its headers and messages, for its own
  // objects and those of its service.
  static constexpr size_t kOverheadBytes = 2048;
  // A response up to this size is sent even if its connection is over its memory limit.
  static constexpr size_t kSmallResponseBytes = 4096;

  virtual ~Http2Stream() = default;

  // These deliver the request, in this order. OnHead starts the stream, which got its headers when
  // it was created. The client may send more data once the stream has called
  // Http2Connection::Consume.
  virtual void OnHead() = 0;
  virtual void OnData(std::string_view bytes) = 0;
  virtual void OnRequestEnd() = 0;

  // Produce writes the next part of the response body to `into`. The connection calls it as the
  // client's flow-control window allows.
  struct Produced {
    // What follows these bytes: more of the body, the end of the response, or the trailers that
    // Produce has passed to Http2Connection::SendTrailers.
    enum Then { kMore, kEnd, kTrailers };
    // The number of bytes written. After 0 bytes with kMore, Produce is not called again until
    // Http2Connection::Resume.
    size_t bytes = 0;
    Then then = kMore;
  };
  virtual Produced Produce(std::span<char> into) = 0;

  // Acts on expired deadlines, and returns the next deadline, or Time::max() if there is none. It
  // is also called once a second while the connection is busy.
  virtual Time CheckDeadlines(Time now) = 0;
  // Called when the server begins a graceful shutdown. The stream may continue.
  virtual void OnDrain() {}
  // The last call, after which the stream must not use the connection. `response_sent` is true if
  // the whole response was sent.
  virtual void OnClosed(bool response_sent) = 0;

 private:
  friend class Http2Connection;
  // The remaining body bytes, according to content-length.
  std::optional<uint64_t> remaining_body_bytes_;
};

}  // namespace holdfast::server
