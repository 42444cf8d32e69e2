// The table of holdfastd's flags: their names, their help texts, and how their values are parsed.
// The same table is used for environment variables and the configuration file.
//
// This file has only pure functions and constants.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/types/span.h"
#include "server/config/config.h"

namespace holdfast::server {

inline constexpr std::string_view kConfigFileFlag = "config-file";
// The prefix of the flags' environment variables.
inline constexpr std::string_view kVariablePrefix = "HOLDFAST_";

// Selects the https:// URLs for clients, those for peers, or both.
struct TlsSides {
  bool clients = false;
  bool peers = false;
};

struct Flag {
  std::string_view name;
  std::string_view value;  // The placeholder that --help shows for the value.
  std::string_view help;
  // Parses `text` into `config`. An InvalidArgument error says what is wrong with the value, but
  // not where the value came from.
  absl::Status (*set)(std::string_view text, Config* config);
  // Returns the allowed values, for shell completion. Null unless the flag has a fixed set of
  // values.
  std::vector<std::string_view> (*choices)() = nullptr;
  // The flag takes effect only if the member has an https:// URL of one of these kinds. If none is
  // set, it always takes effect.
  TlsSides needs_tls = {};

  // A boolean flag may be given without a value.
  bool IsBoolean() const;
  // Returns true if the placeholder in `value` is URLS or LIST.
  bool IsList() const;
  // The value of a text flag (NAME, DIR or TEXT) is used as it is. Other values are stripped of
  // surrounding whitespace and quotes.
  bool IsText() const;
};

absl::Span<const Flag> Flags();
// Returns null for an unknown flag, and for --config-file.
const Flag* FindFlag(std::string_view name);
// Returns the flag of which `name` is an alias, or else `name`.
std::string_view MainNameOf(std::string_view name);
// Returns whether `name` is one of holdfastd's own flags, including --config-file.
bool IsKnownFlag(std::string_view name);
// Returns whether the flag has an effect only with an https:// URL (TLS T1, T10).
bool NeedsTls(std::string_view name);
// Returns whether `name` is one of holdfastd's flags that decide neither access, nor membership,
// nor the place of the data.
bool IsTuningFlag(std::string_view name);

// Reads a value as a boolean flag does. Returns nullopt if it is neither true nor false.
std::optional<bool> BooleanIn(std::string_view text);

// Strips surrounding whitespace and quotes. The quotes are still there if a value comes from a file
// that no shell has parsed.
std::string_view Unquoted(std::string_view text);

// Turns some-flag into SOME_FLAG, the name of its environment variable without the program's
// prefix. A configuration file spells it some-flag.
std::string VariableOf(std::string_view flag);
// The inverse of VariableOf: converts to lower case and replaces '_' with '-'.
std::string NormalizeFlagName(std::string_view name);

// Returns "did you mean --X?" for an unknown flag, or refers to --help. `dashes` is put before the
// suggested name, and should match how the unknown flag was written.
std::string UnknownFlagHint(std::string_view unknown, std::string_view dashes);

}  // namespace holdfast::server
