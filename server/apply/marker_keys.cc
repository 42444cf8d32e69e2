#include "server/apply/marker_keys.h"

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/prefix_end.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kAccepted = "holdfast/accepted/";
constexpr std::string_view kAcceptedOnly = "holdfast/accepted-only/";
constexpr std::string_view kRepair = "holdfast/repair/";

// The limit for one kind of marker. It is twice what members write, in case clients have put keys
// there.
constexpr int64_t kReadKeysMax = 2 * kAcceptancesMax;
constexpr size_t kReadBytesMax = size_t{16} << 20;

// Calls `visit(record, marker)` for each value that a member wrote. Such values name their
// incarnation.
template <class Mark, class Take>
absl::Status ReadMarks(const storage::MvccStore::View& view, std::string_view kind, Take take) {
  storage::RangeResult found;
  absl::Status status = view.Range({.key = std::string(kind),
                                    .range_end = base::PrefixEnd(kind),
                                    .limit = kReadKeysMax,
                                    .page_bytes = kReadBytesMax},
                                   &found);
  google::protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;  // A later release may add fields.
  for (const storage::KeyValue& record : found.kvs) {
    Mark mark;
    if (google::protobuf::util::JsonStringToMessage(record.value, &mark, options).ok() &&
        mark.incarnation() != 0) {
      take(record, mark);
    }
  }
  return status;
}

}  // namespace

bool IsMarkKey(std::string_view key) {
  return key.starts_with(kAccepted) || key.starts_with(kAcceptedOnly) || key.starts_with(kRepair);
}

std::string AcceptedKey(std::string_view prefix) { return std::string(kAccepted).append(prefix); }
std::string AcceptedOnlyKey(int64_t planned_at_revision) {
  return fmt::format("{}{}", kAcceptedOnly, planned_at_revision);
}
std::string RepairKey(std::string_view prefix) { return std::string(kRepair).append(prefix); }

std::string EncodeMark(const google::protobuf::Message& mark) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string json;
  CHECK(google::protobuf::util::MessageToJsonString(mark, &json, options).ok());
  return json;
}

absl::StatusOr<std::vector<AcceptanceMark>> ReadAcceptances(const storage::MvccStore::View& view) {
  std::vector<AcceptanceMark> marks;
  for (const std::string_view kind : {kAccepted, kAcceptedOnly}) {
    const auto take = [&](const storage::KeyValue& record, v1::Acceptance& acceptance) {
      acceptance.set_last_revision(record.mod_revision);
      if (kind == kAccepted) {
        // A user who may write this key must not be able to approve changes to another prefix.
        if (record.key != AcceptedKey(acceptance.prefix())) return;
      } else {
        acceptance.set_first_revision(record.mod_revision);
      }
      marks.push_back({record.key, std::move(acceptance)});
    };
    if (absl::Status status = ReadMarks<v1::Acceptance>(view, kind, take); !status.ok()) {
      return status;
    }
  }
  std::sort(marks.begin(), marks.end(), [](const AcceptanceMark& a, const AcceptanceMark& b) {
    return a.acceptance.last_revision() > b.acceptance.last_revision();
  });
  return marks;
}

absl::StatusOr<std::vector<RepairMark>> ReadRepairs(const storage::MvccStore::View& view,
                                                    uint64_t incarnation) {
  std::vector<RepairMark> marks;
  const storage::AppliedState& state = view.applied();
  const auto take = [&](const storage::KeyValue& record, v1::Repair& repair) {
    if (record.key != RepairKey(repair.prefix())) return;
    if (repair.first_revision() == 0) repair.set_first_revision(record.mod_revision);
    repair.set_lost(repair.incarnation() != incarnation ||
                    repair.to_revision() < std::max<int64_t>(state.compact_revision, 1) ||
                    repair.to_revision() >= state.revision);
    marks.push_back({record.mod_revision, std::move(repair)});
  };
  if (absl::Status status = ReadMarks<v1::Repair>(view, kRepair, take); !status.ok()) return status;
  return marks;
}

}  // namespace holdfast::server
