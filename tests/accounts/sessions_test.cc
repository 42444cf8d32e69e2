// Tests login sessions (Accounts U3 and U5 to U7). process_test.py covers tokens that were made
// elsewhere.
#include "client/accounts/grant.h"
#include "tests/accounts/service.h"

namespace holdfast::accounts {
namespace {

using Sessions = AccountsServiceTest;

TEST_F(Sessions, ExpireAfterTheGracePeriodAndRenewalDoesNotExtendThem) {
  const absl::Time end = clock.wall() + absl::Hours(1);
  std::string token = IssueToken(Login());
  Start();
  ShiftWallClock(absl::Minutes(59));
  token = IssueToken(accounts->CheckSession(token), absl::Hours(12));
  EXPECT_EQ(accounts->CheckSession(token).value().expires, end);
  EXPECT_TRUE(accounts->CheckSession(token).value().clock_synchronized);
  clock.SetWallSynchronized(false);
  clock.SetWall(end + absl::Seconds(59));
  const Identity late = accounts->CheckSession(token).value();
  EXPECT_FALSE(late.clock_synchronized);
  EXPECT_TRUE(FailsWith(accounts->IssueSession(late, absl::Hours(1)), "expired"));
  ShiftWallClock(absl::Seconds(1));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "expired"));
  ShiftWallClock(-absl::Hours(2));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "future"));
}

TEST_F(Sessions, RevocationDoesNotDependOnClockSkew) {
  for (const int skew : {0, -3600, 3600}) {
    const std::string before = IssueToken(Login());
    ASSERT_TRUE(accounts->CheckSession(before).ok());
    ann.sessions_after = UnixSecondsIn(absl::Seconds(skew));
    Put("users/ann", ann);
    EXPECT_TRUE(FailsWith(accounts->CheckSession(before), "sessions were ended"));
  }
}

TEST_F(Sessions, ANewPasswordRevokesSessionsAndIdentitiesButNotApiKeys) {
  const Identity who = Login().value();
  const std::string token = IssueToken(who);
  ann.hash = HashPassword("other", 4).value();
  Put("users/ann", ann);
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "password changed"));
  EXPECT_TRUE(FailsWith(accounts->IssueSession(who, absl::Hours(1)), "password changed"));
  EXPECT_TRUE(accounts->CheckApiKey(key.text).ok());
}

TEST_F(Sessions, ScopesOnlyShrink) {
  Identity who = Login().value();
  who.scopes = {"read", "write", "new"};
  ann.scopes = {"read", "write", "new"};
  Put("users/ann", ann);
  const std::string token = IssueToken(who);
  EXPECT_EQ(accounts->CheckSession(token).value().scopes, (Scopes{"read", "write"}));
  ann.scopes = {"read"};
  Put("users/ann", ann);
  EXPECT_EQ(accounts->CheckSession(token).value().scopes, Scopes{"read"});
}

TEST_F(Sessions, ASessionFromAnApiKeyIsLimitedByThatKey) {
  key.record.expires = UnixSecondsIn(absl::Minutes(5));
  Put("keys/" + key.id, key.record);
  Identity who = accounts->CheckApiKey(key.text).value();
  who.scopes.emplace_back("admin");
  who.expires = absl::InfiniteFuture();
  const std::string token = IssueToken(accounts->CheckSession(IssueToken(who)));
  EXPECT_EQ(accounts->CheckSession(token).value().scopes, Scopes{"read"});
  EXPECT_EQ(accounts->CheckSession(token).value().expires, clock.wall() + absl::Minutes(5));
  AwaitRevision(store.Delete("/a/keys/" + key.id));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "no such API key"));
}

TEST_F(Sessions, NoneIsIssuedForAForgedOrOldIdentity) {
  const Identity foreign = Login().value();
  Start();
  const Identity who = Login().value();
  Identity renamed = who;
  renamed.name = "root";
  for (const Identity& wrong : {Identity{.name = "ann"}, renamed, foreign}) {
    EXPECT_TRUE(FailsWith(accounts->IssueSession(wrong, absl::Hours(1)), "identity",
                          Code::kInvalidArgument));
  }
  for (const absl::Duration life : {absl::ZeroDuration(), absl::InfiniteDuration()}) {
    EXPECT_TRUE(FailsWith(accounts->IssueSession(who, life), "lifetime", Code::kInvalidArgument));
  }
  clock.Advance(Accounts::kIssueWithin + absl::Seconds(1));
  EXPECT_TRUE(FailsWith(accounts->IssueSession(who, absl::Hours(1)), "check it again"));
}

TEST_F(Sessions, AModifiedOrTruncatedTokenIsRejected) {
  const std::string token = IssueToken(Login());
  ASSERT_TRUE(accounts->CheckSession(token).ok());
  for (size_t i = 0; i < token.size(); ++i) {
    std::string changed = token;
    changed[i] ^= 1;
    EXPECT_TRUE(FailsWith(accounts->CheckSession(changed), "")) << i;
    EXPECT_TRUE(FailsWith(accounts->CheckSession(token.substr(0, i)), "")) << i;
  }
  Put("signers/" + signer.id, NewSigner().record);
  EXPECT_TRUE(FailsWith(accounts->CheckSession(token), "signature"));
  EXPECT_TRUE(FailsWith(accounts->IssueSession(Login().value(), absl::Hours(1)),
                        "not the private key", Code::kFailedPrecondition));
}

TEST_F(Sessions, SignersStartAndRetireAtTheirTimes) {
  MadeSigner next = NewSigner();
  next.record.from = UnixSecondsIn(absl::Minutes(5));
  signer.record.until = UnixSecondsIn(absl::Minutes(10));
  PutSigner(next);
  PutSigner(signer);
  const std::string old = IssueToken(Login());
  EXPECT_EQ(internal::SignerNamedBy(old), signer.id);
  ShiftWallClock(absl::Minutes(5));
  EXPECT_EQ(internal::SignerNamedBy(IssueToken(Login())), next.id);
  EXPECT_EQ(internal::SignerNamedBy(IssueToken(accounts->CheckSession(old))), signer.id);
  ShiftWallClock(absl::Minutes(5));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(old), "retired"));
  ShiftWallClock(-absl::Minutes(10));
  AwaitRevision(store.Delete("/a/signers/" + signer.id));
  EXPECT_TRUE(FailsWith(accounts->CheckSession(old), "no such signer"));
  EXPECT_EQ(internal::SignerNamedBy(IssueToken(Login())), next.id);
}

TEST_F(Sessions, TheLargestPossibleUserGetsASession) {
  ann.scopes = ann.fresh_scopes = {};
  for (size_t i = 0; i < 2 * kScopesMax; ++i) {
    (i % 2 == 0 ? ann.scopes : ann.fresh_scopes)
        .emplace_back(std::to_string(i))
        .resize(kWordBytesMax, 'x');
  }
  const std::string name(kNameBytesMax, '"');
  Put("users/" + name, ann);
  EXPECT_EQ(accounts->CheckSession(IssueToken(Login(name))).value().scopes.size(), 2 * kScopesMax);
}

}  // namespace
}  // namespace holdfast::accounts
