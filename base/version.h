// The version of this build. Only version.cc knows it, so that a new version recompiles one file.
#pragma once

namespace holdfast::base {

// Returns a text such as "0.15.0", which stays valid for the life of the process.
const char* Version();

}  // namespace holdfast::base
