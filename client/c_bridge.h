// What the sources of the C interface share: its objects, and the translation of plain values.
#pragma once

#include <cstdlib>
#include <cstring>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "base/check.h"
#include "base/strings.h"
#include "holdfast/client.h"
#include "holdfast/holdfast.h"

struct hf_error {
  absl::Status status;
  std::string text;
};

struct hf_client {
  std::unique_ptr<holdfast::Client> client;
};

namespace holdfast::c_bridge {

inline std::string_view View(hf_bytes bytes) {
  return bytes.size == 0 ? std::string_view() : std::string_view(bytes.data, bytes.size);
}

inline hf_code Fail(absl::Status status, hf_error** error) {
  const auto code = static_cast<hf_code>(status.code());
  if (error == nullptr) return code;
  std::string text(base::Message(status));
  *error = new hf_error{std::move(status), std::move(text)};
  return code;
}

inline char* Copy(std::string_view text) {
  auto* const copy = static_cast<char*>(std::malloc(text.size() + 1));
  CHECK(copy != nullptr);
  std::memcpy(copy, text.data(), text.size());
  copy[text.size()] = '\0';
  return copy;
}

inline uint64_t ToNs(absl::Duration age) {
  if (age == absl::InfiniteDuration()) return HF_UNKNOWN_AGE;
  return static_cast<uint64_t>(absl::ToInt64Nanoseconds(absl::Ceil(age, absl::Nanoseconds(1))));
}

inline absl::Duration FromMs(uint64_t ms) {
  constexpr uint64_t kLongest = uint64_t{1} << 53;  // what is longer is for ever
  return ms > kLongest ? absl::InfiniteDuration() : absl::Milliseconds(static_cast<int64_t>(ms));
}

inline hf_freshness ToC(const Freshness& fresh) {
  return {.max_age_ns = ToNs(fresh.MaxAge()),
          .revision = fresh.revision(),
          .proof = static_cast<int32_t>(fresh.proof()),
          .source = static_cast<int32_t>(fresh.source()),
          .grade = static_cast<int32_t>(fresh.grade()),
          .superseded = fresh.superseded() ? 1 : 0};
}

}  // namespace holdfast::c_bridge
