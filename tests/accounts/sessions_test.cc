// Tests login sessions (Accounts U3 and U5 to U7). process_test.py covers tokens that were made
// elsewhere.
#include "client/accounts/grant.h"
#include "tests/accounts/service.h"

namespace holdfast::accounts {
namespace {

using Sessions = Service;

TEST_F(Sessions, TheyEndAfterTheGraceAndNoRenewalIsLonger) {
  const absl::Time end = clock.wall() + absl::Hours(1);
  std::string token = Issue(Login());
  Start();
  Shift(absl::Minutes(59));
  token = Issue(accounts->CheckSession(token), absl::Hours(12));
  EXPECT_EQ(accounts->CheckSession(token).value().expires, end);
  EXPECT_TRUE(accounts->CheckSession(token).value().clock_synchronized);
  clock.SetWallSynchronized(false);
  clock.SetWall(end + absl::Seconds(59));
  const Identity late = accounts->CheckSession(token).value();
  EXPECT_FALSE(late.clock_synchronized);
  EXPECT_TRUE(Refused(accounts->IssueSession(late, absl::Hours(1)), "expired"));
  Shift(absl::Seconds(1));
  EXPECT_TRUE(Refused(accounts->CheckSession(token), "expired"));
  Shift(-absl::Hours(2));
  EXPECT_TRUE(Refused(accounts->CheckSession(token), "future"));
}

TEST_F(Sessions, EndingThemComparesNoClocks) {
  for (const int skew : {0, -3600, 3600}) {
    const std::string before = Issue(Login());
    ASSERT_TRUE(accounts->CheckSession(before).ok());
    ann.sessions_after = In(absl::Seconds(skew));
    Put("users/ann", ann);
    EXPECT_TRUE(Refused(accounts->CheckSession(before), "sessions were ended"));
  }
}

TEST_F(Sessions, ANewPasswordEndsThemAndTheIdentityButNoKey) {
  const Identity who = Login().value();
  const std::string token = Issue(who);
  ann.hash = HashPassword("other", 4).value();
  Put("users/ann", ann);
  EXPECT_TRUE(Refused(accounts->CheckSession(token), "password changed"));
  EXPECT_TRUE(Refused(accounts->IssueSession(who, absl::Hours(1)), "password changed"));
  EXPECT_TRUE(accounts->CheckApiKey(key.text).ok());
}

TEST_F(Sessions, ScopesOnlyShrink) {
  Identity who = Login().value();
  who.scopes = {"read", "write", "new"};
  ann.scopes = {"read", "write", "new"};
  Put("users/ann", ann);
  const std::string token = Issue(who);
  EXPECT_EQ(accounts->CheckSession(token).value().scopes, (Scopes{"read", "write"}));
  ann.scopes = {"read"};
  Put("users/ann", ann);
  EXPECT_EQ(accounts->CheckSession(token).value().scopes, Scopes{"read"});
}

TEST_F(Sessions, OneOfAKeyIsNoMoreThanTheKey) {
  key.record.expires = In(absl::Minutes(5));
  Put("keys/" + key.id, key.record);
  Identity who = accounts->CheckApiKey(key.text).value();
  who.scopes.emplace_back("admin");
  who.expires = absl::InfiniteFuture();
  const std::string token = Issue(accounts->CheckSession(Issue(who)));
  EXPECT_EQ(accounts->CheckSession(token).value().scopes, Scopes{"read"});
  EXPECT_EQ(accounts->CheckSession(token).value().expires, clock.wall() + absl::Minutes(5));
  Await(store.Delete("/a/keys/" + key.id));
  EXPECT_TRUE(Refused(accounts->CheckSession(token), "no such API key"));
}

TEST_F(Sessions, NoneForAnIdentityThatIsMadeUpOrOld) {
  const Identity foreign = Login().value();
  Start();
  const Identity who = Login().value();
  Identity renamed = who;
  renamed.name = "root";
  for (const Identity& wrong : {Identity{.name = "ann"}, renamed, foreign}) {
    EXPECT_TRUE(
        Refused(accounts->IssueSession(wrong, absl::Hours(1)), "identity", Code::kInvalidArgument));
  }
  for (const absl::Duration life : {absl::ZeroDuration(), absl::InfiniteDuration()}) {
    EXPECT_TRUE(Refused(accounts->IssueSession(who, life), "lifetime", Code::kInvalidArgument));
  }
  clock.Advance(Accounts::kIssueWithin + absl::Seconds(1));
  EXPECT_TRUE(Refused(accounts->IssueSession(who, absl::Hours(1)), "check it again"));
}

TEST_F(Sessions, NoChangedOrCutTokenPasses) {
  const std::string token = Issue(Login());
  ASSERT_TRUE(accounts->CheckSession(token).ok());
  for (size_t i = 0; i < token.size(); ++i) {
    std::string changed = token;
    changed[i] ^= 1;
    EXPECT_TRUE(Refused(accounts->CheckSession(changed), "")) << i;
    EXPECT_TRUE(Refused(accounts->CheckSession(token.substr(0, i)), "")) << i;
  }
  Put("signers/" + signer.id, NewSigner().record);
  EXPECT_TRUE(Refused(accounts->CheckSession(token), "signature"));
  EXPECT_TRUE(Refused(accounts->IssueSession(Login().value(), absl::Hours(1)),
                      "not the private key", Code::kFailedPrecondition));
}

TEST_F(Sessions, ANewSignerWaitsItsTurnAndAnOldOneRetires) {
  MadeSigner next = NewSigner();
  next.record.from = In(absl::Minutes(5));
  signer.record.until = In(absl::Minutes(10));
  PutSigner(next);
  PutSigner(signer);
  const std::string old = Issue(Login());
  EXPECT_EQ(internal::SignerNamedBy(old), signer.id);
  Shift(absl::Minutes(5));
  EXPECT_EQ(internal::SignerNamedBy(Issue(Login())), next.id);
  EXPECT_EQ(internal::SignerNamedBy(Issue(accounts->CheckSession(old))), signer.id);
  Shift(absl::Minutes(5));
  EXPECT_TRUE(Refused(accounts->CheckSession(old), "retired"));
  Shift(-absl::Minutes(10));
  Await(store.Delete("/a/signers/" + signer.id));
  EXPECT_TRUE(Refused(accounts->CheckSession(old), "no such signer"));
  EXPECT_EQ(internal::SignerNamedBy(Issue(Login())), next.id);
}

TEST_F(Sessions, TheLargestUserHasOne) {
  ann.scopes = ann.fresh_scopes = {};
  for (size_t i = 0; i < 2 * kScopesMax; ++i) {
    (i % 2 == 0 ? ann.scopes : ann.fresh_scopes)
        .emplace_back(std::to_string(i))
        .resize(kWordBytesMax, 'x');
  }
  const std::string name(kNameBytesMax, '"');
  Put("users/" + name, ann);
  EXPECT_EQ(accounts->CheckSession(Issue(Login(name))).value().scopes.size(), 2 * kScopesMax);
}

}  // namespace
}  // namespace holdfast::accounts
