// Reads JSON that a person has written. Unlike the parser by itself, it rejects a name that appears
// twice, tells the line of an error, and never repeats the text, which may hold a secret.
#pragma once

#include <cstddef>
#include <cstdint>
#include <expected>
#include <optional>
#include <string>
#include <string_view>

#include <nlohmann/json.hpp>

namespace holdfast::base {

// It lies far above what any settings file or record has, and bounds the depth of recursion.
inline constexpr size_t kJsonDepthMax = 16;

enum class JsonComments : uint8_t { kRejected, kAllowed };

struct JsonError {
  size_t line = 1;
  std::string what;
};

std::expected<nlohmann::json, JsonError> ParseStrictJson(
    std::string_view text, JsonComments comments = JsonComments::kRejected,
    size_t depth_max = kJsonDepthMax);

// Returns the line of the value at `path`, such as `prefixes[0].policy`. If there is none, returns
// the line of the nearest value that would enclose it. The text may have comments.
size_t LineOfJsonPath(std::string_view text, std::string_view path);

// The base of a reader that builds its own result from the parser's events.
class JsonEventReader : public nlohmann::json::json_sax_t {
 public:
  // Calls the events' methods, and returns the first error. Call it once.
  std::optional<JsonError> Read(std::string_view text, JsonComments comments);

  bool binary(binary_t& /*bytes*/) final { return false; }
  bool parse_error(size_t position, const std::string& token,
                   const nlohmann::json::exception& error) final;

 protected:
  // Returns the line of the last character that the parser has read.
  size_t line() const { return line_; }
  // Records an error at that line. Returns false, which an event's method returns to stop.
  bool Fail(std::string what);

 private:
  size_t line_ = 1;
  std::optional<JsonError> error_;
};

}  // namespace holdfast::base
