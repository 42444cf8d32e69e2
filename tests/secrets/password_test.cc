#include "base/password.h"

#include <fmt/format.h>
#include <gmock/gmock.h>

#include "absl/strings/escaping.h"

namespace holdfast::base {
namespace {

// The hash of "pässword", taken from the database of an etcd 3.4.23.
constexpr char kEtcdHash[] = "$2a$04$RODXTWrIaTNSC3LDCgdz7emROpzZD6um5DGEzHBaTNqvLJeeymWs6";

static_assert(!fmt::is_formattable<Secret>::value);
static_assert(!std::is_convertible_v<Secret, std::string_view>);

TEST(Secret, IsCopiedAndMovedWhole) {
  const std::string text("a\0b", 3);
  Secret first(text);
  Secret second("a longer one");
  second = first;
  const Secret third = std::move(first);
  EXPECT_EQ(second.Reveal(), text);
  EXPECT_EQ(third.Reveal(), text);
  second = Secret();
  EXPECT_TRUE(second.empty());
  EXPECT_EQ(second.Reveal(), "");
}

TEST(Secret, WipeAlsoClearsUnusedCapacity) {
  std::string text(100, 'x');
  text.resize(3);
  Wipe(&text);
  EXPECT_TRUE(text.empty());
  EXPECT_EQ(std::string(text.data(), 100), std::string(100, '\0'));
}

TEST(Password, HashesFromOtherImplementationsVerify) {
  const std::pair<std::string, std::string> known[] = {
      {"pässword", kEtcdHash},
      // Test vectors from Go's bcrypt and from Openwall's.
      {"allmine", "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga"},
      {"U*U", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"},
      {"\xff\xff\xa3", "$2y$05$/OK.fbVrR/bpIqNJ5ianF.CE5elHaaO4EbggVDjb8P19RukzXSM3e"},
      // The previous hash again, with the version prefix that Go uses.
      {"\xff\xff\xa3", "$2a$05$/OK.fbVrR/bpIqNJ5ianF.CE5elHaaO4EbggVDjb8P19RukzXSM3e"}};
  for (auto [password, hash] : known) {
    EXPECT_TRUE(PasswordMatches(Secret(password), hash)) << hash;
    EXPECT_FALSE(PasswordMatches(Secret(password + " "), hash)) << hash;
    hash.back() = '/';
    EXPECT_FALSE(PasswordMatches(Secret(password), hash)) << hash;
  }
}

TEST(Password, ANewHashHasItsCostAndItsOwnSalt) {
  const Secret password("secret");
  const std::string hash = HashPassword(password, 5).value();
  EXPECT_THAT(hash, testing::StartsWith("$2b$05$"));
  EXPECT_TRUE(PasswordMatches(password, hash));
  EXPECT_NE(hash, HashPassword(password, 5).value());
  for (const int cost : {-1, 0, 3, 32}) {
    EXPECT_TRUE(absl::IsInvalidArgument(HashPassword(password, cost).status())) << cost;
  }
}

TEST(Password, APasswordThatBcryptWouldTruncateIsRejected) {
  const std::string longest = "secret" + std::string(kPasswordBytesMax - 6, 'x');
  const std::tuple<std::string, std::string, const char*> cases[] = {
      {longest, longest + "x", "72 bytes"}, {"secret", std::string("secret\0x", 8), "zero byte"}};
  for (const auto& [read, given, cause] : cases) {
    const std::string hash = HashPassword(Secret(read), 4).value();
    EXPECT_TRUE(PasswordMatches(Secret(read), hash));
    EXPECT_FALSE(PasswordMatches(Secret(read.substr(0, read.size() - 1) + "y"), hash));
    EXPECT_FALSE(PasswordMatches(Secret(given), hash));
    EXPECT_THAT(
        HashPassword(Secret(given), 4).status().ToString(),
        testing::AllOf(testing::StartsWith("INVALID_ARGUMENT: holdfast: "),
                       testing::HasSubstr(cause), testing::Not(testing::HasSubstr("secret"))));
  }
  EXPECT_FALSE(PasswordMatches(Secret(), HashPassword(Secret(), 4).value()));
}

TEST(Password, OnlyBcryptHashesUpToTheMaximumCostAreImported) {
  const std::string hash = kEtcdHash;
  for (const std::string& form :
       {hash, hash + "\r\n", absl::Base64Escape(hash), absl::Base64Escape(hash + "\n")}) {
    EXPECT_EQ(ImportPasswordHash(form).value(), hash);
  }
  const std::string rest = hash.substr(7);
  for (const std::string& bad :
       std::vector<std::string>{"", "*", "abJnggxhB/yWI", hash + ".", hash.substr(0, 59),
                                hash.substr(0, 59) + '\0', "$2x$04$" + rest, "$2b$03$" + rest,
                                "$2b$32$" + rest, "$2b$+4$" + rest, "$2b$04." + rest}) {
    EXPECT_THAT(ImportPasswordHash(bad).status().ToString(),
                testing::HasSubstr("not a bcrypt hash"));
    EXPECT_FALSE(PasswordMatches(Secret("password"), bad)) << bad;
  }
  EXPECT_TRUE(ImportPasswordHash(UnmatchableHash(kImportedCostMax)).ok());
  EXPECT_THAT(ImportPasswordHash(UnmatchableHash(kImportedCostMax + 1)).status().ToString(),
              testing::HasSubstr("has cost 17"));
}

}  // namespace
}  // namespace holdfast::base
