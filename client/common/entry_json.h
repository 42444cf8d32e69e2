// The JSON form of a key-value record, which holdfastctl prints and holdfast-agent passes to a
// check program, the operator's own validator of new data.
#pragma once

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "holdfast/entry.h"

namespace holdfast::internal {

// `Record` is Entry or EntryView. The key, the value and the metadata are in base64. `keys_only`
// omits the value.
template <class Record>
nlohmann::json RecordJson(const Record& record, bool keys_only = false) {
  nlohmann::json out = {{"key", absl::Base64Escape({record.key.data(), record.key.size()})},
                        {"create_revision", record.create_revision},
                        {"mod_revision", record.mod_revision},
                        {"version", record.version}};
  if (!keys_only) out["value"] = absl::Base64Escape({record.value.data(), record.value.size()});
  if (record.lease != 0) {
    out["lease"] = record.lease;
    // JavaScript and jq round numbers beyond 2^53.
    out["lease_hex"] = fmt::format("{:x}", static_cast<uint64_t>(record.lease));
  }
  if (record.expires != 0) out["expires"] = record.expires;
  if (!record.metadata.empty()) {
    out["metadata"] = absl::Base64Escape({record.metadata.data(), record.metadata.size()});
  }
  return out;
}

}  // namespace holdfast::internal
