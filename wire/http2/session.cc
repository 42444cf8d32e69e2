#include "wire/http2/session.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cstdlib>
#include <cstring>
#include <utility>

#include "base/check.h"

namespace holdfast::server {
namespace {

// Anything that does not fit comes from the heap, and stays allocated during hibernation.
constexpr size_t kFirstBytes = size_t{28} << 10;
constexpr size_t kWordBytes = sizeof(uint64_t);
constexpr size_t kWordsOfMask = 64;

size_t RoundUp(size_t bytes, size_t unit) { return (bytes + unit - 1) / unit * unit; }

bool Within(std::span<const char> memory, const void* address) {
  return reinterpret_cast<uintptr_t>(address) - reinterpret_cast<uintptr_t>(memory.data()) <
         memory.size();
}

}  // namespace

Http2Session::Http2Session(const nghttp2_session_callbacks* callbacks, const nghttp2_option* option,
                           void* user) {
  static constexpr auto kOf = [](void* self) { return static_cast<Http2Session*>(self); };
  nghttp2_mem memory = {
      .mem_user_data = this,
      .malloc = [](size_t bytes, void* self) { return kOf(self)->Allocate(bytes); },
      .free = [](void* block, void* self) { kOf(self)->Free(block); },
      .calloc =
          [](size_t count, size_t each, void* self) {
            return memset(kOf(self)->Allocate(count * each), 0, count * each);
          },
      .realloc = [](void* block, size_t bytes,
                    void* self) { return kOf(self)->Reallocate(block, bytes); }};
  const auto page = static_cast<size_t>(sysconf(_SC_PAGESIZE));
  const size_t bytes = RoundUp(kFirstBytes, page);
  // aligned_alloc is not used, because conda-forge's jemalloc replaces free() but not
  // aligned_alloc.
  void* block = nullptr;
  CHECK(posix_memalign(&block, page, bytes) == 0);
  pages_ = unused_ = {static_cast<char*>(block), bytes};
  // Zero the pages, or Hibernate would also save what their previous user left there.
  madvise(pages_.data(), bytes, MADV_DONTNEED);
  CHECK(nghttp2_session_server_new3(&session_, callbacks, user, option, &memory) == 0);
  unused_ = {};
}

Http2Session::~Http2Session() {
  nghttp2_session_del(get());
  free(pages_.data());
}

void* Http2Session::Allocate(size_t bytes) {
  bytes = RoundUp(std::max<size_t>(bytes, 1), alignof(std::max_align_t));
  if (bytes <= unused_.size()) {
    if (bytes > largest_.size()) largest_ = unused_.first(bytes);
    return std::exchange(unused_, unused_.subspan(bytes)).data();
  }
  void* const block = malloc(bytes);
  // Abort as `new` would, so that submitting to a session never fails for lack of memory.
  CHECK(block != nullptr);
  grown_bytes_ += malloc_usable_size(block);
  return block;
}

void* Http2Session::Reallocate(void* block, size_t bytes) {
  void* const moved = Allocate(bytes);
  if (block == nullptr) return moved;
  const size_t at_most = Within(pages_, block)
                             ? pages_.data() + pages_.size() - static_cast<char*>(block)
                             : malloc_usable_size(block);
  memmove(moved, block, std::min(bytes, at_most));
  Free(block);
  return moved;
}

void Http2Session::Free(void* block) {
  if (block == nullptr || Within(pages_, block)) return;
  grown_bytes_ -= malloc_usable_size(block);
  free(block);
}

std::optional<std::string_view> Http2Session::NextFrame() {
  const uint8_t* frame = nullptr;
  const ssize_t length = nghttp2_session_mem_send(get(), &frame);
  all_sent_ = length == 0;
  if (length < 0) return std::nullopt;
  if (length > 0) last_frame_ = reinterpret_cast<const char*>(frame);
  return std::string_view(last_frame_, static_cast<size_t>(length));
}

void Http2Session::Hibernate() {
  if (!saved_words_.empty() || !all_sent_) return;
  // A frame that has been sent is never read again, so the frame buffer need not be saved.
  const std::span<char> spent = Within(largest_, last_frame_) ? largest_ : std::span<char>();
  for (size_t begin = 0; begin < pages_.size(); begin += kWordsOfMask * kWordBytes) {
    const size_t mask = saved_words_.size();
    saved_words_.push_back(0);
    for (size_t i = 0; i < kWordsOfMask; ++i) {
      const char* const place = &pages_[begin + i * kWordBytes];
      uint64_t word = 0;
      if (!Within(spent, place)) memcpy(&word, place, kWordBytes);
      if (word == 0) continue;
      saved_words_[mask] |= uint64_t{1} << i;
      saved_words_.push_back(word);
    }
  }
  saved_words_.shrink_to_fit();
  madvise(pages_.data(), pages_.size(), MADV_DONTNEED);
}

void Http2Session::Wake() {
  const std::vector<uint64_t> saved = std::exchange(saved_words_, {});
  const uint64_t* next = saved.data();
  for (size_t begin = 0; begin < pages_.size(); begin += kWordsOfMask * kWordBytes) {
    for (uint64_t mask = *next++; mask != 0; mask &= mask - 1) {
      memcpy(&pages_[begin + std::countr_zero(mask) * kWordBytes], next++, kWordBytes);
    }
  }
}

}  // namespace holdfast::server
