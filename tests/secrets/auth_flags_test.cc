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
  const std::string file =
      files.Write("toml",
                  "auth-token = ['jwt', 'priv-key=nowhere', 'sign-method=ES256']\nauth-token-ttl = "
                  "300\nbcrypt-cost = 4\npassword-min-length = 8");
  for (const auto& line :
       {ParseCommandLine({"--auth-token", "jwt,priv-key=nowhere,sign-method=ES256",
                          "-auth-token-ttl=300", "--bcrypt-cost", "4", "--password-min-length=8"},
                         {}),
        ParseCommandLine({}, {"HOLDFAST_AUTH_TOKEN=\"jwt,priv-key=nowhere,sign-method=ES256\"\r",
                              "HOLDFAST_AUTH_TOKEN_TTL=5m", "HOLDFAST_BCRYPT_COST= 4",
                              "HOLDFAST_PASSWORD_MIN_LENGTH=8"}),
        ParseCommandLine({"--config-file", file}, {})}) {
    ASSERT_TRUE(line.ok()) << line.status();
    EXPECT_THAT(AuthOf(line->config),
                testing::FieldsAre("jwt,priv-key=nowhere,sign-method=ES256", 300, 4, 8));
    EXPECT_THAT(line->warnings, testing::IsEmpty());
  }
}

TEST(AuthFlags, AnInvalidValueIsAnError) {
  for (const std::string flag : {"--auth-token=", "--auth-token-ttl=", "--bcrypt-cost="}) {
    for (const char* value : {"", "0", "-1", "x", "5mins", "inf", "[]", "99999999999999999999"}) {
      EXPECT_THAT(ParseCommandLine({flag + value}, {}).status().ToString(),
                  testing::HasSubstr(flag.substr(0, flag.size() - 1)))
          << flag << value;
    }
  }
}

TEST(AuthFlags, NoOptionOfATokenIsIgnored) {
  for (const auto& [value, cause] : std::vector<std::pair<std::string, std::string>>{
           {"simple,ttl=5m", "write simple, or jwt"},
           {"jwt,pubkey=k,sign-method=RS256", "option 1 is unknown"},
           {"jwt,priv-key=,sign-method=RS256", "priv-key has no value"},
           {"jwt,priv-key=k,sign-method=RS256,ttl=5mins", "not a valid duration"},
           {"jwt,priv-key=k", "specify the signing method"}}) {
    EXPECT_THAT(ParseCommandLine({"--auth-token", value}, {}).status().ToString(),
                testing::HasSubstr(cause));
  }
}

TEST(AuthFlags, AMinimumLengthAboveTheMaximumIsAnError) {
  EXPECT_TRUE(ParseCommandLine({"--password-min-length=72"}, {}).ok());
  EXPECT_FALSE(ParseCommandLine({"--password-min-length=73"}, {}).ok());
}

TEST(AuthFlags, NoErrorRepeatsASecret) {
  for (const auto& line :
       {ParseCommandLine({"--auth-token=hunter2"}, {"HOLDFAST_USER=a:hunter2"}),
        ParseCommandLine({}, {"HOLDFAST_AUTH_TOKEN=hunter2", "HOLDFAST_PASSWORD=hunter2"})}) {
    EXPECT_THAT(line.status().ToString(),
                testing::AllOf(testing::HasSubstr("write simple"),
                               testing::Not(testing::HasSubstr("hunter2"))));
  }
}

}  // namespace
}  // namespace holdfast::server
