#include "ctl/rollouts/schemas.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/escaping.h"
#include "base/file.h"
#include "base/json_reader.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/output/changes_text.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "protocol/schema_keys.h"

namespace holdfast::ctl {
namespace {

// This leaves room for the schemas in a request of the default size.
constexpr size_t kCheckedBytesPerCall = size_t{256} << 10;

absl::Status SchemaFileError(std::string_view /*action*/, const std::string& /*path*/, int error) {
  return absl::InvalidArgumentError(std::generic_category().message(error));
}

absl::StatusOr<nlohmann::json> ParseSchemaFile(const std::string& path, size_t bytes_max) {
  const base::OwnedFd file(path == "-" ? dup(STDIN_FILENO)
                                       : open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.valid()) return SchemaFileError("", "", errno);
  absl::StatusOr<std::string> text = base::ReadAll(file.get(), "it", bytes_max, SchemaFileError);
  if (text.ok()) text = base::DecodeText(*text);
  if (!text.ok()) return text.status();
  auto json =
      base::ParseStrictJson(*text, base::JsonComments::kRejected, protocol::kSchemaDepthMax + 1);
  if (json.has_value()) return *std::move(json);
  return absl::InvalidArgumentError(
      fmt::format("line {}: {}", json.error().line, json.error().what));
}

}  // namespace

absl::StatusOr<nlohmann::json> ReadSchemaFile(const std::string& path, size_t bytes_max) {
  absl::StatusOr<nlohmann::json> json = ParseSchemaFile(path, bytes_max);
  if (json.ok()) return json;
  return About(path == "-" ? "standard input" : base::EscapeForMessage(path), json.status());
}

absl::StatusOr<Schemas> ListSchemas(ChangesRemote& remote, const std::string& prefix) {
  v1::RolloutStatusRequest request;
  request.set_prefix(prefix);
  request.set_schemas(true);
  const auto status = remote.Read(&v1::Rollouts::Stub::Status, request);
  if (absl::IsUnimplemented(status.status())) return Schemas();
  if (!status.ok()) return status.status();
  return Schemas(status->schemas().begin(), status->schemas().end());
}

nlohmann::json DocumentOf(const v1::Schema& schema) {
  if (schema.json().empty()) return nullptr;
  return nlohmann::json::parse(schema.json(), nullptr, /*allow_exceptions=*/false);
}

std::string SchemaText(const v1::Schema& schema) {
  const std::string key = base::EscapeForMessage(schema.key(), SIZE_MAX);
  if (schema.json().empty()) return key + " no longer has a schema.";
  return fmt::format("{} has the schema {}", key, base::EscapeForMessage(schema.json()));
}

nlohmann::json SchemaJson(const v1::Schema& schema) {
  return {{"key", absl::Base64Escape(schema.key())}, {"schema", DocumentOf(schema)}};
}

void Misfits::Add(const v1::Misfit& misfit) {
  constexpr size_t kReasonBytesMax = 1000;
  if (++count_ > kShownMax) return;
  lines_ += fmt::format("  {}: {}\n", base::EscapeForMessage(misfit.key()),
                        base::EscapeForMessage(misfit.reason(), kReasonBytesMax));
}

std::string Misfits::Text() const {
  return fmt::format("{} {} not fit:\n{}{}", Pluralize(count_, "key"), count_ == 1 ? "does" : "do",
                     lines_,
                     count_ > kShownMax ? fmt::format("  and {} more\n", count_ - kShownMax) : "");
}

absl::StatusOr<StoredCheck> CheckStoredValues(
    ChangesRemote& remote, const Schemas& schemas, int64_t after_revision,
    const std::function<bool(const std::string&)>& is_replaced) {
  v1::CheckStoredRequest request;
  request.mutable_schemas()->Assign(schemas.begin(), schemas.end());
  request.set_after_revision(after_revision);
  StoredCheck check;
  while (!request.schemas().empty()) {
    const auto page = remote.Read(&v1::Rollouts::Stub::CheckStored, request);
    if (!page.ok()) return ExplainIfUnsupported(page.status());
    if (check.revision == 0) check.revision = page->header().revision();
    for (const v1::Misfit& misfit : page->misfits()) {
      if (is_replaced == nullptr || !is_replaced(misfit.key())) check.misfits.Add(misfit);
    }
    request.mutable_schemas()->DeleteSubrange(
        0, std::clamp(page->finished(), 0, request.schemas_size()));
    request.set_from_key(page->next_key());
  }
  return check;
}

void WarnOfLateMisfits(ChangesRemote& remote, const Schemas& schemas, int64_t checked,
                       int64_t set_at, std::ostream& err) {
  if (set_at <= checked + 1) return;
  Schemas of_values = schemas;
  std::erase_if(of_values, [](const v1::Schema& one) { return one.json().empty(); });
  const absl::StatusOr<StoredCheck> late = CheckStoredValues(remote, of_values, checked);
  if (!late.ok()) {
    err << "holdfastctl: warning: the values that were written meanwhile could not be checked: "
        << base::Message(late.status()) << "\n";
  } else if (!late->misfits.empty()) {
    err << "holdfastctl: warning: the schema is set, but now " << late->misfits.Text();
  }
}

v1::KeyChange ChangeOf(const v1::Difference& difference) {
  v1::KeyChange change;
  change.set_key(difference.key());
  change.set_value(difference.after().value());
  change.set_deleted(!difference.has_after());
  return change;
}

absl::StatusOr<Misfits> CheckChanges(
    ChangesRemote& remote, const Schemas& changed,
    const google::protobuf::RepeatedPtrField<v1::Difference>& differences) {
  Misfits misfits;
  for (auto next = differences.begin(); next != differences.end();) {
    v1::CheckChangesRequest request;
    size_t bytes = 0;
    for (; next != differences.end(); ++next) {
      bytes += next->key().size() + next->after().value().size();
      if (bytes > kCheckedBytesPerCall && !request.changes().empty()) break;
      *request.add_changes() = ChangeOf(*next);
    }
    for (const v1::Schema& schema : changed) {
      const auto is_covered = [&schema](const v1::KeyChange& one) {
        return protocol::SchemaCovers(schema.key(), one.key());
      };
      if (std::ranges::any_of(request.changes(), is_covered)) *request.add_schemas() = schema;
    }
    const auto response = remote.Read(&v1::Rollouts::Stub::CheckChanges, request);
    if (!response.ok()) return ExplainIfUnsupported(response.status());
    for (const v1::Misfit& misfit : response->misfits()) misfits.Add(misfit);
  }
  return misfits;
}

absl::Status ExplainIfUnsupported(const absl::Status& status) {
  if (!absl::IsUnimplemented(status)) return status;
  return absl::FailedPreconditionError(
      "the endpoints are etcd or run Holdfast 1.0.0, which have no schemas; nothing was changed");
}

}  // namespace holdfast::ctl
