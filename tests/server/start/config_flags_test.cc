// Flags, environment, file and defaults become a Config; wrong ones become a text that helps.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <iterator>
#include <regex>
#include <string>
#include <tuple>
#include <vector>

#include "base/strings.h"
#include "base/version.h"
#include "server/config/flag_table.h"
#include "server/config/flags.h"
#include "tests/source_path.h"

namespace holdfast::server {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using Args = std::vector<std::string>;

Config Parsed(const Args& args, const Args& environment = {}) {
  absl::StatusOr<CommandLine> line = ParseCommandLine(args, environment);
  EXPECT_TRUE(line.ok()) << line.status();
  return line.ok() ? line->config : Config();
}

std::string ErrorOf(const Args& args, const Args& environment = {}) {
  absl::StatusOr<CommandLine> line = ParseCommandLine(args, environment);
  EXPECT_FALSE(line.ok());
  EXPECT_EQ(line.status().code(), absl::StatusCode::kInvalidArgument) << line.status();
  return std::string(base::Message(line.status()));
}

class TemporaryFile {
 public:
  explicit TemporaryFile(const std::string& text)
      : path_(testing::TempDir() + "config_flags_" + std::to_string(getpid()) + ".toml") {
    std::ofstream(path_) << text;
  }
  ~TemporaryFile() { unlink(path_.c_str()); }
  const std::string& path() const { return path_; }

 private:
  const std::string path_;
};

TEST(ConfigDefaults, AreThoseOfEtcd) {
  const Config config = Parsed({});
  EXPECT_EQ(config.name, "default");
  EXPECT_EQ(config.data_dir, "default.holdfast");
  EXPECT_THAT(ToStrings(config.listen_client_urls), ElementsAre("http://localhost:2379"));
  EXPECT_THAT(ToStrings(config.advertise_client_urls), ElementsAre("http://localhost:2379"));
  EXPECT_THAT(ToStrings(config.listen_peer_urls), ElementsAre("http://localhost:2380"));
  EXPECT_THAT(ToStrings(config.initial_advertise_peer_urls), ElementsAre("http://localhost:2380"));
  ASSERT_EQ(config.initial_cluster.size(), 1u);
  EXPECT_EQ(config.initial_cluster[0].name, "default");
  EXPECT_EQ(config.initial_cluster_token, "etcd-cluster");
  EXPECT_EQ(config.heartbeat_interval, absl::Milliseconds(100));
  EXPECT_EQ(config.election_timeout, absl::Seconds(1));
  EXPECT_EQ(config.max_request_bytes, 1536u * 1024);
  EXPECT_EQ(config.max_txn_ops, 128u);
}

TEST(ConfigMaintenance, SpaceIsABytesCountThatMayBeNegative) {
  EXPECT_EQ(Parsed({}).quota_backend_bytes, 0);
  EXPECT_EQ(Parsed({}).disk_reserve_bytes, std::nullopt);
  EXPECT_EQ(Parsed({"--quota-backend-bytes=8589934592"}).quota_backend_bytes, 8589934592);
  EXPECT_EQ(Parsed({"--quota-backend-bytes", "-1"}).quota_backend_bytes, -1);
  EXPECT_EQ(Parsed({"--disk-reserve-bytes=-1"}).disk_reserve_bytes, -1);
  EXPECT_EQ(Parsed({}, {"HOLDFAST_DISK_RESERVE_BYTES=0"}).disk_reserve_bytes, 0);
  EXPECT_THAT(ErrorOf({"--quota-backend-bytes=2X"}), HasSubstr("'2X' is not a size"));
  EXPECT_THAT(ErrorOf({"--disk-reserve-bytes=x"}), HasSubstr("--disk-reserve-bytes=x"));
}

TEST(ConfigMaintenance, CompactionIsReadAsEtcdReadsIt) {
  using Mode = CompactionPolicy::Mode;
  const auto policy = [](const Args& args) { return Parsed(args).compaction; };
  EXPECT_EQ(policy({}), CompactionPolicy());
  EXPECT_EQ(policy({"--auto-compaction-retention=0"}).mode, Mode::kOff);
  EXPECT_EQ(policy({"--auto-compaction-mode=revision", "--auto-compaction-retention=0"}).mode,
            Mode::kOff);
  EXPECT_EQ(policy({"--auto-compaction-retention=3"}),
            (CompactionPolicy{.mode = Mode::kPeriodic, .period = absl::Hours(3)}));
  EXPECT_EQ(policy({"--auto-compaction-mode=periodic", "--auto-compaction-retention=1h30m"}),
            (CompactionPolicy{.mode = Mode::kPeriodic, .period = absl::Minutes(90)}));
  EXPECT_EQ(policy({"--auto-compaction-mode", "revision", "--auto-compaction-retention", "1000"}),
            (CompactionPolicy{.mode = Mode::kRevision, .revisions = 1000}));
  EXPECT_THAT(ErrorOf({"--auto-compaction-mode=always", "--auto-compaction-retention=1"}),
              HasSubstr("write periodic or revision"));
  EXPECT_EQ(policy({"--auto-compaction-mode=revision"}), CompactionPolicy());
  EXPECT_THAT(ErrorOf({"--auto-compaction-mode=revision", "--auto-compaction-retention=1h"}),
              HasSubstr("not a number of revisions"));
  for (const char* wrong : {"-1", "often", "10ms", "-3h", "99999999"}) {
    EXPECT_THAT(ErrorOf({std::string("--auto-compaction-retention=") + wrong}),
                HasSubstr("--auto-compaction-retention="))
        << wrong;
  }
}

TEST(ConfigDefaults, FollowFromWhatIsGiven) {
  const Config config = Parsed(
      {"--name=b", "--listen-peer-urls=http://0.0.0.0:2380",
       "--listen-client-urls=http://10.0.0.2:2379",
       "--initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,b=http://10.1.0.2:2380"});
  EXPECT_EQ(config.data_dir, "b.holdfast");
  EXPECT_THAT(ToStrings(config.advertise_client_urls), ElementsAre("http://10.0.0.2:2379"));
  EXPECT_THAT(ToStrings(config.initial_advertise_peer_urls),
              ElementsAre("http://10.0.0.2:2380", "http://10.1.0.2:2380"));
  EXPECT_EQ(config.initial_cluster.size(), 2u);
}

TEST(ConfigFlags, EveryFormOfGoIsTaken) {
  for (const Args& args :
       {Args{"--name=n1"}, Args{"--name", "n1"}, Args{"-name=n1"}, Args{"-name", "n1"}}) {
    EXPECT_EQ(Parsed(args).name, "n1") << args[0];
  }
}

TEST(ConfigFlags, ASettingThatIsGivenTwiceIsAnError) {
  EXPECT_EQ(ErrorOf({"--name=a", "-name", "b"}),
            "name is given twice, as --name=a and as --name=b: keep one");
  for (const Args& args :
       {Args{"--name=a", "--name=a"}, Args{"--ui", "--ui=false"},
        Args{"--cors=http://a", "--cors=http://b"}, Args{"--config-file=a", "--config-file=b"},
        Args{"--logger=zap", "--logger=zap"}, Args{"--check-config", "--check-config"}}) {
    EXPECT_THAT(ErrorOf(args), HasSubstr(" is given twice")) << args[0];
  }
  EXPECT_THAT(ErrorOf({}, {"HOLDFAST_NAME=a", "HOLDFAST_NAME=b"}),
              HasSubstr("name is given twice"));
  EXPECT_THAT(ErrorOf({}, {"HOLDFAST_DEFAULT_NAME=a", "HOLDFAST_DEFAULT_name=b"}),
              HasSubstr("name is given twice"));
  EXPECT_THAT(ErrorOf({"--auth-token=hunter2", "--auth-token=hunter2"}),
              AllOf(HasSubstr("auth-token is given twice"), Not(HasSubstr("hunter2"))));
}

TEST(ConfigFlags, AnAliasIsTheSameSettingAsItsFlag) {
  const std::string name = "watch-progress-notify-interval";
  const std::string alias = "experimental-" + name;
  const auto variable = [](const std::string& flag) { return "HOLDFAST_" + VariableOf(flag); };
  const TemporaryFile file(name + " = '1s'\n" + alias + " = '2s'\n");
  for (const std::string& error : {ErrorOf({"--" + name + "=1s", "--" + alias + "=2s"}),
                                   ErrorOf({}, {variable(name) + "=1s", variable(alias) + "=2s"}),
                                   ErrorOf({"--config-file", file.path()})}) {
    EXPECT_THAT(error, testing::StartsWith(name + " is given twice"));
  }
  // A flag overrides a variable under either name.
  EXPECT_EQ(Parsed({"--" + alias + "=2s"}, {variable(name) + "=1s"}).watch_progress_interval,
            absl::Seconds(2));
}

TEST(ConfigFlags, RemovedSettingsAreUnknown) {
  for (const std::string name : {"store-format", "client-transport"}) {
    const TemporaryFile file(name + " = '2'");
    EXPECT_THAT(ErrorOf({"--" + name + "=2"}), HasSubstr("is an unknown flag"));
    EXPECT_THAT(ErrorOf({}, {"HOLDFAST_" + VariableOf(name) + "=2"}), HasSubstr("is unknown"));
    EXPECT_THAT(ErrorOf({"--config-file", file.path()}), HasSubstr("is unknown"));
  }
}

TEST(ConfigFlags, RepairAndForceNewCluster) {
  EXPECT_EQ(Parsed({}).repair, RepairMode::kAuto);
  EXPECT_EQ(Parsed({"--repair=manual"}).repair, RepairMode::kManual);
  EXPECT_TRUE(Parsed({}).batch_scheduling);
  EXPECT_FALSE(Parsed({"--cpu-scheduling=normal"}).batch_scheduling);
  EXPECT_FALSE(Parsed({}).force_new_cluster);
  // Bare, as etcd takes it; what follows is not its value.
  const Config bare = Parsed({"--force-new-cluster", "--name", "a"});
  EXPECT_TRUE(bare.force_new_cluster);
  EXPECT_EQ(bare.name, "a");
  EXPECT_TRUE(Parsed({"--force-new-cluster=true"}).force_new_cluster);
  EXPECT_FALSE(Parsed({"--force-new-cluster=false"}).force_new_cluster);
}

TEST(ConfigFlags, EveryFlagSetsItsField) {
  const Config config = Parsed({"--name=a",
                                "--data-dir=/d",
                                "--listen-client-urls=http://127.0.0.1:1,http://[::1]:2",
                                "--advertise-client-urls=http://h:3",
                                "--listen-peer-urls=http://127.0.0.1:4",
                                "--initial-advertise-peer-urls=http://h:5",
                                "--initial-cluster=a=http://h:5",
                                "--initial-cluster-state=existing",
                                "--initial-cluster-token=t",
                                "--heartbeat-interval=20",
                                "--election-timeout=300",
                                "--snapshot-count=7",
                                "--log-bytes=2000000",
                                "--snapshot-rate-bytes=70000",
                                "--cache-bytes=3000000",
                                "--mirror-rate-bytes=80000",
                                "--mirror-loads=5",
                                "--history-bytes=0",
                                "--ui=false",
                                "--max-client-connections=100",
                                "--max-request-bytes=4096",
                                "--max-txn-ops=9",
                                "--log-level=debug"});
  EXPECT_EQ(config.data_dir, "/d");
  EXPECT_THAT(ToStrings(config.listen_client_urls),
              ElementsAre("http://127.0.0.1:1", "http://[::1]:2"));
  EXPECT_EQ(config.listen_client_urls[1].Address(), "[::1]:2");
  EXPECT_THAT(ToStrings(config.advertise_client_urls), ElementsAre("http://h:3"));
  EXPECT_THAT(ToStrings(config.listen_peer_urls), ElementsAre("http://127.0.0.1:4"));
  EXPECT_THAT(ToStrings(config.initial_advertise_peer_urls), ElementsAre("http://h:5"));
  EXPECT_EQ(config.initial_cluster_state, ClusterState::kExisting);
  EXPECT_EQ(config.initial_cluster_token, "t");
  EXPECT_EQ(config.heartbeat_interval, absl::Milliseconds(20));
  EXPECT_EQ(config.election_timeout, absl::Milliseconds(300));
  EXPECT_EQ(config.snapshot_count, 7u);
  EXPECT_EQ(config.log_bytes, 2000000u);
  EXPECT_EQ(config.snapshot_rate_bytes, 70000u);
  EXPECT_EQ(config.cache_bytes, 3000000u);
  EXPECT_EQ(config.mirror_rate_bytes, 80000u);
  EXPECT_EQ(config.mirror_loads, 5u);
  EXPECT_EQ(config.history_bytes, 0u);
  EXPECT_FALSE(config.ui);
  EXPECT_EQ(config.max_client_connections, 100u);
  EXPECT_EQ(config.max_request_bytes, 4096u);
  EXPECT_EQ(config.max_txn_ops, 9u);
  EXPECT_EQ(config.log_level, "debug");
}

TEST(ConfigFlags, HelpNamesEveryFlagAndVersionHasBothNumbers) {
  absl::StatusOr<CommandLine> help = ParseCommandLine({"--help"}, {});
  ASSERT_TRUE(help.ok());
  for (const std::string_view flag : FlagNames()) {
    EXPECT_THAT(help->print, HasSubstr("--" + std::string(flag)));
  }
  absl::StatusOr<CommandLine> version = ParseCommandLine({"--version"}, {});
  ASSERT_TRUE(version.ok());
  EXPECT_EQ(version->print,
            std::string("holdfastd ") + base::Version() + "\netcd Version: 3.5.24\n");
}

TEST(ConfigOfEtcd, FlagsForTuningAreWarnedAbout) {
  absl::StatusOr<CommandLine> line =
      ParseCommandLine({"--logger=zap", "--log-outputs", "stderr", "--pre-vote",
                        "--experimental-initial-corrupt-check", "true",
                        "--feature-gates=InitialCorruptCheck=true", "--name", "a"},
                       {"HOLDFAST_MAX_WALS=5"});
  ASSERT_TRUE(line.ok()) << line.status();
  EXPECT_EQ(line->config.name, "a");
  EXPECT_THAT(line->warnings, testing::UnorderedElementsAre(
                                  HasSubstr("--logger"), HasSubstr("--log-outputs"),
                                  HasSubstr("--pre-vote"), HasSubstr("corrupt-check"),
                                  HasSubstr("--feature-gates"), HasSubstr("HOLDFAST_MAX_WALS")));
}

TEST(ConfigOfEtcd, ADecisiveFlagIsAcceptedOnlyIfItAsksForWhatAMemberDoes) {
  const std::tuple<std::string, std::string, std::string> cases[] = {
      {"wal-dir", "", "/wal"},
      {"discovery", "", "https://discovery.example/hunter2"},
      {"discovery-srv", "", "example.org"},
      {"discovery-token", "", "hunter2"},
      {"proxy", "off", "on"},
      {"enable-v2", "0", "true"},
      {"enable-grpc-gateway", "TRUE", "false"},
      {"client-cert-file", "", "a.crt"},
      {"experimental-peer-skip-client-san-verification", "true", "false"}};
  for (const auto& [name, obeyed, refused] : cases) {
    const auto from_each_source = [&name](const std::string& value) {
      const TemporaryFile file(name + " = '" + value + "'");
      return std::vector{ParseCommandLine({"--" + name + "=" + value}, {}),
                         ParseCommandLine({"-" + name, value}, {}),
                         ParseCommandLine({}, {"HOLDFAST_" + VariableOf(name) + "=" + value}),
                         ParseCommandLine({}, {"ETCD_" + VariableOf(name) + "=" + value}),
                         ParseCommandLine({"--config-file", file.path()}, {})};
    };
    for (const auto& line : from_each_source(obeyed)) EXPECT_EQ(line.status(), absl::OkStatus());
    for (const auto& line : from_each_source(refused)) {
      EXPECT_THAT(line.status().ToString(),
                  AllOf(HasSubstr("remove it"), Not(HasSubstr("hunter2"))))
          << name;
    }
  }
}

TEST(ConfigOfEtcd, ATypoInADecisiveFlagIsNotTakenForTuning) {
  for (const char* flag : {"--discovery-svr=example.org", "--experimental-client-cert-auth=true"})
    EXPECT_THAT(ErrorOf({flag}), HasSubstr("is an unknown flag"));
}

TEST(ConfigOfEtcd, OneErrorNamesEveryVariableThatHasToBeRenamed) {
  EXPECT_THAT(ErrorOf({}, {"ETCD_NAME=x", "ETCD_DATA_DIR=/x", "ETCD_CLIENT_CERT_AUTH=true",
                           "ETCD_CONFIG_FILE=/x", "holdfast_root_password_file=/x"}),
              AllOf(HasSubstr("ETCD_NAME: rename it to HOLDFAST_NAME"),
                    HasSubstr("HOLDFAST_DATA_DIR"), HasSubstr("HOLDFAST_CLIENT_CERT_AUTH"),
                    HasSubstr("HOLDFAST_CONFIG_FILE"), HasSubstr("HOLDFAST_ROOT_PASSWORD_FILE")));
}

TEST(ConfigOfEtcd, ItsUsualFileWorksWithoutTheLinesThatOneErrorNames) {
  const std::string usual =
      "wal-dir = ''\ndiscovery = ''\ndiscovery-fallback = 'proxy'\ndiscovery-proxy = ''\n"
      "discovery-srv = ''\nstrict-reconfig-check = false\nenable-pprof = true\nproxy = 'off'\n"
      "proxy-failure-wait = 5000\nproxy-read-timeout = 0\ncert-file = ''\nclient-cert-auth = "
      "false\n"
      "peer-auto-tls = false\nself-signed-cert-validity = 1\nlog-outputs = ['stderr']\n"
      "tls-min-version = 'TLS1.2'\n";
  EXPECT_EQ(Parsed({"--config-file", TemporaryFile(usual).path()}).name, "default");
  const std::string error = ErrorOf(
      {"--config-file", TemporaryFile("data-dir = ''\ninitial-cluster = ''\n" + usual).path()});
  EXPECT_THAT(error, AllOf(HasSubstr("line 1: data-dir"), HasSubstr("line 2: initial-cluster"),
                           HasSubstr("remove the setting")));
  EXPECT_EQ(std::ranges::count(error, '\n'), 1);
}

TEST(ConfigFlags, AnEvenClusterIsWarnedAbout) {
  absl::StatusOr<CommandLine> line =
      ParseCommandLine({"--name=a", "--initial-cluster=a=http://localhost:2380,b=http://h:1"}, {});
  ASSERT_TRUE(line.ok()) << line.status();
  EXPECT_THAT(line->warnings, ElementsAre(HasSubstr("a cluster of 2 members")));
}

TEST(ConfigPrecedence, FlagOverEnvironmentOverFileOverDefault) {
  TemporaryFile file(
      "name = \"file\"\nmax-txn-ops = 5\nheartbeat-interval = 30\n"
      "listen-client-urls = [\"http://h:1\", \"http://h:2\"]\n");
  const Args environment = {"HOLDFAST_NAME=environment", "HOLDFAST_MAX_TXN_OPS=6", "PATH=/bin"};
  const Config config = Parsed({"--config-file", file.path(), "--name=flag"}, environment);
  EXPECT_EQ(config.name, "flag");
  EXPECT_EQ(config.max_txn_ops, 6u);
  EXPECT_EQ(config.heartbeat_interval, absl::Milliseconds(30));
  EXPECT_EQ(config.election_timeout, absl::Seconds(1));
  EXPECT_THAT(ToStrings(config.listen_client_urls), ElementsAre("http://h:1", "http://h:2"));
}

TEST(ConfigPrecedence, TheFileMayBeNamedInTheEnvironment) {
  TemporaryFile file("name = \"file\"\n");
  EXPECT_EQ(Parsed({}, {"HOLDFAST_CONFIG_FILE=" + file.path()}).name, "file");
  EXPECT_THAT(ErrorOf({}, {"HOLDFAST_CONFIG_FILE=/nowhere"}), HasSubstr("/nowhere"));
}

TEST(ConfigEnvironment, WhatOthersSetIsLeftAlone) {
  const absl::StatusOr<CommandLine> line = ParseCommandLine(
      {}, {"HOLDFAST_SERVICE_HOST=10.0.0.1", "HOLDFAST_SERVICE_PORT_CLIENT=2379",
           "HOLDFAST_PORT=tcp://10.0.0.1:2379", "HOLDFAST_PORT_2379_TCP_ADDR=10.0.0.1",
           "HOLDFAST_NAME_PORT=udp://10.0.0.2:53", "HOLDFAST_NAME_SERVICE_HOST=10.0.0.2",
           "HOLDFAST_BUILD_DIR=build", "HOLDFAST_CACHE_DIR=/c", "HOLDFAST_LAST_RELEASE=/r",
           "HOLDFAST_ENDPOINTS=a:2379", "HOLDFAST_USER=", "HOLDFAST_CHECK_DIR=/c",
           "HOLDFAST_AGENT_STANDS_IN_FOR=1", "ETCDCTL_API=3", "ETCD_VERSION=3.5",
           "ETCD_NAME=", "ETCD_PORT_2379_TCP=tcp://10.0.0.1:2379", "NAME=x"});
  ASSERT_TRUE(line.ok()) << line.status();
  EXPECT_EQ(line->config.name, "default");
  EXPECT_THAT(line->warnings, IsEmpty());
  for (const char* mistake : {"HOLDFAST_PORT=2379", "HOLDFAST_DATADIR=", "HOLDFAST_data_dir=/x"})
    EXPECT_THAT(ErrorOf({}, {mistake}), HasSubstr("is unknown"));
}

TEST(ConfigEnvironment, OnlyAVariableForTuningMayBeEmpty) {
  const Args tls = {"HOLDFAST_DEFAULT_LISTEN_CLIENT_URLS=https://localhost:1",
                    "HOLDFAST_DEFAULT_LISTEN_PEER_URLS=https://localhost:2"};
  for (const std::string_view flag : FlagNames()) {
    Args environment = tls;
    environment.push_back("HOLDFAST_" + VariableOf(flag) + "=");
    if (IsTuningFlag(flag)) {
      EXPECT_EQ(ParseCommandLine({}, environment).status(), absl::OkStatus());
    } else {
      EXPECT_THAT(ErrorOf({}, environment),
                  AllOf(HasSubstr(VariableOf(flag)), HasSubstr("the value is empty")));
    }
  }
  EXPECT_THAT(ErrorOf({}, {"HOLDFAST_ROOT_PASSWORD_FILE=\"\"\r"}), HasSubstr("the value is empty"));
  EXPECT_EQ(Parsed({"--data-dir=/d"}, {"HOLDFAST_DATA_DIR="}).data_dir, "/d");
}

// The members that `./dev up` and the tests start inherit what a developer or CI has set.
TEST(ConfigEnvironment, TheVariablesOfTheBuildScriptAreLeftAlone) {
  std::ifstream file(SourcePath("dev"));
  const std::string script(std::istreambuf_iterator<char>(file), {});
  const std::string help = script.substr(script.find("\nenvironment: "));
  const std::regex variable("HOLDFAST_[A-Z_]+");
  Args environment;
  for (std::sregex_iterator it(help.begin(), help.end(), variable), end; it != end; ++it) {
    environment.push_back(it->str() + "=1");
  }
  ASSERT_THAT(environment, testing::Contains("HOLDFAST_WERROR=1"));
  EXPECT_EQ(Parsed({}, environment).name, "default");
}

struct ErrorCase {
  std::string what;
  Args args;
  std::vector<std::string> parts;  // all in the text
};

class ConfigErrors : public testing::TestWithParam<ErrorCase> {};

TEST_P(ConfigErrors, SayWhatIsWrongAndWhatToDo) {
  const std::string text = ErrorOf(GetParam().args);
  for (const std::string& part : GetParam().parts) EXPECT_THAT(text, HasSubstr(part));
}

const std::vector<ErrorCase> kErrorCases = {
    {"UnknownFlag", {"--nmae=x"}, {"--nmae", "did you mean --name?"}},
    {"UnknownSingleDash", {"-data_dir", "x"}, {"-data_dir", "did you mean --data-dir?"}},
    {"UnknownFarOff", {"--zzzzzzzzzzzzz"}, {"unknown flag", "--help"}},
    {"NeitherYesNorNo", {"--force-new-cluster=maybe"}, {"'maybe' is unknown", "true or false"}},
    {"SchedulingUnknown", {"--cpu-scheduling=fast"}, {"'fast' is unknown", "auto or normal"}},
    {"RepairUnknown", {"--repair=perhaps"}, {"'perhaps' is unknown", "auto or manual"}},
    {"Positional", {"a.toml"}, {"'a.toml' is not a flag"}},
    {"NoValue", {"--name"}, {"--name needs a value: --name=NAME"}},
    {"NoValueBeforeFlag", {"--name", "--data-dir=x"}, {"--name needs a value"}},
    {"EmptyValue", {"--name="}, {"--name=: the value is empty"}},
    {"NotANumber", {"--max-txn-ops=many"}, {"--max-txn-ops=many", "not a whole number"}},
    {"Negative", {"--max-txn-ops=-1"}, {"out of range", "1 to 100000"}},
    {"NoDuration", {"--heartbeat-interval=100mm"}, {"'100mm'", "not a number of milliseconds"}},
    {"OtherScheme", {"--listen-client-urls=unix://h:1"}, {"unix", "only http://"}},
    {"NoScheme", {"--listen-client-urls=h:1"}, {"not a URL", "write http://h:1"}},
    {"NoPort", {"--listen-client-urls=http://h"}, {"no port"}},
    {"NoPortV6", {"--listen-client-urls=http://[::1]"}, {"no port"}},
    {"BadPort", {"--listen-client-urls=http://h:99999"}, {"99999", "65535"}},
    {"Path", {"--listen-client-urls=http://h:1/x"}, {"nothing after it"}},
    {"NoHost", {"--listen-client-urls=http://:1"}, {"no valid host"}},
    {"BareV6", {"--listen-client-urls=http://::1:80"}, {"brackets"}},
    {"Twice", {"--listen-client-urls=http://h:1,http://h:1"}, {"http://h:1", "twice"}},
    {"LeadingComma", {"--listen-client-urls=,http://h:1"}, {"nothing between two commas"}},
    {"AdvertiseWildcard",
     {"--advertise-client-urls=http://0.0.0.0:2379"},
     {"--advertise-client-urls", "http://0.0.0.0:2379", "address of this machine"}},
    {"AdvertiseWildcardV6", {"--advertise-client-urls=http://[::]:2379"}, {"cannot reach"}},
    {"AdvertiseMissing",
     {"--listen-client-urls=http://0.0.0.0:2379"},
     {"--advertise-client-urls is missing", "http://10.0.0.1:2379"}},
    {"PeerAdvertiseMissing",
     {"--listen-peer-urls=http://[::]:2380"},
     {"--initial-advertise-peer-urls is missing"}},
    {"AdvertisePortZero", {"--advertise-client-urls=http://h:0"}, {"port 0", "write the port"}},
    {"PeerPortZero",
     {"--name=a", "--initial-cluster=a=http://h:0,b=http://g:1"},
     {"a=http://h:0", "port 0"}},
    {"SamePort",
     {"--listen-client-urls=http://h:1", "--listen-peer-urls=http://h:1"},
     {"http://h:1", "separate ports"}},
    {"ClusterNotAList", {"--initial-cluster=http://h:1"}, {"not NAME=URL", "a=http://"}},
    {"ClusterWithoutName", {"--initial-cluster==http://h:1"}, {"not NAME=URL"}},
    {"ClusterUrlTwice",
     {"--name=a", "--initial-cluster=a=http://h:1,b=http://h:1"},
     {"http://h:1 appears twice"}},
    {"ClusterWithoutMe",
     {"--name=c", "--initial-cluster=a=http://h:1,b=http://g:1"},
     {"--name=c is not in --initial-cluster", "a, b", "c=http://localhost:2380"}},
    {"ClusterOtherUrl",
     {"--name=a", "--initial-cluster=a=http://h:1", "--initial-advertise-peer-urls=http://h:2"},
     {"lists a at http://h:1", "is http://h:2", "make them equal"}},
    {"ClusterWildcard", {"--name=a", "--initial-cluster=a=http://0.0.0.0:1"}, {"http://0.0.0.0:1"}},
    {"State", {"--initial-cluster-state=old"}, {"'old'", "new or existing"}},
    {"ElectionTooShort",
     {"--heartbeat-interval=100", "--election-timeout=499"},
     {"--election-timeout=499", "at least 500"}},
    {"ElectionTooLong", {"--election-timeout=50001"}, {"at most 50000"}},
    {"HeartbeatTooShort", {"--heartbeat-interval=9"}, {"at least 10"}},
    {"RequestTooSmall", {"--max-request-bytes=1"}, {"1024 to 8388608"}},
    {"RequestTooLarge", {"--max-request-bytes=8388609"}, {"1024 to 8388608"}},
    {"TxnOps", {"--max-txn-ops=0"}, {"1 to 100000"}},
    {"LogLevel", {"--log-level=loud"}, {"debug, info, warn or error"}},
    {"NameWithSlash", {"--name=a/b"}, {"'/'"}},
    {"NameTooLong", {"--name=" + std::string(129, 'n')}, {"1 to 128 bytes"}},
    {"Token", {"--initial-cluster-token=" + std::string(129, 't')}, {"at most 128"}},
    {"FileMissing", {"--config-file=/nowhere/x.toml"}, {"/nowhere/x.toml", "No such file"}},
};

INSTANTIATE_TEST_SUITE_P(Table, ConfigErrors, testing::ValuesIn(kErrorCases),
                         [](const auto& info) { return info.param.what; });

TEST(ConfigErrors, TooManyMembersAreRefused) {
  std::string cluster = "a=http://localhost:2380";
  for (int i = 0; i < 9; ++i)
    cluster += ",m" + std::to_string(i) + "=http://h:" + std::to_string(i + 1);
  EXPECT_THAT(ErrorOf({"--name=a", "--initial-cluster=" + cluster}), HasSubstr("10 members"));
}

TEST(ConfigErrors, OfTheEnvironmentNameTheVariable) {
  EXPECT_THAT(ErrorOf({}, {"HOLDFAST_MAX_TXN_OPS=x"}),
              AllOf(HasSubstr("HOLDFAST_MAX_TXN_OPS=x"), HasSubstr("not a whole number")));
  EXPECT_THAT(ErrorOf({}, {"HOLDFAST_DATADIR=/x"}),
              AllOf(HasSubstr("HOLDFAST_DATADIR"), HasSubstr("did you mean --data-dir?")));
}

TEST(ConfigErrors, OfTheFileNameTheLine) {
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"name = \"a\"\ndatadir = \"x\"\n",
       "line 2: the key 'datadir' is unknown: did you mean data-dir?"},
      {"name = \"a\"\n\nmax-txn-ops = \"x\"\n", "line 3: max-txn-ops = x: 'x' is not"},
      {"name = \n", "line 1 is not TOML"},
      {"name = \"a\"\nname = \"b\"\n", "line 2: name is already set"},
      {"[listen]\nclient = 1\n", "'listen' must be"},
      {"heartbeat-interval = 1.5\n", "line 1: 'heartbeat-interval' must be"},
      {"config-file = \"other.toml\"\n", "'config-file' is unknown"},
  };
  for (const auto& [text, part] : cases) {
    TemporaryFile file(text);
    EXPECT_THAT(ErrorOf({"--config-file=" + file.path()}), HasSubstr(part)) << text;
  }
}

TEST(ConfigFlagsTest, MetricsHavePortsOfTheirOwnIfWished) {
  EXPECT_THAT(Parsed({}).listen_metrics_urls, IsEmpty());
  const Config config =
      Parsed({"--listen-metrics-urls", "http://127.0.0.1:9100", "--metrics=extensive"});
  EXPECT_THAT(ToStrings(config.listen_metrics_urls), ElementsAre("http://127.0.0.1:9100"));
  EXPECT_THAT(ErrorOf({"--metrics=all"}), HasSubstr("basic or extensive"));
  EXPECT_THAT(ErrorOf({"--listen-metrics-urls=http://localhost:2379"}),
              HasSubstr("already serves clients or peers"));
}

}  // namespace
}  // namespace holdfast::server
