#include "workers_kv/layout.h"

#include <fmt/format.h>
#include <openssl/rand.h>

#include <array>
#include <nlohmann/json.hpp>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/strings.h"
#include "workers_kv/limits.h"

namespace holdfast::workers_kv {
namespace {

constexpr size_t kIdDigits = 32;
// The first byte keeps it apart from every text.
constexpr std::string_view kManifestMagic = "\xffholdfast-parts ";
constexpr char kManifestFormat[] = "1";
constexpr size_t kManifestBytesMax = 128;
constexpr size_t kRecordBytesMax = 16 << 10;

}  // namespace

std::string RandomId() {
  std::array<unsigned char, kIdDigits / 2> bytes{};
  CHECK(RAND_bytes(bytes.data(), static_cast<int>(bytes.size())) == 1);
  std::string id;
  for (const unsigned char byte : bytes) id += fmt::format("{:02x}", byte);
  return id;
}

bool IsId(std::string_view text) {
  return text.size() == kIdDigits &&
         text.find_first_not_of("0123456789abcdef") == std::string_view::npos;
}

std::string Namespace::DefaultPrefix(std::string_view id) {
  return fmt::format("{}{}/", kDataPrefix, id);
}

std::string Namespace::Encode() const {
  return nlohmann::ordered_json{{"title", title}, {"prefix", prefix}, {"created", created}}.dump();
}

std::optional<Namespace> Namespace::Decode(std::string_view id, std::string_view record) {
  if (!IsId(id) || record.size() > kRecordBytesMax) return std::nullopt;
  auto json = nlohmann::json::parse(record, nullptr, /*allow_exceptions=*/false);
  if (!json.is_object() || !json["title"].is_string() || !json["prefix"].is_string()) {
    return std::nullopt;
  }
  Namespace space = {.id = std::string(id),
                     .title = json["title"].get<std::string>(),
                     .prefix = json["prefix"].get<std::string>()};
  if (json["created"].is_number_integer()) space.created = json["created"].get<int64_t>();
  if (space.prefix.empty()) return std::nullopt;
  return space;
}

size_t Manifest::parts() const { return (bytes + kPartBytes - 1) / kPartBytes; }

std::string Manifest::PartKey(const Namespace& space, std::string_view key, size_t part) const {
  return fmt::format("{}/{:02}", PartsPrefix(space, key), part);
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
      !absl::SimpleAtoi(fields[2], &manifest.bytes) || manifest.bytes > kValueBytesMax ||
      !absl::SimpleAtoi(fields[3], &manifest.crc32c)) {
    return std::nullopt;
  }
  manifest.upload = fields[1];
  return manifest;
}

}  // namespace holdfast::workers_kv
