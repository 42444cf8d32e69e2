// Helpers for the conventions of holdfastctl's JSON output (`-w json`): field names are in
// snake_case, and each id is a hexadecimal string. Some fields have other names or types. They stay
// because scripts read them, and a conventional field is added next to each.
//
// `Json` is nlohmann's json or ordered_json, and `out` must be a JSON object.
#pragma once

#include <concepts>
#include <cstdint>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "absl/strings/ascii.h"

namespace holdfast::ctl {

// Converts a name to snake_case: "totalKey" to "total_key", "peerURLs" to "peer_urls", "ID" to
// "id".
inline std::string SnakeCase(std::string_view name) {
  std::string out;
  for (size_t i = 0; i < name.size(); ++i) {
    const auto c = static_cast<unsigned char>(name[i]);
    if (i > 0 && absl::ascii_isupper(c) &&
        absl::ascii_islower(static_cast<unsigned char>(name[i - 1]))) {
      out += '_';
    }
    out += absl::ascii_tolower(c);
  }
  return out;
}

// Sets only the field `<name>_hex`. Use it for an id whose field `name` is not a number.
template <typename Json>
void SetIdHex(Json& out, std::string_view name, std::integral auto id) {
  out[SnakeCase(name) + "_hex"] = fmt::format("{:x}", static_cast<uint64_t>(id));
}

// Sets `name` to the id as a number, which JavaScript and jq round above 2^53. Also sets
// `<name>_hex` to the hexadecimal string that commands accept and print.
template <typename Json>
void SetId(Json& out, std::string_view name, std::integral auto id) {
  out[std::string(name)] = id;
  SetIdHex(out, name, id);
}

// Adds a snake_case copy of each camelCase field, except for ids that have a `<name>_hex` field.
template <typename Json>
void AddSnakeCase(Json& out) {
  const Json fields = out;
  for (const auto& [name, value] : fields.items()) {
    const std::string snake = SnakeCase(name);
    if (!out.contains(snake) && !out.contains(snake + "_hex")) out[snake] = value;
  }
}

// Serializes `out` as one line. Replaces invalid UTF-8, which a path may contain, instead of
// throwing.
template <typename Json>
std::string JsonLine(const Json& out) {
  return out.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n";
}

}  // namespace holdfast::ctl
