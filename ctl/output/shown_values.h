// Decides whether a command that compares keys prints their values. Any value may be a secret, and
// the output of a job is kept in a log, so only a person at a terminal gets them without asking.
#pragma once

#include "ctl/common/commands.h"

namespace holdfast::ctl {

enum class Values { kShown, kHidden };

// For what is printed to standard output. `show_secrets` is the option of that name.
inline Values ValuesOfOutput(bool show_secrets, Io io) {
  return show_secrets || (io.terminal && io.out_is_terminal) ? Values::kShown : Values::kHidden;
}

inline constexpr char kShowSecretsHelp[] =
    "Print the values even without a terminal, although they may be secrets";
// The notice to print if any value was left out.
inline constexpr char kValuesAreHidden[] =
    "Without a terminal, values are printed only with --show-secrets.\n";

}  // namespace holdfast::ctl
