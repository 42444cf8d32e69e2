// Wraps an nghttp2 session, counts its memory, and returns most of that memory to the kernel while
// the session is idle.
//
// A new session takes 25 KiB: a buffer for one frame, and tables that are nearly all zeros. This
// class puts them on pages of their own. To hibernate, it copies out the nonzero 64-bit words and
// releases the pages. The kernel fills them with zeros when they are next touched, and the words
// are copied back.
//
// Only one thread at a time may use it.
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
  // Creates a server session. nghttp2 passes `user` to the callbacks as their user data.
  Http2Session(const nghttp2_session_callbacks* callbacks, const nghttp2_option* option,
               void* user);
  ~Http2Session();
  Http2Session(const Http2Session&) = delete;
  Http2Session& operator=(const Http2Session&) = delete;

  // Returns the session, and wakes it if it hibernates. The pointer is valid until the next
  // Hibernate.
  nghttp2_session* get() {
    if (!saved_words_.empty()) Wake();
    return session_;
  }
  // Returns the next frame to send, which is valid until the next call. Returns an empty string if
  // there is none, and nullopt if the session is broken.
  std::optional<std::string_view> NextFrame();
  // Returns the memory that the session has allocated beyond its initial pages.
  size_t grown_bytes() const { return grown_bytes_; }
  // Releases the session's pages. It has no effect while frames wait to be sent, and must not be
  // called from a callback of the session.
  void Hibernate();

 private:
  void* Allocate(size_t bytes);
  void* Reallocate(void* block, size_t bytes);
  void Free(void* block);
  void Wake();

  nghttp2_session* session_ = nullptr;
  std::span<char> pages_;
  std::span<char> unused_;   // The unallocated part of pages_, while the session is being created.
  std::span<char> largest_;  // The largest block in pages_.
  // While hibernating: for every 64 words, a bit mask followed by the nonzero words.
  std::vector<uint64_t> saved_words_;
  size_t grown_bytes_ = 0;
  const char* last_frame_ = nullptr;
  bool all_sent_ = false;
};

}  // namespace holdfast::server
