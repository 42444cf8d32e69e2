// Where namespaces and their values are stored (docs/internals/workers-kv.md).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "protocol/large_values.h"

namespace holdfast::workers_kv {

using protocol::IsId;
using protocol::Manifest;
using protocol::Upload;

inline constexpr std::string_view kRootPrefix = "/kv/";
inline constexpr std::string_view kNamespacesPrefix = "/kv/ns/";
inline constexpr std::string_view kTitlesPrefix = "/kv/title/";
inline constexpr std::string_view kDataPrefix = protocol::kWorkersKvDataPrefix;

// 32 lowercase hexadecimal digits, for a namespace or an upload.
std::string RandomId();

struct Namespace {
  std::string id;
  std::string title;
  std::string prefix;  // Of its keys in the store.
  int64_t created = 0;
  bool named_by_title = false;  // By the request. This is not stored.

  static std::string DefaultPrefix(std::string_view id);
  // Otherwise the prefix belongs to other programs: it has no parts, and outlasts the namespace.
  bool owns_prefix() const { return prefix == DefaultPrefix(id); }

  std::string RecordKey() const { return std::string(kNamespacesPrefix) + id; }
  std::string TitleKey() const { return std::string(kTitlesPrefix) + title; }
  std::string StoreKey(std::string_view key) const { return prefix + std::string(key); }
  // The end of the range of keys. The parts lie behind it, because UTF-8 has no byte 0xFF.
  std::string KeysEnd() const { return prefix + '\xff'; }

  std::string Encode() const;
  static std::optional<Namespace> Decode(std::string_view id, std::string_view record);
};

}  // namespace holdfast::workers_kv
