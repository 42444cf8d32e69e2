#include <gmock/gmock.h>

#include "server/config/flags.h"
#include "tests/secrets/scratch.h"

namespace holdfast::server {
namespace {

auto AuthOf(const Config& config) {
  return std::tuple(config.auth_token, absl::ToInt64Seconds(config.auth_token_ttl),
                    config.bcrypt_cost, config.password_min_length);
}

TEST(AuthFlags, ComeFromArgumentsEnvironmentOrConfigAndOpenNoKeyFile) {
  const test::Scratch files;
  const std::string file = files.Write("toml",
                                       "auth-token = ['jwt', 'priv-key=nowhere']\nauth-token-ttl = "
                                       "300\nbcrypt-cost = 4\npassword-min-length = 8");
  for (const auto& line :
       {ParseCommandLine({"--auth-token", "jwt,priv-key=nowhere", "-auth-token-ttl=300",
                          "--bcrypt-cost", "4", "--password-min-length=8"},
                         {}),
        ParseCommandLine(
            {}, {"HOLDFAST_AUTH_TOKEN=\"jwt,priv-key=nowhere\"\r", "HOLDFAST_AUTH_TOKEN_TTL=5m",
                 "HOLDFAST_BCRYPT_COST= 4", "HOLDFAST_PASSWORD_MIN_LENGTH=8"}),
        ParseCommandLine({"--config-file", file}, {})}) {
    ASSERT_TRUE(line.ok()) << line.status();
    EXPECT_THAT(AuthOf(line->config), testing::FieldsAre("jwt,priv-key=nowhere", 300, 4, 8));
    EXPECT_THAT(line->warnings, testing::IsEmpty());
  }
}

TEST(AuthFlags, WhatAnEarlierReleaseStartedWithStillStarts) {
  const test::Scratch files;
  for (const std::string name : {"auth-token", "auth-token-ttl", "bcrypt-cost"}) {
    const std::string flag = "--" + name;
    std::vector lines = {
        ParseCommandLine({flag, "--name=a"}, {}), ParseCommandLine({"--name=a", flag}, {}),
        ParseCommandLine({flag, "", "--name=a"}, {}),
        ParseCommandLine({"--name=a"}, {"HOLDFAST_" + name + "=5"}),
        ParseCommandLine({"--name=a", "--config-file", files.Write("toml", name + "=[5,6]")}, {})};
    for (const char* value :
         {"=", "=0", "=-1", "=x", "=inf", "=[]", "=[a,b]", "={}", "=99999999999999999999"}) {
      lines.push_back(ParseCommandLine({flag + value, "--name=a"}, {}));
    }
    for (const auto& line : lines) {
      SCOPED_TRACE(testing::Message() << name << " " << &line - lines.data());
      ASSERT_TRUE(line.ok()) << line.status();
      EXPECT_EQ(line->config.name, "a");
      EXPECT_THAT(AuthOf(line->config), testing::FieldsAre("simple", 86400, 10, 0));
      EXPECT_THAT(line->warnings, testing::ElementsAre(testing::HasSubstr(name)));
    }
  }
}

TEST(AuthFlags, AMinimumLengthAboveTheMaximumIsAnError) {
  EXPECT_TRUE(ParseCommandLine({"--password-min-length=72"}, {}).ok());
  EXPECT_FALSE(ParseCommandLine({"--password-min-length=73"}, {}).ok());
}

TEST(AuthFlags, NoWarningRepeatsASecret) {
  for (const auto& line :
       {ParseCommandLine({"--auth-token=hunter2"}, {"HOLDFAST_USER=a:hunter2"}),
        ParseCommandLine({}, {"HOLDFAST_AUTH_TOKEN=hunter2", "HOLDFAST_PASSWORD=hunter2"})}) {
    EXPECT_THAT(line.value().warnings,
                testing::ElementsAre(testing::Not(testing::HasSubstr("hunter2"))));
  }
}

}  // namespace
}  // namespace holdfast::server
