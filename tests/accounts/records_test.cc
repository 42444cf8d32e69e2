// Tests how account records are validated, with the mistakes that people make when they write them
// by hand. Also tests the caches of parsed records and of verified passwords.
#include <utility>

#include "base/password.h"
#include "client/accounts/parse_memo.h"
#include "client/accounts/verification_cache.h"
#include "tests/accounts/service.h"

namespace holdfast::accounts {
namespace {

void ExpectBad(const EntryView& entry, std::string_view cause) {
  const absl::Status status = CheckRecord("/a/", entry);
  EXPECT_TRUE(IsAccountsError(status, absl::StatusCode::kInvalidArgument, cause))
      << entry.value.substr(0, 99);
  EXPECT_TRUE(IsAccountsError(status, absl::StatusCode::kInvalidArgument, entry.key));
}

TEST(AccountRecords, ABadUserIsNamedWithItsCause) {
  const std::pair<std::string, const char*> cases[] = {
      {R"({"disabled": "true"})", "true or false"},
      {R"({"disabled": 1})", "true or false"},
      {R"({"disabled": null})", "true or false"},
      {R"({"disable": true})", R"(did you mean "disabled")"},
      {R"({"Disabled": true})", "unknown field"},
      {R"({"password": "sesame"})", "unknown field"},
      {R"({"disabled": true, "disabled": false})", "appears twice"},
      {R"({}{"disabled": true})", "not valid JSON"},
      {R"({"hash": "sesame)", "not valid JSON"},
      {R"({"hash": ""})", "bcrypt"},
      {R"({"hash": "sesame"})", "bcrypt"},
      {R"({"hash": "abJnggxhB/yWI"})", "bcrypt"},
      {ToJson(User{.hash = base::UnmatchableHash(17)}), "cost 17"},
      {R"({"scopes": "read"})", "a list"},
      {R"({"scopes": [["read"]]})", "only strings"},
      {R"({"scopes": ["read admin"]})", "invalid scope"},
      {R"({"scopes": [""]})", "invalid scope"},
      {ToJson(User{.scopes = std::vector<std::string>(kScopesMax + 1, "x")}), "more than 64"},
      {R"({"sessions_after": 1767225600000})", "milliseconds"},
      {R"({"sessions_after": -1})", "whole number"},
      {R"({"sessions_after": 1.5})", "whole number"},
      {R"({"sessions_after": 1e999})", "too large"},
      {"{\"note\": \"\xe9\"}", "UTF-8"},
      {std::string("\xff\xfe{\0}\0", 6), "UTF-16"},
      {R"({"note": "some words"})" + std::string(1, '\0') + "more", "zero byte"},
      {std::string(10'000, '['), "nested"},
      {std::string(1 << 20, ' '), "record is 16384"},
      {" \n", "empty"},
      {"[]", "not a JSON object"}};
  for (const auto& [value, cause] : cases) ExpectBad({"/a/users/ann", value}, cause);
}

TEST(AccountRecords, OtherBadRecordsKeysAndLeasesAreNamedWithTheirCause) {
  ExpectBad({"/a/user/ann", "{}"}, "is not used");
  ExpectBad({"/a/users/", "{}"}, "its name");
  ExpectBad({"/a/users/ann ", "{}"}, "spaces");
  ExpectBad({"/a/keys/a.b", "{}"}, "its name");
  ExpectBad({.key = "/a/users/ann", .value = "{}", .lease = 7}, "lease");
  ExpectBad({.key = "/a/users/ann", .value = "{}", .expires = 7}, "expiry");
  ExpectBad({"/a/keys/k", R"({"user": "ann"})"}, R"("sha256" is missing)");
  ExpectBad({"/a/keys/k", R"({"user": "ann", "sha256": "sesame"})"}, "hex");
  ExpectBad({"/a/signers/s", R"({"public_key": "sesame"})"}, "32 bytes");
  ExpectBad({"/a/signers/s", ToJson(Signer{std::string(32, '\0')})}, "placeholder");
}

TEST(AccountRecords, WhatEditorsAddIsHarmlessAndZeroIsKept) {
  EXPECT_TRUE(Parse<User>({"k", "\xef\xbb\xbf {\r\n\"disabled\": true}\r\n"}).value().disabled);
  EXPECT_TRUE(CheckRecord("/a/", {"/a/users/Zoë B", "{}"}).ok());
  ApiKey key = NewApiKey("ann", NewUser()).record;
  key.expires = 0;
  EXPECT_EQ(Parse<ApiKey>({"k", ToJson(key)}).value().expires, 0);
  EXPECT_FALSE(NewUser("").ok());
  EXPECT_FALSE(NewUser(kPassword, 17).ok());
}

TEST(ParseMemo, NeverMixesUpTextsAndNeverBlocksOnABusySlot) {
  using Memo = internal::ParseMemo<size_t>;
  Memo memo;
  for (size_t i = 1; i < 3 * Memo::kEntriesMax; ++i) {
    const std::string text = std::to_string(i);
    ASSERT_EQ(memo.Get(text, [&] { return memo.Get(text, [i] { return i; }); }).value(), i);
    ASSERT_EQ(memo.Get(text, [] { return size_t{0}; }).value(), i);
  }
}

TEST(VerificationCache, CachesOnlySuccessesWithinTimeAndSizeLimits) {
  using internal::VerificationCache;
  VerificationCache checks;
  const auto yes = [] { return true; };
  const auto no = [] { return false; };
  EXPECT_FALSE(checks.Verify("h", "p", 0, no));
  EXPECT_FALSE(checks.Verify("h", "p", 0, no));
  EXPECT_TRUE(checks.Verify("h", "p", 0, yes));
  EXPECT_TRUE(checks.Verify("h", "p", 1, no));
  EXPECT_FALSE(checks.Verify("i", "p", 1, no));
  EXPECT_FALSE(checks.Verify("h", "p", absl::ToInt64Nanoseconds(VerificationCache::kKeptFor), no));
  constexpr int64_t kMany = 2 * VerificationCache::kEntriesMax;
  size_t kept = 0;
  for (int64_t i = 0; i < kMany; ++i) checks.Verify("h", std::to_string(i), i, yes);
  for (int64_t i = 0; i < kMany; ++i) kept += checks.Verify("h", std::to_string(i), i, no) ? 1 : 0;
  EXPECT_LE(kept, VerificationCache::kEntriesMax);
  EXPECT_GT(kept, VerificationCache::kEntriesMax / 2);
}

}  // namespace
}  // namespace holdfast::accounts
