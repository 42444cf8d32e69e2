// Removes the benchmark's keys from an existing cluster.
//
// The removals do nothing for local servers. They also work after Ctrl-C. They print what they have
// done, and return false if keys may be left.
#pragma once

#include <string>

#include "bench/harness/options.h"

namespace holdfast::bench {

// Returns a random prefix below --key-prefix, for one run of `mirror`.
std::string NewRunPrefix(const Options& options);

// Removes the keys of the key space: --key-prefix and a number, in --key-size bytes. For `mirror`,
// it removes the keys under every prefix that NewRunPrefix may have returned.
bool RemoveKeysOfCommand(const Options& options);

// Removes every key under `prefix`, which must belong to this run alone.
bool RemoveKeysUnder(const Options& options, const std::string& prefix);

}  // namespace holdfast::bench
