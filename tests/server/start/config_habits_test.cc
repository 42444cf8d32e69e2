// Tests settings as people really type and save them. Unambiguous input works, other input is
// rejected with its cause, and no mistake silently opens an empty store.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include "base/strings.h"
#include "server/config/data_dir.h"
#include "server/config/flags.h"
#include "server/start/identity.h"
#include "wire/net/listen_socket.h"

namespace holdfast::server {
namespace {

namespace fs = std::filesystem;
using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using Args = std::vector<std::string>;

class ConfigHabits : public testing::Test {
 protected:
  ConfigHabits()
      : root_(fs::path(testing::TempDir()) /
              ("config_habits_" + std::to_string(getpid()) + "_" +
               testing::UnitTest::GetInstance()->current_test_info()->name())) {
    fs::create_directories(root_);
  }
  ~ConfigHabits() override { fs::remove_all(root_); }

  static CommandLine Read(const Args& args, const Args& environment = {}) {
    absl::StatusOr<CommandLine> line = ParseCommandLine(args, environment);
    EXPECT_TRUE(line.ok()) << line.status();
    return line.ok() ? *line : CommandLine();
  }
  static std::string ParseError(const Args& args, const Args& environment = {}) {
    const absl::Status status = ParseCommandLine(args, environment).status();
    EXPECT_EQ(status.code(), absl::StatusCode::kInvalidArgument) << status;
    return std::string(base::Message(status));
  }
  Args InFile(std::string_view text) const {
    const std::string path = (root_ / "x.toml").string();
    std::ofstream(path, std::ios::binary) << text;
    return {"--config-file=" + path};
  }
  std::string Path(const std::string& name) const { return (root_ / name).string(); }
  // Creates a data directory as a member's first start leaves it.
  void Bootstrap(const std::string& name) const {
    fs::create_directories(root_ / name / "log");
    std::ofstream(root_ / name / "member.json") << "{}";
  }

  const fs::path root_;
};

TEST_F(ConfigHabits, AListMayHaveBlanksACommaAtItsEndAndUrlsAsBrowsersShowThem) {
  const std::string urls = "http://h:1, HTTP://g:2/ ,";
  for (const char* flag : {"listen-client-urls", "advertise-client-urls", "listen-metrics-urls"}) {
    const Config config = Read({std::string("--") + flag + "=" + urls}).config;
    const auto& found = flag == std::string_view("listen-client-urls") ? config.listen_client_urls
                        : flag == std::string_view("listen-metrics-urls")
                            ? config.listen_metrics_urls
                            : config.advertise_client_urls;
    EXPECT_THAT(ToStrings(found), ElementsAre("http://h:1", "http://g:2")) << flag;
  }
  const std::string members = "a = http://h:1, b=http://g:2/, a=http://h:3,\r";
  for (const Config& config :
       {Read({"--name=a", "--initial-cluster=" + members}).config,
        Read({"--name=a"}, {"HOLDFAST_INITIAL_CLUSTER=" + members}).config,
        Read(InFile("name = \"a\"\ninitial-cluster = [\"a = http://h:1\", \" b=http://g:2\", "
                    "\"a=http://h:3\", \"\"]\n"))
            .config}) {
    ASSERT_EQ(config.initial_cluster.size(), 2u);
    EXPECT_EQ(config.initial_cluster[0].name, "a");
    EXPECT_THAT(ToStrings(config.initial_cluster[0].peer_urls),
                ElementsAre("http://h:1", "http://h:3"));
    EXPECT_EQ(config.initial_cluster[1].name, "b");
  }
}

TEST_F(ConfigHabits, ANameMayBeOfAnyScript) {
  for (const char* name : {"узел-1", "节点", "nœud"}) {
    const Config config =
        Read({std::string("--name=") + name,
              std::string("--initial-cluster=") + name + "=http://h:1,b=http://g:2"})
            .config;
    EXPECT_EQ(config.name, name);
    EXPECT_EQ(config.initial_cluster[0].name, name);
    EXPECT_EQ(config.data_dir, std::string(name) + ".holdfast");
  }
  EXPECT_THAT(ParseError({"--name=b", "--initial-cluster=узел=http://h:1"}), HasSubstr("has узел"));
  // Names that Protobuf and JSON cannot encode are rejected, and so are names that look like
  // others.
  EXPECT_THAT(ParseError({"--name=n\xE9"}), HasSubstr("--name=n\\xe9 contains invalid UTF-8"));
  EXPECT_THAT(ParseError({"--name=a\u200B"}), HasSubstr("invisible characters"));
}

TEST_F(ConfigHabits, NumbersAndWordsMayBeTypedAsUsual) {
  const Config config =
      Read({"--quota-backend-bytes=8GiB", "--log-bytes=1g", "--cache-bytes", "2 MB",
            "--snapshot-rate-bytes=1M", "--mirror-rate-bytes=0", "--disk-reserve-bytes", "-10",
            "--heartbeat-interval=200ms", "--election-timeout=2s", "--max-txn-ops= 7 ",
            "--session-ttl= 2h ", "--log-level=WARN", "--initial-cluster-state=Existing",
            "--auto-compaction-mode=Revision", "--auto-compaction-retention= 5",
            "--force-new-cluster=1", "--repair=Manual", "--metrics=BASIC"})
          .config;
  EXPECT_EQ(config.quota_backend_bytes, int64_t{8} << 30);
  EXPECT_EQ(config.log_bytes, uint64_t{1} << 30);
  EXPECT_EQ(config.cache_bytes, uint64_t{2} << 20);
  EXPECT_EQ(config.snapshot_rate_bytes, uint64_t{1} << 20);
  EXPECT_EQ(config.mirror_rate_bytes, 0u);
  EXPECT_EQ(config.disk_reserve_bytes, -10);
  EXPECT_EQ(config.heartbeat_interval, absl::Milliseconds(200));
  EXPECT_EQ(config.election_timeout, absl::Seconds(2));
  EXPECT_EQ(config.max_txn_ops, 7u);
  EXPECT_EQ(config.session_ttl, absl::Hours(2));
  EXPECT_EQ(config.log_level, "warn");
  EXPECT_EQ(config.initial_cluster_state, ClusterState::kExisting);
  EXPECT_EQ(config.compaction.revisions, 5);
  EXPECT_EQ(config.repair, RepairMode::kManual);
  EXPECT_TRUE(config.force_new_cluster);
  EXPECT_EQ(Read({"--initial-cluster-token=dG9r="}).config.initial_cluster_token, "dG9r=");
}

TEST_F(ConfigHabits, AnEnvironmentFileMayHaveQuotesAndWindowsLineEnds) {
  const CommandLine line = Read(
      {}, {"HOLDFAST_NAME=a\r", "HOLDFAST_LISTEN_CLIENT_URLS=\"http://h:1\"\r",
           "HOLDFAST_MAX_TXN_OPS='5'", "HOLDFAST_LOG_LEVEL=\"error\"\r", "HOLDFAST_LOG_FORMAT=\r"});
  EXPECT_EQ(line.config.name, "a");
  EXPECT_THAT(ToStrings(line.config.listen_client_urls), ElementsAre("http://h:1"));
  EXPECT_EQ(line.config.max_txn_ops, 5u);
  EXPECT_EQ(line.config.log_level, "error");
  EXPECT_FALSE(line.config.logs_json);
  EXPECT_THAT(line.warnings, IsEmpty());
  // The quotes are kept, because existing members may have such a name.
  const CommandLine quoted = Read({}, {"HOLDFAST_NAME=\"a\""});
  EXPECT_EQ(quoted.config.name, "\"a\"");
  EXPECT_THAT(quoted.warnings, ElementsAre(HasSubstr("the quotes are part of the value")));
}

TEST_F(ConfigHabits, ANewDataDirectoryWithStrayCharactersIsRejected) {
  Bootstrap("data");
  const std::vector<std::pair<std::string, std::string>> names = {
      {"data\r", "ends with a carriage return"},
      {"data ", "ends with a space"},
      {"da\x01ta", "contains the control character \\x01"}};
  for (const auto& [name, flaw] : names) {
    for (const Args& given : {Args{"--data-dir=" + Path(name)}, Args{}}) {
      const Args environment = given.empty() ? Args{"HOLDFAST_DATA_DIR=" + Path(name)} : Args{};
      EXPECT_THAT(ParseError(given, environment), HasSubstr(flaw));
    }
    // A directory that an interrupted first start has left does not count as a store.
    fs::create_directories(root_ / name / "log");
    EXPECT_THAT(ParseError({"--data-dir=" + Path(name)}), HasSubstr(flaw));
    Bootstrap(name);
    const CommandLine line = Read({"--data-dir=" + Path(name)});
    EXPECT_EQ(line.config.data_dir, Path(name));
    EXPECT_THAT(line.warnings, ElementsAre(AllOf(HasSubstr(flaw), HasSubstr("it is used"))));
  }
  EXPECT_THAT(ParseError({}, {"HOLDFAST_DATA_DIR=" + Path("data") + "\r "}),
              HasSubstr("write " + Path("data")));
  EXPECT_THAT(ParseError({}, {"HOLDFAST_DATA_DIR=\"" + Path("data") + "\""}),
              AllOf(HasSubstr("is enclosed in quotes"), HasSubstr("write " + Path("data"))));
  EXPECT_THAT(Read({"--data-dir=" + Path("my data")}).warnings, IsEmpty());
}

TEST_F(ConfigHabits, ATokenWithStrayCharactersBootstrapsNoCluster) {
  const std::string dir = "--data-dir=" + Path("data");
  const std::string token = "HOLDFAST_INITIAL_CLUSTER_TOKEN=t\r";
  EXPECT_THAT(ParseError({dir}, {token}),
              AllOf(HasSubstr("TOKEN=t\\x0d: the value ends with a carriage return"),
                    HasSubstr("write t, or --initial-cluster-state=existing")));
  EXPECT_THAT(Read({dir, "--initial-cluster-state=existing"}, {token}).warnings,
              ElementsAre(HasSubstr("carriage return")));
  // A member that was bootstrapped with this token still starts.
  Bootstrap("data");
  const CommandLine line = Read({dir}, {token});
  EXPECT_EQ(line.config.initial_cluster_token, "t\r");
  EXPECT_THAT(line.warnings,
              ElementsAre(HasSubstr("applied only when the cluster was bootstrapped")));
  EXPECT_EQ(Read({"--initial-cluster-token=my token"}).config.initial_cluster_token, "my token");
}

TEST_F(ConfigHabits, VariablesForTuningThatHaveNoEffectCauseWarnings) {
  const CommandLine line =
      Read({}, {"ETCD_SNAPSHOT_COUNT=5", "holdfast_log_level=debug", "ETCD_ENABLE_PPROF=true"});
  EXPECT_EQ(line.config.snapshot_count, Config().snapshot_count);
  EXPECT_EQ(line.config.log_level, "info");
  EXPECT_THAT(
      line.warnings,
      ElementsAre(AllOf(HasSubstr("ETCD_SNAPSHOT_COUNT"), HasSubstr("HOLDFAST_SNAPSHOT_COUNT")),
                  AllOf(HasSubstr("holdfast_log_level"), HasSubstr("HOLDFAST_LOG_LEVEL")),
                  AllOf(HasSubstr("ETCD_ENABLE_PPROF"), HasSubstr("no effect"))));
}

TEST_F(ConfigHabits, TheFileMayComeFromAnotherEditor) {
  const std::string text =
      "\xEF\xBB\xBFname = \"a\"\r\nData_Dir = \"/d\"\r\nMAX-TXN-OPS = \"5\"\r\n"
      "log-bytes = \"1GiB\"\r\n";
  const Config config = Read(InFile(text)).config;
  EXPECT_EQ(config.name, "a");
  EXPECT_EQ(config.data_dir, "/d");
  EXPECT_EQ(config.max_txn_ops, 5u);
  EXPECT_EQ(config.log_bytes, uint64_t{1} << 30);
  EXPECT_THAT(Read(InFile("# to do\n")).warnings, ElementsAre(HasSubstr("sets nothing")));
}

TEST_F(ConfigHabits, InvalidTomlIsReportedWithTheCorrectedLine) {
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"name: a\n",
       "line 1 is YAML, as in etcd's configuration file, but holdfastd reads TOML: write name = "
       "\"a\""},
      {"# etcd\n---\n\nlisten-client-urls: http://h:1,http://h:2 # both\n",
       "write listen-client-urls = \"http://h:1,http://h:2\""},
      {"client-transport-security:\n  auto-tls: true\nname: 'b'\n", "line 2 is YAML"},
      {"listen-client-urls = [\n  http://h:1\n]\nname = \"a\"\n", "line 2 is not TOML: Error"},
      {"snapshot-count: 10000\n", "write snapshot-count = 10000"},
      {"data-dir: '/var/lib/etcd'\n", "write data-dir = \"/var/lib/etcd\""},
      {"# etcd\nETCD_DATA_DIR=/d\n",
       "line 2 sets an environment variable, but holdfastd reads TOML: write data-dir = \"/d\""},
      {"ETCD_NAME=\"a\"\r\n", "write name = \"a\""},
      {"export HOLDFAST_NAME=a\n", "write name = \"a\""},
      {"ETCD_OPTS=\n", "write each setting with the name of its flag"},
      {"name = a\n", "line 1 is not TOML: write name = \"a\""},
      {"max-txn-ops = 5\nquota-backend-bytes = 8GiB\n",
       "line 2 is not TOML: write quota-backend-bytes = \"8GiB\""},
      {"name = \u201Ca\u201D\n", "write name = \"a\""},
      {std::string("n\0a\0", 4), "it is UTF-16: save it as UTF-8"},
      {"name = \"a\"\ndata-dir = \"/\xE9t\xE9\"\n", "line 2 is not UTF-8: save the file as UTF-8"},
      {"data-dir = \"a\"\ndata_dir = \"b\"\n", "line 2: data-dir is already set in line 1"},
      {"site = \"a\"\nsite = \"a\"\n", "line 2: site is already set in an earlier line"},
      {"data-dir = [\"a\", \"b\"]\n", "one value, and not a list"},
  };
  for (const auto& [text, part] : cases)
    EXPECT_THAT(ParseError(InFile(text)), HasSubstr(part)) << text;
  EXPECT_THAT(ParseError({}, {"HOLDFAST_CONFIG_FILE=" + Path("x.toml") + "\r"}),
              HasSubstr("its name ends with a carriage return"));
}

struct Advice {
  Args args;
  std::string part;
};

TEST_F(ConfigHabits, AMessageAdvisesTheRightThing) {
  const std::vector<Advice> cases = {
      {{"--max-txn-ops=99999999999999999999"}, "is out of range: write 1 to 100000"},
      {{"--max-txn-ops=-1"}, "is out of range: write 1 to 100000"},
      {{"--snapshot-rate-bytes=1"}, "write 65536 to 1099511627776 bytes, or 0 for no limit"},
      {{"--heartbeat-interval=fast"}, "'fast' is not a number of milliseconds"},
      {{"-xyz"}, "-xyz is an unknown flag"},
      {{"-d", "data"}, "'-d' is not a flag: every setting is --flag=value, and holdfastd --help"},
      {{"\u2014name=a"}, "begins with a long dash: write --name=a"},
      {{"--DATADIR=x"}, "did you mean --data-dir?"},
      {{"--listen-client-urls=10.0.0.1:2379"}, "is not a URL: write http://10.0.0.1:2379"},
      {{"--listen-client-urls=http://h:1 http://h:2"}, "separate URLs with commas"},
      {{"--listen-client-urls=http://h:1,,http://h:2"}, "nothing between two commas"},
      {{"--listen-client-urls=http://h:1, http://h:1"}, "twice in this list: write it once"},
      {{"--listen-client-urls=http://127.0.0.1:1,http://localhost:1"},
       "--listen-client-urls: http://localhost:1 overlaps http://127.0.0.1:1: remove"},
      {{"--listen-client-urls=http://h:1,http://0.0.0.0:1", "--advertise-client-urls=http://h:1"},
       "remove http://h:1"},
      {{"--listen-client-urls=http://127.0.0.1:1", "--listen-peer-urls=http://localhost:1"},
       "http://localhost:1 in --listen-peer-urls overlaps http://127.0.0.1:1 in "
       "--listen-client-urls: clients and peers need separate ports"},
  };
  for (const auto& [args, part] : cases) EXPECT_THAT(ParseError(args), HasSubstr(part)) << args[0];
  EXPECT_THAT(ParseError({}, {"HOLDFAST_MAX_TXN_OPS=0"}),
              HasSubstr("HOLDFAST_MAX_TXN_OPS=0: 0 is out"));
  EXPECT_THAT(Read({"-version"}).print, HasSubstr("holdfastd "));
}

TEST_F(ConfigHabits, ReadOnlyDiskDescriptorAndPermissionErrorsDiffer) {
  const auto text = [](int error) {
    return std::string(base::Message(ExplainFileError(error, "cannot create /d")));
  };
  EXPECT_EQ(text(EROFS),
            "cannot create /d: Read-only file system: mount it read-write, or choose a --data-dir "
            "on another disk");
  EXPECT_THAT(text(EMFILE), HasSubstr("LimitNOFILE"));
  EXPECT_THAT(text(ENFILE), HasSubstr("fs.file-max"));
  EXPECT_THAT(text(EACCES), HasSubstr("permission to write"));

  const pid_t child = fork();
  if (child == 0) {
    const rlimit none = {.rlim_cur = 0, .rlim_max = 0};
    if (setrlimit(RLIMIT_NOFILE, &none) != 0) _exit(2);
    for (const char* host : {"127.0.0.1", "localhost"}) {
      const absl::Status status = CheckCanListen("listen-client-urls", {{.host = host, .port = 0}});
      if (base::Message(status).find("LimitNOFILE") == std::string_view::npos) _exit(1);
    }
    _exit(0);
  }
  int status = 0;
  ASSERT_EQ(waitpid(child, &status, 0), child);
  EXPECT_EQ(status, 0);
}

}  // namespace
}  // namespace holdfast::server
