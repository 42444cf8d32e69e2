#include "server/schema/evaluation.h"

#include <fmt/format.h>

#include <exception>
#include <ranges>
#include <utility>

#include <valijson/validator.hpp>

#include "absl/strings/ascii.h"
#include "base/user_text.h"

namespace holdfast::server::schema {
namespace {

using Error = valijson::ValidationResults::Error;
using valijson::adapters::NlohmannJsonAdapter;

constexpr size_t kStepsPerSubschema = 16;
constexpr size_t kCopiedBytesPerStep = 16;

// valijson passes no state of ours to a constraint.
thread_local StepBudget* running_budget = nullptr;

struct BudgetExceeded : std::exception {};
// Asked for errors, valijson would go on to collect all of them.
struct ErrorFound : std::exception {
  explicit ErrorFound(Error found) : error(std::move(found)) {}
  Error error;
};

const NlohmannJsonAdapter& AsJson(const Value& value) {
  return dynamic_cast<const NlohmannJsonAdapter&>(value);
}

Error ErrorWithoutReason() { return {{""}, "it does not fit the schema"}; }

// Returns nullopt if the value fits.
std::optional<Error> FirstError(const Subschema& subschema, const Value& value) {
  valijson::ValidationResults errors;
  try {
    if (valijson::Validator().validate(subschema, AsJson(value), &errors)) return std::nullopt;
  } catch (const ErrorFound& found) {
    return found.error;
  }
  return errors.numErrors() > 0 ? *errors.begin() : ErrorWithoutReason();
}

// valijson's places are "<root>" and then each name or index in brackets.
std::string Describe(const Error& error) {
  std::string place;
  for (const std::string& part : error.context | std::views::drop(1))
    place.append("/").append(part, 1, part.size() - 2);
  std::string reason = error.description;
  if (reason.ends_with('.')) reason.pop_back();
  reason.front() = absl::ascii_tolower(static_cast<unsigned char>(reason.front()));
  constexpr size_t kReasonBytesMax = 400;
  reason = base::EscapeForMessage(reason, kReasonBytesMax);
  return place.empty() ? reason : fmt::format("at {}: {}", base::EscapeForMessage(place), reason);
}

}  // namespace

OwnConstraint::OwnConstraint(std::string reason, std::function<bool(const Value&)> holds)
    : test_([reason = std::move(reason), holds = std::move(holds)](
                const Value& value, const Place& place, valijson::ValidationResults* errors) {
        if (holds(value)) return true;
        if (errors != nullptr) errors->pushError(place, reason);
        return false;
      }) {}

OwnConstraint Meter(size_t steps) {
  return OwnConstraint([steps](const Value& /*value*/, const OwnConstraint::Place& place,
                               valijson::ValidationResults* errors) {
    if (errors != nullptr && errors->numErrors() > 0) throw ErrorFound(*errors->begin());
    size_t place_steps = 0;  // valijson copies the place for each part of the value.
    for (const std::string& part : place) place_steps += 2 + part.size() / kCopiedBytesPerStep;
    Spend(kStepsPerSubschema + steps + place_steps);
    return true;
  });
}

void Spend(size_t steps) {
  if (!running_budget->Spend(steps)) throw BudgetExceeded();
}

bool Fits(const Subschema& subschema, const Value& value) {
  return valijson::Validator().validate(subschema, AsJson(value), nullptr);
}

bool MemberFits(const Subschema& subschema, const std::string& name, const Value& member,
                const OwnConstraint::Place& place, valijson::ValidationResults* errors) {
  if (errors == nullptr) return Fits(subschema, member);
  std::optional<Error> error = FirstError(subschema, member);
  if (!error.has_value()) return true;
  error->context.front() = "[" + name + "]";
  error->context.insert(error->context.begin(), place.begin(), place.end());
  errors->pushError(*error);
  return false;
}

std::optional<std::string> FindMisfit(const Subschema& root, const nlohmann::json& value,
                                      StepBudget* budget) {
  running_budget = budget;
  const NlohmannJsonAdapter adapter(value);
  try {
    if (Fits(root, adapter)) return std::nullopt;
    return Describe(FirstError(root, adapter).value_or(ErrorWithoutReason()));
  } catch (const BudgetExceeded&) {
    return kTooCostly;
  }
}

}  // namespace holdfast::server::schema
