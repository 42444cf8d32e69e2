// The paths of the third-party programs that tests run, as CMake found them. If CMake did not find
// a program, its path names no existing file.
#pragma once

namespace holdfast {

extern const char* const kPythonPath;
extern const char* const kEtcdPath;
extern const char* const kEtcdctlPath;

}  // namespace holdfast
