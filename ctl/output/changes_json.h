// Formats the results of history, diff, rollback and undo for `-w json`, with the conventions of
// json_fields.h. Keys and values are in base64. A revert is either a rollback, which restores keys
// to an earlier revision, or an undo, which reverses the changes of one revision.
#pragma once

#include <cstdint>
#include <string>

#include <nlohmann/json_fwd.hpp>

#include "ctl/output/shown_values.h"
#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

nlohmann::json HeaderJson(const etcdserverpb::ResponseHeader& header);
// Formats the numbers of added, changed, removed and leased keys.
nlohmann::json TallyJson(const v1::Tally& tally);
nlohmann::json HistoryJson(const v1::HistoryResponse& page);
// With hidden values, the fields "value" and "metadata" are left out.
nlohmann::json DifferenceJson(const v1::Difference& difference, Values values);
// Formats the preview of a revert, from the server's response to a dry run. `undone` is the
// revision to undo, or 0 for a rollback.
nlohmann::json PlanJson(const v1::RestoreResponse& dry_run, int64_t undone, Values values);
// Formats the progress of an unfinished rollback or undo.
nlohmann::json UnfinishedRollbackJson(const v1::Repair& rollback);

// Serializes `value` as ASCII, without a newline. JSON may otherwise contain unescaped text
// direction marks, and this output is also read on terminals.
std::string SafeJson(const nlohmann::json& value);

}  // namespace holdfast::ctl
