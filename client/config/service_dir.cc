#include "client/config/service_dir.h"

#include <algorithm>
#include <filesystem>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/str_split.h"
#include "absl/time/time.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/named_file.h"

namespace holdfast {
namespace internal {
namespace {

// This is how long a disabled account can keep its access in an outage.
constexpr absl::Duration kAccountsMaxAge = absl::Hours(24);

absl::Status UnusableServiceDir(const std::string& dir, std::string_view why) {
  return absl::InvalidArgumentError(
      fmt::format("cannot use the service directory \"{}\": {}", base::EscapeForMessage(dir), why));
}

absl::StatusOr<std::string> ReadServiceFile(const std::string& dir, std::string_view name) {
  constexpr size_t kFileBytesMax = size_t{1} << 20;
  const absl::StatusOr<std::string> bytes =
      ReadNamedFile(fmt::format("{}/{}", dir, name), kFileBytesMax, "a directory of `service add`");
  return bytes.ok() ? base::DecodeText(*bytes) : bytes;
}

absl::StatusOr<std::vector<std::string>> ParseUrls(const std::string& dir, std::string_view file,
                                                   absl::StatusOr<std::string> text) {
  if (!text.ok())
    return UnusableServiceDir(dir,
                              fmt::format("its file `{}`: {}", file, base::Message(text.status())));
  std::ranges::replace_if(
      *text, [](char one) { return one == '\n' || one == '\r'; }, ',');
  std::vector<std::string> urls;
  for (const std::string_view item : base::SplitCommaList(*text)) {
    if (item.contains('#')) {
      return UnusableServiceDir(
          dir, fmt::format("its file `{}` may have only URLs, so remove the comment", file));
    }
    if (!item.empty()) urls.emplace_back(item);
  }
  return urls;
}

}  // namespace

absl::StatusOr<std::vector<std::string>> ReadOptionalUrls(const std::string& dir,
                                                          std::string_view file) {
  // The list is empty after its last site agent was removed.
  if (std::error_code ignored;
      std::filesystem::file_size(fmt::format("{}/{}", dir, file), ignored) == 0)
    return std::vector<std::string>();
  const absl::StatusOr<std::string> text = ReadServiceFile(dir, file);
  return ParseUrls(dir, file, absl::IsNotFound(text.status()) ? "" : text);
}

absl::Status UseServiceLogin(const std::string& dir, ClientOptions* options) {
  const auto invalid = [&dir](std::string_view why) { return UnusableServiceDir(dir, why); };
  if (dir.empty()) return invalid("its name is empty");
  if (options->tls.given())
    return invalid("it has its own certificates, so remove the other TLS settings");
  if (options->endpoints.empty()) {
    const auto endpoints = ParseUrls(dir, "endpoints", ReadServiceFile(dir, "endpoints"));
    if (!endpoints.ok()) return endpoints.status();
    if (endpoints->empty()) return invalid("its file `endpoints` is empty");
    const auto site_agents = ReadOptionalUrls(dir, kSiteAgentsFile);
    if (!site_agents.ok()) return site_agents.status();
    options->endpoints = *endpoints;
    if (options->site_agents.empty()) options->site_agents = *site_agents;
  }
  // Without it, every Python service would have the name python3.
  if (options->name.empty()) options->name = base::Trim(ReadServiceFile(dir, "name").value_or(""));
  options->tls = {.ca_file = dir + "/ca.crt",
                  .cert_file = dir + "/client.crt",
                  .key_file = dir + "/client.key"};
  return absl::OkStatus();
}

absl::StatusOr<ServicePrefixes> ServicePrefixes::Read(const std::string& dir) {
  const auto invalid = [&dir](std::string_view why) {
    return UnusableServiceDir(dir, fmt::format("its file `{}`: {}", kFile, why));
  };
  ServicePrefixes prefixes;
  const absl::StatusOr<std::string> text = ReadServiceFile(dir, kFile);
  if (absl::IsNotFound(text.status())) return prefixes;
  if (!text.ok()) return invalid(base::Message(text.status()));
  for (const absl::string_view raw : absl::StrSplit(*text, absl::ByAnyChar("\r\n"))) {
    const std::string_view line = base::Trim(base::ToStd(raw));
    if (line.empty() || line.starts_with('#')) continue;
    const std::string_view kind = line.substr(0, line.find_first_of(" \t"));
    const std::string_view prefix = base::Trim(line.substr(kind.size()));
    if (prefix.empty() || (kind != "read" && kind != "accounts")) {
      return invalid(fmt::format(R"(the line "{}" must be `read PREFIX` or `accounts PREFIX`)",
                                 base::EscapeForMessage(line)));
    }
    (kind == "read" ? prefixes.read : prefixes.accounts).emplace(prefix);
  }
  return prefixes;
}

std::string ServicePrefixes::ToText() const {
  std::string text = "# What this service mirrors. `holdfastctl service add` writes this file.\n";
  for (const std::string& prefix : read) text += fmt::format("read {}\n", prefix);
  for (const std::string& prefix : accounts) text += fmt::format("accounts {}\n", prefix);
  return text;
}

std::vector<PrefixOptions> ServicePrefixes::Mirrors() const {
  std::vector<PrefixOptions> mirrors;
  mirrors.reserve(accounts.size() + read.size());
  for (const std::string& prefix : accounts)
    mirrors.push_back({prefix, Policy::FailClosedAfter(kAccountsMaxAge)});
  for (const std::string& prefix : read) mirrors.push_back({prefix, Policy::Latest()});
  return mirrors;
}

bool OverlapsAny(std::string_view prefix, const std::vector<PrefixOptions>& others) {
  return std::ranges::any_of(others, [prefix](const PrefixOptions& other) {
    return prefix.starts_with(other.prefix) || other.prefix.starts_with(prefix);
  });
}

}  // namespace internal

absl::Status ClientOptions::UseServiceDir(const std::string& dir) {
  if (absl::Status status = internal::UseServiceLogin(dir, this); !status.ok()) return status;
  const auto recorded = internal::ServicePrefixes::Read(dir);
  if (!recorded.ok()) return recorded.status();
  for (PrefixOptions& one : recorded->Mirrors()) {
    if (!internal::OverlapsAny(one.prefix, prefixes)) prefixes.push_back(std::move(one));
  }
  return absl::OkStatus();
}

}  // namespace holdfast
