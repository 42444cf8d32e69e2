// The history and its differences as `-w json` has them (json_fields.h). Keys and values are in
// base64.
#pragma once

#include <cstdint>
#include <string>

#include <nlohmann/json_fwd.hpp>

#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

nlohmann::json HeaderJson(const etcdserverpb::ResponseHeader& header);
nlohmann::json TallyJson(const v1::Tally& tally);
nlohmann::json HistoryJson(const v1::HistoryResponse& page);
nlohmann::json DifferenceJson(const v1::Difference& difference);
// `undone`: the revision; 0: it is a rollback.
nlohmann::json PlanJson(const v1::RestoreResponse& dry_run, int64_t undone);
nlohmann::json RepairJson(const v1::Repair& repair);

// In ASCII, without a newline: JSON may hold marks of direction as they are, and is read at
// terminals too.
std::string SafeJson(const nlohmann::json& value);

}  // namespace holdfast::ctl
