#include "client/config/service_dir.h"

#include <algorithm>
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

}  // namespace

absl::Status UseServiceLogin(const std::string& dir, ClientOptions* options) {
  const auto invalid = [&dir](std::string_view why) { return UnusableServiceDir(dir, why); };
  if (dir.empty()) return invalid("its name is empty");
  if (options->tls.given())
    return invalid("it has its own certificates, so remove the other TLS settings");
  if (std::vector<std::string>& endpoints = options->endpoints; endpoints.empty()) {
    absl::StatusOr<std::string> text = ReadServiceFile(dir, "endpoints");
    if (!text.ok())
      return invalid(fmt::format("its file `endpoints`: {}", base::Message(text.status())));
    std::ranges::replace_if(
        *text, [](char one) { return one == '\n' || one == '\r'; }, ',');
    for (const std::string_view item : base::SplitCommaList(*text)) {
      if (item.find('#') != std::string_view::npos) {
        endpoints.clear();
        return invalid("its file `endpoints` may have only URLs, so remove the comment");
      }
      if (!item.empty()) endpoints.emplace_back(item);
    }
    if (endpoints.empty()) return invalid("its file `endpoints` is empty");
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
