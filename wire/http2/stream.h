// One request on an HTTP/2 connection, and what the two ask of each other. There are two kinds: a
// gRPC call (wire/grpc/call.h), and any other request (wire/http2/http_stream.h).
// Threads: the connection's loop.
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
  std::string_view name;  // in small letters
  std::string_view value;
};
using Http2Fields = absl::InlinedVector<Http2Field, 12>;

// The fields that a request begins with, without an allocation for each.
class Http2Head {
 public:
  void Add(std::string_view name, std::string_view value) {
    if (places_.empty()) {
      text_.reserve(kUsualBytes);
      places_.reserve(kUsualFields);
    }
    places_.push_back({static_cast<uint32_t>(text_.size()), static_cast<uint32_t>(name.size()),
                       static_cast<uint32_t>(value.size())});
    text_.append(name).append(value);
  }
  size_t size() const { return places_.size(); }
  size_t bytes() const { return text_.size(); }
  Http2Field operator[](size_t index) const {
    const auto [at, name, value] = places_[index];
    return {{text_.data() + at, name}, {text_.data() + at + name, value}};
  }
  // The first of that name, behind `skip` others.
  std::optional<std::string_view> Find(std::string_view name, size_t skip = 0) const {
    for (size_t i = 0; i < size(); ++i) {
      if ((*this)[i].name == name && skip-- == 0) return (*this)[i].value;
    }
    return std::nullopt;
  }

  // Fields were left out: the request is to be refused.
  bool too_large = false;

 private:
  static constexpr size_t kUsualBytes = 447;  // with a token
  static constexpr size_t kUsualFields = 16;
  struct Place {
    uint32_t at, name_bytes, value_bytes;
  };
  std::string text_;
  std::vector<Place> places_;
};

class Http2Stream {
 public:
  using Time = std::chrono::steady_clock::time_point;
  // What a stream is charged beside its head and its messages: its own objects and its service's.
  static constexpr size_t kOwnBytes = 2048;
  // An answer up to this size is sent however full its connection is.
  static constexpr size_t kSmallAnswerBytes = 4096;

  virtual ~Http2Stream() = default;

  // The request. The client may send more once the stream has called Consume.
  virtual void OnHead() = 0;
  virtual void OnData(std::string_view bytes) = 0;
  virtual void OnRequestEnd() = 0;

  // The body of the answer, as the client's window allows.
  struct Produced {
    enum Then { kMore, kEnd, kTrailers };  // kTrailers: SendTrailers was called
    size_t bytes = 0;                      // none and kMore: not asked again before Resume
    Then then = kMore;
  };
  virtual Produced Produce(std::span<char> into) = 0;

  // Acts on deadlines that have passed, and returns the next; Time::max(): none. Also called once a
  // second while the connection is busy.
  virtual Time Look(Time now) = 0;
  // The port stops.
  virtual void OnDrain() {}
  // The last call, after which the connection must not be used. `answered`: to its end.
  virtual void OnClosed(bool answered) = 0;

 private:
  friend class Http2Connection;
  std::optional<uint64_t> bytes_to_come_;  // by its content-length
};

}  // namespace holdfast::server
