#include "server/config/flags.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <map>
#include <optional>

#include "absl/strings/ascii.h"
#include "base/command_line.h"
#include "base/help_text.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "base/version.h"
#include "server/config/config_file.h"
#include "server/config/data_dir.h"
#include "server/config/etcd_flags.h"
#include "server/config/flag_table.h"
#include "wire/etcd/api_version.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kEtcdPrefix = "ETCD_";
constexpr std::string_view kForceFlag = "force-new-cluster";
// The kubelet sets this in the containers that it starts.
constexpr std::string_view kKubernetesVariable = "KUBERNETES_SERVICE_HOST=";
constexpr std::string_view kDefaultPrefix = "HOLDFAST_DEFAULT_";

// Variables with our prefix that are meant for the build script, the tests, holdfastctl, the
// library, the agent or a check program. A name that ends in '_' matches every variable that begins
// with it.
constexpr std::string_view kForeignVariables[] = {
    "HOLDFAST_AGENT_",       "HOLDFAST_BUILD_DIR",  "HOLDFAST_CACERT",        "HOLDFAST_CACHE_DIR",
    "HOLDFAST_CERT",         "HOLDFAST_CHECK_DIR",  "HOLDFAST_CHECK_PREFIX",  "HOLDFAST_CMAKE_ARGS",
    "HOLDFAST_ENDPOINTS",    "HOLDFAST_KEY",        "HOLDFAST_KILLS",         "HOLDFAST_LIBRARY",
    "HOLDFAST_LAST_RELEASE", "HOLDFAST_PASSWORD",   "HOLDFAST_PASSWORD_FILE", "HOLDFAST_SEED",
    "HOLDFAST_SEEDS",        "HOLDFAST_TOKEN_FILE", "HOLDFAST_USER",          "HOLDFAST_WERROR",
};

// For a Service named holdfast or holdfast-web, Kubernetes sets NAME_SERVICE_HOST,
// NAME_SERVICE_PORT*, NAME_PORT=tcp://... and NAME_PORT_2379_TCP*. A person's HOLDFAST_PORT=2379 is
// none of these.
bool DescribesService(std::string_view variable, std::string_view value) {
  const auto is_of = [&](std::string_view scheme, std::string_view protocol) {
    return (variable.ends_with("_PORT") && value.starts_with(scheme)) ||
           (variable.contains("_PORT_") && variable.contains(protocol));
  };
  return variable.ends_with("_SERVICE_HOST") || variable.contains("_SERVICE_PORT") ||
         is_of("tcp://", "_TCP") || is_of("udp://", "_UDP") || is_of("sctp://", "_SCTP");
}

bool IsForeign(std::string_view variable, std::string_view value) {
  return DescribesService(variable, value) ||
         std::ranges::any_of(kForeignVariables, [variable](std::string_view item) {
           return item.ends_with('_') ? variable.starts_with(item) : variable == item;
         });
}

struct Setting {
  std::string value;
  std::string origin;  // "--name=x", "HOLDFAST_NAME=x", "x.toml line 3: name = x"
};
// By flag, including those that only etcd has. An alias is stored under its flag's main name.
using Settings = std::map<std::string, Setting, std::less<>>;

// `place` and `equals` are what stands before the value. Messages omit a value that may be a
// secret: the name of --auth-token invites one, etcd's discovery has tokens and passwords, and a
// key may be pasted in place of its file's name.
Setting MakeSetting(std::string_view flag, std::string_view place, std::string_view equals,
                    std::string_view value) {
  const bool is_shown = IsKnownFlag(flag) && flag != "auth-token" && !value.contains("-----BEGIN");
  return {.value = std::string(value),
          .origin = is_shown ? fmt::format("{}{}{}", place, equals, base::EscapeForMessage(value))
                             : std::string(place)};
}

// `layer` is the command line, the variables or the file. One layer may override another, but none
// may have a setting twice.
absl::Status AddOnce(std::string_view flag, const Setting& setting, Settings* layer) {
  const auto [first, is_new] = layer->try_emplace(std::string(MainNameOf(flag)), setting);
  if (is_new) return absl::OkStatus();
  return absl::InvalidArgumentError(fmt::format("{} is given twice, as {} and as {}: keep one",
                                                first->first, first->second.origin,
                                                setting.origin));
}

// Mistakes are collected, so that one attempt shows all that an etcd configuration has to lose.
struct SettingsReport {
  std::vector<std::string> mistakes;
  std::vector<std::string> warnings;

  void Refuse(const Setting& setting, std::string_view why) {
    mistakes.push_back(fmt::format("{}: {}", setting.origin, why));
  }
  void Note(const absl::Status& status) {
    if (!status.ok()) mistakes.emplace_back(base::Message(status));
  }
};

constexpr std::string_view kEmptyValue = "the value is empty: fill it in, or remove the setting";

// A token of the command line as a flag: without its one or two dashes and its "=value".
// A negative number is none.
std::optional<std::string_view> FlagNameOf(std::string_view arg) {
  if (!arg.starts_with('-') || arg.size() < 3) return std::nullopt;
  if (absl::ascii_isdigit(static_cast<unsigned char>(arg[1]))) return std::nullopt;
  arg.remove_prefix(arg.starts_with("--") ? 2 : 1);
  return arg.substr(0, arg.find('='));
}

// Moves the settings into `settings`, and returns the other arguments. As in Go, a flag may have
// one dash, and its value may be the next argument.
absl::StatusOr<std::vector<std::string>> TakeSettings(const std::vector<std::string>& args,
                                                      Settings* settings) {
  std::vector<std::string> others;
  for (size_t i = 0; i < args.size(); ++i) {
    const std::string name(FlagNameOf(args[i]).value_or(""));
    if (!IsKnownFlag(name) && !IsEtcdOnlyFlag(name)) {
      others.push_back(args[i] == "-version" ? "--version" : args[i]);
      continue;
    }
    const Flag* const flag = FindFlag(name);
    const bool is_last = i + 1 == args.size();
    const bool word_follows = !is_last && !args[i + 1].starts_with('-');
    std::string value = "true";
    if (const size_t equals = args[i].find('='); equals != std::string::npos) {
      value = args[i].substr(equals + 1);
    } else if (!IsKnownFlag(name)) {
      if (word_follows) value = args[++i];
    } else if (flag != nullptr && flag->IsBoolean()) {
      if (word_follows && NeedsTls(name)) value = args[++i];
    } else if (is_last || FlagNameOf(args[i + 1]).has_value()) {
      return absl::InvalidArgumentError(fmt::format("--{0} needs a value: --{0}={1}", name,
                                                    flag != nullptr ? flag->value : "FILE"));
    } else {
      value = args[++i];
    }
    const absl::Status added = AddOnce(name, MakeSetting(name, "--" + name, "=", value), settings);
    if (!added.ok()) return added;
  }
  return others;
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
  std::string print;
  bool only_checks = false;
};

absl::StatusOr<FromFlags> ReadFlags(const std::vector<std::string>& args) {
  FromFlags result;
  absl::StatusOr<std::vector<std::string>> others = TakeSettings(args, &result.settings);
  if (!others.ok()) return others.status();

  CLI::App app;
  Declare(app);
  try {
    std::ranges::reverse(*others);  // CLI11 takes them from the back
    app.parse(*others);
    base::RejectRepeatedOptions(app);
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
  if (app.count("--version") > 0) {
    result.print =
        fmt::format("holdfastd {}\netcd Version: {}\n", base::Version(), kEtcdApiVersion);
  }
  return result;
}

// Scripts unset a variable for a child by making it empty. But it may also be empty by mistake, and
// the default is then safe only for a flag that tunes.
bool IsUnset(std::string_view flag, std::string_view value) {
  return IsTuningFlag(flag) && Unquoted(value).empty();
}

// The layers of settings that the environment holds, from the strongest to the weakest.
struct FromEnvironment {
  Settings variables;
  Settings defaults;  // The image has its settings here.
  Settings of_etcd;   // ETCD_ variables of the flags that only etcd has.
};

// Handles a variable that would be a setting under its right name: etcd's, or ours in small
// letters.
void ReportMisnamed(std::string_view variable, std::string_view flag, SettingsReport* report) {
  const std::string right = fmt::format("{}{}", kVariablePrefix, VariableOf(flag));
  if (IsTuningFlag(flag)) {
    report->warnings.push_back(fmt::format(
        "the environment variable {} has no effect: holdfastd reads {}", variable, right));
  } else {
    report->mistakes.push_back(
        fmt::format("holdfastd does not read the environment variable {}: rename it to {}, or "
                    "unset it if it is meant for another program",
                    variable, right));
  }
}

void ReadVariable(std::string_view variable, std::string_view value, FromEnvironment* layers,
                  SettingsReport* report) {
  const auto add = [&](const std::string& flag, Settings* layer) {
    if (!IsUnset(flag, value))
      report->Note(AddOnce(flag, MakeSetting(flag, variable, "=", value), layer));
  };
  if (variable.starts_with(kDefaultPrefix)) {
    const std::string flag = NormalizeFlagName(variable.substr(kDefaultPrefix.size()));
    if (FindFlag(flag) != nullptr && !NeedsTls(flag)) return add(flag, &layers->defaults);
    report->mistakes.push_back(
        fmt::format("{} names no setting that takes a default", base::EscapeForMessage(variable)));
    return;
  }
  const std::string prefix = NormalizeFlagName(variable.substr(0, variable.find('_') + 1));
  const std::string flag = NormalizeFlagName(variable.substr(prefix.size()));
  if (variable.starts_with(kVariablePrefix)) {
    if (IsForeign(variable, value)) return;
    if (variable.ends_with(VariableOf(flag)) && (IsKnownFlag(flag) || IsEtcdOnlyFlag(flag))) {
      return add(flag, &layers->variables);
    }
    report->mistakes.push_back(
        fmt::format("the environment variable {} is unknown (it would be the flag --{}): {}",
                    base::EscapeForMessage(variable), base::EscapeForMessage(flag),
                    UnknownFlagHint(flag, "--")));
    return;
  }
  // etcd ignores an empty variable too. Many programs have ETCD_ variables that are no flags.
  const bool is_etcds = variable.starts_with(kEtcdPrefix) && !Unquoted(value).empty();
  if (!is_etcds && prefix != NormalizeFlagName(kVariablePrefix)) return;
  if (IsKnownFlag(flag)) ReportMisnamed(variable, flag, report);
  if (IsEtcdOnlyFlag(flag)) add(flag, &layers->of_etcd);
}

FromEnvironment ReadEnvironment(const std::vector<std::string>& environment,
                                SettingsReport* report) {
  FromEnvironment layers;
  for (const std::string_view entry : environment) {
    const size_t equals = entry.find('=');
    if (equals == std::string_view::npos) continue;
    ReadVariable(entry.substr(0, equals), entry.substr(equals + 1), &layers, report);
  }
  return layers;
}

absl::StatusOr<Settings> ReadFile(const std::string& path, SettingsReport* report) {
  absl::StatusOr<std::vector<FileSetting>> file = ReadConfigFile(path);
  if (!file.ok()) return file.status();
  if (file->empty()) {
    report->warnings.push_back(fmt::format("the configuration file {} sets nothing", path));
  }
  Settings settings;
  for (const FileSetting& one : *file) {
    const Flag* const flag = FindFlag(one.key);
    const Setting setting = MakeSetting(
        one.key, fmt::format("{} line {}: {}", path, one.line, one.key), " = ", one.value);
    if (flag == nullptr && !IsEtcdOnlyFlag(one.key)) {
      report->mistakes.push_back(fmt::format("{} line {}: the key '{}' is unknown: {}", path,
                                             one.line, base::EscapeForMessage(one.key),
                                             UnknownFlagHint(one.key, "")));
    } else if (flag != nullptr && one.items > 1 && !flag->IsList()) {
      report->Refuse(setting, "it takes one value, and not a list");
    } else {
      report->Note(AddOnce(one.key, setting, &settings));
    }
  }
  return settings;
}

// The image of 0.14.0 ignored the file's data-dir. Its members must not start again without data.
void CheckDataIsNotLeftBehind(const Settings& defaults, const Settings& file,
                              SettingsReport* report) {
  const auto old = defaults.find("data-dir");
  const auto named = file.find("data-dir");
  if (old == defaults.end() || named == file.end() || !DataDir::IsInUse(old->second.value) ||
      DataDir::IsInUse(named->second.value))
    return;
  report->Refuse(named->second,
                 fmt::format("this directory has no data, but {} has: move the data, "
                             "or set data-dir to where it is",
                             old->second.origin));
}

// Adds the file to `settings`, which has the flags and the variables.
absl::Status AddFile(const std::string& path, const Settings& defaults, Settings* settings,
                     SettingsReport* report) {
  absl::StatusOr<Settings> file = ReadFile(path, report);
  if (!file.ok()) return file.status();
  if (!settings->contains("data-dir")) CheckDataIsNotLeftBehind(defaults, *file, report);
  settings->merge(*file);
  for (const auto& [name, hidden] : *file) {
    const Setting& used = settings->at(name);
    if (used.origin.starts_with(kVariablePrefix) && used.value != hidden.value)
      report->warnings.push_back(fmt::format("{} overrides {}", used.origin, hidden.origin));
  }
  return absl::OkStatus();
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

void Obey(const Flag& flag, const Setting& setting, Config* config, SettingsReport* report) {
  const std::string_view value =
      flag.IsText() ? std::string_view(setting.value) : Unquoted(setting.value);
  if (value.empty()) return report->Refuse(setting, kEmptyValue);
  if (const absl::Status status = flag.set(value, config); !status.ok())
    report->Refuse(setting, base::Message(status));
}

// Handles a flag of TLS for ports that are all plain (TLS T1, T10).
void ReportWithoutTls(const Flag& flag, const Setting& setting, const Config& config,
                      SettingsReport* report) {
  const std::string_view value = Unquoted(setting.value);
  if (value.empty() || (flag.IsBoolean() && BooleanIn(value) == false)) return;
  // Versions, suites and validities only say how TLS works where it is on. A lone member on
  // loopback has no peer to protect, and etcd's command lines for one often have the peer flags.
  const bool has_no_peers = config.initial_cluster.size() <= 1 &&
                            std::ranges::all_of(config.listen_peer_urls, &Url::IsLoopback);
  if (flag.needs_tls.peers && (flag.needs_tls.clients || has_no_peers)) {
    report->warnings.push_back(
        fmt::format("{} has no effect without an https:// URL", setting.origin));
    return;
  }
  report->Refuse(setting, fmt::format("it would protect nothing, because no {0} URL is https://: "
                                      "write https:// in --listen-{0}-urls, or remove the setting",
                                      flag.needs_tls.clients ? "client" : "peer"));
}

// Obeys or refuses each setting. Only one that tunes may be left with a warning.
void Assign(const Settings& settings, Config* config, SettingsReport* report) {
  const size_t earlier_mistakes = report->mistakes.size();
  for (const auto& [name, setting] : settings) {
    if (const Flag* const flag = FindFlag(name); flag != nullptr && !NeedsTls(name))
      Obey(*flag, setting, config, report);
  }
  // A URL that could not be read may be an https:// URL.
  const bool knows_urls = report->mistakes.size() == earlier_mistakes;
  for (const auto& [name, setting] : settings) {
    if (NeedsTls(name)) {
      const Flag& flag = *FindFlag(name);
      if ((flag.needs_tls.clients && config->ServesTls()) ||
          (flag.needs_tls.peers && config->HasPeerTls())) {
        Obey(flag, setting, config, report);
      } else if (knows_urls) {
        ReportWithoutTls(flag, setting, *config, report);
      }
    } else if (IsEtcdTuningFlag(name)) {
      report->warnings.push_back(
          fmt::format("{} tunes etcd, and has no effect here", setting.origin));
    } else if (const std::string_view why = WhyEtcdFlagIsRefused(name, Unquoted(setting.value));
               !why.empty()) {
      report->Refuse(setting, why);
    }
  }
}

// Only the operator may open the store to the network without a login. The image's default may not.
void CheckDefaultIsNotOpen(const Settings& settings, const Config& config, SettingsReport* report) {
  const auto urls = settings.find("listen-client-urls");
  if (urls == settings.end() || !urls->second.origin.starts_with(kDefaultPrefix) ||
      settings.contains("root-password-file") ||
      std::ranges::all_of(config.listen_client_urls, &Url::IsLoopback))
    return;
  report->Refuse(urls->second,
                 fmt::format("anybody who reaches this port could read and write every key: set "
                             "HOLDFAST_ROOT_PASSWORD_FILE to require a login, or "
                             "HOLDFAST_LISTEN_CLIENT_URLS={} to listen there anyway",
                             urls->second.value));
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

absl::StatusOr<CommandLine> ReadAll(Settings settings,
                                    const std::vector<std::string>& environment) {
  CommandLine line;
  Config& config = line.config;
  SettingsReport report;
  FromEnvironment layers = ReadEnvironment(environment, &report);
  // merge() keeps what is there: the strongest layer comes first.
  settings.merge(layers.variables);
  const bool has_force_outside_file = settings.contains(kForceFlag);
  if (const auto file = settings.find(kConfigFileFlag); file != settings.end()) {
    config.config_file = file->second.value;
    const absl::Status status =
        config.config_file.empty()
            ? absl::InvalidArgumentError(fmt::format("{}: {}", file->second.origin, kEmptyValue))
            : AddFile(config.config_file, layers.defaults, &settings, &report);
    if (!status.ok()) return status;
  }
  settings.merge(layers.defaults);
  settings.merge(layers.of_etcd);
  Assign(settings, &config, &report);
  CheckDefaultIsNotOpen(settings, config, &report);
  if (!report.mistakes.empty()) {
    return absl::InvalidArgumentError(fmt::format("{}", fmt::join(report.mistakes, "\n")));
  }
  line.warnings = std::move(report.warnings);
  absl::Status status = config.Complete();
  if (status.ok()) status = config.Validate();
  if (status.ok()) status = CheckFounding(settings, config, &line.warnings);
  if (!status.ok()) return status;
  if (has_force_outside_file) config.force_outside_file = config.force_new_cluster;
  config.is_in_kubernetes = std::ranges::any_of(
      environment, [](const std::string& one) { return one.starts_with(kKubernetesVariable); });
  WarnOfEvenCluster(config, &line.warnings);
  WarnOfOtherScheme(config, &line.warnings);
  return line;
}

}  // namespace

void Declare(CLI::App& app) {
  app.name("holdfastd");
  app.description(
      "Runs one member of a Holdfast cluster: a replicated key-value store with the etcd v3 API.\n"
      "Every flag can also be set in the environment (--data-dir as HOLDFAST_DATA_DIR) or in a "
      "TOML file (data-dir = \"...\").\n"
      "Flags override the environment, which overrides the file.\n"
      "BYTES accepts a unit: K, M, G or T, also written as KiB or KB. All are powers of 1024.");
  app.allow_extras();
  for (const Flag& flag : Flags()) {
    CLI::Option* option = app.add_option("--" + std::string(flag.name))
                              ->description(std::string(flag.help))
                              ->type_name(std::string(flag.value));
    if (flag.IsBoolean()) option->expected(0, 1);
  }
  app.add_option("--" + std::string(kConfigFileFlag))
      ->description("TOML file with settings, named like these flags")
      ->type_name("FILE");
  app.add_flag("--check-config")
      ->description("Validate the settings and exit")
      ->disable_flag_override();
  app.add_flag("--version")->description("Print the version and the etcd API version");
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
  absl::StatusOr<FromFlags> flags = ReadFlags(args);
  if (!flags.ok()) return flags.status();
  if (!flags->print.empty())
    return CommandLine{.config = {}, .warnings = {}, .print = flags->print};
  absl::StatusOr<CommandLine> line = ReadAll(std::move(flags->settings), environment);
  if (line.ok() && flags->only_checks) {
    for (const std::string& warning : line->warnings) line->print += "warning: " + warning + "\n";
    line->print += "The settings are valid.\n";
  }
  return line;
}

}  // namespace holdfast::server
