#include "server/apply/staging_records.h"

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>

#include <iterator>
#include <utility>

#include "base/prefix_end.h"
#include "base/user_text.h"
#include "server/apply/schema_rules.h"

namespace holdfast::server {

bool ParseStagingRecord(std::string_view json, google::protobuf::Message* record) {
  google::protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;  // A later release may add fields.
  return google::protobuf::util::JsonStringToMessage(std::string(json), record, options).ok();
}

std::optional<v1::Rule> DecodeRule(std::string_view key, std::string_view value) {
  v1::Rule rule;
  if (!key.starts_with(kRuleKeys) || key.starts_with(kLimitKeys) || key.starts_with(kSchemaKeys) ||
      !ParseStagingRecord(value, &rule) || !rule.staged() || rule.prefix().empty() ||
      key != RuleKey(rule.prefix())) {
    return std::nullopt;
  }
  return rule;
}

std::optional<v1::Schema> DecodeSchema(std::string_view key, std::string_view value) {
  v1::Schema schema;
  if (!key.starts_with(kSchemaKeys) || !ParseStagingRecord(value, &schema) ||
      schema.key().empty() || schema.json().empty() || key != SchemaKey(schema.key())) {
    return std::nullopt;
  }
  return schema;
}

std::optional<v1::Rollout> DecodeRollout(std::string_view value, int64_t mod_revision) {
  v1::Rollout rollout;
  if (!ParseStagingRecord(value, &rollout) || rollout.id() <= 0) return std::nullopt;
  const v1::Rollout::State state = rollout.state();
  if ((state == v1::Rollout::WATCHING || state == v1::Rollout::COMMITTED) &&
      rollout.committed_revision() == 0) {
    rollout.set_committed_revision(mod_revision);
  }
  if (state == v1::Rollout::REVERTED && rollout.reverted_revision() == 0)
    rollout.set_reverted_revision(mod_revision);
  return rollout;
}

std::string NameOfRollout(const v1::Rollout& rollout) {
  const std::string& who = rollout.proposer().empty() ? rollout.from() : rollout.proposer();
  return fmt::format("rollout {}{}{}", rollout.id(), who.empty() ? "" : " of ",
                     base::EscapeForMessage(who));
}

std::string EncodeChangeSetEntry(const std::optional<std::string>& value) {
  return value.has_value() ? "+" + *value : "-";
}

absl::StatusOr<ChangeSet> ReadChangeSet(RangeReader read, int64_t rollout) {
  const std::string prefix = ChangeSetPrefix(rollout);
  storage::RangeResult found;
  if (absl::Status status = read({.key = prefix, .range_end = base::PrefixEnd(prefix)}, &found);
      !status.ok()) {
    return status;
  }
  ChangeSet set;
  for (const storage::KeyValue& entry : found.kvs) {
    set.emplace_hint(
        set.end(), entry.key.substr(prefix.size()),
        entry.value.starts_with('+') ? std::optional(entry.value.substr(1)) : std::nullopt);
  }
  return set;
}

absl::StatusOr<RuleTable> RuleTable::Read(RangeReader read, const SchemaRules* known) {
  storage::RangeResult found;
  if (absl::Status status =
          read({.key = std::string(kRuleKeys), .range_end = base::PrefixEnd(kRuleKeys)}, &found);
      !status.ok()) {
    return status;
  }
  RuleTable table;
  for (const storage::KeyValue& record : found.kvs) {
    if (std::optional<v1::Rule> rule = DecodeRule(record.key, record.value)) {
      table.rules_.emplace(record.key.substr(kRuleKeys.size()), *std::move(rule));
    }
  }
  table.schemas_ = SchemaRules::Of(found.kvs, known);
  return table;
}

const v1::Rule* RuleTable::Find(const storage::KeySpan& keys) const {
  const auto after = rules_.upper_bound(keys.begin);
  if (after != rules_.begin() && TouchesPrefix(keys, std::prev(after)->first)) {
    return &std::prev(after)->second;
  }
  return after != rules_.end() && TouchesPrefix(keys, after->first) ? &after->second : nullptr;
}

absl::Status CheckNoForeignKeys(const storage::MvccStore::View& view) {
  for (const std::string_view kind : kStagingKeys) {
    storage::RangeResult found;
    absl::Status read = view.Range({.key = std::string(kind),
                                    .range_end = base::PrefixEnd(kind),
                                    .limit = 1,
                                    .keys_only = true},
                                   &found);
    if (!read.ok()) return read;
    if (found.kvs.empty()) continue;
    return absl::FailedPreconditionError(
        fmt::format("holdfast: rules need the keys under {0} for themselves, but there are {1} "
                    "already, such as '{2}'; nothing was changed: move them, or delete them with "
                    "`holdfastctl del {0} --prefix`",
                    kind, found.count, base::EscapeForMessage(found.kvs.front().key)));
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
