// Tests the long-term maintenance of auth: key rotation, token invalidation and root recovery.
#include "server/auth/auth_maintenance.h"

#include "server/rights/auth_backup.h"
#include "server/rights/auth_change.h"
#include "server/rights/recovery_votes.h"
#include "tests/auth/auth_member.h"

namespace holdfast::server::testing {
namespace {

class AuthMaintenanceTest : public AuthMember {
 protected:
  std::string Get(const Metadata& who) { return Call(who, "KV.Range", "key: 'a'"); }
  void AdvanceLoggedTime(uint64_t ms) {
    Apply(std::vector<std::string>(ms / 20'000, "session_time { term: 3 advance_ms: 20000 }"));
  }
  uint32_t key_number() const { return machine_->auth()->state.token_key_number(); }
  void LoseTokenKeyAsInARestore() {
    Apply({"kind: END_ALL_TOKENS", "cluster_birth { incarnation: 2 replaces: 1 }"});
    ASSERT_TRUE(machine_->auth()->lacks_token_key());
  }

  const Tokens elsewhere_{absl::Hours(1)};  // Those of another member.
};

TEST_F(AuthMaintenanceTest, ARotationLogsNobodyOut) {
  EnableAuthWithUsers();
  const Metadata unused = Login("ann", "pw-ann");
  EXPECT_EQ(Call(root_, "Access.RotateKey"), "OK");
  EXPECT_EQ(Get(ann_), "OK") << "by the key before";
  EXPECT_EQ(Call(root_, "Access.RotateKey"), "OK");
  EXPECT_EQ(Get(ann_), "OK") << "remembered";
  EXPECT_EQ(Get(unused), kBadToken);
  EXPECT_EQ(Get(Login("ann", "pw-ann", ann_)), "OK");
  Apply({"kind: DISABLE", "kind: ENABLE token_key: 'another'"});
  EXPECT_EQ(Get(ann_), kBadToken);
}

TEST_F(AuthMaintenanceTest, NewTokensSignedWithARetiredKeyAreInvalid) {
  EnableAuthWithUsers();
  const std::shared_ptr<const AuthTables> stolen = machine_->auth();
  EXPECT_EQ(Call(root_, "Access.RotateKey"), "OK");
  AdvanceLoggedTime(80'000);
  const Metadata made = {
      {"token", elsewhere_.Issue(*stolen, *stolen->FindUser(kRoot), base::Secret("guess"),
                                 machine_->logged_time_ms())}};
  EXPECT_EQ(Get(made), kBadToken);
  EXPECT_EQ(Login("root", "guess", made)["refused"], kLoginFailed);
}

TEST_F(AuthMaintenanceTest, TheLeaderRotatesOnceInThirtyDays) {
  EnableAuthWithUsers();
  AdvanceLoggedTime(AuthMaintenance::kKeyLifetimeMs - 20'000);
  auth_->RunBackgroundTasks();
  EXPECT_EQ(key_number(), 1u);
  AdvanceLoggedTime(20'000);
  const Metadata ann = Login("ann", "pw-ann");
  auth_->RunBackgroundTasks();
  auth_->RunBackgroundTasks();
  EXPECT_EQ(key_number(), 2u);
  Apply({"kind: ROTATE_KEY token_key: 'of the leader before' token_key_number: 2"});
  EXPECT_EQ(key_number(), 2u);
  EXPECT_EQ(Get(ann), "OK");
}

TEST_F(AuthMaintenanceTest, EndTokensClosesStreamsAndKeepsPasswords) {
  EnableAuthWithUsers();
  EXPECT_EQ(Call(root_, "Access.EndTokens"), "3 holdfast: specify either one user or all users");
  for (const bool all : {false, true}) {
    const auto watch = Open(ann_, "Watch.Watch", "create_request { key: 'b' }");
    EXPECT_EQ(watch->Read(), "OK created: true");
    EXPECT_EQ(Call(root_, "Access.EndTokens", all ? "all: true" : "user: 'ann'"), "OK");
    Apply({"put { key: 'b' }"});
    DispatchWatches();
    EXPECT_EQ(watch->Read(), "14 holdfast: this stream needs a new login");
    EXPECT_EQ(Get(ann_), kBadToken);
    EXPECT_EQ(Get(root_), all ? kBadToken : "OK");
    ann_ = Login("ann", "pw-ann", ann_);
    EXPECT_EQ(Call(ann_, "KV.Put", "key: 'b'"), "OK");
  }
}

TEST_F(AuthMaintenanceTest, ARestoredMemberServesLoginsBeforeItsClusterHasATokenKey) {
  EnableAuthWithUsers();
  LoseTokenKeyAsInARestore();
  EXPECT_FALSE(auth_->CheckSetUp().ok()) << "it is not ready";
  EXPECT_EQ(Get(ann_), kBadToken);
  EXPECT_EQ(Login("ann", "wrong")["refused"], kLoginFailed);
  EXPECT_EQ(Get(Login("ann", "pw-ann")), "OK");
  const Metadata unused = Login("ann", "pw-ann");
  const Metadata ended = Login("ann", "pw-ann");

  auth_->RunBackgroundTasks();
  EXPECT_TRUE(auth_->CheckSetUp().ok());
  EXPECT_EQ(Get(unused), "OK") << "the first shared key logs nobody out";
  EXPECT_EQ(Call(Login("root", "pw-root"), "Access.EndTokens", "all: true"), "OK");
  EXPECT_EQ(Get(unused), kBadToken);
  EXPECT_EQ(Get(ended), kBadToken);
}

TEST_F(AuthMaintenanceTest, NoOtherKeyStandsInForAMissingTokenKey) {
  EnableAuthWithUsers();
  LoseTokenKeyAsInARestore();
  AuthTables tables = *machine_->auth();
  const auto issue = [&] {
    return Metadata{{"token", elsewhere_.Issue(tables, *tables.FindUser(kRoot), {}, 0)}};
  };
  const Metadata of_another_member = issue();
  // HMAC treats an empty key and a key of zero bytes as the same key.
  tables.state.set_token_key(std::string(1, '\0'));
  const Metadata of_an_empty_key = issue();
  for (int rotations = 0; rotations < 3; ++rotations) {
    EXPECT_EQ(Get(of_another_member), kBadToken) << rotations;
    EXPECT_EQ(Get(of_an_empty_key), kBadToken) << rotations;
    Apply({"kind: ROTATE_KEY token_key: 'shared'"});
  }
}

TEST_F(AuthMaintenanceTest, ALongPasswordFromEtcdIsTruncatedAsInEtcd) {
  EnableAuthWithUsers();
  const std::string read(base::kPasswordBytesMax, 'x');
  std::string hash = base::HashPassword(base::Secret(read), base::kBcryptCostMin).value();
  CallAsRoot("UserAdd", "name: 'ours' hashedPassword: '" + hash + "'");
  CallAsRoot("UserAdd", "name: 'moved' hashedPassword: '" + hash.replace(0, 3, "$2a") + "'");
  EXPECT_TRUE(Login("moved", read + "more").contains("token"));
  EXPECT_EQ(Login("moved", read.substr(1) + "more")["refused"], kLoginFailed);
  EXPECT_EQ(Login("ours", read + "more")["refused"], kLoginFailed);
}

class BootstrappedTables : public ::testing::Test {
 protected:
  BootstrappedTables() { Make("kind: FOUND password_hash: 'lost' token_key: 'key'"); }
  absl::Status Try(const std::string& change) {
    return ChangeAuth(Parse<auth::v1::Change>(change), now_ms_, &tables_).status();
  }
  void Make(const std::string& change) { EXPECT_EQ(Try(change), absl::OkStatus()) << change; }
  // Casts a member's vote to reset root's password. Returns root's password hash afterwards, or the
  // error message.
  std::string Vote(int member, const char* hash = "new") {
    const absl::Status status =
        Try(fmt::format("kind: RECOVER_ROOT password_hash: '{}' recovery {{ member: {} voters: "
                        "[{}] auth_revision: {} }}",
                        hash, member, voters_, made_at_));
    return status.ok() ? tables_.FindUser(kRoot)->password_hash() : std::string(status.message());
  }
  static std::vector<std::string> Exported(const AuthTables& tables, AuthImport* into = nullptr) {
    std::vector<std::string> items;
    AuthExport out(std::make_shared<AuthTables>(tables));
    while (const auto item = out.Next()) {
      if (into != nullptr) CHECK_OK(into->Add(*item));
      if (!item->has_state()) items.push_back(Text(*item));
    }
    return items;
  }

  AuthTables tables_;
  uint64_t now_ms_ = 0;
  std::string voters_ = "1, 2, 3";
  uint64_t made_at_ = 2;
};

TEST_F(BootstrappedTables, AreBootstrappedOnlyOnce) {
  EXPECT_TRUE(tables_.enabled() && tables_.HasRole(*tables_.FindUser(kRoot), kRoot));
  Make("kind: DISABLE");
  Make("kind: FOUND password_hash: 'of a late member' token_key: 'key'");
  EXPECT_FALSE(tables_.enabled());
  EXPECT_EQ(tables_.FindUser(kRoot)->password_hash(), "lost");
}

TEST_F(BootstrappedTables, RootRecoveryNeedsAMajorityForTheSameRequest) {
  voters_ = "1, 2, 3, 4";
  EXPECT_EQ(Vote(1), "lost");
  EXPECT_EQ(Vote(1), "lost");
  EXPECT_EQ(Vote(2), "lost");
  EXPECT_EQ(Vote(3, "other"), "lost");
  EXPECT_THAT(Vote(9), ::testing::HasSubstr("has no vote"));
  Make("kind: ADD_USER user: 'bystander'");
  EXPECT_EQ(Vote(3), "new");
  EXPECT_EQ(tables_.state.recovery_votes_size(), 0);
  EXPECT_THAT(Vote(1, "other"), ::testing::HasSubstr("out of date"));
}

TEST_F(BootstrappedTables, AVoteExpiresAfterAnHourOrWhenItsMemberIsRemoved) {
  EXPECT_EQ(Vote(1), "lost");
  now_ms_ += kVoteLifetimeMs + 1;
  EXPECT_EQ(Vote(2), "lost");
  voters_ = "1, 3, 4";
  EXPECT_EQ(Vote(4), "lost");
  now_ms_ += kVoteLifetimeMs;
  EXPECT_EQ(Vote(3), "new");
}

TEST_F(BootstrappedTables, EndingRootsTokensCancelsARecovery) {
  EXPECT_EQ(Vote(1), "lost");
  Make("kind: END_TOKENS user: 'root'");
  EXPECT_THAT(Vote(2), ::testing::HasSubstr("out of date"));
  made_at_ = 99;
  EXPECT_THAT(Vote(2), ::testing::HasSubstr("out of date"));
  made_at_ = tables_.state.revision();
  EXPECT_EQ(Vote(2), "lost") << "an edited request revives no vote";
}

TEST_F(BootstrappedTables, ARootThatHadOnlyACertificateGetsAPassword) {
  Make("kind: DISABLE");
  Make("kind: DELETE_USER user: 'root'");
  EXPECT_THAT(Vote(1), ::testing::HasSubstr("auth is off"));
  Make("kind: ADD_USER user: 'root' no_password: true");
  Make("kind: GRANT_ROLE user: 'root' role: 'root'");
  Make("kind: ENABLE token_key: 'key'");
  made_at_ = tables_.state.revision();
  voters_ = "1";
  EXPECT_EQ(Vote(1), "new");
  EXPECT_FALSE(tables_.FindUser(kRoot)->no_password());
}

TEST_F(BootstrappedTables, ABackupRevivesNoGrantAndNoToken) {
  AuthImport in;
  Make("kind: ADD_USER user: 'gone'");
  Exported(tables_, &in);
  for (const char* change :
       {"DELETE_USER user: 'gone'", "ADD_USER user: 'ann' no_password: true", "ADD_ROLE role: 'q'",
        "ADD_ROLE role: 'r'", "GRANT_ROLE user: 'ann' role: 'q'",
        "GRANT_ROLE user: 'ann' role: 'r'", "DELETE_ROLE role: 'q'", "ADD_ROLE role: 'q'",
        "LIMIT_ROLE role: 'r' max_age_ms: 2000", "LIMIT_USER user: 'ann' max_age_ms: 3000",
        "GRANT_PERMISSION role: 'r' permission { key: 'b' range_end: 'c' read: true }",
        "GRANT_PERMISSION role: 'r' permission { key: 'a' write: true }"}) {
    Make(std::string("kind: ") + change);
  }
  Exported(tables_, &in);
  const AuthTables restored = std::move(in).Finish("").value();
  EXPECT_THAT(
      Exported(restored),
      ::testing::ElementsAre(
          R"(role { name: "q" })", R"(role { name: "r" max_age_ms: 2000 })",
          R"(permission { key: "a" write: true })",
          R"(permission { key: "b" range_end: "c" read: true })", R"(role { name: "root" })",
          R"(user { name: "ann" no_password: true roles: "r" max_age_ms: 3000 })",
          R"(user { name: "root" password_hash: "lost" roles: "root" })"));
  EXPECT_TRUE(restored.lacks_token_key());
  EXPECT_GT(restored.FindUser(kRoot)->password_id(), AuthImport::kRevisionBump);
}

}  // namespace
}  // namespace holdfast::server::testing
