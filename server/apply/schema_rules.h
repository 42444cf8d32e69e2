// The schemas of all keys and prefixes, as an immutable table (Schemas J1). Thread-safe.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "absl/container/inlined_vector.h"
#include "absl/status/status.h"
#include "holdfast/rollouts.pb.h"
#include "server/schema/json_schema.h"
#include "storage/key_span.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// The limits of all schemas together. Every member keeps them in memory.
inline constexpr size_t kSchemasMax = 10'000;
inline constexpr size_t kAllSchemasBytesMax = size_t{8} << 20;

class StoredSchema {
 public:
  StoredSchema(v1::Schema record, int64_t revision,
               std::unique_ptr<const JsonSchema> compiled = nullptr)
      : record_(std::move(record)), revision_(revision), compiled_(compiled.release()) {}
  ~StoredSchema() { delete compiled_.load(); }
  StoredSchema(const StoredSchema&) = delete;
  StoredSchema& operator=(const StoredSchema&) = delete;

  const v1::Schema& record() const { return record_; }
  const std::string& key() const { return record_.key(); }
  int64_t revision() const { return revision_; }  // The mod revision of its record.

  // Returns why the value of `key` does not fit. The first call compiles the schema, which the
  // budget does not cover. The state machine never calls it.
  std::optional<std::string> Check(std::string_view key, std::string_view value,
                                   StepBudget* budget) const;
  bool is_compiled() const { return compiled_.load() != nullptr; }

 private:
  const v1::Schema record_;
  const int64_t revision_;
  mutable std::atomic<const JsonSchema*> compiled_;
};

class SchemaRules {
 public:
  using Shared = std::shared_ptr<const SchemaRules>;
  using Table = std::map<std::string, std::shared_ptr<const StoredSchema>, std::less<>>;
  using Found = absl::InlinedVector<const StoredSchema*, 4>;

  // Takes the schemas among the records, or returns null if there are none. `known` may be null.
  static Shared Of(std::span<const storage::KeyValue> records, const SchemaRules* known);
  explicit SchemaRules(Table table);

  // Returns the schemas that the key's value must fit, from the shortest prefix to the key's own.
  Found Find(std::string_view key) const;
  // Returns the schemas in the range that say that their key must exist.
  Found FindRequired(const storage::KeySpan& keys) const;
  const Table& table() const { return table_; }
  int64_t revision() const { return revision_; }  // That of the newest schema.

 private:
  Table table_;
  int64_t revision_ = 0;
  size_t longest_key_ = 0;
};

// The errors of a write. Write sessions store them, so new texts need a new cluster version.
absl::Status ErrMisfit(std::string_view key, std::string_view schema_key, std::string_view reason);
absl::Status ErrRequiredKey(std::string_view key);

}  // namespace holdfast::server
