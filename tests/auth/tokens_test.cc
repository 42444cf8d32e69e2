#include "server/auth/tokens.h"

#include <gtest/gtest.h>

namespace holdfast::server {
namespace {

class TokensTest : public ::testing::Test {
 protected:
  TokensTest() {
    tables_.state.set_enabled(true);
    tables_.state.set_revision(9);
    tables_.state.set_token_key_number(2);
    tables_.state.set_token_key(Tokens::NewKey());
    user_.set_id(5);
    user_.set_password_id(7);
    token_ = tokens_.Issue(tables_, user_, password_, 1000);
  }
  bool IsValid(std::string_view token, uint64_t now_ms = 1000) {
    return tokens_.Check(token, tables_, now_ms).caller.kind != Caller::Kind::kBadToken;
  }

  const base::Secret password_{"secret"};
  AuthTables tables_;
  UserRecord user_;
  Tokens tokens_{absl::Seconds(10), /*cluster_id=*/1, /*member_id=*/1};
  std::string token_;
};

TEST_F(TokensTest, NamesItsUserAndPassword) {
  // As on a member whose time lags.
  const TokenCheckResult result = tokens_.Check(token_, tables_, 0);
  EXPECT_EQ(result.caller, (Caller{Caller::Kind::kUser, 5, 7}));
  EXPECT_FALSE(result.newer_than_tables);
  EXPECT_NE(tokens_.Issue(tables_, user_, password_, 1000), token_);
}

TEST_F(TokensTest, AnyAlteredTokenIsInvalid) {
  ASSERT_TRUE(IsValid(token_));
  EXPECT_FALSE(IsValid(token_ + "="));
  for (size_t at = 0; at < token_.size(); ++at) {
    EXPECT_FALSE(IsValid(token_.substr(0, at)));
    for (int bits = 1; bits < 256; ++bits) {
      std::string other = token_;
      other[at] = static_cast<char>(other[at] ^ bits);
      ASSERT_FALSE(IsValid(other) || tokens_.ProvesPassword(other, tables_, user_, password_))
          << at;
    }
  }
}

TEST_F(TokensTest, ATokenOfAnotherClusterIsInvalid) {
  tables_.state.set_token_key(Tokens::NewKey());
  EXPECT_FALSE(IsValid(token_));
  EXPECT_FALSE(tokens_.Check(token_, tables_, 1000).newer_than_tables);
}

TEST_F(TokensTest, AnUnknownKeyOrRevisionIsReportedAsNewerThanTheTables) {
  tables_.state.set_token_key_number(1);
  EXPECT_TRUE(tokens_.Check(token_, tables_, 1000).newer_than_tables);
  tables_.state.set_token_key_number(2);
  tables_.state.set_revision(6);
  EXPECT_TRUE(tokens_.Check(token_, tables_, 1000).newer_than_tables);
}

TEST_F(TokensTest, WithoutASharedKeyAnotherMembersTokenIsNotCalledInvalid) {
  tables_.state.clear_token_key();
  const std::string foreign =
      Tokens(absl::Seconds(10), 1, 2).Issue(tables_, user_, password_, 1000);
  EXPECT_TRUE(IsValid(tokens_.Issue(tables_, user_, password_, 1000)));
  EXPECT_FALSE(IsValid(foreign));
  EXPECT_TRUE(tokens_.Check(foreign, tables_, 1000).newer_than_tables);
  tables_.state.set_token_key_number(3);
  tables_.state.set_token_key(Tokens::NewKey());
  EXPECT_FALSE(IsValid(foreign));
  EXPECT_FALSE(tokens_.Check(foreign, tables_, 1000).newer_than_tables);
}

TEST_F(TokensTest, WithoutASharedKeyATokenThatNoMemberCanVerifyIsInvalid) {
  tables_.state.set_enabled(true);
  tables_.state.clear_token_key();
  tables_.state.set_token_key_number(0);
  const std::string of_earlier_process =
      Tokens(absl::Seconds(10), 1, 1).Issue(tables_, user_, password_, 1000);
  const std::string of_other_restore =
      Tokens(absl::Seconds(10), 2, 2).Issue(tables_, user_, password_, 1000);
  for (const std::string& token : {token_, of_earlier_process, of_other_restore}) {
    EXPECT_FALSE(IsValid(token));
    EXPECT_FALSE(tokens_.Check(token, tables_, 1000).newer_than_tables);
  }
}

TEST_F(TokensTest, TheTtlCountsFromTheLastUseOnThisMember) {
  EXPECT_TRUE(IsValid(token_, 10'999));
  EXPECT_TRUE(IsValid(token_, 20'998));
  Tokens elsewhere(absl::Seconds(10));
  EXPECT_EQ(elsewhere.Check(token_, tables_, 11'000).caller.kind, Caller::Kind::kBadToken);
  EXPECT_FALSE(IsValid(token_, 30'998));
  EXPECT_FALSE(IsValid(token_, 30'998)) << "a refusal is no use";
}

TEST_F(TokensTest, ProvesOnlyThePasswordThatItWasIssuedFor) {
  EXPECT_TRUE(tokens_.ProvesPassword(token_, tables_, user_, password_));
  EXPECT_FALSE(tokens_.ProvesPassword(token_, tables_, user_, base::Secret("secre")));
  EXPECT_FALSE(tokens_.ProvesPassword(token_, tables_, user_, base::Secret({"secret\0", 7})));
  user_.set_password_id(8);
  EXPECT_FALSE(tokens_.ProvesPassword(token_, tables_, user_, password_));
}

}  // namespace
}  // namespace holdfast::server
