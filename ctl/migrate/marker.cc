#include "ctl/migrate/marker.h"

#include <exception>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "ctl/migrate/migrate.h"
#include "ctl/migrate/migrate_users.h"

namespace holdfast::ctl {

std::string MarkerKey() { return std::string(kMarkerKey, kMarkerKeyBytes); }

bool IsOfMigration(const std::string& key) {
  return key.starts_with('\0') && (key == MarkerKey() || key.starts_with(UserMarkerPrefix()));
}

std::string Marker::Encode() const {
  nlohmann::json out = {{"format", 1},
                        {"source", fmt::format("{:x}", source_cluster)},
                        {"prefix", absl::Base64Escape(prefix)},
                        {"revision", revision}};
  if (copying) out["copying_from"] = absl::Base64Escape(next_key);
  if (part != 0) out["part"] = part;
  if (mends != 0) out["mends"] = mends;
  out["seen"] = {seen.store.incarnation, seen.revision, seen.epoch, seen.store.since_ms};
  if (replaced_by.known()) out["replaced_by"] = replaced_by.ToText();
  return out.dump();
}

std::optional<Marker> Marker::Decode(const std::string& text) {
  const nlohmann::json in = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!in.is_object()) return std::nullopt;
  Marker marker;
  try {
    if (in.at("format").get<int>() != 1) return std::nullopt;
    marker.source_cluster = std::stoull(in.at("source").get<std::string>(), nullptr, 16);
    marker.revision = in.at("revision").get<int64_t>();
    marker.copying = in.contains("copying_from");
    marker.part = in.value("part", 0);
    marker.mends = in.value("mends", 0);
    marker.replaced_by =
        protocol::StoreId::Parse(in.value("replaced_by", "")).value_or(protocol::StoreId());
    if (const auto seen = in.find("seen"); seen != in.end()) {
      marker.seen = {{marker.source_cluster, seen->at(0)}, seen->at(1), seen->at(2)};
      if (seen->size() > 3) marker.seen.store.since_ms = seen->at(3);
    }
    if (!absl::Base64Unescape(in.at("prefix").get<std::string>(), &marker.prefix)) {
      return std::nullopt;
    }
    if (marker.copying &&
        !absl::Base64Unescape(in.at("copying_from").get<std::string>(), &marker.next_key)) {
      return std::nullopt;
    }
  } catch (const std::exception&) {
    return std::nullopt;
  }
  return marker;
}

}  // namespace holdfast::ctl
