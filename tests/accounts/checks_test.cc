// Tests Accounts::Open and the checks of passwords and API keys while the store is reachable.
#include "client/accounts/account_snapshot.h"
#include "client/accounts/digests.h"
#include "tests/accounts/service.h"

namespace holdfast::accounts {
namespace {

using Checks = Service;

TEST_F(Checks, OpenSaysWhatIsWrongWithThePrefix) {
  const auto open = [&](const char* prefix, const char* signing = "") {
    return Accounts::Open(client.get(), prefix, {signing});
  };
  EXPECT_TRUE(Refused(open("/a"), "ends with '/'", Code::kInvalidArgument));
  EXPECT_TRUE(Refused(open("/a/", "/a/private/"), "overlaps", Code::kInvalidArgument));
  EXPECT_TRUE(Refused(open("/b/"), "no mirror", Code::kFailedPrecondition));
  EXPECT_TRUE(Refused(open("/a/part/"), "no mirror", Code::kFailedPrecondition));
  EXPECT_TRUE(Refused(open("/a/", "/b/"), "no mirror", Code::kFailedPrecondition));
  Connect(Policy::NeverStale());
  EXPECT_TRUE(Refused(open("/a/"), "never-stale", Code::kFailedPrecondition));
  Connect(Policy::FailOpenAfter(absl::Hours(1), {{"/a/users/ann", ToJson(ann)}}));
  EXPECT_TRUE(Refused(open("/a/"), "fail-open", Code::kFailedPrecondition));
}

TEST_F(Checks, OnlyThePasswordOfTodayOpens) {
  EXPECT_EQ(Login().value().name, "ann");
  EXPECT_EQ(Login().value().scopes, (Scopes{"admin", "read", "write"}));
  for (const std::string& wrong : Scopes{"", "sesame ", {"sesame\0x", 8}, ann.hash}) {
    EXPECT_TRUE(Refused(accounts->CheckPassword("ann", wrong), "wrong"));
  }
  EXPECT_TRUE(Refused(Login(kPassword), "no such user"));
  EXPECT_TRUE(Refused(Login(""), "name"));
  const std::string longest(72, 'x');
  ann.hash = HashPassword(longest, 4).value();
  Put("users/ann", ann);
  EXPECT_TRUE(Refused(Login(), "wrong"));
  EXPECT_TRUE(accounts->CheckPassword("ann", longest).ok());
  EXPECT_TRUE(Refused(accounts->CheckPassword("ann", longest + "x"), "wrong"));
  Put("users/robot", NewUser());
  EXPECT_TRUE(Refused(accounts->CheckPassword("robot", ""), "wrong"));
}

TEST_F(Checks, AnUnknownNameCostsWhatMostUsersDo) {
  for (const char* name : {"users/b", "users/c"}) Put(name, NewUser(kPassword, 5).value());
  internal::RecordMemos memos;
  const internal::AccountBook book{
      "/a/", client->mirror("/a/")->Snapshot().value().value, {}, {}, &memos};
  EXPECT_EQ(book.UsualCost(), 5);
}

TEST_F(Checks, AKeyHasWhatItAndItsUserHaveUntilItExpires) {
  EXPECT_EQ(accounts->CheckApiKey(key.text).value().scopes, Scopes{"read"});
  for (const std::string& wrong :
       Scopes{"", ".", key.id, key.text + "x", key.id + "." + key.record.sha256}) {
    EXPECT_TRUE(Refused(accounts->CheckApiKey(wrong), "API key"));
  }
  key.record.expires = In(absl::Hours(1));
  key.record.scopes = {};
  Put("keys/" + key.id, key.record);
  EXPECT_EQ(accounts->CheckApiKey(key.text).value().scopes, Scopes{});
  Shift(absl::Hours(1));
  EXPECT_TRUE(Refused(accounts->CheckApiKey(key.text), "expired"));
  Put("keys/unset", ApiKey{.sha256 = internal::Sha256Hex({""}), .user = "ann"});
  EXPECT_TRUE(Refused(accounts->CheckApiKey("unset."), "malformed API key"));
}

TEST_F(Checks, NothingOfAUserOutlivesHim) {
  const std::string session = Issue(Login());
  const auto expect_out = [&](const char* why, Code code = Code::kUnauthenticated) {
    EXPECT_TRUE(Refused(Login(), why, code));
    EXPECT_TRUE(Refused(accounts->CheckApiKey(key.text), why, code));
    EXPECT_TRUE(Refused(accounts->CheckSession(session), why, code));
  };
  ann.disabled = true;
  Put("users/ann", ann);
  expect_out("disabled");
  Await(store.Put("/a/users/ann", R"({"disabled": "true"})"));
  expect_out(R"("/a/users/ann": "disabled" must be)", Code::kDataLoss);
  Await(store.Delete("/a/users/ann"));
  expect_out("no such user");
}

TEST_F(Checks, ANewUserOfTheNameInheritsNothingWithIdsOrWithout) {
  for (const bool ids : {true, false}) {
    const auto make_anew = [&] {
      store.Delete("/a/users/ann");
      ann.id = ids ? NewUser().id : "";
      Put("users/ann", ann);  // The password hash stays the same.
    };
    make_anew();
    key = NewApiKey("ann", ann);
    Put("keys/" + key.id, key.record);
    EXPECT_TRUE(accounts->CheckApiKey(key.text).ok());
    const std::string session = Issue(Login());
    make_anew();
    EXPECT_TRUE(Refused(accounts->CheckApiKey(key.text), "earlier user"));
    EXPECT_TRUE(Refused(accounts->CheckSession(session), "recreated"));
  }
}

TEST_F(Checks, ABadRecordHoldsUpNeitherAFirstStartNorLaterChanges) {
  store.Put({{"/a/users/aa", "{"}, {"/a/stray", "x"}, {"/a/signers/s", ""}, {"/a-signing/s", ""}});
  Start();
  EXPECT_TRUE(accounts->CheckSession(Issue(Login())).ok());
  Await(store.Delete("/a/keys/" + key.id));
  EXPECT_TRUE(Refused(accounts->CheckApiKey(key.text), "no such API key"));
}

}  // namespace
}  // namespace holdfast::accounts
