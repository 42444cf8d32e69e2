// Tests the agent's configuration file, its check programs, and the handoff state that it passes to
// its successor in a graceful reload.
#include "agent/config/config.h"

#include <cstdlib>
#include <filesystem>
#include <fstream>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "agent/config/check_program.h"
#include "agent/config/default_directory.h"
#include "agent/start/handoff_state.h"
#include "client/versions/version_store.h"
#include "tests/scratch_dir.h"

namespace holdfast::agent {
namespace {

using testing::HasSubstr;
using testing::Not;
using testing::StartsWith;

// Parses a configuration file in which `fields` begin on line 3.
absl::StatusOr<Config> Parsed(const std::string& fields, std::optional<size_t> memory = {}) {
  return ParseConfig("// one\n{\"endpoints\": [\"a:1\"], /* two */\n" + fields + "}", "f", memory);
}

std::string ConfigErrorOf(const std::string& fields) {
  return std::string(Parsed(fields).status().message());
}

TEST(AgentFile, HasNoProbationAndListensWhereEtcdsClientsLook) {
  const auto config = Parsed(R"("prefixes": [{"prefix": "/a/"}])");
  ASSERT_TRUE(config.ok()) << config.status();
  EXPECT_EQ(config->client.prefixes.at(0).policy.probation(), absl::ZeroDuration());
  EXPECT_EQ(config->listeners.at(0).ClientUrl(), "http://127.0.0.1:2379");
  EXPECT_EQ(config->listeners.at(0).identity, Identity::kCaller);
}

TEST(AgentFile, OnlyThePrefixesOfWorkersKvLackTheGuardsOfFailStatic) {
  const auto guards_of = [](const std::string& prefix, const std::string& fields = "") {
    const auto config = Parsed(R"("prefixes": [{"policy": "fail-static", "prefix": ")" + prefix +
                               '"' + fields + "}]");
    const Policy& policy = config.value().client.prefixes.at(0).policy;
    return std::pair(policy.hold_if_deletes(), policy.hold_if_grows());
  };
  const auto none = guards_of("/kv/config/", R"(, "workers_kv": true)");
  EXPECT_EQ(none.first, 1);
  for (const char* prefix : {"/kv/", "/kv/ns/", "/kv/title/a", "/kv/data", "/kv/data/",
                             "/kv/data/0a", "/kv/data/0123456789abcdef0123456789abcdef/user:"}) {
    EXPECT_EQ(guards_of(prefix), none) << prefix;
  }
  for (const char* prefix :
       {"/", "/kv", "/kv/config/", "/kv/database/", "/kv/data/db/", "/kv/ns/team/"})
    EXPECT_EQ(guards_of(prefix), std::pair(0.3, 2.0)) << prefix;
}

TEST(AgentFile, AnErrorNamesItsLine) {
  for (const auto& [fields, error] : std::vector<std::pair<std::string, std::string>>{
           {"\n\"prefixs\": []", "f:4: prefixs is unknown"},
           {"\"prefixes\": [{\"prefix\": \"/a/\"},\n{\"prefix\": \"/b/\",\n\"chek\": 1}]",
            "f:5: prefixes[1].chek is unknown"},
           {"\"prefixes\": [\n{\"policy\": \"fail-static\"}]",
            "f:4: prefixes[0].prefix is missing"},
           {"\"endpoints\": []", "f:3: endpoints appears twice: first on line 2"},
           {"\"name\": \"a\",\n", "f:4: it is not valid JSON"},
           {R"("prefixes": [{"prefix": "/a/", "probation": "1s"}])",
            "f:3: prefixes[0].probation does not apply"},
           {R"("prefixes": [{"prefix": "/a/", "check": []}])", "f:3: prefixes[0].check must name"},
           {R"("listen": [{"address": "0.0.0.0:1"}])",
            "f:3: listen[0].address is not a loopback address"},
           {R"("listen": [{"address": "[::1]:1", "allow_users": [0]}])",
            "f:3: listen[0].allow_users applies only to"},
           {R"("listen": [{"address": "unix:s", "mode": "0999"}])",
            "f:3: listen[0].mode must be octal"},
           {R"("listen": [{"address": "unix:s", "readers": "By-Token"}])",
            "f:3: listen[0].readers must be"},
           {R"("listen": [{"address": "unix:s"}, {"address": "unix://s"}])",
            "f:3: listen[1].address is already used"},
           {R"("plain_clients": false)", "f:3: plain_clients can only be true"},
           {R"("prefixes": [{"prefix": "/a/", "trials_cancel_watches": true}])",
            "f:3: prefixes[0].trials_cancel_watches can only be false"},
           {R"("prefixes": [{"prefix": "/a/", "max_age_cancels_watches": false}])",
            "f:3: prefixes[0].max_age_cancels_watches can only be true"},
           {"\"retry\": " + std::string(100'000, '['), "f:3: it is nested more than 16"}}) {
    EXPECT_THAT(ConfigErrorOf(fields), StartsWith(error));
  }
}

TEST(AgentFile, TheAgentsOwnAddressIsRejectedAsAnEndpoint) {
  for (const char* host : {"127.0.0.1", "http://localhost"}) {
    const auto config =
        ParseConfig("{\"endpoints\": [\"a:2379\",\n\"" + std::string(host) + ":2379\"]}", "f");
    EXPECT_THAT(std::string(config.status().message()), StartsWith("f:2: the endpoint"));
  }
  EXPECT_TRUE(ParseConfig(R"({"endpoints": ["a:2379", "127.0.0.2:2379"]})", "f").ok());
}

TEST(AgentFile, ASettingMayNameWhatIsAlwaysSo) {
  EXPECT_EQ(ConfigErrorOf(R"("plain_clients": true, "prefixes": [{"prefix": "/a/",
      "policy": "fail-closed", "max_age": "1h", "max_age_cancels_watches": true,
      "trials_cancel_watches": false}])"),
            "");
}

TEST(AgentFile, AnAgentThatLogsInMustNameTheReadersOfEachPortWithData) {
  const std::string accounts =
      R"("prefixes": [{"prefix": "/accounts/", "policy": "fail-closed", "max_age": "1h"}])";
  const auto error_of = [&](const std::string& login, const std::string& listener) {
    return ConfigErrorOf(accounts + login + R"(, "listen": [{"address": "unix:s"},
        {"address": "127.0.0.1:1")" +
                         listener + "}]");
  };
  for (const std::string login :
       {R"(, "credentials": {"token": "t"})", R"(, "tls": {"cert_file": "c", "key_file": "k"})"}) {
    EXPECT_THAT(ConfigErrorOf(accounts + login),
                testing::AllOf(StartsWith("f: listen is missing"), HasSubstr("readers")));
    for (const char* listener : {"", R"(, "identity": "agent")"})
      EXPECT_THAT(error_of(login, listener), StartsWith("f:4: listen[1].readers is missing"));
    for (const char* listener : {R"(, "readers": "anybody")", R"(, "readers": "by-token")",
                                 R"(, "serves": "health")", R"(, "serves": "logins")"})
      EXPECT_EQ(error_of(login, listener), "") << listener;
  }
  EXPECT_EQ(error_of(R"(, "tls": {"ca_file": "ca"})", ""), "");
}

TEST(AgentFile, AListenerGrantsMoreThanChecksOnlyToNamedCallers) {
  const auto described = [](const std::string& listener, const std::string& guard = "") {
    const auto config = ParseConfig(
        R"({"endpoints": ["a:1"], "disk_dir": "/d", "prefixes": [{"prefix": "/accounts/",
            "policy": "fail-closed", "max_age": "1h")" +
            guard + R"(}], "listen": [{"address": "unix:/s")" + listener + "}]}",
        "f");
    return config.ok() ? Describe(*config) : config.status().ToString();
  };
  EXPECT_THAT(described(""), HasSubstr("unix:/s, serves logins of /accounts/, readers"));
  EXPECT_THAT(described(R"(, "readers": "by-token")"), HasSubstr("unix:/s, readers"));
  EXPECT_THAT(described("", R"(, "hold_if_deletes": 0.5)"), HasSubstr("unix:/s, readers"));
  EXPECT_THAT(described(R"(, "readers": "by-token", "accounts": "/accounts/")"),
              HasSubstr("serves logins"));
  const std::string named = R"(, "allow_users": [0], "grants": )";
  EXPECT_THAT(described(named + R"(["account-writes"])"), HasSubstr("grants account-writes"));
  EXPECT_THAT(described(named + R"(["sessions"])"), HasSubstr("--read /accounts-signing/"));
  EXPECT_THAT(described(named + R"(["writes"])"), HasSubstr("can contain only"));
  EXPECT_THAT(described(named + R"([], "serves": "health")"), HasSubstr("grants applies only"));
  EXPECT_THAT(described(R"(, "grants": ["account-writes"])"), HasSubstr("needs its callers named"));
  EXPECT_THAT(
      described(R"(, "grants": ["account-writes"], "token_file": "t", "identity": "agent")"),
      HasSubstr("protects nothing"));
  EXPECT_THAT(described(R"(, "token_file": "t")"), HasSubstr("token_file applies only"));
}

TEST(AgentFile, AServiceDirectoryIsComplete) {
  const ScratchDir dir;
  std::ofstream(dir.path() + "/endpoints") << "https://a:1\n";
  std::ofstream(dir.path() + "/prefixes") << "read /a/\nread /kv/\naccounts /accounts/\n";
  const auto parsed = [&dir](const std::string& fields) {
    return ParseConfig(R"({"service_dir": ")" + dir.path() + "\", " + fields + "}", "f", 6000);
  };
  const auto config =
      parsed(R"("disk_dir": "/d", "prefixes": [{"prefix": "/accounts/", "check": ["true"]}])");
  ASSERT_TRUE(config.ok()) << config.status();
  EXPECT_THAT(Describe(*config),
              testing::AllOf(HasSubstr("listen unix:/d/agent.sock, mode 0600, serves logins"),
                             testing::ContainsRegex("/accounts/: fail-closed after 24h[^\n]*check"),
                             testing::ContainsRegex("/a/: latest[^\n]*max_bytes 1000,"),
                             testing::ContainsRegex("/kv/: latest[^\n]*Workers KV")));
  EXPECT_THAT(parsed(R"("disk_dir": "/)" + std::string(100, 'd') + '"').status().ToString(),
              HasSubstr("too long"));
}

// Sets an environment variable while it exists.
class ScopedVariable {
 public:
  ScopedVariable(const char* name, const std::string& value) : name_(name) {
    if (const char* const before = std::getenv(name)) before_ = before;
    setenv(name, value.c_str(), /*replace=*/1);
  }
  ~ScopedVariable() { before_ ? setenv(name_, before_->c_str(), /*replace=*/1) : unsetenv(name_); }
  ScopedVariable(const ScopedVariable&) = delete;
  ScopedVariable& operator=(const ScopedVariable&) = delete;

 private:
  const char* const name_;
  std::optional<std::string> before_;
};

TEST(DefaultDirectory, IsInTheStateDirectoryUnlessAnotherIsNamedOrInUse) {
  const ScratchDir dir;
  const std::string state = dir.path();
  const ScopedVariable restores_cache("HOLDFAST_CACHE_DIR", "");
  EXPECT_EQ(DefaultDirectory(state), "") << "an empty variable is refused";
  unsetenv("HOLDFAST_CACHE_DIR");
  const ScopedVariable of_unit("STATE_DIRECTORY", state);
  EXPECT_EQ(DefaultDirectory(state), state + "/copies");
  {
    const ScopedVariable of_instance("STATE_DIRECTORY", state + "-web");
    EXPECT_EQ(DefaultDirectory(state), state + "-web/holdfast");
    EXPECT_EQ(DefaultDirectory(state + "-web"), state + "-web/holdfast") << "it does not exist";
  }
  {
    const ScopedVariable cache("HOLDFAST_CACHE_DIR", "/named");
    EXPECT_EQ(DefaultDirectory(state), "/named");
  }
  for (const char* used : {"/holdfast", "/copies"}) {
    std::filesystem::create_directory(state + used);
    std::ofstream(state + used + "/agent.lock") << "1\n";
    EXPECT_EQ(DefaultDirectory(state), state + used);
  }
}

TEST(AgentFile, NoPasswordIsShown) {
  const std::string login =
      R"("listen": [{"address": "unix:s"}], "credentials": {"user": "u", "password": "sesame)";
  EXPECT_THAT(ConfigErrorOf(login + "\n"),
              testing::AllOf(HasSubstr("not valid JSON"), Not(HasSubstr("sesame"))));
  const auto config = Parsed(login + "\"}");
  ASSERT_TRUE(config.ok()) << config.status();
  EXPECT_THAT(Describe(*config),
              testing::AllOf(HasSubstr("logs in as u"), Not(HasSubstr("sesame"))));
}

TEST(AgentFile, MirrorsWithoutALimitShareHalfOfTheMemory) {
  const auto config =
      Parsed(R"("prefixes": [{"prefix": "/a/"}, {"prefix": "/b/", "max_bytes": 9000},
      {"prefix": "/c/", "policy": "never-stale"}, {"prefix": "/d/"}])",
             4000);
  ASSERT_TRUE(config.ok()) << config.status();
  const auto& prefixes = config->client.prefixes;
  EXPECT_EQ(prefixes.at(0).policy.max_bytes(), 1000u);
  EXPECT_EQ(prefixes.at(1).policy.max_bytes(), 9000u);
  EXPECT_EQ(prefixes.at(3).policy.max_bytes(), 1000u);
}

absl::Status RunCheckScript(const std::string& script, absl::Duration time_max = absl::Minutes(1)) {
  internal::VersionStore store;
  store.Put({.key = "/a/k", .value = std::string_view("\0\n", 2), .mod_revision = 3});
  return RunCheck({"sh", "-c", script}, "/a/", store.Build(3), time_max);
}

TEST(CheckProgram, ReceivesTheDataAndPrefixAndItsFirstLineIsTheError) {
  EXPECT_EQ(
      RunCheckScript("cat >&2; echo more >&2; exit 1"),
      absl::FailedPreconditionError(
          R"({"create_revision":0,"key":"L2Evaw==","mod_revision":3,"value":"AAo=","version":0})"));
  EXPECT_EQ(RunCheckScript(R"(test "$HOLDFAST_CHECK_PREFIX" = /a/)"), absl::OkStatus());
  EXPECT_EQ(RunCheckScript("kill -9 $$"),
            absl::FailedPreconditionError("the check program sh was killed by signal 9"));
}

TEST(CheckProgram, IsNotBlockedByLargeOutputOrALingeringChild) {
  EXPECT_EQ(RunCheckScript("head -c 3000000 /dev/zero >&2; tail -f /dev/null &"), absl::OkStatus());
}

TEST(CheckProgram, AHangOrAMissingProgramCountsAsATimeout) {
  EXPECT_TRUE(absl::IsDeadlineExceeded(RunCheckScript("tail -f /dev/null", absl::Milliseconds(1))));
  EXPECT_TRUE(absl::IsDeadlineExceeded(RunCheck({"/no/such"}, "/a/", MirrorSnapshot())));
  EXPECT_FALSE(CheckCanRun("/no/such").ok());
  EXPECT_FALSE(CheckCanRun("/").ok());
  EXPECT_TRUE(CheckCanRun("sh").ok());
}

TEST(HandoffStateFile, IsReadBackIntactOrNotAtAll) {
  v1::AgentEstate state;
  state.add_rings()->add_events()->mutable_kv()->set_key("/a/k");
  std::string bytes;
  ASSERT_TRUE(WriteHandoffState(state, [&](std::string_view more) {
                return bytes += more, absl::OkStatus();
              }).ok());
  const auto read = [](const std::string& from) {
    base::FrameReader frames(base::SourceOf(from));
    return ReadHandoffState(&frames);
  };
  EXPECT_EQ(read(bytes).value().SerializeAsString(), state.SerializeAsString());
  for (size_t at = 0; at < bytes.size(); ++at) {
    std::string flipped = bytes;
    flipped[at] ^= 1;
    EXPECT_FALSE(read(flipped).ok()) << at;
    EXPECT_FALSE(read(bytes.substr(0, at)).ok()) << at;
  }
}

}  // namespace
}  // namespace holdfast::agent
