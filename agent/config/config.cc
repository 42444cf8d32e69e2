#include "agent/config/config.h"

#include <grp.h>
#include <pwd.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/str_replace.h"
#include "absl/strings/strip.h"
#include "agent/config/accounts_config.h"
#include "agent/config/check_program.h"
#include "agent/config/default_directory.h"
#include "agent/config/site_config.h"
#include "base/file.h"
#include "base/json_reader.h"
#include "base/memory_limit.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/config_fields.h"
#include "client/config/config_json.h"
#include "client/config/endpoint.h"
#include "client/config/login_secret.h"
#include "client/config/named_file.h"
#include "client/config/tls_files.h"
#include "workers_kv/layout.h"

namespace holdfast::agent {
namespace {

using internal::ConfigFields;
using nlohmann::json;

constexpr uint16_t kEtcdPort = 2379;
constexpr mode_t kModeMax = 0777;
constexpr absl::Duration kProgressIntervalMin = absl::Milliseconds(100);
constexpr size_t kNameLookupBytes = size_t{64} << 10;
constexpr mode_t kOwnUserMode = 0600;
constexpr std::string_view kNameTheReaders =
    "this agent logs in to read its data, and every user of the machine can connect to a TCP port. "
    R"(Use a unix socket, or give the listener "readers": "by-token" or "anybody")";

// Parses a field that has two possible values, and returns true if it is `other`. A missing field
// means `usual`.
bool ParseEitherOr(ConfigFields& fields, const char* name, std::string_view usual,
                   std::string_view other) {
  std::string word(usual);
  fields.Text(name, &word);
  if (word != usual && word != other) {
    fields.Fail(name, fmt::format(R"(must be "{}" or "{}")", usual, other));
  }
  return word == other;
}

void RejectField(ConfigFields& fields, const char* name, std::string_view why) {
  if (fields.Exclude(name)) fields.Fail(name, why);
}

// Parses a user or group, given as a numeric id or as a name that `find` (getpwnam_r or getgrnam_r)
// can resolve.
template <class Record, class Find>
std::optional<uint32_t> IdOf(const json& value, Find find, uint32_t Record::*id) {
  if (value.is_number_unsigned() && value.get<uint64_t>() < UINT32_MAX)
    return value.get<uint32_t>();
  if (!value.is_string()) return std::nullopt;
  const auto& name = value.get_ref<const std::string&>();
  Record record{};
  Record* found = nullptr;
  std::vector<char> buffer(kNameLookupBytes);
  find(name.c_str(), &record, buffer.data(), buffer.size(), &found);
  if (found != nullptr) return found->*id;
  const auto number = base::ParseInteger<uint64_t>(name, 0, UINT32_MAX - 1);
  return number.ok() ? std::optional(static_cast<uint32_t>(*number)) : std::nullopt;
}

void ParseAddress(ConfigFields& fields, bool serves_other_machines, ListenerConfig& listener) {
  std::string text;
  if (!fields.Text("address", &text)) return void(fields.Fail("address", "is missing"));
  absl::string_view address = base::ToAbsl(base::Trim(text));
  if (absl::ConsumePrefix(&address, "unix:")) {
    absl::ConsumePrefix(&address, "//");
    listener.path = std::string(address);
    if (address.empty() || address.size() >= sizeof(sockaddr_un::sun_path) ||
        !base::DescribeStrayCharacters(listener.path).empty()) {
      fields.Fail("address",
                  fmt::format("must be unix: followed by a plain path of less than {} bytes",
                              sizeof(sockaddr_un::sun_path)));
    }
    return;
  }
  const char* const scheme = address.find("://") == absl::string_view::npos ? "http://" : "";
  const absl::StatusOr<server::Url> url = server::ParseUrl(scheme + std::string(address));
  if (!url.ok() || url->port == 0) {
    return void(
        fields.Fail("address", R"(must look like "127.0.0.1:2379" or "unix:/run/agent.sock")"));
  }
  listener.url = *url;
  if (!url->IsLoopback() && !serves_other_machines) {
    fields.Fail("address",
                R"(is not a loopback address, so other machines could read the mirrors: use )"
                R"(127.0.0.1 or unix:, or "serves": "health" for probes)");
  }
}

void ParseListenerTls(ConfigFields& fields, ListenerConfig& listener) {
  server::TlsOptions& tls = listener.tls;
  const std::pair<const char*, std::string*> files[] = {{"cert_file", &tls.cert_file},
                                                        {"key_file", &tls.key_file},
                                                        {"trusted_ca_file", &tls.trusted_ca_file}};
  for (const auto& [name, file] : files) {
    if (!listener.url.tls) {
      RejectField(fields, name, R"(applies only to an address that begins with "https://")");
    } else if (fields.Text(name, file) && file->empty()) {
      fields.Fail(name, "is empty");
    }
  }
}

void ParseSiteListener(ConfigFields& fields, const SiteSettings& site, const ClientOptions& client,
                       ListenerConfig& listener) {
  for (const char* name : {"identity", "readers"})
    RejectField(fields, name,
                "does not apply to a site agent, which admits whom the members admit");
  AddSiteCertificates(site, client, listener);
  const auto has_tls = [](const std::string& one) { return base::Trim(one).starts_with("https:"); };
  if (listener.is_unix()) {
    fields.Fail("address", "must be a TCP address, because a site agent serves other machines");
  } else if (!listener.url.tls &&
             (client.tls.given() || std::ranges::any_of(client.endpoints, has_tls))) {
    fields.Fail("address", R"(must begin with "https://", because the members use TLS)");
  } else if (!client.tls.cert_file.empty() && listener.tls.trusted_ca_file.empty()) {
    fields.Fail("trusted_ca_file", "is missing: name the CA of the clients' certificates");
  }
}

void ParseAccess(ConfigFields& fields, ListenerConfig& listener) {
  if (std::string text; fields.Text("mode", &text)) {
    mode_t mode = 0;
    const char* const end = text.data() + text.size();
    const auto [stop, error] = std::from_chars(text.data(), end, mode, 8);
    if (error != std::errc() || stop != end || mode > kModeMax) {
      fields.Fail("mode", R"(must be octal digits, such as "0660")");
    }
    listener.mode = mode;
  }
  if (const json* const name = fields.Find("group")) {
    listener.group = IdOf(*name, getgrnam_r, &group::gr_gid);
    if (!listener.group.has_value()) fields.Fail("group", "is not a group on this machine");
  }
  if (const json* const users = fields.Find("allow_users")) {
    std::vector<uid_t>& allowed = listener.allow_users.emplace();
    if (!users->is_array()) return void(fields.Fail("allow_users", "must be a list"));
    for (const json& user : *users) {
      const std::optional<uint32_t> id = IdOf(user, getpwnam_r, &passwd::pw_uid);
      if (!id.has_value()) {
        fields.Fail("allow_users", fmt::format("contains {}, which is not a user on this machine",
                                               base::EscapeForMessage(user.dump())));
      }
      allowed.push_back(id.value_or(0));
    }
  }
  if (listener.is_unix()) return;
  for (const char* name : {"mode", "group", "allow_users"}) {
    RejectField(fields, name, "applies only to a unix socket: TCP does not identify the caller");
  }
}

bool LogsIn(const ClientOptions& client) {
  return client.credentials.given() || !client.tls.cert_file.empty();
}

absl::StatusOr<ListenerConfig> ParseListener(const json& object, size_t index,
                                             const ClientOptions& client, const SiteSettings& site,
                                             const std::vector<ListenerConfig>& before) {
  ConfigFields fields(object, fmt::format("listen[{}].", index));
  ListenerConfig listener;
  std::string serves = "all";
  fields.Text("serves", &serves);
  if (serves != "all" && serves != "health" && serves != "logins" && serves != "site")
    fields.Fail("serves", R"(must be "all" or "health" or "logins" or "site")");
  listener.is_site = serves == "site";
  listener.health_only = serves != "all";
  ParseAddress(fields, /*serves_other_machines=*/serves == "health" || listener.is_site, listener);
  ParseListenerTls(fields, listener);
  ParseAccess(fields, listener);
  if (ParseEitherOr(fields, "identity", "caller", "agent")) listener.identity = Identity::kAgent;
  listener.by_token = ParseEitherOr(fields, "readers", "anybody", "by-token");
  ParseAccountsAccess(fields, serves, client, listener);
  if (listener.is_site) ParseSiteListener(fields, site, client, listener);
  if (listener.url.tls && (listener.tls.cert_file.empty() || listener.tls.key_file.empty()))
    fields.Fail("address", R"(begins with "https://", which needs "cert_file" and "key_file")");
  if (LogsIn(client) && !listener.is_unix() && !listener.health_only && !fields.Has("readers"))
    fields.Fail("readers", fmt::format("is missing: {}", kNameTheReaders));
  if (listener.by_token && listener.identity == Identity::kAgent) {
    fields.Fail("readers", R"(cannot be "by-token" where every caller has the agent's identity)");
  }
  for (const ListenerConfig& other : before) {
    if (other.path != listener.path) continue;
    if (listener.is_unix() || other.url.Overlaps(listener.url)) {
      fields.Fail("address", "is already used by an earlier listener");
    }
  }
  if (absl::Status status = fields.Status(); !status.ok()) return status;
  return listener;
}

absl::Status ParseListeners(const json& list, const ClientOptions& client, const SiteSettings& site,
                            std::vector<ListenerConfig>* listeners) {
  for (size_t i = 0; i < list.size(); ++i) {
    absl::StatusOr<ListenerConfig> listener = ParseListener(list[i], i, client, site, *listeners);
    if (!listener.ok()) return listener.status();
    listeners->push_back(*std::move(listener));
  }
  return absl::OkStatus();
}

absl::Status AddDefaultListener(const ClientOptions& client, bool has_service_dir,
                                std::vector<ListenerConfig>* listeners) {
  ListenerConfig& listener = listeners->emplace_back();
  listener.accounts = DefaultAccountsOf(client);
  if (!has_service_dir) {
    listener.url = {.host = "127.0.0.1", .port = kEtcdPort};
    if (!LogsIn(client)) return absl::OkStatus();
    return absl::InvalidArgumentError(fmt::format("listen is missing, and its default is {}: {}",
                                                  listener.Address(), kNameTheReaders));
  }
  listener.path = client.disk_dir + "/agent.sock";
  listener.mode = kOwnUserMode;
  if (!client.disk_dir.empty() && listener.path.size() < sizeof(sockaddr_un::sun_path))
    return absl::OkStatus();
  return absl::InvalidArgumentError(
      R"(listen is missing, and its default is a unix socket in "disk_dir", which is not set or )"
      "too long for that: set one of the two");
}

PrefixConfig ParsePrefixConfig(ConfigFields& fields, const PrefixOptions& prefix,
                               const std::vector<PrefixConfig>& before) {
  PrefixConfig settings;
  if (fields.Texts("check", &settings.check) &&
      (settings.check.empty() || settings.check[0].empty())) {
    fields.Fail("check", R"(must name a program, such as ["/usr/local/bin/check-config"])");
  }
  const auto names_files = [](std::string_view word) {
    return word == "{}" || word.contains("{}/");
  };
  if (std::ranges::any_of(settings.check, names_files)) {
    fields.Fail("check", R"(gets JSON on standard input, and no directory for "{}": move it into )"
                         R"("files", whose check gets one)");
  }
  settings.strict = ParseEitherOr(fields, "linearizable", "or-stale", "strict");
  fields.Fixed(
      "leased", prefix.policy.rule() == Policy::Rule::kFailClosed ? "fresh" : "keep",
      R"(a key with a lease needs fresh data under "fail-closed", and under no other policy)");
  settings.workers_kv = IsWorkersKvPrefix(prefix.prefix);
  fields.Bool("workers_kv", &settings.workers_kv);
  fields.Fixed("trials_cancel_watches", false,
               "a watch gets a trial as events, and the previous values if it is dropped");
  fields.Fixed("max_age_cancels_watches", true,
               "the watches of a fail-closed prefix end at its max_age, so list and watch again");
  std::vector<std::string> directories;
  for (const PrefixConfig& other : before) {
    if (other.files.has_value()) directories.push_back(other.files->directory);
  }
  settings.files = ParseFilesConfig(fields, prefix, directories);
  RejectField(fields, "probation", "does not apply to the agent: data cannot crash it");
  RejectField(fields, "validator_timeout",
              R"(does not apply to the agent: see "check_timeout" in "files")");
  RejectField(fields, "startup_wait",
              "does not apply to the agent: it starts without waiting for the store");
  if (prefix.policy.rule() == Policy::Rule::kNeverStale) {
    for (const char* name : {"check", "linearizable"}) {
      RejectField(fields, name, R"(applies only to a mirror, and a "never-stale" prefix has none)");
    }
  }
  return settings;
}

// Rejects an endpoint that is the agent's own listener. Each call would loop through the agent
// until its deadline.
absl::Status CheckNotOwnEndpoint(const std::vector<std::string>& endpoints,
                                 const ListenerConfig& listener) {
  for (size_t i = 0; i < endpoints.size() && !listener.is_unix() && !listener.health_only; ++i) {
    const auto endpoint = internal::ParseEndpoint(endpoints[i]);
    const auto url = server::ParseUrl("http://" + (endpoint.ok() ? endpoint->name : ""));
    if (!url.ok() || !url->IsLoopback() || !url->Overlaps(listener.url)) continue;
    absl::Status status = absl::InvalidArgumentError(fmt::format(
        R"(the endpoint {} is this agent's own listen address: use another port in "listen")",
        url->Address()));
    status.SetPayload(internal::kConfigPathUrl, absl::Cord(fmt::format("endpoints[{}]", i)));
    return status;
  }
  return absl::OkStatus();
}

absl::Status AtLine(const absl::Status& status, std::string_view file, const std::string& name) {
  const absl::string_view text =
      absl::StripPrefix(status.message(), "the client's configuration: ");
  const auto path = status.GetPayload(internal::kConfigPathUrl);
  const std::string line =
      path ? fmt::format(":{}", base::LineOfJsonPath(file, std::string(*path))) : "";
  return absl::InvalidArgumentError(fmt::format("{}{}: {}", name, line, base::ToStd(text)));
}

std::string DescribeListener(const ListenerConfig& listener) {
  std::string text = "listen " + listener.Address();
  if (listener.url.tls) text += ", TLS";
  if (listener.mode.has_value()) text += fmt::format(", mode {:04o}", *listener.mode);
  if (listener.group.has_value()) text += fmt::format(", group {}", *listener.group);
  if (listener.allow_users.has_value()) {
    text += fmt::format(", users {}", fmt::join(*listener.allow_users, " "));
  }
  text += DescribeAccountsAccess(listener);
  if (listener.health_only && !listener.accounts.empty()) return text + "\n";
  if (listener.health_only)
    return text + (listener.is_site ? ", serves site\n" : ", serves health\n");
  return text + fmt::format(", readers {}, identity {}\n",
                            listener.by_token ? "by-token" : "anybody",
                            listener.identity == Identity::kAgent ? "agent" : "caller");
}

std::string DescribePrefix(const PrefixOptions& one, const PrefixConfig& settings) {
  constexpr std::array kRules = {"fail-static", "fail-closed", "fail-open", "never-stale"};
  const Policy& policy = one.policy;
  std::string text = fmt::format("prefix {}: {}", base::EscapeForMessage(one.prefix),
                                 policy.rule() == Policy::Rule::kFailStatic && !policy.quarantines()
                                     ? "latest"
                                     : kRules.at(static_cast<size_t>(policy.rule())));
  if (policy.rule() == Policy::Rule::kNeverStale) return text + "\n";
  if (settings.is_of_site_agent) return text + fmt::format(", max_bytes {}\n", policy.max_bytes());
  if (policy.rule() != Policy::Rule::kFailStatic) {
    text += " after " + absl::FormatDuration(policy.max_age());
  }
  text += fmt::format(", linearizable {}, max_bytes {}, hold_if_deletes {}, hold_if_grows {}",
                      settings.strict ? "strict" : "or-stale", policy.max_bytes(),
                      policy.hold_if_deletes(), policy.hold_if_grows());
  if (!policy.always_guards_deletes()) text += ", deletions rejected only if the store is replaced";
  if (settings.workers_kv) text += ", Workers KV";
  if (policy.ignore_accept()) text += ", ignore_accept";
  if (policy.no_trials()) text += ", no trials";
  if (policy.memory_only()) text += ", memory only";
  if (!policy.defaults().empty()) text += fmt::format(", {} defaults", policy.defaults().size());
  if (!settings.check.empty()) text += ", check " + base::EscapeForMessage(settings.check.front());
  if (settings.files.has_value())
    text += ", files in " + base::EscapeForMessage(settings.files->directory);
  return text + "\n";
}

}  // namespace

bool IsWorkersKvPrefix(std::string_view prefix) {
  if (!prefix.starts_with(workers_kv::kRootPrefix)) return false;
  for (const std::string_view own : {workers_kv::kDataPrefix, workers_kv::kNamespacesPrefix}) {
    if (own.starts_with(prefix)) return true;
    if (!prefix.starts_with(own)) continue;
    // The prefix may end inside the id of a namespace.
    std::string id(prefix.substr(own.size()));
    id.resize(protocol::kIdDigits, '0');
    return workers_kv::IsId(id);
  }
  return prefix.starts_with(workers_kv::kTitlesPrefix) ||
         workers_kv::kTitlesPrefix.starts_with(prefix);
}

absl::StatusOr<Config> ParseConfig(std::string_view bytes, const std::string& name,
                                   std::optional<size_t> memory) {
  const absl::StatusOr<std::string> file = base::DecodeText(bytes);
  if (!file.ok())
    return absl::InvalidArgumentError(fmt::format("{}: {}", name, base::Message(file.status())));
  const auto root = base::ParseStrictJson(*file, base::JsonComments::kAllowed);
  if (!root.has_value()) {
    return absl::InvalidArgumentError(
        fmt::format("{}:{}: {}", name, root.error().line, root.error().what));
  }
  const absl::StatusOr<SiteSettings> site = FindSiteSettings(*root);
  if (!site.ok()) return AtLine(site.status(), *file, name);
  Config config;
  const json* listen = nullptr;
  bool has_service_dir = false;
  std::vector<size_t> unbounded;  // The indexes of the mirrored prefixes without "max_bytes".
  const auto of_root = [&](ConfigFields& fields) {
    listen = fields.Find("listen");
    if (listen != nullptr &&
        (!listen->is_array() || listen->empty() || listen->size() > kListenersMax)) {
      fields.Fail("listen",
                  fmt::format(R"(must be a list of 1 to {} objects, such as [{{"address": )"
                              R"("127.0.0.1:2379"}}])",
                              kListenersMax));
    }
    has_service_dir = fields.Has("service_dir");
    fields.Fixed("plain_clients", true,
                 "watches follow what reads return, and an outage is not UNAVAILABLE. A client "
                 "that needs every event has to watch a member");
    fields.Duration("progress_notify_interval", &config.progress_notify_interval);
    if (config.progress_notify_interval < kProgressIntervalMin) {
      fields.Fail("progress_notify_interval", R"(must be at least "100ms")");
    }
    RejectField(fields, "handle_termination",
                "does not apply to the agent: it handles signals itself");
    if (site->is_site_agent)
      RejectField(fields, "site_agents", "does not apply to a site agent, which only members feed");
  };
  const auto of_prefix = [&](ConfigFields& fields, PrefixOptions& prefix) {
    if (prefix.policy.rule() != Policy::Rule::kNeverStale && !fields.Has("max_bytes")) {
      unbounded.push_back(config.prefix_configs.size());
    }
    config.prefix_configs.push_back(ParsePrefixConfig(fields, prefix, config.prefix_configs));
    if (site->is_site_agent) {
      MakeNeutral(fields, prefix);
      config.prefix_configs.back() = {.check = {}, .files = std::nullopt, .is_of_site_agent = true};
    } else if (config.prefix_configs.back().workers_kv) {
      // Workers write and delete any number of keys, and a guard would delay their logouts.
      if (!fields.Has("hold_if_deletes")) prefix.policy.HoldIfDeletes(1);
      if (!fields.Has("hold_if_grows")) prefix.policy.HoldIfGrows(HUGE_VAL);
    }
    // Disable probation. The library would treat a kill as a crash caused by the newest data, but
    // an agent does not interpret the data, and is killed for its memory use instead.
    prefix.policy.Probation(absl::ZeroDuration());
  };
  auto client = internal::ParseClientConfigTree(*root, {of_root, of_prefix});
  absl::Status status = client.status();
  if (status.ok() && client->disk_dir.empty()) client->disk_dir = DefaultDirectory();
  if (status.ok() && listen != nullptr) {
    status = ParseListeners(*listen, *client, *site, &config.listeners);
  } else if (status.ok() && !site->is_site_agent) {
    status = AddDefaultListener(*client, has_service_dir, &config.listeners);
  }
  if (status.ok()) status = client->Validate();
  for (const ListenerConfig& listener : config.listeners) {
    if (status.ok()) status = CheckNotOwnEndpoint(client->endpoints, listener);
  }
  if (!status.ok()) return AtLine(status, *file, name);
  config.memory = memory;
  config.client = *std::move(client);
  if (site->is_site_agent) status = CompleteSiteAgent(*site, config);
  if (!status.ok()) return AtLine(status, *file, name);
  config.client.handle_termination = false;
  for (size_t i = 0; i < config.prefix_configs.size(); ++i) {
    config.prefix_configs[i].has_accounts =
        std::ranges::any_of(config.listeners, [&](const ListenerConfig& one) {
          return !one.accounts.empty() && one.accounts == config.client.prefixes[i].prefix;
        });
  }
  for (const size_t index : unbounded) {
    Policy& policy = config.client.prefixes[index].policy;
    policy.MaxBytes(std::min(policy.max_bytes(), memory.value_or(SIZE_MAX) / 2 / unbounded.size()));
  }
  return config;
}

absl::StatusOr<Config> LoadConfig(const std::string& path) {
  const absl::StatusOr<std::string> bytes =
      internal::ReadNamedFile(path, kConfigBytesMax, "the agent's configuration file");
  const std::string name = base::EscapeForMessage(path, path.size());
  // The limit makes the agent reject data, which is worse than being throttled.
  if (bytes.ok()) return ParseConfig(*bytes, name, base::CgroupHardMemory());
  return absl::InvalidArgumentError(fmt::format("{}: {}", name, base::Message(bytes.status())));
}

std::string WithConfigFieldNames(const absl::Status& tls_error) {
  return absl::StrReplaceAll(tls_error.message(), {{"--cert-file", "cert_file"},
                                                   {"--key-file", "key_file"},
                                                   {"--trusted-ca-file", "trusted_ca_file"}});
}

absl::StatusOr<std::shared_ptr<server::TlsContext>> OpenTls(const ListenerConfig& listener) {
  if (!listener.url.tls) return nullptr;
  auto context = server::TlsContext::Open(listener.tls);
  if (context.ok()) return context;
  return absl::InvalidArgumentError(fmt::format("the listener {}: {}", listener.Address(),
                                                WithConfigFieldNames(context.status())));
}

absl::Status CheckReferencedFiles(const Config& config) {
  absl::Status status;
  for (const ListenerConfig& listener : config.listeners) {
    status.Update(OpenTls(listener).status());
    status.Update(ReadCallerToken(listener).status());
  }
  for (const PrefixConfig& settings : config.prefix_configs) {
    if (!settings.check.empty()) status.Update(CheckCanRun(settings.check.front()));
    if (!settings.files.has_value()) continue;
    if (const std::string parent = base::DirectoryOf(settings.files->directory);
        access(parent.c_str(), F_OK) != 0) {
      status.Update(absl::InvalidArgumentError(fmt::format(
          "the directory {} does not exist, so the files cannot be kept in it: create it",
          base::EscapeForMessage(parent))));
    }
    if (const std::string place = DirectoryForChecks();
        !settings.files->check.empty() && access(place.c_str(), W_OK | X_OK) != 0) {
      status.Update(absl::InvalidArgumentError(fmt::format(
          "the check of the files needs a copy of them in {}, which this user cannot write: set "
          "TMPDIR to another directory",
          base::EscapeForMessage(place))));
    }
    for (const auto* const command : {&settings.files->check, &settings.files->reload}) {
      if (!command->empty()) status.Update(CheckCanRun(command->front()));
    }
  }
  if (config.client.tls.given())
    status.Update(internal::TlsFiles(config.client.tls).Read().problem);
  if (config.client.credentials.given()) {
    status.Update(internal::ReadLoginSecret(config.client.credentials).status());
  }
  return status;
}

std::string Describe(const Config& config) {
  const ClientOptions& client = config.client;
  std::string text = fmt::format("endpoints {}\n", fmt::join(client.endpoints, " "));
  if (!client.site_agents.empty() && !client.credentials.given())
    text += fmt::format("site_agents {}\n", fmt::join(client.site_agents, " "));
  if (client.credentials.given()) {
    const std::string& user = client.credentials.user();
    text += user.empty() ? "logs in with a token\n"
                         : "logs in as " + base::EscapeForMessage(user) + "\n";
  }
  text += fmt::format("disk_dir {}\n", client.disk_dir.empty() ? "(none)" : client.disk_dir);
  for (const ListenerConfig& listener : config.listeners) text += DescribeListener(listener);
  for (size_t i = 0; i < config.prefix_configs.size(); ++i) {
    text += DescribePrefix(client.prefixes[i], config.prefix_configs[i]);
  }
  return text;
}

}  // namespace holdfast::agent
