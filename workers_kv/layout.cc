#include "workers_kv/layout.h"

#include <fmt/format.h>
#include <openssl/rand.h>

#include <array>
#include <nlohmann/json.hpp>

#include "base/check.h"

namespace holdfast::workers_kv {
namespace {

constexpr size_t kRecordBytesMax = 16 << 10;

}  // namespace

std::string RandomId() {
  std::array<unsigned char, protocol::kIdDigits / 2> bytes{};
  CHECK(RAND_bytes(bytes.data(), static_cast<int>(bytes.size())) == 1);
  std::string id;
  for (const unsigned char byte : bytes) id += fmt::format("{:02x}", byte);
  return id;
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

}  // namespace holdfast::workers_kv
