#include "protocol/large_values.h"

#include <fmt/format.h>

#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "base/strings.h"

namespace holdfast::protocol {
namespace {

// The first byte, 0xFF, distinguishes a manifest from any UTF-8 text.
constexpr std::string_view kManifestMagic = "\xffholdfast-parts ";
constexpr char kManifestFormat[] = "1";
constexpr size_t kManifestBytesMax = 128;
constexpr char kPartSeparator = '\xff';

}  // namespace

bool IsId(std::string_view text) {
  return text.size() == kIdDigits &&
         text.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

std::string_view NamespacePrefixOf(std::string_view key) {
  const size_t slash = kWorkersKvDataPrefix.size() + kIdDigits;
  const bool matches = key.starts_with(kWorkersKvDataPrefix) && key.size() > slash &&
                       key[slash] == '/' &&
                       IsId(key.substr(kWorkersKvDataPrefix.size(), kIdDigits));
  return key.substr(0, matches ? slash + 1 : 0);
}

std::string PartsPrefixOf(std::string_view key) {
  const std::string_view prefix = NamespacePrefixOf(key);
  return std::string(prefix) + kPartSeparator + std::string(key.substr(prefix.size())) +
         kPartSeparator;
}

std::optional<Upload> Upload::OfPart(std::string_view part_key) {
  const std::string_view prefix = NamespacePrefixOf(part_key);
  const std::string_view rest = part_key.substr(prefix.size());
  if (prefix.empty() || !rest.starts_with(kPartSeparator)) return std::nullopt;
  const size_t name_end = rest.find(kPartSeparator, 1);
  if (name_end == std::string_view::npos) return std::nullopt;
  const std::string_view id = rest.substr(name_end + 1, kIdDigits);
  if (!IsId(id)) return std::nullopt;
  return Upload{std::string(prefix).append(rest.substr(1, name_end - 1)), std::string(id)};
}

std::optional<Upload> Upload::NamedBy(std::string_view key, std::string_view value) {
  const std::optional<Manifest> manifest = Manifest::Decode(value);
  // A part may begin with any bytes.
  if (!manifest.has_value() || NamespacePrefixOf(key).empty() ||
      key.find(kPartSeparator) != std::string_view::npos) {
    return std::nullopt;
  }
  return Upload{std::string(key), manifest->upload};
}

std::string Upload::PartKey(size_t part) const {
  return PartsPrefix() + fmt::format("/{:02}", part);
}

bool Manifest::LooksLikeOne(std::string_view value) { return value.starts_with(kManifestMagic); }

std::string Manifest::Encode() const {
  return std::string(kManifestMagic) +
         fmt::format("{} {} {} {}", kManifestFormat, upload, bytes, crc32c);
}

std::optional<Manifest> Manifest::Decode(std::string_view value) {
  if (!LooksLikeOne(value) || value.size() > kManifestBytesMax) return std::nullopt;
  const std::vector<std::string> fields =
      absl::StrSplit(base::ToAbsl(value.substr(kManifestMagic.size())), ' ');
  Manifest manifest;
  if (fields.size() != 4 || fields[0] != kManifestFormat || !IsId(fields[1]) ||
      !absl::SimpleAtoi(fields[2], &manifest.bytes) || manifest.bytes > kLargeValueBytesMax ||
      !absl::SimpleAtoi(fields[3], &manifest.crc32c)) {
    return std::nullopt;
  }
  manifest.upload = fields[1];
  return manifest;
}

}  // namespace holdfast::protocol
