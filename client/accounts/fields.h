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

#include "holdfast/accounts.h"

namespace holdfast::internal {

// Remembers the first error. If error() is not empty, the values that were read must not be used.
class Fields {
 public:
  // Parses `bytes`. Records an error if they are not one JSON object, repeat a field, or exceed
  // accounts::kRecordBytesMax (16 KiB).
  explicit Fields(std::string_view bytes);

  // Records an error if the field is missing. Neither this nor Has() counts as reading the field.
  void Require(const char* name);
  // These return an empty value, or false, if the field is missing. A field of the wrong type also
  // records an error.
  std::string Text(const char* name);
  std::vector<std::string> Texts(const char* name);
  bool Flag(const char* name);
  // These read an object whose values are strings. The second also allows null.
  AccountFields TextsByName(const char* name);
  FieldChanges OptionalTextsByName(const char* name);
  // Reads a count, or Unix seconds. A negative number is an error, and so is one that is too large
  // for a time in seconds.
  std::optional<int64_t> Number(const char* name);
  // Decodes a required field in unpadded base64url, which must decode to exactly `bytes` bytes.
  std::string Base64Url(const char* name, size_t bytes);

  bool Has(const char* name) const { return object_.contains(name); }
  // Records an error for the field, unless there is an earlier one. `what` is a phrase that follows
  // the name, such as "is missing".
  void Fail(const char* name, std::string_view what);
  // Records an error if the object has a field that was not read. It replaces an earlier error,
  // because a misspelled name may have caused that one. Call it last.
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
