// holdfastd's flags: their names, what --help says of them, and how their values are read. The same
// table serves the environment and the configuration file.
//
// Pure functions and constants.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/types/span.h"
#include "server/config/config.h"

namespace holdfast::server {

inline constexpr std::string_view kConfigFileFlag = "config-file";
inline constexpr std::string_view kVariablePrefix = "HOLDFAST_";

// Kinds of https:// URLs.
struct TlsSides {
  bool clients = false;
  bool peers = false;
};

struct Flag {
  std::string_view name;
  std::string_view value;  // what --help shows in its place
  std::string_view help;
  // InvalidArgument says what is wrong with the value, and not where it stood.
  absl::Status (*set)(std::string_view text, Config* config);
  // What it may be, for completion in a shell; nullptr: not one of a few words.
  std::vector<std::string_view> (*words)() = nullptr;
  TlsSides needs_tls = {};  // it counts beside any of these; none: always
  // Earlier releases took it without effect, so it stands in units in any form: a value that makes
  // no sense is warned of, and the default counts.
  bool lenient = false;

  // May stand without a value.
  bool IsYesOrNo() const;
  bool IsList() const;
  // Taken as it is: every other value loses the blanks and quotes around it.
  bool IsText() const;
};

absl::Span<const Flag> Flags();
// nullptr: unknown, or --config-file.
const Flag* FindFlag(std::string_view name);
bool HasValue(std::string_view name);
// It has an effect only beside an https:// URL (TLS T1, T10).
bool NeedsTls(std::string_view name);
// etcd's flags that may be left out without harm: what they ask for is either always so here, or
// not there yet.
bool HasNoEffect(std::string_view name);

// Without blanks around it, nor quotes: a file that no shell reads keeps them.
std::string_view Unquoted(std::string_view text);

// --some-flag is SOME_FLAG behind the prefix of its program, and some-flag in a file.
std::string VariableOf(std::string_view flag);
// The other way round, from any case, with '-' for '_'.
std::string FlagLike(std::string_view name);

// "did you mean --X?", or where to look. `dashes` as in the place where it was written.
std::string Hint(std::string_view unknown, std::string_view dashes);

}  // namespace holdfast::server
