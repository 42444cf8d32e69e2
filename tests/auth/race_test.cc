// Tests permissions that change while a call is in flight, each at the worst possible moment.
#include <atomic>
#include <thread>

#include "holdfast/client.pb.h"
#include "tests/auth/auth_member.h"

namespace holdfast::server::testing {
namespace {

class AuthRace : public AuthMember {
 protected:
  static constexpr char kRevoke[] = "kind: REVOKE_ROLE user: 'ann' role: 'r'";
  static constexpr char kGrant[] = "kind: GRANT_ROLE user: 'ann' role: 'r'";
  static constexpr char kPutSecret[] = "put { key: 'a' value: 'secret' }";
  static constexpr char kAuthRevisionOld[] = "3 etcdserver: revision of auth store is old";

  void SetUp() override { EnableAuthWithUsers(); }

  static auto HasText(const char* text) { return ::testing::HasSubstr(text); }
  static std::string NewPassword(const char* password) {
    return fmt::format("kind: CHANGE_PASSWORD user: 'ann' password_hash: '{}'",
                       base::HashPassword(base::Secret(password), base::kBcryptCostMin).value());
  }
  std::unique_ptr<TextCall> Watch(const Metadata& who, const std::string& options = "") {
    auto watch = Open(who, "Watch.Watch", "create_request { key: 'a' " + options + "}");
    EXPECT_EQ(watch->Read(), "OK created: true");
    return watch;
  }
  std::string Exchange(const std::string& request) {
    TextCall stream(channel_, "Exchange.Stream", ann_);
    EXPECT_THAT(stream.Read(), HasText("limits"));
    stream.Write("requests { id: 1 " + request + " }");
    return stream.Read();
  }
  uint64_t OpenSession() {
    return Parse<v1::SessionOpenResponse>(Call(ann_, "Sessions.Open").substr(2)).session();
  }
  static Metadata WithRequestId(Metadata who, uint64_t session, int sequence) {
    who[kSessionKey] = fmt::format("{:x}-{}-1-d", session, sequence);
    return who;
  }
};

TEST_F(AuthRace, ARevokeAfterTheInterceptorDeniesTheCall) {
  for (const auto& [method, request] : {std::pair{"KV.Put", "key: 'b'"},
                                        {"KV.DeleteRange", "key: 'a'"},
                                        {"KV.Txn", "success { request_put { key: 'b' } }"},
                                        {"KV.Txn", "compare { key: 'a' }"},
                                        {"KV.Range", "key: 'a'"},
                                        {"KV.RangeStream", "key: 'a'"},
                                        {"Auth.RoleGet", "role: 'r'"}}) {
    ApplyOnCatchUp({kRevoke, kPutSecret});
    EXPECT_EQ(Call(ann_, method, request), kDenied) << method;
    Apply({kGrant});
  }
  for (const char* request :
       {"put { key: 'b' }", "range { key: 'a' }", "range { key: 'a' range_end: 'b' }"}) {
    ApplyOnCatchUp({kRevoke, kPutSecret});
    EXPECT_THAT(Exchange(request), HasText("code: 7")) << request;
    Apply({kGrant});
  }
  EXPECT_EQ(Call(root_, "KV.Range", "key: 'b'"), "OK");
}

TEST_F(AuthRace, RevokingRootAfterTheInterceptorDeniesTheCall) {
  for (const auto& [method, request] :
       {std::pair{"KV.Compact", "revision: 1"}, {"Auth.AuthDisable", ""}, {"Auth.UserList", ""}}) {
    Apply({"kind: GRANT_ROLE user: 'ann' role: 'root'"});
    ApplyOnCatchUp({"kind: REVOKE_ROLE user: 'ann' role: 'root'"});
    EXPECT_EQ(Call(ann_, method, request), kDenied) << method;
  }
}

TEST_F(AuthRace, AGrantThroughAnotherMemberAppliesImmediately) {
  const auto granted_elsewhere = [this] {
    Apply({kRevoke});
    ApplyOnCatchUp({kGrant});
  };
  granted_elsewhere();
  EXPECT_EQ(Call(ann_, "KV.Range", "key: 'a' serializable: true"), "OK");
  granted_elsewhere();
  EXPECT_THAT(Exchange("put { key: 'a' }"), HasText("put { header"));
  granted_elsewhere();
  Watch(ann_);
  ApplyOnCatchUp({NewPassword("new")});
  EXPECT_TRUE(Login("ann", "new").contains("token"));
}

TEST_F(AuthRace, ATokenNewerThanTheMemberIsInvalidOnlyAfterCatchingUp) {
  const auto issued_elsewhere = [this] {
    UserRecord user = *machine_->auth()->FindUser("ann");
    user.set_password_id(machine_->auth()->state.revision() + 1);
    return Metadata{
        {"token", Tokens(absl::Hours(1)).Issue(*machine_->auth(), user, base::Secret("new"), 0)}};
  };
  const char* const get = "key: 'a' serializable: true";
  ApplyOnCatchUp({NewPassword("new")});
  EXPECT_EQ(Call(issued_elsewhere(), "KV.Range", get), "OK");
  EXPECT_EQ(Call(issued_elsewhere(), "KV.Range", get), kBadToken) << "the leader knows no more";
  LoseQuorum(absl::Minutes(1));
  EXPECT_EQ(Call(issued_elsewhere(), "KV.Range", get),
            "14 holdfast: this login is newer than this member's data");
}

TEST_F(AuthRace, AWriteFailsIfItsUserIsRecreatedBeforeApply) {
  ApplyOnCatchUp({"kind: DELETE_USER user: 'ann'", "kind: ADD_USER user: 'ann'", kGrant});
  EXPECT_EQ(Call(ann_, "KV.Put", "key: 'a'"), kAuthRevisionOld);
}

TEST_F(AuthRace, EnablingAuthFailsAnonymousCallsInFlight) {
  for (const char* method : {"KV.Put", "KV.Range"}) {
    Apply({"kind: DISABLE"});
    const auto watch = Watch({});
    ApplyOnCatchUp({"kind: ENABLE token_key: 'k'", kPutSecret});
    EXPECT_EQ(Call({}, method, "key: 'a'"), kEmptyUserName);
    DispatchWatches();
    EXPECT_EQ(watch->Read(), "14 holdfast: this stream needs a new login");
  }
}

TEST_F(AuthRace, AWriteThatFailsOnAPasswordChangeCanReuseItsRequestId) {
  const uint64_t session = OpenSession();
  ApplyOnCatchUp({NewPassword("new")});
  EXPECT_EQ(Call(WithRequestId(ann_, session, 1), "KV.Put", "key: 'a'"), kAuthRevisionOld);
  EXPECT_EQ(Call(WithRequestId(Login("ann", "new"), session, 1), "KV.Put", "key: 'a'"), "OK");
}

TEST_F(AuthRace, ARetryAfterARevokeGetsItsOutcomeButNoData) {
  const uint64_t session = OpenSession();
  const auto put = [&](int sequence, const char* request) {
    return Call(WithRequestId(ann_, session, sequence), "KV.Put", request);
  };
  EXPECT_EQ(put(1, "key: 'a' value: 'secret'"), "OK");
  EXPECT_THAT(put(2, "key: 'a' prev_kv: true"), HasText("secret"));
  Apply({kRevoke});
  EXPECT_EQ(put(1, "key: 'a' value: 'secret'"), "OK") << "it did take effect";
  EXPECT_THAT(Exchange(fmt::format("put {{ key: 'a' }} session {{ session: {} sequence: 1 "
                                   "lowest_unacknowledged: 1 digest: 13 }}",
                                   session)),
              HasText("deduplicated: true"));
  EXPECT_THAT(put(2, "key: 'a' prev_kv: true"), HasText("took effect, once, at revision 3"));
  Apply({"kind: ADD_ROLE role: 'b'", "kind: GRANT_ROLE user: 'ann' role: 'b'",
         "kind: GRANT_PERMISSION role: 'b' permission { key: 'b' write: true }"});
  EXPECT_THAT(put(2, "key: 'b'"), HasText("permission to read")) << "whatever the digest claims";
  EXPECT_EQ(put(3, "key: 'a'"), kDenied);
  Apply({kGrant});
  EXPECT_EQ(put(3, "key: 'a'"), kDenied) << "a late copy must not make that a lie";
  admission_.SetDeniedUsers({"ann"});
  EXPECT_EQ(put(1, "key: 'a' value: 'secret'"), "OK");
  EXPECT_THAT(put(2, "key: 'a' prev_kv: true"), HasText("permission to read"));
  EXPECT_EQ(put(4, "key: 'a'"), kDenied);
  EXPECT_EQ(Call(WithRequestId(ann_, session, 5), "KV.Txn", "compare { key: 'a' }"), kDenied);
  EXPECT_EQ(machine_->applied_state().revision, 3);
}

TEST_F(AuthRace, ADeniedWriteUsesNoSpace) {
  const uint64_t session = OpenSession();
  admission_.SetRoom(1);
  EXPECT_EQ(Call(WithRequestId(ann_, session, 1), "KV.Put", "key: 'z'"), kDenied);
  EXPECT_THAT(Exchange("put { key: 'z' }"), HasText("code: 7"));
  EXPECT_FALSE(admission_.TakeRefusedForRoom());
  auto command = Parse<command::v1::Command>("put { key: 'z' value: 'large' }");
  Sign({Caller::Kind::kDeniedUser, 5}, &command);
  EXPECT_EQ(Text(command), "put { } user_id: 5 denied: true");
}

TEST_F(AuthRace, OnlyItsOwnerCanUseOrCloseAWriteSession) {
  const uint64_t session = OpenSession();
  EXPECT_THAT(Call(WithRequestId(root_, session, 1), "KV.Put", "key: 'a'"),
              HasText("SESSION_EXPIRED"));
  EXPECT_EQ(Call(root_, "Sessions.Close", fmt::format("session: {}", session)), "OK");
  EXPECT_EQ(Call(WithRequestId(ann_, session, 1), "KV.Put", "key: 'a'"), "OK");
}

TEST_F(AuthRace, AWatchGetsNoEventAfterARevokeInTheSameBatch) {
  const auto watch = Watch(ann_), bystander = Watch(root_);
  Apply({kRevoke, kPutSecret});
  DispatchWatches();
  EXPECT_EQ(watch->Read(),
            "OK canceled: true cancel_reason: 'rpc error: code = PermissionDenied desc = "
            "etcdserver: permission denied'");
  EXPECT_THAT(bystander->Read(), HasText("secret"));
}

TEST_F(AuthRace, AWatchThatReadsTheHistoryGetsNoEventAfterARevoke) {
  Apply({"put { key: 'b' }"});
  DispatchWatches();
  const auto watch = Watch(ann_, "start_revision: 1");
  ASSERT_TRUE(hub_->StepCatchUp());  // This step only plans the pass over the history.
  Apply({kRevoke, kPutSecret});
  while (hub_->StepCatchUp()) {
  }
  EXPECT_THAT(watch->Read(), HasText("permission denied"));
}

TEST_F(AuthRace, ANewPasswordEndsAWatchWithoutAProgressNotification) {
  const auto watch = Watch(ann_);
  Apply({NewPassword("new"), kPutSecret});
  // The server reads the second request only after it has handled the first.
  for (int i = 0; i < 2; ++i) watch->Write("progress_request {}");
  DispatchWatches();
  EXPECT_EQ(watch->Read(), "14 holdfast: this stream needs a new login");
}

TEST_F(AuthRace, ARevokeEndsAStreamedRead) {
  const std::string value(256 << 10, 'v');  // Each response is larger than the stream's window.
  for (int i = 0; i < 20; ++i) Apply({fmt::format("put {{ key: 'a{}' value: '{}' }}", i, value)});
  for (const auto& [method, request] :
       {std::pair{"Mirror.Load", "prefix: 'a'"}, {"KV.RangeStream", "key: 'a' range_end: 'b'"}}) {
    const auto stream = Open(ann_, method, request);
    std::string part = stream->Read();
    ASSERT_TRUE(part.starts_with("OK")) << part;
    Apply({kRevoke});
    for (int i = 0; i < 3 && part.starts_with("OK"); ++i) part = stream->Read();
    EXPECT_EQ(part.substr(0, 100), kDenied) << method;
    Apply({kGrant});
  }
  EXPECT_EQ(Call(ann_, "Mirror.Load", "prefix: ''"), kDenied);
}

// At every log index, either ann has her role or the secret exists, but never both. Some changes
// arrive as snapshots.
TEST_F(AuthRace, AReadSeesDataAndPermissionsOfTheSameIndex) {
  const auto other =
      KvStateMachine::Open({.dir = dir_ / "other", .cluster_id = 11, .store = {}}).value();
  const auto copy = [](KvStateMachine& from, KvStateMachine& to) {
    const auto checkpoint = from.TakeCheckpoint().value();
    CHECK_OK(to.InstallCheckpoint(checkpoint.dir, {checkpoint.index, checkpoint.term, "m"}));
  };
  const Caller ann = {Caller::Kind::kUser, machine_->auth()->FindUser("ann")->id()};
  std::atomic<bool> done = false;
  std::thread reader([&] {
    while (!done) {
      const Admission::Reading reading = admission_.BeginReading(ann, *machine_);
      ASSERT_NE(reading.rights.CheckReadPrefix("a").ok(), reading.view->Get("a")->has_value());
    }
  });
  for (int round = 0; round < 3000; ++round) {
    const bool by_snapshot = round % 1000 == 0;
    if (by_snapshot) copy(*machine_, *other);
    Apply({kRevoke, kPutSecret}, by_snapshot ? other.get() : nullptr);
    if (by_snapshot) copy(*other, *machine_);
    Apply({"delete_range { key: 'a' }", kGrant});
  }
  done = true;
  reader.join();
}

}  // namespace
}  // namespace holdfast::server::testing
