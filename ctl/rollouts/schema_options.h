// The options of `holdfastctl rule set` that describe a schema, and the schema that they make.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::ctl {

// Each field is empty unless its option was given.
struct SchemaOptions {
  std::string file;
  std::string type;  // integer, number, boolean, string or json.
  std::vector<std::string> one_of;
  std::string minimum;  // A JSON number, or "none".
  std::string maximum;
  std::optional<bool> must_exist;

  bool empty() const {
    return file.empty() && type.empty() && one_of.empty() && minimum.empty() && maximum.empty() &&
           !must_exist.has_value();
  }
};

// Returns why the text is no argument of --min or --max, or an empty string.
std::string ErrorIfNoBound(const std::string& text);

// Returns the schema that the options make of `stored`. An empty text stands for no schema. A file,
// a list of words or another type replace all of `stored` except whether the key must exist.
absl::StatusOr<std::string> ChangedSchema(const std::string& stored, const SchemaOptions& options);

}  // namespace holdfast::ctl
