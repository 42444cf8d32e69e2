// The format in which Workers KV (Holdfast's implementation of Cloudflare's key-value API) stores a
// large value: the value is split into parts under separate keys, and its own key holds a manifest
// (docs/internals/workers-kv.md#large-values). All keys here are full keys of the store, including
// the prefix of their namespace. The functions are pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "protocol/key_attributes.h"

namespace holdfast::protocol {

// This prefix is followed by the id of a namespace and a slash. Only keys under such a prefix can
// have parts.
inline constexpr std::string_view kWorkersKvDataPrefix = "/kv/data/";
inline constexpr size_t kIdDigits = 32;
// The size limit of a whole value, that is, of all its parts together.
inline constexpr size_t kLargeValueBytesMax = size_t{25} << 20;
// A value larger than this is stored in parts of this size, so that no log entry delays the
// heartbeats.
inline constexpr size_t kPartBytes = size_t{1} << 20;
// The expiry of the parts of a value that expires. It is never reached, so a renewal of the value
// need not rewrite them. It keeps the deletion guards of mirrors from counting their removal.
inline constexpr int64_t kPartExpires = kExpiresMax;

// Returns true if `text` has the form of a namespace id or an upload id: kIdDigits lowercase
// hexadecimal digits.
bool IsId(std::string_view text);
// Returns the prefix of the key's namespace, or an empty string if the key belongs to no namespace
// under kWorkersKvDataPrefix. The result points into `key`.
std::string_view NamespacePrefixOf(std::string_view key);
// Returns the common prefix of the parts of all uploads of a key. It sorts after all keys of the
// namespace, because UTF-8 never contains the byte 0xFF.
std::string PartsPrefixOf(std::string_view key);

// One attempt to store a large value under `key`. `id` distinguishes it from other attempts, and
// satisfies IsId.
struct Upload {
  std::string key;
  std::string id;

  // Returns the upload that a part belongs to, or nullopt if the key is not that of a part.
  static std::optional<Upload> OfPart(std::string_view part_key);
  // Returns the upload that the manifest in `value` names. Returns nullopt if `value` is no
  // manifest, or if `key`, under which it is stored, is a part's key or is in no namespace.
  static std::optional<Upload> NamedBy(std::string_view key, std::string_view value);

  std::string PartsPrefix() const { return PartsPrefixOf(key) + id; }
  // Returns the key of the part with this index: PartsPrefix(), a slash and two decimal digits.
  std::string PartKey(size_t part) const;
  friend auto operator<=>(const Upload&, const Upload&) = default;  // NOLINT(*-use-nullptr)
};

// What a key holds in place of a value that is stored in parts. `upload` is the Upload::id of the
// parts. `bytes` and `crc32c` describe the whole value.
struct Manifest {
  std::string upload;
  size_t bytes = 0;
  uint32_t crc32c = 0;

  size_t parts() const { return (bytes + kPartBytes - 1) / kPartBytes; }

  // Returns true if the value begins like a manifest. Such a user value is stored in parts, however
  // short it is.
  static bool LooksLikeOne(std::string_view value);
  std::string Encode() const;
  // Returns nullopt if `value` is not a valid manifest, or names a size above kLargeValueBytesMax.
  static std::optional<Manifest> Decode(std::string_view value);
};

}  // namespace holdfast::protocol
