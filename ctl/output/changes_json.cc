#include "ctl/output/changes_json.h"

#include <utility>
#include <vector>

#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "ctl/common/json_fields.h"

namespace holdfast::ctl {
namespace {

using nlohmann::json;

json RevisionMetadataJson(bool present, const command::v1::Note& revision_info) {
  if (!present) return nullptr;
  json out = {
      {"kind", absl::AsciiStrToLower(command::v1::Note::Kind_Name(revision_info.kind()))},
      {"time_unix_ms", revision_info.at_ms() == 0 ? json(nullptr) : json(revision_info.at_ms())},
      {"user", revision_info.user()},
      {"certificate", revision_info.certificate()},
      {"from", revision_info.from()},
      {"why", revision_info.why()}};
  if (revision_info.revision() != 0) out["revision"] = revision_info.revision();
  return out;
}

json SideJson(bool present, const v1::Difference::Side& side, Values values) {
  if (!present) return nullptr;
  json out = {{"size", side.size()}, {"mod_revision", side.mod_revision()}};
  if (side.lease() != 0) SetId(out, "lease", side.lease());
  if (side.expires() != 0) out["expires"] = side.expires();
  if (values == Values::kHidden) return out;
  out["value"] = absl::Base64Escape(side.value());
  if (!side.metadata().empty()) out["metadata"] = absl::Base64Escape(side.metadata());
  return out;
}

json KeyListJson(const v1::KeyList& list) {
  json keys = json::array();
  for (const v1::KeyList::Key& one : list.keys()) {
    keys.push_back({{"key", absl::Base64Escape(one.key())},
                    {"what", one.why()},
                    {"revision", one.revision()}});
  }
  return keys;
}

}  // namespace

json HeaderJson(const etcdserverpb::ResponseHeader& header) {
  json out = {{"revision", header.revision()}};
  SetId(out, "cluster_id", header.cluster_id());
  return out;
}

json TallyJson(const v1::Tally& tally) {
  return {{"added", tally.added()},
          {"changed", tally.changed()},
          {"removed", tally.removed()},
          {"leased", tally.leased()}};
}

json HistoryJson(const v1::HistoryResponse& page) {
  json revisions = json::array();
  for (const v1::Revision& revision : page.revisions()) {
    json keys = json::array();
    for (const v1::Revision::Key& key : revision.keys()) {
      keys.push_back({{"key", absl::Base64Escape(key.key())},
                      {"deleted", key.deleted()},
                      {"existed", key.existed()},
                      {"size", key.size()},
                      {"size_before", key.size_before()},
                      {"leased", key.leased()}});
    }
    revisions.push_back({{"revision", revision.revision()},
                         {"note", RevisionMetadataJson(revision.has_note(), revision.note())},
                         {"count", revision.count()},
                         {"keys", std::move(keys)}});
  }
  return {{"header", HeaderJson(page.header())},
          {"revisions", std::move(revisions)},
          {"more", page.more()},
          {"compact_revision", page.compact_revision()}};
}

json DifferenceJson(const v1::Difference& difference, Values values) {
  return {{"key", absl::Base64Escape(difference.key())},
          {"before", SideJson(difference.has_before(), difference.before(), values)},
          {"after", SideJson(difference.has_after(), difference.after(), values)}};
}

json PlanJson(const v1::RestoreResponse& dry_run, int64_t undone, Values values) {
  json differences = json::array();
  for (const v1::Difference& one : dry_run.differences())
    differences.push_back(DifferenceJson(one, values));
  json conflicts = json::array();
  for (const v1::Conflict& conflict : dry_run.conflicts()) {
    conflicts.push_back({{"key", absl::Base64Escape(conflict.key())},
                         {"revision", conflict.revision()},
                         {"note", RevisionMetadataJson(conflict.has_note(), conflict.note())}});
  }
  json out = {
      {"from_revision", dry_run.header().revision()},
      {"to_revision", dry_run.to_revision()},
      {"tally", TallyJson(dry_run.tally())},
      {"parts", dry_run.parts()},
      {"differences", std::move(differences)},
      {"changed_since", dry_run.changed_since()},
      {"conflicts", std::move(conflicts)},
      {"skipped", dry_run.skipped().count()},
      {"skips", KeyListJson(dry_run.skipped())},
      {"warnings", std::vector<std::string>(dry_run.warnings().begin(), dry_run.warnings().end())}};
  if (dry_run.has_revived()) {
    out["revived"] = dry_run.revived().count();
    out["revivals"] = KeyListJson(dry_run.revived());
  }
  if (undone != 0) {
    out["undone"] = {{"revision", undone},
                     {"note", RevisionMetadataJson(dry_run.has_to_note(), dry_run.to_note())}};
  } else if (dry_run.to_note().at_ms() != 0) {
    out["to_time_unix_ms"] = dry_run.to_note().at_ms();
  }
  return out;
}

json UnfinishedRollbackJson(const v1::Repair& rollback) {
  return {{"prefix", absl::Base64Escape(rollback.prefix())},
          {"to_revision", rollback.to_revision()},
          {"undo", rollback.undo()},
          {"next_key", absl::Base64Escape(rollback.next_key())},
          {"first_revision", rollback.first_revision()},
          {"keys_done", rollback.keys_done()},
          {"why", rollback.why()},
          {"time_unix_ms", rollback.at_ms()},
          {"lost", rollback.lost()}};
}

std::string SafeJson(const json& value) {
  return value.dump(-1, ' ', /*ensure_ascii=*/true, json::error_handler_t::replace);
}

}  // namespace holdfast::ctl
