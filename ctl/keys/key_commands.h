// holdfastctl's commands on keys. Each prints to the streams it is given and returns the exit code.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "ctl/common/commands.h"
#include "holdfast/client.h"

namespace holdfast::ctl {

struct GetArgs {
  std::string key = {};
  bool prefix = false;
  std::string range_end = {};
  ReadOptions consistency = {};
  uint64_t revision = 0;
  int64_t limit = 0;  // 0: all
  bool keys_only = false;
  bool count_only = false;
  bool print_value_only = false;
  bool raw = false;  // the value's bytes and nothing else
  bool freshness = false;
};

// "linearizable", "stale", "bounded=5s", "stale-if-down" (linearizable, else stale).
absl::StatusOr<ReadOptions> ParseConsistency(std::string_view text);

ExitCode Get(const Common& common, const GetArgs& args, Io io);
// "-": the value is read from io.in, to its end. nullopt: too, but an empty one is wrong usage:
// then a variable was not set, and what the key holds would be lost.
ExitCode Put(const Common& common, const std::string& key, std::optional<std::string> value, Io io,
             const KeyAttributes& attributes = {});
ExitCode Delete(const Common& common, const std::string& key, bool prefix, Io io);
ExitCode RunTxn(const Common& common, Io io);  // the script is read from io.in

}  // namespace holdfast::ctl
