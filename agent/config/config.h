// Parses and validates the agent's configuration file (docs/reference/agent.md). These functions
// are thread-safe.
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
#include "agent/config/files_config.h"
#include "holdfast/options.h"
#include "wire/tls/tls_context.h"
#include "wire/url.h"

namespace holdfast::agent {

inline constexpr size_t kConfigBytesMax = size_t{4} << 20;
inline constexpr size_t kListenersMax = 8;

// Selects whose credentials a forwarded call presents to the cluster.
enum class Identity { kCaller, kAgent };

// One entry of "listen": an address on which the agent accepts connections.
struct ListenerConfig {
  static constexpr mode_t kDefaultMode = 0660;

  std::string path;  // The path of a unix socket. If empty, the listener uses TCP at `url`.
  server::Url url;
  std::optional<mode_t> mode;
  std::optional<gid_t> group;
  std::optional<std::vector<uid_t>> allow_users;
  server::TlsOptions tls;  // Used only if url.tls is set.
  Identity identity = Identity::kCaller;
  // If true, a caller may read only the mirrored keys that its auth token permits.
  bool by_token = false;
  bool health_only = false;

  bool is_unix() const { return !path.empty(); }
  // The address as it is written in the configuration file, and as etcd clients expect it.
  std::string Address() const { return is_unix() ? "unix:" + path : url.Address(); }
  std::string ClientUrl() const { return is_unix() ? "unix://" + path : url.ToString(); }
};

// The agent's settings for one prefix, in addition to the client library's Policy.
struct PrefixConfig {
  std::vector<std::string> check;  // A check program and its arguments, or empty.
  // If true, a linearizable read fails when it cannot be confirmed, instead of returning stale
  // data.
  bool strict = false;
  // If true, keys with a lease are served even from old data, although they may have expired.
  bool keep_leased = false;
  bool workers_kv = false;  // The prefix holds Workers KV keys, where a deletion may be a logout.
  std::optional<FilesConfig> files;

  bool validates() const { return !check.empty() || files.has_value(); }
};

struct Config {
  ClientOptions client;  // Has a disk_dir if one can be found. Excludes the check programs.
  std::vector<PrefixConfig> prefix_configs;  // One for each of client.prefixes.
  std::vector<ListenerConfig> listeners;     // Never empty.
  absl::Duration progress_notify_interval = absl::Minutes(10);
  std::optional<size_t> memory;  // The memory limit of this process, in bytes.
};

// Parses `bytes`, the content of the file called `name`. `memory` is the memory limit of this
// process. Errors are InvalidArgument, in the form `NAME:LINE: what is wrong`.
absl::StatusOr<Config> ParseConfig(std::string_view bytes, const std::string& name,
                                   std::optional<size_t> memory = std::nullopt);
absl::StatusOr<Config> LoadConfig(const std::string& path);

// Checks that the programs, directories, certificates and password files in `config` are usable
// right now. This is separate from parsing, because an agent can start from its disk cache without
// them, except for a listener's own certificates.
absl::Status CheckReferencedFiles(const Config& config);

// Reads the listener's certificates. Returns null if the listener does not use TLS.
absl::StatusOr<std::shared_ptr<server::TlsContext>> OpenTls(const ListenerConfig& listener);
// Returns the message of a TlsContext error, with the server's flag names replaced by the field
// names of the agent's configuration file.
std::string WithConfigFieldNames(const absl::Status& tls_error);

// Returns a human-readable summary of `config`, which contains no secrets.
std::string Describe(const Config& config);

}  // namespace holdfast::agent
