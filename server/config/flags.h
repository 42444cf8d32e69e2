// Where a Config comes from: flags over environment over file over defaults.
//
// One table of flags serves all three: the environment variable of --some-flag is
// HOLDFAST_SOME_FLAG, the file's key is some-flag. One parser reads a value wherever it came from,
// and its error says where that was.
//
// A setting that decides access, membership or the place of the data is obeyed or refused. Only one
// that tunes may be accepted without effect.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "server/config/config.h"

namespace CLI {
class App;
}

namespace holdfast::server {

struct CommandLine {
  Config config;  // complete and valid, unless there is something to print
  // To be logged: for example, etcd's settings for tuning that have no effect here.
  std::vector<std::string> warnings;
  // Not empty (--help, --version): print it and leave.
  std::string print;
};

// Declares every flag, for --help, the man page and the completion.
void Declare(CLI::App& app);

// `args` without the program's name; `environment` as KEY=VALUE.
// InvalidArgument: a text for the user, with a line for each mistake; nothing was started.
absl::StatusOr<CommandLine> ParseCommandLine(const std::vector<std::string>& args,
                                             const std::vector<std::string>& environment);

// Returns whether the next start would have force-new-cluster. It reads the configuration file
// again, and takes the flags and the environment to be unchanged.
bool SettingsForceNewCluster(const Config& config);

// The names of all flags that have a value, for the documentation test.
std::vector<std::string_view> FlagNames();

}  // namespace holdfast::server
