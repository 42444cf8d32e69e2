// The paths of the programs that tests use and that others wrote, as CMake found them.
// If one was not found, no file has its path.
#pragma once

namespace holdfast {

extern const char* const kPythonPath;
extern const char* const kEtcdPath;
extern const char* const kEtcdctlPath;

}  // namespace holdfast
