// A strict reader for the fields of one JSON object, such as an account record, that may have been
// written by hand. It converts no types and ignores nothing, so ambiguous input is an error
// (Accounts U4). Error messages never include a value.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::internal {

// Remembers the first error. If error() is not empty, the values that were read must not be used.
class Fields {
 public:
  explicit Fields(std::string_view bytes);

  void Require(const char* name);
  // These return an empty value, or false, if the field is missing.
  std::string Text(const char* name);
  std::vector<std::string> Texts(const char* name);
  bool Flag(const char* name);
  std::optional<int64_t> Number(const char* name);  // A count, or Unix seconds.
  // Decodes a required field, which must hold exactly `bytes` bytes.
  std::string Base64Url(const char* name, size_t bytes);

  bool Has(const char* name) const { return object_.contains(name); }
  void Fail(const char* name, std::string_view what);
  // Records an error if the object has a field that was not read. Call it last.
  void RejectUnknownFields();
  const std::string& error() const { return error_; }

 private:
  std::string ParseObject(const std::string& text);
  const nlohmann::json* FindTyped(const char* name, nlohmann::json::value_t type,
                                  const char* type_description);

  nlohmann::json object_ = nlohmann::json::object();
  std::vector<std::string> known_fields_;
  std::string error_;
};

}  // namespace holdfast::internal
