// A compiled JSON Schema of draft 7, which checks values within a budget (Schemas J6 to J8). It
// knows nothing of keys or the store, and does no I/O. An object is immutable and thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::server {

// The most subschemas in a row that apply to the same part of a value, as through allOf and $ref.
// With protocol::kSchemaDepthMax, it bounds the stack.
inline constexpr int kSchemaChainMax = 16;
// The memory of one pattern, for its program and for the states that matching remembers.
inline constexpr int64_t kPatternBytesMax = int64_t{256} << 10;
inline constexpr int kPatternsMax = 1024;  // In one schema, and in all schemas together.

// The work that checks may still do, in steps of about ten nanoseconds.
class StepBudget {
 public:
  // Returns the budget of a write whose checked values have this many bytes.
  static constexpr StepBudget ForBytes(size_t bytes) {
    constexpr int64_t kStepsForAnyWrite = 50'000'000;
    constexpr int64_t kStepsPerByte = 128;
    return StepBudget(kStepsForAnyWrite + kStepsPerByte * static_cast<int64_t>(bytes));
  }

  explicit constexpr StepBudget(int64_t steps) : steps_(steps) {}

  // Returns false if the budget does not cover these steps.
  bool Spend(size_t steps) {
    spent_ += static_cast<int64_t>(steps);
    return !is_exceeded();
  }
  bool is_exceeded() const { return spent_ > steps_; }
  int64_t spent() const { return spent_; }

 private:
  int64_t steps_;
  int64_t spent_ = 0;
};

class JsonSchema {
 public:
  // Returns InvalidArgument, with the place and the reason, for a schema that is malformed, uses an
  // unsupported keyword or exceeds a limit.
  static absl::StatusOr<std::unique_ptr<const JsonSchema>> Compile(std::string_view text);
  ~JsonSchema();
  JsonSchema(const JsonSchema&) = delete;
  JsonSchema& operator=(const JsonSchema&) = delete;

  // Returns why a key's value does not fit, or nullopt if it fits. The value is JSON, except that
  // it is plain text if the schema's type is "string". The reason never quotes the value. A value
  // whose check exceeds the budget does not fit.
  std::optional<std::string> Check(std::string_view value, StepBudget* budget) const;
  // The same for a value that is JSON, whatever the schema's type.
  std::optional<std::string> CheckJson(std::string_view value, StepBudget* budget) const;

  bool must_exist() const;
  int patterns() const;
  const std::string& text() const;  // The schema on one line.

 private:
  struct Compiled;
  explicit JsonSchema(std::unique_ptr<Compiled> compiled);

  const std::unique_ptr<Compiled> compiled_;
};

}  // namespace holdfast::server
