// What every command of holdfastctl is given: its streams and the global options.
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
#include "ctl/common/exit_code.h"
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

// These two print the error, and return the exit code for it.
ExitCode ReportFailure(const absl::Status& status, Io io);
ExitCode ReportUsageError(const absl::Status& status, Io io);

}  // namespace holdfast::ctl
