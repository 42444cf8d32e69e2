// How a value of Workers KV is stored in parts (docs/internals/workers-kv.md#large-values). All
// keys here are keys of the store, with the prefix of their namespace. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::protocol {

// The id of a namespace and a slash follow. Only the keys behind that can have parts.
inline constexpr std::string_view kWorkersKvDataPrefix = "/kv/data/";
inline constexpr size_t kIdDigits = 32;
inline constexpr size_t kLargeValueBytesMax = size_t{25} << 20;
// A larger value is stored in parts of this size, so that no log entry delays the heartbeats.
inline constexpr size_t kPartBytes = size_t{1} << 20;

// Whether this is the id of a namespace or of an upload: lowercase hexadecimal digits.
bool IsId(std::string_view text);
// Empty if the key belongs to no namespace that has the default prefix.
std::string_view NamespacePrefixOf(std::string_view key);
// The common prefix of the parts of every upload of a key. It sorts behind all keys of the
// namespace, because UTF-8 has no byte 0xFF.
std::string PartsPrefixOf(std::string_view key);

// One attempt to store a large value.
struct Upload {
  std::string key;
  std::string id;

  // nullopt if the key is not that of a part.
  static std::optional<Upload> OfPart(std::string_view part_key);
  // nullopt if the record does not hold a manifest.
  static std::optional<Upload> NamedBy(std::string_view key, std::string_view value);

  std::string PartsPrefix() const { return PartsPrefixOf(key) + id; }
  std::string PartKey(size_t part) const;
  friend auto operator<=>(const Upload&, const Upload&) = default;  // NOLINT(*-use-nullptr)
};

// What a key holds in place of a value that is stored in parts.
struct Manifest {
  std::string upload;
  size_t bytes = 0;
  uint32_t crc32c = 0;

  size_t parts() const { return (bytes + kPartBytes - 1) / kPartBytes; }

  // A user's value for which this is true is stored in parts, however short it is.
  static bool LooksLikeOne(std::string_view value);
  std::string Encode() const;
  static std::optional<Manifest> Decode(std::string_view value);
};

}  // namespace holdfast::protocol
