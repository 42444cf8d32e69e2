#include "wire/http2/head_rules.h"

#include <nghttp2/nghttp2.h>

#include <charconv>
#include <string_view>

#include "wire/http/http_message.h"

namespace holdfast::server {
namespace {

bool Passes(int (*check)(const uint8_t*, size_t), std::string_view text) {
  return check(reinterpret_cast<const uint8_t*>(text.data()), text.size()) != 0;
}

bool IsOrdinaryField(const Http2Field& field) {
  const auto [name, value] = field;
  if (name == "te") return EqualsIgnoringCase(value, "trailers");
  const bool of_http1 = name == "connection" || name == "keep-alive" || name == "upgrade" ||
                        name == "proxy-connection" || name == "transfer-encoding";
  return !of_http1 && !name.starts_with(':') && Passes(nghttp2_check_header_name, name) &&
         Passes(nghttp2_check_header_value, value);
}

enum PseudoField {
  kBadField = 0,
  kMethodField = 1,
  kSchemeField = 2,
  kPathField = 4,
  kAuthorityField = 8
};

PseudoField PseudoFieldOf(const Http2Field& field) {
  const auto [name, value] = field;
  if (name == ":authority") return kAuthorityField;
  if (value.empty()) return kBadField;
  if (name == ":method" && Passes(nghttp2_check_method, value)) return kMethodField;
  if (name == ":path" && Passes(nghttp2_check_path, value)) return kPathField;
  return name == ":scheme" ? kSchemeField : kBadField;
}

}  // namespace

bool IsWellFormedHead(const Http2Head& head, std::optional<uint64_t>* content_length) {
  size_t i = 0;
  int seen = 0;
  for (; i < head.size() && head[i].name.starts_with(':'); ++i) {
    const PseudoField which = PseudoFieldOf(head[i]);
    if (which == kBadField || (seen & which) != 0) return false;
    seen |= which;
  }
  for (; i < head.size(); ++i) {
    if (!IsOrdinaryField(head[i])) return false;
    if (head[i].name != "content-length") continue;
    if (content_length->has_value()) return false;
    const std::string_view text = head[i].value;
    const auto [end, error] = std::from_chars(text.begin(), text.end(), content_length->emplace());
    if (error != std::errc() || end != text.end()) return false;
  }
  // Headers that are too large get their own error, and their pseudo-headers may have been dropped.
  return head.too_large || (seen & ~kAuthorityField) == (kMethodField | kSchemeField | kPathField);
}

bool AreWellFormedTrailers(const Http2Head& trailers) {
  for (size_t i = 0; i < trailers.size(); ++i) {
    if (!IsOrdinaryField(trailers[i])) return false;
  }
  return true;
}

}  // namespace holdfast::server
