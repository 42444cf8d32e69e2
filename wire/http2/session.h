// A session of nghttp2 whose memory is counted, and mostly given back while it has nothing to do.
//
// A session begins with a buffer for one frame (16 KiB) and a table of streams (4 KiB), and keeps
// both. Here they lie on pages of their own, which the kernel can take back and fills with zeros
// when they are touched again. Threads: one at a time.
#pragma once

#include <nghttp2/nghttp2.h>

#include <array>
#include <cstddef>
#include <optional>
#include <span>
#include <string_view>

namespace holdfast::server {

class Http2Session {
 public:
  Http2Session(const nghttp2_session_callbacks* callbacks, const nghttp2_option* option,
               void* user);
  ~Http2Session() { nghttp2_session_del(session_); }
  Http2Session(const Http2Session&) = delete;
  Http2Session& operator=(const Http2Session&) = delete;

  nghttp2_session* get() const { return session_; }
  // The next frame, valid until the next call; empty: there is none. nullopt: the session is
  // broken.
  std::optional<std::string_view> NextFrame();
  // What it has taken beyond what every session begins with.
  size_t grown_bytes() const { return bytes_ > first_bytes_ ? bytes_ - first_bytes_ : 0; }
  // Gives back the pages that hold only zeros, or a frame that has been sent.
  void Rest();

 private:
  void* Allocate(size_t bytes);
  void* Reallocate(void* block, size_t bytes);
  void Forget(void* block);

  nghttp2_session* session_ = nullptr;
  size_t bytes_ = 0;
  size_t first_bytes_ = 0;  // 0 while it is being made
  std::array<std::span<char>, 2> paged_ = {};
  const char* last_frame_ = nullptr;
  bool all_sent_ = false;
};

}  // namespace holdfast::server
