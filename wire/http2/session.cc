#include "wire/http2/session.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <functional>

#include "base/check.h"

namespace holdfast::server {

Http2Session::Http2Session(const nghttp2_session_callbacks* callbacks, const nghttp2_option* option,
                           void* user) {
  static constexpr auto kOf = [](void* self) { return static_cast<Http2Session*>(self); };
  nghttp2_mem memory = {
      .mem_user_data = this,
      .malloc = [](size_t bytes, void* self) { return kOf(self)->Allocate(bytes); },
      .free =
          [](void* block, void* self) {
            kOf(self)->Forget(block);
            free(block);
          },
      .calloc =
          [](size_t count, size_t each, void* self) {
            return memset(kOf(self)->Allocate(count * each), 0, count * each);
          },
      .realloc = [](void* block, size_t bytes,
                    void* self) { return kOf(self)->Reallocate(block, bytes); }};
  CHECK(nghttp2_session_server_new3(&session_, callbacks, user, option, &memory) == 0);
  first_bytes_ = bytes_;
}

void* Http2Session::Allocate(size_t bytes) {
  static const auto kPage = static_cast<size_t>(sysconf(_SC_PAGESIZE));
  void* block = nullptr;
  if (first_bytes_ == 0 && bytes >= kPage && paged_.back().empty()) {
    bytes = (bytes + kPage - 1) / kPage * kPage;
    block = aligned_alloc(kPage, bytes);
    paged_[paged_.front().empty() ? 0 : 1] = {static_cast<char*>(block), bytes};
  } else {
    block = malloc(std::max<size_t>(bytes, 1));
  }
  // As with `new`. So nothing that is submitted to a session fails for want of memory.
  CHECK(block != nullptr);
  bytes_ += malloc_usable_size(block);
  return block;
}

void* Http2Session::Reallocate(void* block, size_t bytes) {
  void* const moved = Allocate(bytes);
  if (block == nullptr) return moved;
  memcpy(moved, block, std::min(bytes, malloc_usable_size(block)));
  Forget(block);
  free(block);
  return moved;
}

void Http2Session::Forget(void* block) {
  if (block == nullptr) return;
  bytes_ -= malloc_usable_size(block);
  for (std::span<char>& pages : paged_) {
    if (pages.data() == block) pages = {};
  }
}

std::optional<std::string_view> Http2Session::NextFrame() {
  const uint8_t* frame = nullptr;
  const ssize_t length = nghttp2_session_mem_send(session_, &frame);
  all_sent_ = length == 0;
  if (length < 0) return std::nullopt;
  if (length > 0) last_frame_ = reinterpret_cast<const char*>(frame);
  return std::string_view(last_frame_, static_cast<size_t>(length));
}

void Http2Session::Rest() {
  for (const std::span<char> pages : paged_) {
    if (pages.empty()) continue;
    const bool is_for_frames = !std::less<>()(last_frame_, pages.data()) &&
                               std::less<>()(last_frame_, pages.data() + pages.size());
    if (is_for_frames ? all_sent_
                      : std::all_of(pages.begin(), pages.end(), [](char c) { return c == 0; })) {
      madvise(pages.data(), pages.size(), MADV_DONTNEED);
    }
  }
}

}  // namespace holdfast::server
