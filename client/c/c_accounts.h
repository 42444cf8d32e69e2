// What the two files of the C interface of Accounts share.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/c/c_bridge.h"
#include "holdfast/accounts.h"

struct hf_accounts {
  const hf_client* client = nullptr;
  std::unique_ptr<holdfast::Accounts> accounts;
};

namespace holdfast::c_bridge {

// Copies a list that ends with a null pointer. Returns nullopt if `list` itself is null.
inline std::optional<std::vector<std::string>> ListOf(const char* const* list) {
  if (list == nullptr) return std::nullopt;
  std::vector<std::string> items;
  for (; *list != nullptr; ++list) items.emplace_back(*list);
  return items;
}

}  // namespace holdfast::c_bridge
