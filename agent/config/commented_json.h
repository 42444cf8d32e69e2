// A parsed JSON file that may contain comments. It also records the line number of each value, for
// error messages.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include <nlohmann/json.hpp>

#include "absl/status/statusor.h"

namespace holdfast::agent {

struct CommentedJson {  // NOLINT(bugprone-exception-escape): of nlohmann's own destructor
  nlohmann::json root;
  std::map<std::string, int> lines;  // Line numbers by path, such as `prefixes[0].policy`.

  // Returns the line of the field at `path`. If the field is missing, returns the line of the
  // nearest enclosing value.
  int LineOf(std::string path) const;

  // Parses `bytes`, the raw content of the file called `name`. Errors are InvalidArgument, in the
  // form `NAME:LINE: what is wrong`. A duplicate field is an error too, because a JSON parser would
  // silently drop one of the two.
  static absl::StatusOr<CommentedJson> Parse(std::string_view bytes, const std::string& name);
};

}  // namespace holdfast::agent
