// Parses and validates the agent's configuration file (docs/reference/agent.md). The file names the
// key prefixes that the agent mirrors (replicates in its memory), and the addresses on which it
// serves them. These functions are thread-safe.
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
#include "wire/net/url.h"
#include "wire/tls/tls_context.h"

namespace holdfast::agent {

// A configuration file that is larger, or has more entries in "listen", is rejected.
inline constexpr size_t kConfigBytesMax = size_t{4} << 20;
inline constexpr size_t kListenersMax = 8;

// Selects whose credentials a forwarded call presents to the cluster.
enum class Identity { kCaller, kAgent };

// One entry of "listen": an address on which the agent accepts connections.
struct ListenerConfig {
  static constexpr mode_t kDefaultMode = 0660;

  std::string path;  // The path of a unix socket. If empty, the listener uses TCP at `url`.
  server::Url url;
  // These three apply only to a unix socket. Its mode defaults to kDefaultMode, and its group to
  // that of the agent. If `allow_users` is set, the requests of all other users are rejected.
  std::optional<mode_t> mode;
  std::optional<gid_t> group;
  std::optional<std::vector<uid_t>> allow_users;
  server::TlsOptions tls;  // Used only if url.tls is set.
  Identity identity = Identity::kCaller;
  // If true, a caller may read only the mirrored keys that its auth token permits.
  bool by_token = false;
  // If true, the listener does not serve the etcd API. Only such a listener may use a TCP address
  // other than loopback, and only without `accounts`.
  bool health_only = false;
  std::string accounts;  // If not empty, it checks logins against this prefix.
  // What it grants beyond those checks. Its callers are then named by `allow_users`, or by the
  // secret in `token_file`, or by both.
  bool issues_sessions = false;
  bool writes_accounts = false;
  std::string token_file;
  // If true, it feeds the mirrors of other machines (Site S1). It is then also `health_only`.
  bool is_site = false;

  bool is_unix() const { return !path.empty(); }
  // The address as it is written in the configuration file, and as etcd clients expect it.
  std::string Address() const { return is_unix() ? "unix:" + path : url.Address(); }
  std::string ClientUrl() const { return is_unix() ? "unix://" + path : url.ToString(); }
};

// The agent's settings for one prefix, in addition to the client library's Policy, which decides
// what reads return when the mirror's data is old.
struct PrefixConfig {
  // A check program and its arguments, or empty. The program has to accept each update of the
  // prefix before the agent serves it.
  std::vector<std::string> check;
  // If true, a linearizable read fails when it cannot be confirmed, instead of returning stale
  // data.
  bool strict = false;
  // The prefix holds keys of the Cloudflare Workers KV API, where a deletion may be a logout.
  bool workers_kv = false;
  bool has_accounts = false;  // A listener checks logins against it.
  // Set if the agent also keeps the keys as files in a directory.
  std::optional<FilesConfig> files;
  bool is_of_site_agent = false;

  // Returns true if each update has to pass the check program, or be valid as files.
  bool validates() const { return !check.empty() || files.has_value(); }
};

// Returns true if the prefix is under /kv/ and can contain keys that Workers KV writes. Other
// programs may use the rest of /kv/.
bool IsWorkersKvPrefix(std::string_view prefix);

struct Config {
  // The options of the agent's own client of the cluster. They have a disk_dir (the directory of
  // the disk cache) if one can be found, and exclude the check programs.
  ClientOptions client;
  std::vector<PrefixConfig> prefix_configs;  // One for each of client.prefixes.
  std::vector<ListenerConfig> listeners;     // Never empty.
  // How often an idle watch gets a progress notification, if it has requested them.
  absl::Duration progress_notify_interval = absl::Minutes(10);
  std::optional<size_t> memory;  // The memory limit of this process, in bytes.
  bool is_site_agent = false;    // One of the listeners is then `is_site`.
};

// Parses `bytes`, the content of the file called `name`. `memory` is the memory limit of this
// process in bytes, if it has one. The mirrors without a "max_bytes" share at most half of it.
// Errors are InvalidArgument, in the form `NAME:LINE: what is wrong`.
absl::StatusOr<Config> ParseConfig(std::string_view bytes, const std::string& name,
                                   std::optional<size_t> memory = std::nullopt);
// Reads and parses the file at `path`, with the memory limit of this process's cgroup. A file that
// is missing, unreadable or larger than kConfigBytesMax is InvalidArgument too.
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
