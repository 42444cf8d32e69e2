// The source code of the programs in services/, which the outage drills run as clients. It is
// compiled in, so that holdfast-bench needs no separate files.
#pragma once

namespace holdfast::bench {

// Two unmodified etcd clients, in Node and in Python. Each reads the key on each input line.
extern const char kNodeConfigReader[];
extern const char kPythonConfigReader[];
// A Cloudflare Worker, in JavaScript, that reads a key through its KV binding.
extern const char kConfigWorker[];

}  // namespace holdfast::bench
