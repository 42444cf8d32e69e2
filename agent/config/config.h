// What an agent is told: its file (docs/reference/agent.md), read and judged. Threads: any.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "agent/config/file_terms.h"
#include "holdfast/options.h"
#include "wire/tls/tls_context.h"
#include "wire/url.h"

namespace holdfast::agent {

inline constexpr size_t kConfigBytesMax = size_t{4} << 20;
inline constexpr size_t kListenersMax = 8;

// Whose name a call goes to the store in.
enum class Identity { kCaller, kAgent };

struct ListenerConfig {
  static constexpr mode_t kDefaultMode = 0660;

  std::string path;  // of a unix socket; empty: TCP, at `url`
  server::Url url;
  std::optional<mode_t> mode;
  std::optional<gid_t> group;
  std::optional<std::vector<uid_t>> allow_users;
  server::TlsOptions tls;  // If url.tls.
  Identity identity = Identity::kCaller;
  bool by_token = false;
  bool health_only = false;

  bool is_unix() const { return !path.empty(); }
  // As the file has it, and as etcd's clients take it.
  std::string Address() const { return is_unix() ? "unix:" + path : url.Address(); }
  std::string ClientUrl() const { return is_unix() ? "unix://" + path : url.ToString(); }
};

// What a prefix has beside the library's policy.
struct PrefixTerms {
  std::vector<std::string> check;  // a program and its arguments; empty: none
  bool strict = false;
  bool keep_leased = false;
  bool workers_kv = false;  // It holds keys of Workers KV, where a deletion may be a logout.
  std::optional<FileTerms> files;

  bool validates() const { return !check.empty() || files.has_value(); }
};

struct Config {
  ClientOptions client;            // with a disk_dir, if any can be found; without the checks
  std::vector<PrefixTerms> terms;  // of each of client.prefixes
  std::vector<ListenerConfig> listeners;  // not empty
  absl::Duration progress_notify_interval = absl::Minutes(10);
  std::optional<size_t> memory;  // All that this process may use.
};

// InvalidArgument, as `NAME:LINE: what is wrong`. `memory`: all that this process may use.
absl::StatusOr<Config> ParseConfig(std::string_view bytes, const std::string& name,
                                   std::optional<size_t> memory = std::nullopt);
absl::StatusOr<Config> LoadConfig(const std::string& path);

// Whether the checks, certificates and passwords that it names can be used now. An agent starts
// without them, from its disk.
absl::Status CheckNamedFiles(const Config& config);

// Reads the listener's certificates. Null: it has no TLS.
absl::StatusOr<std::shared_ptr<server::TlsContext>> OpenTls(const ListenerConfig& listener);
// A message of TlsContext with the names of the file's fields in place of a member's flags.
std::string InFieldNames(const absl::Status& of_tls);

// For people; without secrets.
std::string Describe(const Config& config);

}  // namespace holdfast::agent
