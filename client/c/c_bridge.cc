#include "client/c/c_bridge.h"

#include <cstdlib>
#include <cstring>
#include <utility>

#include "base/check.h"
#include "base/strings.h"

namespace holdfast::c_bridge {

std::string_view View(hf_bytes bytes) {
  return bytes.size == 0 ? std::string_view() : std::string_view(bytes.data, bytes.size);
}

hf_code Fail(absl::Status status, hf_error** error) {
  const auto code = static_cast<hf_code>(status.code());
  if (error == nullptr) return code;
  std::string text(base::Message(status));
  *error = new hf_error{std::move(status), std::move(text)};
  return code;
}

void SetReply(std::string_view bytes, hf_reply* reply) {
  reply->size = bytes.size();
  if (bytes.size() <= sizeof(reply->bytes)) bytes.copy(reply->bytes, bytes.size());
}

char* Copy(std::string_view text) {
  auto* const copy = static_cast<char*>(std::malloc(text.size() + 1));
  CHECK(copy != nullptr);
  std::memcpy(copy, text.data(), text.size());
  copy[text.size()] = '\0';
  return copy;
}

uint64_t ToNs(absl::Duration age) {
  if (age == absl::InfiniteDuration()) return HF_UNKNOWN_AGE;
  return static_cast<uint64_t>(absl::ToInt64Nanoseconds(absl::Ceil(age, absl::Nanoseconds(1))));
}

absl::Duration FromMs(uint64_t ms) {
  constexpr uint64_t kLongest = uint64_t{1} << 53;  // Anything longer counts as infinite.
  return ms > kLongest ? absl::InfiniteDuration() : absl::Milliseconds(static_cast<int64_t>(ms));
}

hf_freshness ToC(const Freshness& fresh) {
  return {.max_age_ns = ToNs(fresh.MaxAge()),
          .revision = fresh.revision(),
          .proof = static_cast<int32_t>(fresh.proof()),
          .source = static_cast<int32_t>(fresh.source()),
          .grade = static_cast<int32_t>(fresh.grade()),
          .superseded = fresh.superseded() ? 1 : 0};
}

}  // namespace holdfast::c_bridge
