#include "server/request/schema_checker.h"

#include <optional>
#include <utility>

#include "server/apply/schema_check.h"

namespace holdfast::server {
namespace {

using command::v1::Command;

// The findings go into the log, so they must stay small beside the request.
constexpr int kMisfitsWithReasonMax = 16;

enum class Compiles : bool { kNo, kYes };

// Returns the encoding of a command that has nothing but the findings, which is empty if no value
// has a schema. Returns nullopt if it meets a schema that it may not compile.
std::optional<std::string> EncodeFindings(const Command& command, const SchemaRules& schemas,
                                          Compiles compiles, StepBudget* budget) {
  Command findings;
  uint32_t number = 0;
  bool is_complete = true;
  ForEachNewValue(command, [&](const etcdserverpb::PutRequest& put) {
    for (const StoredSchema* const schema : schemas.Find(put.key())) {
      is_complete &= compiles == Compiles::kYes || schema->is_compiled();
      if (!is_complete) break;
      command::v1::SchemaCheck& check = *findings.mutable_schema_check();
      check.set_revision(schemas.revision());
      std::optional<std::string> reason = schema->Check(put.key(), put.value(), budget);
      if (!reason.has_value()) continue;
      command::v1::SchemaCheck::Misfit& misfit = *check.add_misfits();
      misfit.set_put(number);
      misfit.set_schema(schema->key());
      misfit.set_reason(check.misfits_size() <= kMisfitsWithReasonMax
                            ? *std::move(reason)
                            : "write it by itself to learn why");
      break;
    }
    ++number;
  });
  return is_complete ? std::optional(findings.SerializeAsString()) : std::nullopt;
}

}  // namespace

bool SchemaChecker::CheckAtOnce(const Command& command, StepBudget* budget,
                                std::string* encoded) const {
  const SchemaRules::Shared schemas = machine_.schemas();
  if (schemas == nullptr || !IsSubjectToSchemas(command)) return true;
  const std::optional<std::string> findings =
      EncodeFindings(command, *schemas, Compiles::kNo, budget);
  if (!findings.has_value() || (!findings->empty() && budget->is_exceeded())) return false;
  encoded->append(*findings);  // Two encoded messages in a row are one.
  return true;
}

absl::Status SchemaChecker::CheckLater(Command command, absl::AnyInvocable<bool()> is_wanted,
                                       absl::AnyInvocable<void(std::string)> done) {
  std::string queue;
  if (const SchemaRules::Shared schemas = machine_.schemas()) {
    ForEachNewValue(command, [&](const etcdserverpb::PutRequest& put) {
      if (!queue.empty()) return;
      const SchemaRules::Found found = schemas->Find(put.key());
      if (!found.empty()) queue = found.front()->key();
    });
  }
  return pool_.Post(
      [this, command = std::move(command), is_wanted = std::move(is_wanted),
       done = std::move(done)]() mutable {
        if (!is_wanted()) return;
        command.clear_schema_check();
        std::string encoded = command.SerializeAsString();
        if (const SchemaRules::Shared schemas = machine_.schemas()) {
          StepBudget budget = StepBudget::ForBytes(encoded.size());
          encoded += EncodeFindings(command, *schemas, Compiles::kYes, &budget).value_or("");
        }
        done(std::move(encoded));
      },
      queue);
}

}  // namespace holdfast::server
