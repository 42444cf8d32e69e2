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
constexpr std::string_view kRollbackMarkerPrefix = "holdfast/repair/";

// The limit for one kind of marker. It is twice what members write, in case clients have put keys
// there.
constexpr int64_t kReadKeysMax = 2 * kApprovalMarkersMax;
constexpr size_t kReadBytesMax = size_t{16} << 20;

// Calls `visit(record, marker)` for each value that is a well-formed marker and names an
// incarnation.
template <class Marker, class Visit>
absl::Status ReadMarkers(const storage::MvccStore::View& view, std::string_view kind, Visit visit) {
  storage::RangeResult found;
  absl::Status status = view.Range({.key = std::string(kind),
                                    .range_end = base::PrefixEnd(kind),
                                    .limit = kReadKeysMax,
                                    .page_bytes = kReadBytesMax},
                                   &found);
  google::protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;  // A later release may add fields.
  for (const storage::KeyValue& record : found.kvs) {
    Marker marker;
    if (google::protobuf::util::JsonStringToMessage(record.value, &marker, options).ok() &&
        marker.incarnation() != 0) {
      visit(record, marker);
    }
  }
  return status;
}

}  // namespace

bool IsMarkerKey(std::string_view key) {
  return key.starts_with(kAccepted) || key.starts_with(kAcceptedOnly) ||
         key.starts_with(kRollbackMarkerPrefix);
}

std::string AcceptedKey(std::string_view prefix) { return std::string(kAccepted).append(prefix); }
std::string AcceptedOnlyKey(int64_t planned_at_revision) {
  return fmt::format("{}{}", kAcceptedOnly, planned_at_revision);
}
std::string RollbackMarkerKey(std::string_view prefix) {
  return std::string(kRollbackMarkerPrefix).append(prefix);
}

std::string EncodeMarker(const google::protobuf::Message& marker) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string json;
  CHECK(google::protobuf::util::MessageToJsonString(marker, &json, options).ok());
  return json;
}

absl::StatusOr<std::vector<ApprovalMarker>> ReadApprovals(const storage::MvccStore::View& view) {
  std::vector<ApprovalMarker> markers;
  for (const std::string_view kind : {kAccepted, kAcceptedOnly}) {
    const auto visit = [&](const storage::KeyValue& record, v1::Acceptance& approval) {
      approval.set_last_revision(record.mod_revision);
      if (kind == kAccepted) {
        // A user who may write this key must not be able to approve changes to another prefix.
        if (record.key != AcceptedKey(approval.prefix())) return;
      } else {
        approval.set_first_revision(record.mod_revision);
      }
      markers.push_back({record.key, std::move(approval)});
    };
    if (absl::Status status = ReadMarkers<v1::Acceptance>(view, kind, visit); !status.ok()) {
      return status;
    }
  }
  std::sort(markers.begin(), markers.end(), [](const ApprovalMarker& a, const ApprovalMarker& b) {
    return a.approval.last_revision() > b.approval.last_revision();
  });
  return markers;
}

absl::StatusOr<std::vector<RollbackMarker>> ReadRollbackMarkers(
    const storage::MvccStore::View& view, uint64_t incarnation) {
  std::vector<RollbackMarker> markers;
  const storage::AppliedState& state = view.applied();
  const auto visit = [&](const storage::KeyValue& record, v1::Repair& repair) {
    if (record.key != RollbackMarkerKey(repair.prefix())) return;
    if (repair.first_revision() == 0) repair.set_first_revision(record.mod_revision);
    repair.set_lost(repair.incarnation() != incarnation ||
                    repair.to_revision() < std::max<int64_t>(state.compact_revision, 1) ||
                    repair.to_revision() >= state.revision);
    markers.push_back({record.mod_revision, std::move(repair)});
  };
  if (absl::Status status = ReadMarkers<v1::Repair>(view, kRollbackMarkerPrefix, visit);
      !status.ok())
    return status;
  return markers;
}

}  // namespace holdfast::server
