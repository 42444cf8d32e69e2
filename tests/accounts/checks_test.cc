// Tests Accounts::Open and the checks of passwords and API keys while the store is reachable.
#include "client/accounts/account_snapshot.h"
#include "client/accounts/digests.h"
#include "tests/accounts/service.h"

namespace holdfast::accounts {
namespace {

using Checks = AccountsServiceTest;

TEST_F(Checks, OpenSaysWhatIsWrongWithThePrefix) {
  const auto open = [&](const char* prefix, const char* signing = "") {
    return Accounts::Open(client.get(), prefix, {signing});
  };
  EXPECT_TRUE(FailsWith(open("/a"), "ends with '/'", Code::kInvalidArgument));
  EXPECT_TRUE(FailsWith(open("/a/", "/a/private/"), "overlaps", Code::kInvalidArgument));
  EXPECT_TRUE(FailsWith(open("/b/"), "no mirror", Code::kFailedPrecondition));
  EXPECT_TRUE(FailsWith(open("/a/part/"), "no mirror", Code::kFailedPrecondition));
  EXPECT_TRUE(FailsWith(open("/a/", "/b/"), "no mirror", Code::kFailedPrecondition));
  Connect(Policy::NeverStale());
  EXPECT_TRUE(FailsWith(open("/a/"), "never-stale", Code::kFailedPrecondition));
  Connect(Policy::FailOpenAfter(absl::Hours(1), {{"/a/users/ann", ToJson(ann)}}));
  EXPECT_TRUE(FailsWith(open("/a/"), "fail-open", Code::kFailedPrecondition));
}

TEST_F(Checks, OnlyTheCurrentPasswordIsAccepted) {
  EXPECT_EQ(Login().value().name, "ann");
  EXPECT_EQ(Login().value().scopes, (Scopes{"admin", "read", "write"}));
  for (const std::string& wrong : Scopes{"", "sesame ", {"sesame\0x", 8}, ann.hash}) {
    EXPECT_TRUE(FailsWith(accounts->CheckPassword("ann", wrong), "wrong"));
  }
  EXPECT_TRUE(FailsWith(Login(kPassword), "no such user"));
  EXPECT_TRUE(FailsWith(Login(""), "name"));
  const std::string longest(72, 'x');
  ann.hash = HashPassword(longest, 4).value();
  Put("users/ann", ann);
  EXPECT_TRUE(FailsWith(Login(), "wrong"));
  EXPECT_TRUE(accounts->CheckPassword("ann", longest).ok());
  EXPECT_TRUE(accounts->CheckPassword("ann", longest + "as htpasswd has accepted it").ok());
  EXPECT_TRUE(FailsWith(accounts->CheckPassword("ann", longest.substr(1) + "yx"), "wrong"));
  Put("users/robot", NewUser());
  EXPECT_TRUE(FailsWith(accounts->CheckPassword("robot", ""), "wrong"));
}

TEST_F(Checks, AnUnknownNameGetsTheMostCommonBcryptCost) {
  for (const char* name : {"users/b", "users/c"}) Put(name, NewUser(kPassword, 5).value());
  internal::RecordMemos memos;
  const internal::AccountSnapshot snapshot{
      "/a/", client->mirror("/a/")->Snapshot().value().value, {}, {}, &memos};
  EXPECT_EQ(snapshot.UsualCost(), 5);
}

TEST_F(Checks, AKeyHasTheScopesItSharesWithItsUserUntilItExpires) {
  EXPECT_EQ(accounts->CheckApiKey(key.text).value().scopes, Scopes{"read"});
  for (const std::string& wrong :
       Scopes{"", ".", key.id, key.text + "x", key.id + "." + key.record.sha256}) {
    EXPECT_TRUE(FailsWith(accounts->CheckApiKey(wrong), "API key"));
  }
  key.record.expires = UnixSecondsIn(absl::Hours(1));
  key.record.scopes = {};
  Put("keys/" + key.id, key.record);
  EXPECT_EQ(accounts->CheckApiKey(key.text).value().scopes, Scopes{});
  ShiftWallClock(absl::Hours(1));
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), "expired"));
  Put("keys/unset", ApiKey{.sha256 = internal::Sha256Hex({""}), .user = "ann"});
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey("unset."), "malformed API key"));
}

TEST_F(Checks, CredentialsOfADisabledOrRemovedUserAreRejected) {
  const std::string session = IssueToken(Login());
  const auto expect_rejected = [&](const char* why, Code code = Code::kUnauthenticated) {
    EXPECT_TRUE(FailsWith(Login(), why, code));
    EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), why, code));
    EXPECT_TRUE(FailsWith(accounts->CheckSession(session), why, code));
  };
  ann.disabled = true;
  Put("users/ann", ann);
  expect_rejected("disabled");
  AwaitRevision(store.Put("/a/users/ann", R"({"disabled": "true"})"));
  expect_rejected(R"("/a/users/ann": "disabled" must be)", Code::kDataLoss);
  AwaitRevision(store.Delete("/a/users/ann"));
  expect_rejected("no such user");
}

TEST_F(Checks, ARecreatedUserInheritsNoKeysOrSessions) {
  for (const bool ids : {true, false}) {
    const auto recreate_user = [&] {
      store.Delete("/a/users/ann");
      ann.id = ids ? NewUser().id : "";
      Put("users/ann", ann);  // The password hash stays the same.
    };
    recreate_user();
    key = NewApiKey("ann", ann);
    Put("keys/" + key.id, key.record);
    EXPECT_TRUE(accounts->CheckApiKey(key.text).ok());
    const std::string session = IssueToken(Login());
    recreate_user();
    EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), "earlier user"));
    EXPECT_TRUE(FailsWith(accounts->CheckSession(session), "recreated"));
  }
}

TEST_F(Checks, ABadRecordBlocksNeitherStartupNorLaterChanges) {
  store.Put({{"/a/users/aa", "{"}, {"/a/stray", "x"}, {"/a/signers/s", ""}, {"/a-signing/s", ""}});
  Start();
  EXPECT_TRUE(accounts->CheckSession(IssueToken(Login())).ok());
  AwaitRevision(store.Delete("/a/keys/" + key.id));
  EXPECT_TRUE(FailsWith(accounts->CheckApiKey(key.text), "no such API key"));
}

}  // namespace
}  // namespace holdfast::accounts
