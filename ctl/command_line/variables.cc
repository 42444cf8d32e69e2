#include "ctl/command_line/variables.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <string>
#include <string_view>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::ctl {
namespace {

constexpr const char* kEndpointsVariable = "HOLDFAST_ENDPOINTS";
constexpr auto kVariablesOfOptions = std::to_array<std::pair<const char*, const char*>>({
    {"--endpoints", kEndpointsVariable},
    {"--cacert", "HOLDFAST_CACERT"},
    {"--cert", "HOLDFAST_CERT"},
    {"--key", "HOLDFAST_KEY"},
    {"--user", "HOLDFAST_USER"},
    {"--password", "HOLDFAST_PASSWORD"},
    {"--password-file", "HOLDFAST_PASSWORD_FILE"},
    {"--token-file", "HOLDFAST_TOKEN_FILE"},
});

bool WasTyped(const CLI::App& app, const char* option) {
  return std::ranges::contains(app.parse_order(), app.get_option(option));
}

// Returns whether the variable is etcdctl's for its endpoints, or a misspelling of ours.
bool IsMeantForEndpoints(std::string_view variable) {
  const std::string name = absl::AsciiStrToUpper(base::ToAbsl(variable));
  const size_t separator = name.find('_');
  return separator != std::string::npos &&
         (name.starts_with("HOLDFAST") || name.starts_with("ETCDCTL_")) &&
         !base::ClosestMatch(name.substr(separator + 1), {"ENDPOINTS"}).empty();
}

}  // namespace

void CheckVariables(const CLI::App& app) {
  for (const auto& [option, variable] : kVariablesOfOptions) {
    const char* const value = std::getenv(variable);
    if (value != nullptr && base::Trim(value).empty() && !WasTyped(app, option)) {
      throw CLI::ValidationError(fmt::format(
          "the environment variable {} is empty: give it a value, or unset it", variable));
    }
  }
  if (WasTyped(app, "--endpoints") || std::getenv(kEndpointsVariable) != nullptr) return;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text = *entry;
    const std::string_view variable = text.substr(0, text.find('='));
    if (!IsMeantForEndpoints(variable)) continue;
    throw CLI::ValidationError(fmt::format(
        "holdfastctl does not read the environment variable {}: set {}, or pass --endpoints",
        base::EscapeForMessage(variable), kEndpointsVariable));
  }
}

}  // namespace holdfast::ctl
