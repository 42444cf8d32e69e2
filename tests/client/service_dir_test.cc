// Tests how the prefixes in a service's directory combine with the service's own settings.
#include "client/config/service_dir.h"

#include <filesystem>
#include <fstream>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "client/config/config_json.h"
#include "tests/scratch_dir.h"

namespace holdfast::internal {
namespace {

class ServiceDirectory : public ::testing::Test {
 protected:
  ServiceDirectory() {
    std::ofstream(dir_ / "endpoints") << "https://a:1\n";
    Record(ServicePrefixes{.read = {"/config/"}, .accounts = {"/accounts/"}}.ToText());
  }

  void Record(const std::string& text) { std::ofstream(dir_ / "prefixes") << text; }

  absl::StatusOr<ClientOptions> Parse(std::string_view own,
                                      const ClientOptions* earlier = nullptr) {
    return ParseClientConfig(
        fmt::format(R"({{"service_dir": "{}", "prefixes": [{}]}})", dir_.path(), own), earlier);
  }

  // Lists the prefixes, each with its age limit if it is fail-closed.
  static std::string Summary(const absl::StatusOr<ClientOptions>& options) {
    if (!options.ok()) return options.status().ToString();
    EXPECT_EQ(options->Validate(), absl::OkStatus());
    std::string text;
    for (const auto& [prefix, policy] : options->prefixes) {
      text += (text.empty() ? "" : " ") + prefix;
      if (policy.rule() == Policy::Rule::kFailClosed)
        text += "=" + absl::FormatDuration(policy.max_age());
      if (policy.rule() == Policy::Rule::kNeverStale) text += "=off";
    }
    return text;
  }

  const ScratchDir dir_;
};

TEST_F(ServiceDirectory, IsCompleteInJsonAndInCpp) {
  EXPECT_EQ(Summary(Parse("")), "/accounts/=24h /config/");
  ClientOptions options;
  ASSERT_EQ(options.UseServiceDir(dir_.path()), absl::OkStatus());
  EXPECT_EQ(Summary(options), "/accounts/=24h /config/");
}

TEST_F(ServiceDirectory, AnOwnEntryForTheSamePrefixChangesOnlyWhatItNames) {
  const auto with = [this](std::string_view fields) {
    return Summary(Parse(fmt::format(R"({{"prefix": "/accounts/", {}}})", fields)));
  };
  EXPECT_EQ(with(R"("max_bytes": 1000)"), "/accounts/=24h /config/");
  EXPECT_EQ(with(R"("max_age": "1h")"), "/accounts/=1h /config/");
  EXPECT_EQ(with(R"("policy": "latest")"), "/accounts/ /config/");
  EXPECT_EQ(with(R"("policy": "never-stale")"), "/accounts/=off /config/");
  EXPECT_THAT(with(R"("policy": "fail-open", "defaults": {})"),
              ::testing::HasSubstr("max_age is missing"));
}

TEST_F(ServiceDirectory, AWiderOrNarrowerOwnPrefixReplacesTheRecordedOne) {
  EXPECT_EQ(Summary(Parse(R"({"prefix": "/config/a/"}, {"prefix": "/more/"})")),
            "/config/a/ /more/ /accounts/=24h");
  EXPECT_EQ(Summary(Parse(R"({"prefix": "/"})")), "/");
  ClientOptions options = {.endpoints = {}, .prefixes = {{"/config/a/"}}};
  ASSERT_EQ(options.UseServiceDir(dir_.path()), absl::OkStatus());
  EXPECT_EQ(Summary(options), "/config/a/ /accounts/=24h");
}

TEST_F(ServiceDirectory, AccountsAndWiderPrefixesWinWithinTheFile) {
  Record("read /a/b/\nread /a/\nread /u/\nread /u/users/\naccounts /u/\n");
  EXPECT_EQ(Summary(Parse("")), "/u/=24h /a/");
}

TEST_F(ServiceDirectory, TheFileMayBeMissingOrFromWindows) {
  Record("\xEF\xBB\xBF read\t/a b/ \r\n\r\n# accounts /old/\r\naccounts /u/");
  EXPECT_EQ(Summary(Parse("")), "/u/=24h /a b/");
  std::filesystem::remove(dir_ / "prefixes");
  EXPECT_EQ(Summary(Parse(R"({"prefix": "/own/"})")), "/own/");
}

TEST_F(ServiceDirectory, ADamagedFileIsAnErrorOnlyForWhoeverNeedsIt) {
  const absl::StatusOr<ClientOptions> parent = Parse("");
  ASSERT_TRUE(parent.ok()) << parent.status();
  for (const char* text : {"", "read\n", "/config/\n", "acounts /u/\n", "\xFF\xFEr"}) {
    Record(text);
    EXPECT_THAT(Summary(Parse("")), ::testing::HasSubstr("its file `prefixes`")) << text;
    EXPECT_EQ(Summary(Parse("", &*parent)), "/accounts/=24h /config/");
    ClientOptions login;
    EXPECT_EQ(UseServiceLogin(dir_.path(), &login), absl::OkStatus());
  }
}

}  // namespace
}  // namespace holdfast::internal
