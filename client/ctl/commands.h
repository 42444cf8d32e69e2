// holdfastctl's commands on keys. Each prints to the streams it is given and returns the exit code.
#pragma once

#include <cstdint>
#include <istream>
#include <memory>
#include <optional>
#include <ostream>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/ctl/exit_code.h"
#include "holdfast/client.h"

namespace holdfast::ctl {

struct Io {
  std::istream& in;
  std::ostream& out;      // results only
  std::ostream& err;      // everything else
  bool terminal = false;  // somebody types at `in`
  bool out_is_terminal = true;
};

struct Common {
  std::vector<std::string> endpoints;
  bool json = false;
  absl::Duration timeout = absl::Seconds(5);
  TlsOptions tls = {};
  Credentials credentials = {};
  bool table = false;
  std::string why = {};  // of what is written, for the history
  // How a command line begins that is printed for copying: it reaches the same store.
  std::string program = "holdfastctl";
  // How a write treats a staged prefix.
  struct Staging {
    std::string push = {};  // the reason to write at once
    bool propose = false;
    bool accept = false;
    bool retry = false;
    bool no_wait = false;
  };
  Staging staging = {};
  std::optional<absl::Duration> wait_served = std::nullopt;
};

// Asks whoever sits at the terminal whether to go on.
bool SaysYes(Io io);

absl::StatusOr<std::unique_ptr<Client>> OpenClient(const Common& common);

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
ExitCode Status(const Common& common, Io io);
ExitCode Health(const Common& common, Io io);
ExitCode ListMembers(const Common& common, Io io);

}  // namespace holdfast::ctl
