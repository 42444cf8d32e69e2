// The directory that `holdfastctl service add` makes for a service (docs/use/service.md). These
// functions are thread-safe, and their errors are InvalidArgument.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// The file that lists the site agents of a service, and the one that makes a service a site agent.
// Each has one URL in each line. The second has those at which the service itself is reached.
inline constexpr char kSiteAgentsFile[] = "site_agents";
inline constexpr char kSiteUrlsFile[] = "site_urls";

// Returns the URLs in such a file of `dir`. A missing file has none.
absl::StatusOr<std::vector<std::string>> ReadOptionalUrls(const std::string& dir,
                                                          std::string_view file);

// Sets the certificates of `options` from `dir`, and its endpoints and name unless it has some. The
// site agents come with the endpoints, because other endpoints may be those of a local agent.
absl::Status UseServiceLogin(const std::string& dir, ClientOptions* options);

// The file `prefixes`, which says what the service mirrors. Each line is `read PREFIX` or
// `accounts PREFIX`, or is empty or begins with `#`.
struct ServicePrefixes {
  static constexpr char kFile[] = "prefixes";

  // A directory without the file has no prefixes.
  static absl::StatusOr<ServicePrefixes> Read(const std::string& dir);
  std::string ToText() const;
  // Returns the prefixes with their policies, in the order in which they win over each other:
  // accounts come first, and a prefix comes before those under it.
  std::vector<PrefixOptions> Mirrors() const;

  bool operator==(const ServicePrefixes&) const = default;

  std::set<std::string> read = {};
  std::set<std::string> accounts = {};
};

// Returns true if a key can be both under `prefix` and under one of `others`.
bool OverlapsAny(std::string_view prefix, const std::vector<PrefixOptions>& others);

}  // namespace holdfast::internal
