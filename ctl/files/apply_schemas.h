// The part of `holdfastctl apply` that concerns schemas: the file of --schemas, the differences to
// the cluster's schemas, and the checks before the write (docs/run/rules.md).
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <ostream>
#include <string>
#include <utility>
#include <vector>

#include <nlohmann/json.hpp>

#include "absl/status/statusor.h"
#include "ctl/files/apply_plan.h"
#include "ctl/rollouts/schemas.h"

namespace holdfast::ctl {

// A file that maps the names of keys, without the prefix, to schemas or to files with a schema.
struct SchemaSource {
  std::map<std::string, nlohmann::json> schemas;
  std::vector<std::string> files;  // All that were read.

  // Returns InvalidArgument, with the name of the file.
  static absl::StatusOr<SchemaSource> Read(const std::string& path);
  // Removes these files from `values`, the contents of `directory`, because they are no keys.
  void RemoveFilesFrom(const std::string& directory, FileValues* values) const;
};

class ApplySchemas {
 public:
  // Without a source, no schema changes. `remote` must outlive this object.
  ApplySchemas(std::string prefix, std::optional<SchemaSource> source, ChangesRemote* remote)
      : prefix_(std::move(prefix)), source_(std::move(source)), remote_(*remote) {}

  // Finds the schemas to set, and with `prune` those to remove. `stored` are the cluster's.
  void Compare(const google::protobuf::RepeatedPtrField<v1::Schema>& stored, bool prune);
  bool has_changes() const { return !changes_.empty(); }
  std::string Text() const;  // A line for each change.
  nlohmann::json Json() const;
  std::string Fingerprint() const;

  // Returns why the schemas refuse the plan, or an empty string. With `accept`, stored values that
  // do not fit a new schema are only a warning on `err`.
  absl::StatusOr<std::string> FindRefusal(const ApplyPlan& plan, bool accept, std::ostream& err);

  // Changes the schemas. Unless `plan` is null, it makes its changes in the same revision. Returns
  // that revision, or 0 if the prefix was written after `read_at`.
  absl::StatusOr<int64_t> Commit(const Common& common, const ApplyPlan* plan, int64_t read_at);

 private:
  const std::string prefix_;
  const std::optional<SchemaSource> source_;
  ChangesRemote& remote_;
  bool has_stored_ = false;
  Schemas changes_;
};

}  // namespace holdfast::ctl
