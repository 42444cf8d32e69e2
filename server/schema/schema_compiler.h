// Turns the document of a JSON Schema into valijson's subschemas and constraints.
//
// valijson's own parser is not used, because it ignores the keywords that it does not know, and
// neither limits references nor lets a constraint of ours come first (decision 049).
#pragma once

#include <nlohmann/json.hpp>

#include "absl/status/statusor.h"
#include "server/schema/evaluation.h"

namespace holdfast::server::schema {

struct CompiledDocument {
  const Subschema* root = nullptr;
  int patterns = 0;
};

// `owner` gets the subschemas, which do not refer to `document`. The error is InvalidArgument.
absl::StatusOr<CompiledDocument> CompileDocument(const nlohmann::json& document,
                                                 valijson::Schema* owner);

}  // namespace holdfast::server::schema
