// Runs valijson on a value within a budget, and lets schemas have constraints of our own.
//
// valijson has no limit on its work, so every subschema begins with a constraint that charges the
// budget. That constraint ends the evaluation by an exception, which never leaves FindMisfit.
#pragma once

#include <cstddef>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <nlohmann/json.hpp>
#include <valijson/constraints/concrete_constraints.hpp>
#include <valijson/schema.hpp>
#include <valijson/validation_results.hpp>

#include "server/schema/json_schema.h"
#include "server/schema/valijson_adapter.h"

namespace holdfast::server::schema {

using Value = valijson::adapters::Adapter;
using valijson::Subschema;

class OwnConstraint final : public valijson::constraints::PolyConstraint {
 public:
  using Place = std::vector<std::string>;
  // If the value does not fit, it adds an error to `errors`, unless that is null.
  using Test = std::function<bool(const Value&, const Place&, valijson::ValidationResults* errors)>;

  explicit OwnConstraint(Test test) : test_(std::move(test)) {}
  // A constraint that always gives the same reason.
  OwnConstraint(std::string reason, std::function<bool(const Value&)> holds);

  bool validate(const Value& value, const Place& place,
                valijson::ValidationResults* errors) const override {
    return test_(value, place, errors);
  }

 private:
  Constraint* cloneInto(void* memory) const override { return new (memory) OwnConstraint(*this); }
  size_t sizeOf() const override { return sizeof(*this); }

  Test test_;
};

// Returns the first constraint of a subschema, whose other constraints take `steps` for any value.
OwnConstraint Meter(size_t steps);

// Constraints may call the following three functions while FindMisfit runs.
void Spend(size_t steps);
bool Fits(const Subschema& subschema, const Value& value);
// Checks the member `name` of the object at `place`, as the test of an OwnConstraint does.
bool MemberFits(const Subschema& subschema, const std::string& name, const Value& member,
                const OwnConstraint::Place& place, valijson::ValidationResults* errors);

// Returns the first place at which the value does not fit, with the reason.
std::optional<std::string> FindMisfit(const Subschema& root, const nlohmann::json& value,
                                      StepBudget* budget);

inline constexpr const char* kTooCostly =
    "checking it takes more work than a value of its size may: simplify the schema";

}  // namespace holdfast::server::schema
