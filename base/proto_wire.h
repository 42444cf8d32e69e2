// The field tags of Protobuf's wire format (https://protobuf.dev/programming-guides/encoding/), for
// the code that writes messages by hand. The library has these only in its internal namespace.
#pragma once

#include <cstdint>

namespace holdfast::base {

enum class WireType : uint8_t {
  kVarint = 0,
  kFixed64 = 1,
  kBytes = 2,
  kStartGroup = 3,
  kEndGroup = 4,
  kFixed32 = 5,
};

constexpr uint32_t FieldTag(uint32_t field, WireType type) {
  return field << 3 | static_cast<uint32_t>(type);
}
constexpr uint32_t FieldOfTag(uint32_t tag) { return tag >> 3; }
constexpr WireType TypeOfTag(uint32_t tag) { return static_cast<WireType>(tag & 7); }

}  // namespace holdfast::base
