#include "server/apply/schema_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/large_values.h"
#include "protocol/reasons.h"
#include "server/apply/staging_records.h"

namespace holdfast::server {

std::optional<std::string> StoredSchema::Check(std::string_view key, std::string_view value,
                                               StepBudget* budget) const {
  if (protocol::Upload::OfPart(key).has_value() ||
      (protocol::Manifest::LooksLikeOne(value) && protocol::Upload::NamedBy(key, value))) {
    return "Workers KV stores a value above 1 MiB in parts, which cannot be checked";
  }
  if (!is_compiled()) {
    absl::StatusOr<std::unique_ptr<const JsonSchema>> compiled =
        JsonSchema::Compile(record_.json());
    if (!compiled.ok()) {  // A later release may have stored it.
      return fmt::format("this member cannot use the schema: {}", base::Message(compiled.status()));
    }
    const JsonSchema* const mine = compiled->release();
    if (const JsonSchema* none = nullptr; !compiled_.compare_exchange_strong(none, mine))
      delete mine;
  }
  return compiled_.load()->Check(value, budget);
}

SchemaRules::Shared SchemaRules::Of(std::span<const storage::KeyValue> records,
                                    const SchemaRules* known) {
  Table table;
  for (const storage::KeyValue& record : records) {
    if (!record.key.starts_with(kSchemaKeys)) continue;
    std::string key = record.key.substr(kSchemaKeys.size());
    if (known != nullptr) {
      const auto same = known->table_.find(key);
      if (same != known->table_.end() && same->second->revision() == record.mod_revision) {
        table.insert(table.end(), *same);
        continue;
      }
    }
    if (std::optional<v1::Schema> schema = DecodeSchema(record.key, record.value)) {
      table.emplace_hint(table.end(), std::move(key),
                         std::make_shared<StoredSchema>(*std::move(schema), record.mod_revision));
    }
  }
  return table.empty() ? nullptr : std::make_shared<SchemaRules>(std::move(table));
}

SchemaRules::SchemaRules(Table table) : table_(std::move(table)) {
  for (const auto& [key, schema] : table_) {
    revision_ = std::max(revision_, schema->revision());
    longest_key_ = std::max(longest_key_, key.size());
  }
}

SchemaRules::Found SchemaRules::Find(std::string_view key) const {
  Found found;
  for (size_t size = 1; size <= std::min(key.size(), longest_key_); ++size) {
    if (key[size - 1] != '/' && size != key.size()) continue;
    const auto schema = table_.find(key.substr(0, size));
    if (schema != table_.end()) found.push_back(schema->second.get());
  }
  return found;
}

SchemaRules::Found SchemaRules::FindRequired(const storage::KeySpan& keys) const {
  using Kind = storage::KeySpan::Kind;
  Found found;
  for (auto next = table_.lower_bound(keys.begin); next != table_.end(); ++next) {
    if (keys.kind == Kind::kSingle && next->first != keys.begin) break;
    if (keys.kind == Kind::kBounded && next->first >= keys.end) break;
    if (next->second->record().must_exist()) found.push_back(next->second.get());
  }
  return found;
}

absl::Status ErrMisfit(std::string_view key, std::string_view schema_key, std::string_view reason) {
  return absl::FailedPreconditionError(fmt::format(
      "{}the value of '{}' does not fit {}: {}; nothing was written",
      protocol::PhraseOf(protocol::Reason::kSchema), base::EscapeForMessage(key),
      key == schema_key ? "its schema" : "the schema of " + base::EscapeForMessage(schema_key),
      reason));
}

absl::Status ErrRequiredKey(std::string_view key) {
  return absl::FailedPreconditionError(
      fmt::format("{}'{}' must exist, so it cannot be deleted; nothing was written",
                  protocol::PhraseOf(protocol::Reason::kSchema), base::EscapeForMessage(key)));
}

}  // namespace holdfast::server
