// JSON as JavaScript reads and writes it. A string may hold a lone surrogate, such as the half of
// an emoji that slice() leaves. In a parsed value, it has the three bytes that UTF-8 would give it.
#pragma once

#include <cstddef>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::workers_kv {

using Json = nlohmann::ordered_json;

// These bound the memory and the time that a body can cost. Metadata of 1 KiB stays within them.
inline constexpr size_t kJsonValuesMax = 2'000'000;
inline constexpr size_t kJsonDepthMax = 520;
inline constexpr size_t kJsonMembersMax = 256;
// Of any body but a bulk write or delete.
inline constexpr size_t kSmallJsonBytesMax = size_t{512} << 10;

absl::StatusOr<Json> ParseJson(std::string_view text, size_t bytes_max);
// Of any size and depth.
bool IsJson(std::string_view text);
// Bytes that are not UTF-8 become U+FFFD.
std::string Dump(const Json& json);
// Like Dump, but lone surrogates become escapes again.
std::string DumpExactly(const Json& json);
// Replaces lone surrogates by U+FFFD, as JavaScript does when it encodes a string.
std::string WellFormed(std::string text);
// A missing member and a null are the same: both give nullptr.
Json* MemberOf(Json& object, const char* name);
// Without white space. Other clients of the store can write any bytes, which become a JSON string.
std::string MetadataAsJson(std::string_view metadata);
// The same value in printable ASCII, for a header. REQUIRES: IsJson(json).
std::string AsAscii(std::string_view json);

}  // namespace holdfast::workers_kv
