// Reads, shows and checks schemas, for `holdfastctl rule` and `holdfastctl apply`
// (docs/run/rules.md). Only the members interpret a schema.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include <nlohmann/json.hpp>

#include "absl/status/statusor.h"
#include "ctl/writes/changes_remote.h"
#include "holdfast/changes.pb.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::ctl {

using Schemas = std::vector<v1::Schema>;

// Reads a JSON file, or standard input for "-". The InvalidArgument error names the file.
absl::StatusOr<nlohmann::json> ReadSchemaFile(const std::string& path, size_t bytes_max);

// Returns the schemas that apply to a key under the prefix. Members of 1.0.0 and etcd have none.
absl::StatusOr<Schemas> ListSchemas(ChangesRemote& remote, const std::string& prefix);
// Returns the schema as a document, or null if it stands for a removal.
nlohmann::json DocumentOf(const v1::Schema& schema);
// Returns a line without its end, which shows the beginning of a long schema.
std::string SchemaText(const v1::Schema& schema);
nlohmann::json SchemaJson(const v1::Schema& schema);

// Keys whose values do not fit, each with its reason.
class Misfits {
 public:
  void Add(const v1::Misfit& misfit);
  bool empty() const { return count_ == 0; }
  // Returns text such as "2 keys do not fit:", and a line for each of the first ones.
  std::string Text() const;

 private:
  static constexpr int64_t kShownMax = 100;

  int64_t count_ = 0;
  std::string lines_;
};

struct StoredCheck {
  Misfits misfits;
  int64_t revision = 0;  // Every value up to this revision was checked.
};
// Checks the stored values that are newer than `after_revision`, except those of the keys for which
// `is_replaced` returns true. That function may be null.
absl::StatusOr<StoredCheck> CheckStoredValues(
    ChangesRemote& remote, const Schemas& schemas, int64_t after_revision = 0,
    const std::function<bool(const std::string&)>& is_replaced = nullptr);
// Prints a warning about the values that were written between `checked` and `set_at`, the revision
// that has set the schemas, and do not fit.
void WarnOfLateMisfits(ChangesRemote& remote, const Schemas& schemas, int64_t checked,
                       int64_t set_at, std::ostream& err);

v1::KeyChange ChangeOf(const v1::Difference& difference);
// Checks changes against the cluster's schemas, as if `changed` had been set.
absl::StatusOr<Misfits> CheckChanges(
    ChangesRemote& remote, const Schemas& changed,
    const google::protobuf::RepeatedPtrField<v1::Difference>& differences);

// Replaces the error of endpoints that lack the calls for schemas.
absl::Status ExplainIfUnsupported(const absl::Status& status);

}  // namespace holdfast::ctl
