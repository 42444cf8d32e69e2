// Defines the keys under which Workers KV stores its namespaces and their values
// (docs/internals/workers-kv.md).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "protocol/large_values.h"

namespace holdfast::workers_kv {

// IsId checks the form of an id (see RandomId). A Manifest is stored at the key of a large value,
// and describes its parts. An Upload names the keys of those parts. All three are from
// protocol/large_values.h.
using protocol::IsId;
using protocol::Manifest;
using protocol::Upload;

// Under kRootPrefix, kNamespacesPrefix + ID holds a namespace's record, and kTitlesPrefix + TITLE
// holds its id. By default, its keys are under kDataPrefix ("/kv/data/") + ID + "/". A value above
// 1 MiB is stored in parts, each under a key of its own. An upload is one write of such a value.
inline constexpr std::string_view kRootPrefix = "/kv/";
inline constexpr std::string_view kNamespacesPrefix = "/kv/ns/";
inline constexpr std::string_view kTitlesPrefix = "/kv/title/";
inline constexpr std::string_view kDataPrefix = protocol::kWorkersKvDataPrefix;

// Returns 32 random lowercase hexadecimal digits, as the id of a namespace or an upload.
std::string RandomId();

// A Workers KV namespace: a named set of keys, which are stored under one etcd prefix.
struct Namespace {
  std::string id;
  std::string title;
  std::string prefix;           // The prefix of the namespace's keys in the store.
  int64_t created = 0;          // In Unix seconds.
  bool named_by_title = false;  // The request used the title rather than the id. Not stored.

  static std::string DefaultPrefix(std::string_view id);
  // Returns false if the namespace exposes a prefix that belongs to other programs. Such a prefix
  // has no values stored in parts, and its keys remain when the namespace is deleted.
  bool owns_prefix() const { return prefix == DefaultPrefix(id); }

  std::string RecordKey() const { return std::string(kNamespacesPrefix) + id; }
  std::string TitleKey() const { return std::string(kTitlesPrefix) + title; }
  std::string StoreKey(std::string_view key) const { return prefix + std::string(key); }
  // Returns the end of the namespace's key range. The parts of large values sort after it, because
  // UTF-8 has no byte 0xFF.
  std::string KeysEnd() const { return prefix + '\xff'; }

  // Returns the JSON record that is stored at RecordKey.
  std::string Encode() const;
  // Parses such a record. Returns nullopt if `id` is invalid, or the record is malformed or too
  // large.
  static std::optional<Namespace> Decode(std::string_view id, std::string_view record);
};

}  // namespace holdfast::workers_kv
