// A session of nghttp2 whose memory is counted, and mostly given back while it has nothing to do.
//
// A session begins with 25 KiB: a buffer for one frame, and tables that are nearly all zeros. Here
// these lie on pages of their own. At rest the words that are not zero are kept aside, and the
// kernel takes the pages back; it fills them with zeros when they are touched again. Threads: one
// at a time.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

namespace holdfast::server {

class Http2Session {
 public:
  Http2Session(const nghttp2_session_callbacks* callbacks, const nghttp2_option* option,
               void* user);
  ~Http2Session();
  Http2Session(const Http2Session&) = delete;
  Http2Session& operator=(const Http2Session&) = delete;

  // Ends a rest. Valid until the next.
  nghttp2_session* get() {
    if (!kept_.empty()) Wake();
    return session_;
  }
  // The next frame, valid until the next call; empty: there is none. nullopt: the session is
  // broken.
  std::optional<std::string_view> NextFrame();
  // What it has taken beyond what every session begins with.
  size_t grown_bytes() const { return grown_bytes_; }
  // Without effect while frames wait to be taken. Not from inside the session.
  void Rest();

 private:
  void* Allocate(size_t bytes);
  void* Reallocate(void* block, size_t bytes);
  void Free(void* block);
  void Wake();

  nghttp2_session* session_ = nullptr;
  std::span<char> pages_;
  std::span<char> unused_;      // of those, while the session is being made
  std::span<char> largest_;     // block among them
  std::vector<uint64_t> kept_;  // at rest: for every 64 words a mask, then those that are not zero
  size_t grown_bytes_ = 0;
  const char* last_frame_ = nullptr;
  bool all_sent_ = false;
};

}  // namespace holdfast::server
