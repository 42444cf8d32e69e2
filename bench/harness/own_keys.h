// Removes the benchmark's keys from an existing cluster.
//
// Both functions do nothing for local servers. They also work after Ctrl-C. They print what they
// have done, and return false if keys may be left.
#pragma once

#include <string>

#include "bench/harness/options.h"

namespace holdfast::bench {

// Removes the keys of the key space: --key-prefix and a number, in --key-size bytes.
bool RemoveNumberedKeys(const Options& options);

// Removes every key under `prefix`, which must belong to this run alone.
bool RemoveKeysUnder(const Options& options, const std::string& prefix);

}  // namespace holdfast::bench
