// The keywords for which valijson 1.0 accepts invalid values, takes unbounded time or does not say
// what it expected (decision 049). Each function returns the constraint for a keyword's argument,
// or InvalidArgument with what the argument must be.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include <nlohmann/json.hpp>

#include "absl/status/statusor.h"
#include "server/schema/evaluation.h"

namespace holdfast::server::schema {

absl::StatusOr<OwnConstraint> TypeIs(const nlohmann::json& types);
// For `enum`, and for `const` as a list of one.
absl::StatusOr<OwnConstraint> IsOneOf(const nlohmann::json& values);
// `keyword` is minimum, maximum, exclusiveMinimum or exclusiveMaximum.
absl::StatusOr<OwnConstraint> NumberIsWithin(std::string_view keyword, const nlohmann::json& bound);
absl::StatusOr<OwnConstraint> IsMultipleOf(const nlohmann::json& divisor);
OwnConstraint LengthIsWithin(bool is_minimum, uint64_t characters);
OwnConstraint ItemsAreUnique();

// Returns whether a part of the text matches, in time that is linear in the text.
using Matcher = std::function<bool(const std::string& text)>;
absl::StatusOr<Matcher> CompilePattern(const std::string& pattern);

}  // namespace holdfast::server::schema
