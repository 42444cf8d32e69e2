#include "ctl/files/apply_schemas.h"

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "base/user_text.h"
#include "holdfast/rollouts.grpc.pb.h"

namespace holdfast::ctl {
namespace {

std::filesystem::path FolderOf(const std::filesystem::path& file) {
  return file.has_parent_path() ? file.parent_path() : ".";
}

}  // namespace

absl::StatusOr<SchemaSource> SchemaSource::Read(const std::string& path) {
  const absl::StatusOr<nlohmann::json> all = ReadSchemaFile(path, kSourceBytesMax);
  if (!all.ok()) return all.status();
  const auto invalid = [&path](const std::string& what) {
    return absl::InvalidArgumentError(fmt::format("{}: {}", base::EscapeForMessage(path), what));
  };
  if (!all->is_object()) return invalid("it must be an object with a schema for each key");
  SchemaSource source = {.schemas = {}, .files = {path}};
  for (const auto& [name, entry] : all->items()) {
    if (name.starts_with('/') || name == "$schema") {
      return invalid(fmt::format("'{}' must be the name of a key without the prefix",
                                 base::EscapeForMessage(name)));
    }
    absl::StatusOr<nlohmann::json> schema = entry;
    if (entry.is_string()) {
      const std::filesystem::path file = FolderOf(path) / entry.get<std::string>();
      // A dry run of a pull request must not print any file that the request names.
      std::error_code error;
      const auto inside = std::filesystem::relative(file, FolderOf(path), error);
      if (error || inside.empty() || *inside.begin() == "..") {
        return invalid(fmt::format("the schema of '{}' must be in this file's directory or below",
                                   base::EscapeForMessage(name)));
      }
      schema = ReadSchemaFile(source.files.emplace_back(file), kSourceBytesMax);
    }
    if (!schema.ok()) return About(base::EscapeForMessage(path), schema.status());
    if (!schema->is_object() && !schema->is_boolean()) {
      return invalid(fmt::format("'{}' needs a schema, or the name of its file",
                                 base::EscapeForMessage(name)));
    }
    source.schemas[name] = *std::move(schema);
  }
  return source;
}

void SchemaSource::RemoveFilesFrom(const std::string& directory, FileValues* values) const {
  for (const std::filesystem::path file : files) {
    // Only its directory is resolved, because a file that is a link is a key by its own name.
    std::error_code error;
    const auto folder = std::filesystem::relative(FolderOf(file), directory, error);
    if (!error) values->erase((folder / file.filename()).lexically_normal().string());
  }
}

void ApplySchemas::Compare(const google::protobuf::RepeatedPtrField<v1::Schema>& stored,
                           bool prune) {
  has_stored_ = !stored.empty();
  changes_.clear();
  if (!source_.has_value()) return;
  std::map<std::string, std::string> wanted;
  for (const auto& [name, schema] : source_->schemas) wanted[prefix_ + name] = schema.dump();
  for (const v1::Schema& one : stored) {
    const auto same_key = wanted.find(one.key());
    if (same_key == wanted.end()) {
      if (prune && one.key().starts_with(prefix_)) wanted[one.key()] = "";
    } else if (same_key->second == DocumentOf(one).dump()) {
      wanted.erase(same_key);
    }
  }
  for (const auto& [key, json] : wanted) {
    v1::Schema& change = changes_.emplace_back();
    change.set_key(key);
    change.set_json(json);
  }
}

std::string ApplySchemas::Text() const {
  std::string text;
  for (const v1::Schema& one : changes_) {
    text += fmt::format("schema  {}: {}\n", base::EscapeForMessage(one.key()),
                        one.json().empty() ? "removed" : base::EscapeForMessage(one.json()));
  }
  return text;
}

nlohmann::json ApplySchemas::Json() const {
  nlohmann::json all = nlohmann::json::array();
  for (const v1::Schema& one : changes_) all.push_back(SchemaJson(one));
  return all;
}

std::string ApplySchemas::Fingerprint() const {
  std::string all;
  for (const v1::Schema& one : changes_) one.AppendToString(&all);
  return all;
}

absl::StatusOr<std::string> ApplySchemas::FindRefusal(const ApplyPlan& plan, bool accept,
                                                      std::ostream& err) {
  if (!has_stored_ && changes_.empty()) return "";
  const absl::StatusOr<Misfits> refused = CheckChanges(remote_, changes_, plan.differences);
  if (!refused.ok()) return refused.status();
  if (!refused->empty()) return "in the source, " + refused->Text() + "Nothing was changed";
  const auto is_replaced = [&plan](const std::string& key) {
    return std::ranges::binary_search(plan.differences, key, {}, &v1::Difference::key);
  };
  const absl::StatusOr<StoredCheck> stored = CheckStoredValues(remote_, changes_, 0, is_replaced);
  if (!stored.ok()) return stored.status();
  if (stored->misfits.empty()) return "";
  const std::string text = "with the new schemas, " + stored->misfits.Text();
  if (!accept)
    return text + "Nothing was changed. Correct the values, or add --accept to leave them";
  err << "holdfastctl: warning: " << text;
  return "";
}

absl::StatusOr<int64_t> ApplySchemas::Commit(const Common& common, const ApplyPlan* plan,
                                             int64_t read_at) {
  v1::SetSchemasRequest request;
  request.mutable_schemas()->Assign(changes_.begin(), changes_.end());
  request.set_why(common.why);
  request.set_unchanged_prefix(prefix_);
  request.set_unchanged_since(read_at);
  if (plan != nullptr) {
    for (const v1::Difference& one : plan->differences) *request.add_changes() = ChangeOf(one);
    request.set_accept(common.staging.accept);
    request.set_push(common.staging.push);
  }
  const auto response = remote_.Write(&v1::Rollouts::Stub::SetSchemas, request);
  if (!response.ok()) return ExplainIfUnsupported(response.status());
  return response->succeeded() ? response->header().revision() : 0;
}

}  // namespace holdfast::ctl
