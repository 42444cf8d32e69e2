// Percent-encoding, as in URLs, headers and gRPC's metadata (RFC 3986, section 2.1).
#pragma once

#include <string>
#include <string_view>

namespace holdfast::base {

// Encodes every byte but ASCII letters, digits and the characters of `also_plain`.
std::string PercentEncoded(std::string_view text, std::string_view also_plain);

// Encodes a text as gRPC does its status message: '%', all that is not printable ASCII, and a space
// at either end, which HTTP/2 does not allow.
std::string PercentEncodedForGrpc(std::string_view text);

// A '%' that is not followed by two hexadecimal digits stands for itself.
std::string PercentDecoded(std::string_view text, bool plus_is_space = false);

}  // namespace holdfast::base
