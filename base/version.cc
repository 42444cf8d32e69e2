#include "base/version.h"

namespace holdfast::base {

const char* Version() { return HOLDFAST_VERSION; }

}  // namespace holdfast::base
