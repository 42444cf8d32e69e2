// The one form of `-w json`: names in snake_case, and each id as a text in hexadecimal. Older
// fields have other names and types; scripts read them, so they stay, and the good ones stand
// beside them.
//
// `Json` is nlohmann's json or ordered_json, an object.
#pragma once

#include <concepts>
#include <cstdint>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "absl/strings/ascii.h"

namespace holdfast::ctl {

// "totalKey" is "total_key", "peerURLs" is "peer_urls", "ID" is "id".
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

// `<name>_hex` alone, for an id whose older field is no number.
template <typename Json>
void SetIdHex(Json& out, std::string_view name, std::integral auto id) {
  out[SnakeCase(name) + "_hex"] = fmt::format("{:x}", static_cast<uint64_t>(id));
}

// The id as a number, which JavaScript and jq round beyond 2^53, and as `<name>_hex`: the text that
// commands take and print.
template <typename Json>
void SetId(Json& out, std::string_view name, std::integral auto id) {
  out[std::string(name)] = id;
  SetIdHex(out, name, id);
}

// Each field in camelCase once more in snake_case. An id is not doubled: it has its `<name>_hex`.
template <typename Json>
void AddSnakeCase(Json& out) {
  const Json fields = out;
  for (const auto& [name, value] : fields.items()) {
    const std::string snake = SnakeCase(name);
    if (!out.contains(snake) && !out.contains(snake + "_hex")) out[snake] = value;
  }
}

// Bytes that are no UTF-8, as a path may have them, must not end the program.
template <typename Json>
std::string JsonLine(const Json& out) {
  return out.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n";
}

}  // namespace holdfast::ctl
