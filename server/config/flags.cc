#include "server/config/flags.h"

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <map>
#include <optional>

#include "absl/strings/ascii.h"
#include "base/help_text.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "base/version.h"
#include "server/config/config_file.h"
#include "server/config/data_dir.h"
#include "server/config/flag_table.h"
#include "wire/etcd/api_version.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kEtcdPrefix = "ETCD_";
constexpr std::string_view kForceFlag = "force-new-cluster";
// The kubelet sets this in the containers that it starts.
constexpr std::string_view kKubernetesVariable = "KUBERNETES_SERVICE_HOST=";
constexpr std::string_view kDefaultPrefix = "HOLDFAST_DEFAULT_";

// Variables with our prefix that others set: the build script, users of holdfastctl, and a
// container orchestrator for a service that is called holdfast.
constexpr std::string_view kForeignVariables[] = {
    "HOLDFAST_BUILD_DIR",     "HOLDFAST_CMAKE_ARGS",   "HOLDFAST_ENDPOINTS",
    "HOLDFAST_KILLS",         "HOLDFAST_SEEDS",        "HOLDFAST_OLD_SERVER",
    "HOLDFAST_SEED",          "HOLDFAST_SERVICE_HOST", "HOLDFAST_SERVICE_PORT",
    "HOLDFAST_SERVICE_PORT_", "HOLDFAST_PORT",         "HOLDFAST_PORT_",
    "HOLDFAST_CACERT",        "HOLDFAST_CERT",         "HOLDFAST_KEY",
    "HOLDFAST_USER",          "HOLDFAST_PASSWORD",     "HOLDFAST_PASSWORD_FILE",
    "HOLDFAST_TOKEN_FILE",    "HOLDFAST_LIBRARY",      "HOLDFAST_WERROR",
    "HOLDFAST_CACHE_DIR",     "HOLDFAST_OLD_RELEASES",
};

bool IsForeign(std::string_view variable) {
  return std::ranges::any_of(kForeignVariables, [variable](std::string_view item) {
    return item.ends_with('_') ? variable.starts_with(item) : variable == item;
  });
}

// Units copied from etcd hold flags of TLS, in any form, beside plain URLs. So all is read without
// them first, and once more with those of the sides that have an https:// URL (TLS T1, T10).
bool IsSkipped(std::string_view name, TlsSides tls) {
  if (!NeedsTls(name)) return HasNoEffect(name);
  const TlsSides needs = FindFlag(name)->needs_tls;
  return !(needs.clients && tls.clients) && !(needs.peers && tls.peers);
}

std::string WhySkipped(std::string_view name) {
  std::string why = fmt::format("{} is a flag of etcd that has no effect here", name);
  if (!NeedsTls(name)) return why;
  const TlsSides needs = FindFlag(name)->needs_tls;
  if (!needs.clients) return why + " without an https:// peer URL";
  return why + " without an https:// URL to listen on" + (needs.peers ? "" : " for clients");
}

bool IsLenient(std::string_view name) {
  const Flag* flag = FindFlag(name);
  return flag != nullptr && flag->lenient;
}

// For messages. Its name invites people to give --auth-token a secret.
std::string Shown(std::string_view flag, std::string_view value) {
  return flag == "auth-token" ? "..." : base::EscapeForMessage(value);
}

struct Setting {
  std::string value;
  std::string origin;  // "--name=x", "HOLDFAST_NAME=x", "x.toml line 3: name = x"
};
// By flag. Later layers replace earlier ones.
using Settings = std::map<std::string, Setting, std::less<>>;

// A token of the command line as a flag: without its one or two dashes and its "=value".
// A negative number is none.
std::optional<std::string_view> FlagNameOf(std::string_view arg) {
  if (!arg.starts_with('-') || arg.size() < 3) return std::nullopt;
  if (absl::ascii_isdigit(static_cast<unsigned char>(arg[1]))) return std::nullopt;
  arg.remove_prefix(arg.starts_with("--") ? 2 : 1);
  return arg.substr(0, arg.find('='));
}

// What CLI11 gets to see: etcd-only flags are gone (with a warning), -name has become --name as Go
// programs allow, and "--name value" is one token, so that any value is taken as it is.
absl::StatusOr<std::vector<std::string>> Normalize(const std::vector<std::string>& args,
                                                   TlsSides tls,
                                                   std::vector<std::string>* warnings) {
  std::vector<std::string> normal;
  for (size_t i = 0; i < args.size(); ++i) {
    const std::optional<std::string_view> name = FlagNameOf(args[i]);
    const bool joined = args[i].find('=') != std::string::npos;
    const bool value_follows = !joined && i + 1 < args.size() && !args[i + 1].starts_with('-');
    if (name.has_value() && IsSkipped(*name, tls)) {
      warnings->push_back("--" + WhySkipped(*name));
      if (value_follows) ++i;
    } else if (name.has_value() && IsLenient(*name)) {
      std::string value = joined ? args[i].substr(args[i].find('=') + 1) : "";
      if (value_follows) value = args[++i];
      // Behind a bare '=' CLI11 would take the next flag for the value.
      normal.push_back(fmt::format("--{}={}", *name, value.empty() ? " " : value));
    } else if (name.has_value() && IsKnownFlag(*name)) {
      if (args[i].find('=') + 1 == args[i].size()) {
        return absl::InvalidArgumentError(fmt::format("--{}=: the value is empty", *name));
      }
      if (!joined && FindFlag(*name) != nullptr && FindFlag(*name)->IsBoolean() &&
          !(value_follows && NeedsTls(*name))) {
        normal.push_back("--" + std::string(*name) + "=true");
        continue;
      }
      if (!joined &&
          (i + 1 == args.size() || args[i + 1].empty() || FlagNameOf(args[i + 1]).has_value())) {
        return absl::InvalidArgumentError(
            fmt::format("--{0} needs a value: --{0}={1}", *name,
                        FindFlag(*name) ? FindFlag(*name)->value : "FILE"));
      }
      normal.push_back("--" + std::string(*name) + "=" +
                       (joined ? args[i].substr(args[i].find('=') + 1) : args[i + 1]));
      if (!joined) ++i;
    } else {
      normal.push_back(args[i] == "-version" ? "--version" : args[i]);
    }
  }
  return normal;
}

absl::Status UnknownArgument(const std::string& arg) {
  // Word processors and web pages make one long dash of two.
  for (const std::string_view dash : {"\u2013", "\u2014", "\u2212"}) {
    if (!arg.starts_with(dash)) continue;
    std::string_view name = std::string_view(arg).substr(dash.size());
    while (name.starts_with('-')) name.remove_prefix(1);
    return absl::InvalidArgumentError(fmt::format("'{}' begins with a long dash: write --{}",
                                                  base::EscapeForMessage(arg),
                                                  base::EscapeForMessage(name)));
  }
  const std::optional<std::string_view> name = FlagNameOf(arg);
  if (!name.has_value()) {
    return absl::InvalidArgumentError(
        fmt::format("'{}' is not a flag: every setting is --flag=value, and holdfastd --help lists "
                    "them all",
                    base::EscapeForMessage(arg)));
  }
  const std::string_view dashes = arg.starts_with("--") ? "--" : "-";
  return absl::InvalidArgumentError(fmt::format("{}{} is an unknown flag: {}", dashes,
                                                base::EscapeForMessage(*name),
                                                UnknownFlagHint(*name, "--")));
}

struct FromFlags {
  Settings settings;
  std::string config_file;
  std::string print;
  bool only_checks = false;
};

absl::StatusOr<FromFlags> ReadFlags(const std::vector<std::string>& args, TlsSides tls,
                                    std::vector<std::string>* warnings) {
  absl::StatusOr<std::vector<std::string>> normal = Normalize(args, tls, warnings);
  if (!normal.ok()) return normal.status();

  CLI::App app;
  GivenFlags given;
  Declare(app, given);
  FromFlags result;
  try {
    std::ranges::reverse(*normal);  // CLI11 takes them from the back
    app.parse(*normal);
  } catch (const CLI::CallForHelp&) {
    base::HelpText::UseFor(app);
    result.print = app.help();
    return result;
  } catch (const CLI::ParseError& error) {
    return absl::InvalidArgumentError(error.what());
  }
  if (const std::vector<std::string> unknown = app.remaining(); !unknown.empty()) {
    return UnknownArgument(unknown.front());
  }
  result.only_checks = app.count("--check-config") > 0;
  if (given.version) {
    result.print =
        fmt::format("holdfastd {}\netcd Version: {}\n", base::Version(), kEtcdApiVersion);
  }
  for (auto& [name, value] : given.values) {
    if (app.count("--" + std::string(name)) == 0) continue;
    result.settings[std::string(name)] = {value, fmt::format("--{}={}", name, Shown(name, value))};
  }
  result.config_file = std::move(given.config_file);
  return result;
}

// What looks like a setting and is none: variables of etcd, and ours in small letters.
void WarnOfIgnored(std::string_view variable, std::vector<std::string>* warnings) {
  const std::string upper = absl::AsciiStrToUpper(base::ToAbsl(variable));
  const bool etcd = variable.starts_with(kEtcdPrefix);
  if (!etcd && !upper.starts_with(kVariablePrefix)) return;
  const std::string flag =
      NormalizeFlagName(variable.substr(etcd ? kEtcdPrefix.size() : kVariablePrefix.size()));
  if (IsKnownFlag(flag)) {
    warnings->push_back(
        fmt::format("the environment variable {} has no effect: holdfastd reads {}{}", variable,
                    kVariablePrefix, VariableOf(flag)));
  } else if (etcd && HasNoEffect(flag)) {
    warnings->push_back(fmt::format(
        "the environment variable {} has no effect: holdfastd has no setting for it", variable));
  }
}

// An empty variable counts as not set: that is how scripts unset one for a child.
absl::StatusOr<Settings> ReadEnvironment(const std::vector<std::string>& environment, TlsSides tls,
                                         std::vector<std::string>* warnings) {
  Settings settings;
  for (const std::string& entry : environment) {
    const size_t equals = entry.find('=');
    if (equals == std::string::npos || equals + 1 == entry.size()) continue;
    const std::string variable = entry.substr(0, equals);
    const std::string value = entry.substr(equals + 1);
    if (variable.starts_with(kDefaultPrefix)) continue;
    if (!variable.starts_with(kVariablePrefix)) {
      WarnOfIgnored(variable, warnings);
      continue;
    }
    const std::string flag = NormalizeFlagName(variable.substr(kVariablePrefix.size()));
    if (IsSkipped(flag, tls)) {
      warnings->push_back(fmt::format("{}: --{}", variable, WhySkipped(flag)));
    } else if (IsKnownFlag(flag) &&
               variable == fmt::format("{}{}", kVariablePrefix, VariableOf(flag))) {
      const bool text = FindFlag(flag) == nullptr || FindFlag(flag)->IsText();
      if (!text && Unquoted(value).empty()) continue;
      settings[flag] = {value, fmt::format("{}={}", variable, Shown(flag, value))};
    } else if (IsLenient(flag)) {
      WarnOfIgnored(variable, warnings);
    } else if (!IsForeign(variable)) {
      return absl::InvalidArgumentError(
          fmt::format("the environment variable {} is unknown (it would be the flag --{}): {}",
                      base::EscapeForMessage(variable), base::EscapeForMessage(flag),
                      UnknownFlagHint(flag, "--")));
    }
  }
  return settings;
}

// The weakest layer, in which the image has its settings. The ordinary variable hides a default
// even if it is empty.
absl::StatusOr<Settings> ReadDefaults(const std::vector<std::string>& environment) {
  Settings defaults;
  for (const std::string& entry : environment) {
    if (!entry.starts_with(kDefaultPrefix)) continue;
    const size_t equals = entry.find('=');
    const std::string name = entry.substr(0, equals).substr(kDefaultPrefix.size());
    const std::string flag = NormalizeFlagName(name);
    if (FindFlag(flag) == nullptr || NeedsTls(flag)) {
      return absl::InvalidArgumentError(fmt::format("{}{} names no setting that takes a default",
                                                    kDefaultPrefix, base::EscapeForMessage(name)));
    }
    const std::string value = entry.substr(equals + 1);
    if (!value.empty() &&
        std::ranges::count(environment, fmt::format("{}{}=", kVariablePrefix, name)) == 0)
      defaults[flag] = {value, fmt::format("{}{}={}", kDefaultPrefix, name, Shown(flag, value))};
  }
  return defaults;
}

// The image of 0.14.0 ignored the file's data-dir. Its members must not start again without data.
void KeepDataInDefaultDirectory(const Settings& defaults, Settings* file,
                                std::vector<std::string>* warnings) {
  const auto old = defaults.find("data-dir");
  const auto named = file->find("data-dir");
  if (old == defaults.end() || named == file->end() || !DataDir::IsInUse(old->second.value) ||
      DataDir::IsInUse(named->second.value))
    return;
  warnings->push_back(fmt::format("{} has no effect until you move the data there from {}",
                                  named->second.origin, old->second.origin));
  file->erase(named);
}

absl::StatusOr<Settings> ReadFile(const std::string& path, TlsSides tls,
                                  std::vector<std::string>* warnings) {
  absl::StatusOr<std::vector<FileSetting>> file = ReadConfigFile(path);
  if (!file.ok()) return file.status();
  if (file->empty()) {
    warnings->push_back(fmt::format("the configuration file {} sets nothing", path));
  }
  Settings settings;
  for (FileSetting& setting : *file) {
    if (IsSkipped(setting.key, tls)) {
      warnings->push_back(
          fmt::format("{} line {}: {}", path, setting.line, WhySkipped(setting.key)));
      continue;
    }
    const Flag* flag = FindFlag(setting.key);
    if (flag == nullptr) {
      return absl::InvalidArgumentError(
          fmt::format("{} line {}: the key '{}' is unknown: {}", path, setting.line,
                      base::EscapeForMessage(setting.key), UnknownFlagHint(setting.key, "")));
    }
    std::string origin = fmt::format("{} line {}: {} = {}", path, setting.line, setting.key,
                                     Shown(setting.key, setting.value));
    if (setting.items > 1 && !flag->IsList() && !flag->lenient) {
      return absl::InvalidArgumentError(
          fmt::format("{}: it takes one value, and not a list", origin));
    }
    settings[setting.key] = {std::move(setting.value), std::move(origin)};
  }
  return settings;
}

// What names a store or makes ids must not hold by accident what nobody can see: "data\r" beside
// "data" would be a new, empty store. One that is there already keeps its name.
absl::Status CheckFounding(const Settings& settings, const Config& config,
                           std::vector<std::string>* warnings) {
  const bool founded = DataDir::IsInUse(config.data_dir);
  for (const std::string_view name : {"name", "data-dir", "initial-cluster-token"}) {
    const auto it = settings.find(name);
    if (it == settings.end()) continue;
    const auto& [value, origin] = it->second;
    const bool is_dir = name == "data-dir";
    std::string flaw = name == "name" ? "" : base::DescribeStrayCharacters(value);
    if (flaw.empty() && Unquoted(value) != base::Trim(value)) {
      if (!is_dir) warnings->push_back(fmt::format("{}: the quotes are part of the value", origin));
      if (is_dir) flaw = "is enclosed in quotes";
    }
    if (flaw.empty()) continue;
    // A token makes ids only where a cluster begins.
    if (!founded && (is_dir || config.initial_cluster_state == ClusterState::kNew)) {
      const std::string_view meant = Unquoted(value);
      return absl::InvalidArgumentError(fmt::format(
          "{}: the value {}; {}{}", origin, flaw,
          meant.empty() || !base::DescribeStrayCharacters(meant).empty()
              ? "type it again"
              : fmt::format("write {}", base::EscapeForMessage(meant)),
          is_dir ? "" : ", or --initial-cluster-state=existing if the cluster is already running"));
    }
    warnings->push_back(
        fmt::format("{}: the value {}; {}", origin, flaw,
                    is_dir ? "a data directory with exactly this name exists, and it is used"
                           : "it applied only when the cluster was bootstrapped"));
  }
  return absl::OkStatus();
}

absl::Status Assign(const Settings& settings, Config* config, std::vector<std::string>* warnings) {
  for (const Flag& flag : Flags()) {
    const auto it = settings.find(flag.name);
    if (it == settings.end()) continue;
    const Setting& setting = it->second;
    const std::string_view value =
        flag.IsText() ? std::string_view(setting.value) : Unquoted(setting.value);
    absl::Status status =
        value.empty() ? absl::InvalidArgumentError("the value is empty") : flag.set(value, config);
    if (!status.ok() && flag.lenient) {
      warnings->push_back(
          fmt::format("{}: {}; using the default instead", setting.origin, base::Message(status)));
    } else if (!status.ok()) {
      return absl::InvalidArgumentError(
          fmt::format("{}: {}", setting.origin, base::Message(status)));
    }
  }
  if (absl::Status status = config->Complete(); !status.ok()) return status;
  return config->Validate();
}

void WarnOfEvenCluster(const Config& config, std::vector<std::string>* warnings) {
  const size_t members = config.initial_cluster.size();
  // Of a cluster that is there, some may be learners: nobody knows yet.
  if (members % 2 != 0 || config.initial_cluster_state == ClusterState::kExisting) return;
  warnings->push_back(
      fmt::format("a cluster of {} members tolerates no more failures than a cluster of {}",
                  members, members - 1));
}

// No error: a proxy may stand between.
void WarnOfOtherScheme(const Config& config, std::vector<std::string>* warnings) {
  for (const Url& url : config.advertise_client_urls) {
    if (std::ranges::count(config.listen_client_urls, url.tls, &Url::tls) != 0) continue;
    warnings->push_back(fmt::format(
        "--advertise-client-urls has {}, but none of --listen-client-urls has that scheme",
        url.ToString()));
  }
  for (const Url& url : config.initial_advertise_peer_urls) {
    if (std::ranges::count(config.listen_peer_urls, url.tls, &Url::tls) != 0) continue;
    warnings->push_back(
        fmt::format("--initial-advertise-peer-urls or --initial-cluster has this member at {}, but "
                    "none of --listen-peer-urls has that scheme",
                    url.ToString()));
  }
}

absl::StatusOr<CommandLine> ReadAll(const std::vector<std::string>& args,
                                    const std::vector<std::string>& environment, TlsSides tls) {
  CommandLine line;
  absl::StatusOr<FromFlags> flags = ReadFlags(args, tls, &line.warnings);
  if (!flags.ok()) return flags.status();
  if (!flags->print.empty()) {
    line.print = std::move(flags->print);
    return line;
  }
  absl::StatusOr<Settings> variables = ReadEnvironment(environment, tls, &line.warnings);
  if (!variables.ok()) return variables.status();
  absl::StatusOr<Settings> defaults = ReadDefaults(environment);
  if (!defaults.ok()) return defaults.status();
  std::string path = flags->config_file;
  if (const auto it = variables->find(kConfigFileFlag); path.empty() && it != variables->end()) {
    path = it->second.value;
  }
  // merge() keeps what is there: the strongest layer comes first.
  Settings settings = std::move(flags->settings);
  settings.merge(*variables);
  const bool has_force_outside_file = settings.contains(kForceFlag);
  if (!path.empty()) {
    absl::StatusOr<Settings> file = ReadFile(path, tls, &line.warnings);
    if (!file.ok()) return file.status();
    if (!settings.contains("data-dir"))
      KeepDataInDefaultDirectory(*defaults, &*file, &line.warnings);
    settings.merge(*file);
    for (const auto& [name, hidden] : *file) {
      const Setting& used = settings[name];
      if (used.origin.starts_with(kVariablePrefix) && used.value != hidden.value)
        line.warnings.push_back(fmt::format("{} overrides {}", used.origin, hidden.origin));
    }
  }
  settings.merge(*defaults);
  if (absl::Status status = Assign(settings, &line.config, &line.warnings); !status.ok()) {
    return status;
  }
  if (absl::Status status = CheckFounding(settings, line.config, &line.warnings); !status.ok()) {
    return status;
  }
  line.config.config_file = path;
  if (has_force_outside_file) line.config.force_outside_file = line.config.force_new_cluster;
  line.config.is_in_kubernetes = std::ranges::any_of(
      environment, [](const std::string& one) { return one.starts_with(kKubernetesVariable); });
  WarnOfEvenCluster(line.config, &line.warnings);
  WarnOfOtherScheme(line.config, &line.warnings);
  if (flags->only_checks) {
    for (const std::string& warning : line.warnings) line.print += "warning: " + warning + "\n";
    line.print += "The settings are valid.\n";
  }
  return line;
}

}  // namespace

void Declare(CLI::App& app, GivenFlags& given) {
  app.name("holdfastd");
  app.description(
      "Runs one member of a Holdfast cluster: a replicated key-value store with the etcd v3 API.\n"
      "Every flag can also be set in the environment (--data-dir as HOLDFAST_DATA_DIR) or in a "
      "TOML file (data-dir = \"...\").\n"
      "Flags override the environment, which overrides the file.\n"
      "BYTES accepts a unit: K, M, G or T, also written as KiB or KB. All are powers of 1024.");
  app.allow_extras();
  for (const Flag& flag : Flags()) {
    CLI::Option* option = app.add_option("--" + std::string(flag.name), given.values[flag.name],
                                         std::string(flag.help))
                              ->type_name(std::string(flag.value));
    if (flag.IsBoolean()) option->expected(0, 1);
    option->multi_option_policy(CLI::MultiOptionPolicy::TakeLast);
  }
  app.add_option("--" + std::string(kConfigFileFlag), given.config_file,
                 "TOML file with settings, named like these flags")
      ->type_name("FILE")
      ->multi_option_policy(CLI::MultiOptionPolicy::TakeLast);
  app.add_flag("--check-config")
      ->description("Validate the settings and exit")
      ->disable_flag_override();
  app.add_flag("--version", given.version, "Print the version and the etcd API version");
}

bool SettingsForceNewCluster(const Config& config) {
  if (config.force_outside_file.has_value()) return *config.force_outside_file;
  if (config.config_file.empty()) return config.force_new_cluster;
  const absl::StatusOr<std::vector<FileSetting>> file = ReadConfigFile(config.config_file);
  if (!file.ok()) return config.force_new_cluster;
  Config next;
  for (const FileSetting& setting : *file) {
    if (setting.key == kForceFlag)
      FindFlag(kForceFlag)->set(Unquoted(setting.value), &next).IgnoreError();
  }
  return next.force_new_cluster;
}

absl::StatusOr<CommandLine> ParseCommandLine(const std::vector<std::string>& args,
                                             const std::vector<std::string>& environment) {
  absl::StatusOr<CommandLine> line = ReadAll(args, environment, {});
  if (!line.ok()) return line;
  const TlsSides tls = {.clients = line->config.ServesTls(), .peers = line->config.HasPeerTls()};
  if (!tls.clients && !tls.peers) return line;
  return ReadAll(args, environment, tls);
}

}  // namespace holdfast::server
