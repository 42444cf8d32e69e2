// The texts of the programs in services/. They are built in, so that holdfast-bench needs no file
// beside it.
#pragma once

namespace holdfast::bench {

extern const char kNodeConfigReader[];
extern const char kPythonConfigReader[];
extern const char kConfigWorker[];

}  // namespace holdfast::bench
