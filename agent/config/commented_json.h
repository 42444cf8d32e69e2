// JSON with comments, and the line that each of its values stands in.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include <nlohmann/json.hpp>

#include "absl/status/statusor.h"

namespace holdfast::agent {

struct CommentedJson {  // NOLINT(bugprone-exception-escape): of nlohmann's own destructor
  nlohmann::json root;
  std::map<std::string, int> lines;  // by path, as in `prefixes[0].policy`

  // Of that field; if it is missing, of the nearest value around it.
  int LineOf(std::string path) const;

  // `bytes`: a file as it was saved. InvalidArgument, as `NAME:LINE: what is wrong`; also for a
  // field that stands twice, of which a parser would drop one in silence.
  static absl::StatusOr<CommentedJson> Parse(std::string_view bytes, const std::string& name);
};

}  // namespace holdfast::agent
