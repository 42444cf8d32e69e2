// Returns the absolute path of a file in the source tree, for tests that read such files. `path` is
// relative to the root of the tree. The function has its own source file, so that only that file
// must be recompiled in a clone at another path.
#pragma once

#include <string>
#include <string_view>

namespace holdfast {

std::string SourcePath(std::string_view path);

}  // namespace holdfast
