// What the sources of the C interface share: its objects, and the translation of plain values.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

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

std::string_view View(hf_bytes bytes);
hf_code Fail(absl::Status status, hf_error** error);
char* Copy(std::string_view text);
uint64_t ToNs(absl::Duration age);
absl::Duration FromMs(uint64_t ms);
hf_freshness ToC(const Freshness& fresh);

}  // namespace holdfast::c_bridge
