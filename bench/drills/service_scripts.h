// The source code of the programs in services/, which the outage drills run as clients. It is
// compiled in, so that holdfast-bench needs no separate files.
#pragma once

namespace holdfast::bench {

extern const char kNodeConfigReader[];
extern const char kPythonConfigReader[];
extern const char kConfigWorker[];

}  // namespace holdfast::bench
