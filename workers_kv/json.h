// Reads and writes JSON as JavaScript does, for Workers KV. A string may contain a lone surrogate,
// such as the half of an emoji that slice() leaves. A parsed value stores it as the three bytes
// that UTF-8 would give it.
#pragma once

#include <cstddef>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::workers_kv {

using Json = nlohmann::ordered_json;

// These limits bound the memory and the time that a body can cost. Metadata of 1 KiB always stays
// within them. They apply to the values in the whole text, the nesting of arrays and objects, and
// the members of one object.
inline constexpr size_t kJsonValuesMax = 2'000'000;
inline constexpr size_t kJsonDepthMax = 520;
inline constexpr size_t kJsonMembersMax = 256;
// The size limit for any body except that of a bulk write or delete.
inline constexpr size_t kSmallJsonBytesMax = size_t{512} << 10;

// Returns a 413 (errors.h) if `text` has more than `bytes_max` bytes, and a 400 if it is malformed
// or exceeds the limits on values, depth or the members of one object.
absl::StatusOr<Json> ParseJson(std::string_view text, size_t bytes_max);
// Returns true if `text` is valid JSON, of any size and depth.
bool IsJson(std::string_view text);
// Serializes `json`. Bytes that are not UTF-8 become U+FFFD.
std::string Dump(const Json& json);
// Like Dump, but lone surrogates become escapes again.
std::string DumpExactly(const Json& json);
// Replaces lone surrogates by U+FFFD, as JavaScript does when it encodes a string.
std::string WellFormed(std::string text);
// Returns the object's member `name`, or nullptr if it is missing or null.
Json* MemberOf(Json& object, const char* name);
// Returns a key's metadata as JSON without white space. Other clients of the store can write any
// bytes, so metadata that is not JSON becomes a JSON string. Empty metadata becomes null.
std::string MetadataAsJson(std::string_view metadata);
// Returns the same JSON value in printable ASCII, for an HTTP header. REQUIRES: IsJson(json).
std::string AsAscii(std::string_view json);

}  // namespace holdfast::workers_kv
