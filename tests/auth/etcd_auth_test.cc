// Tests what etcd's clients expect of users, roles and logins, with and without a quorum.
#include <fstream>
#include <future>

#include "absl/synchronization/notification.h"
#include "base/proto_buffer.h"
#include "base/runtime.h"
#include "server/kv/session_clock.h"
#include "tests/auth/auth_member.h"
#include "tests/scratch_dir.h"
#include "wire/grpc/local_call.h"

namespace holdfast::server::testing {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;
using EtcdAuth = AuthMember;
using WithoutQuorum = AuthMember;

constexpr char kStaleGet[] = "key: 'a' serializable: true";

TEST_F(EtcdAuth, EnableNeedsRootWithRole) {
  EXPECT_EQ(Call({}, "Auth.AuthEnable"), "9 etcdserver: root user does not exist");
  CallAsRoot("UserAdd", "name: 'root' password: 'pw'");
  EXPECT_EQ(Call({}, "Auth.AuthEnable"), "9 etcdserver: root user does not have root role");
  CallAsRoot("UserGrantRole", "user: 'root' role: 'root'");
  CallAsRoot("UserGrantRole", "user: 'root' role: 'root'");
  CallAsRoot("AuthEnable");
  EXPECT_EQ(Call({{"token", "x"}}, "Auth.AuthStatus"), "OK enabled: true authRevision: 3");
}

TEST_F(EtcdAuth, EachErrorHasItsCodeAndMessage) {
  EnableAuthWithUsers();
  const std::string before = Call({}, "Auth.AuthStatus");
  const char* const no_user = "9 etcdserver: user name not found";
  const char* const no_role = "9 etcdserver: role name not found";
  const char* const invalid = "3 etcdserver: invalid auth management";
  const std::vector<std::array<std::string, 3>> cases = {
      {"UserAdd", "password: 'pw'", kEmptyUserName},
      {"UserAdd", "name: 'x'", "3 holdfast: the password must have at least 2"},
      {"UserAdd", "name: 'ann' password: 'pw'", "9 etcdserver: user name already exists"},
      {"UserAdd", "password: 'pw' name: '" + std::string(1025, 'n') + "'",
       "3 holdfast: a name can have at most 1024 bytes"},
      {"UserAdd", "name: 'x' password: '" + std::string(73, 'p') + "'", "3 holdfast: "},
      {"UserAdd", "name: 'x' password: 'a\\000b'", "3 holdfast: "},
      {"UserAdd", "name: 'x' password: 'é'", "3 holdfast: the password must have at least 2"},
      {"UserAdd", "name: 'x' hashedPassword: 'plain'", "3 holdfast: "},
      {"UserDelete", "name: 'root'", invalid},
      {"UserDelete", "name: 'x'", no_user},
      {"UserGet", "name: 'x'", no_user},
      {"UserChangePassword", "name: 'x' password: 'pw'", no_user},
      {"UserGrantRole", "user: 'x' role: 'x'", no_user},
      {"UserGrantRole", "user: 'ann' role: 'x'", no_role},
      {"UserRevokeRole", "name: 'root' role: 'root'", invalid},
      {"UserRevokeRole", "name: 'root' role: 'r'", "9 etcdserver: role is not granted to the user"},
      {"RoleAdd", "", "3 etcdserver: role name is empty"},
      {"RoleAdd", "name: 'r'", "9 etcdserver: role name already exists"},
      {"RoleGet", "role: 'root'", no_role},
      {"RoleDelete", "role: 'root'", invalid},
      {"RoleDelete", "role: 'x'", no_role},
      {"RoleGrantPermission", "name: 'x'", "3 etcdserver: permission not given"},
      {"RoleGrantPermission", "name: 'x' perm { range_end: '\\000' }", invalid},
      {"RoleGrantPermission", "name: 'r' perm { key: 'b' range_end: 'b' }", invalid},
      {"RoleGrantPermission", "name: 'r' perm { key: 'b' permType: 7 }", invalid},
      {"RoleGrantPermission", "name: 'x' perm { key: 'b' }", no_role},
      {"RoleRevokePermission", "role: 'r' key: 'a'",
       "9 etcdserver: permission is not granted to the role"},
  };
  for (const auto& [method, request, response] : cases) {
    EXPECT_THAT(Call(root_, "Auth." + method, request), StartsWith(response)) << method << request;
  }
  EXPECT_EQ(Call({}, "Auth.AuthStatus"), before);
}

TEST_F(EtcdAuth, DisableAllowsEverythingAndInvalidatesAllTokens) {
  EnableAuthWithUsers();
  EXPECT_EQ(Call({}, "KV.Range", "key: 'a'"), kEmptyUserName);
  EXPECT_EQ(Call({{"authorization", "Bearer " + ann_["token"]}}, "KV.Range", "key: 'a'"), "OK");
  EXPECT_EQ(Call(ann_, "Auth.AuthDisable"), kDenied);
  CallAsRoot("AuthDisable");
  EXPECT_EQ(Call({{"token", "nonsense"}}, "KV.Put", "key: 'z'"), "OK");
  EXPECT_EQ(Login("ann", "pw-ann")["refused"], "9 etcdserver: authentication is not enabled");
  CallAsRoot("AuthEnable");
  EXPECT_EQ(Call(ann_, "KV.Range", "key: 'a'"), kBadToken);
}

TEST_F(EtcdAuth, AUserCanReadOnlyItsOwnRecordAndRoles) {
  EnableAuthWithUsers();
  CallAsRoot("RoleGrantPermission", "name: 'r' perm { permType: WRITE key: 'a' range_end: 'c' }");
  CallAsRoot("RoleGrantPermission", "name: 'r' perm { key: 'a' }");
  EXPECT_EQ(Call(ann_, "Auth.RoleGet", "role: 'r'"),
            "OK perm { key: 'a' } perm { permType: WRITE key: 'a' range_end: 'c' }");
  EXPECT_EQ(Call(ann_, "Auth.UserGet", "name: 'ann'"), "OK roles: 'r'");
  EXPECT_THAT(Call(ann_, "Access.WhoAmI"),
              ::testing::StartsWith("OK auth_enabled: true user: 'ann' roles: 'r' auth_version: "));
  for (const std::string name : {"'root'", "'nobody'"}) {
    EXPECT_EQ(Call(ann_, "Auth.UserGet", "name: " + name), kDenied);
    EXPECT_EQ(Call(ann_, "Auth.RoleGet", "role: " + name), kDenied);
  }
}

TEST_F(EtcdAuth, ARecreatedRoleIsGrantedToNoUser) {
  EnableAuthWithUsers();
  CallAsRoot("UserGrantRole", "user: 'ann' role: 'root'");
  CallAsRoot("AuthDisable");
  CallAsRoot("RoleAdd", "name: 'root'");
  EXPECT_EQ(Call({}, "Auth.UserGet", "name: 'ann'"), "OK roles: 'r' roles: 'root'");
  for (const std::string name : {"'r'", "'root'"}) {
    CallAsRoot("RoleDelete", "role: " + name);
    CallAsRoot("RoleAdd", "name: " + name);
  }
  EXPECT_EQ(Call({}, "Auth.UserGet", "name: 'ann'"), "OK");
}

TEST_F(EtcdAuth, AChangeInvalidatesOnlyTheTokensOfItsUser) {
  EnableAuthWithUsers();
  CallAsRoot("RoleGrantPermission", "name: 'r' perm { key: 'x' range_end: '\\000' }");
  EXPECT_EQ(Call(ann_, "KV.Range", "key: 'y' range_end: '\\000'"), "OK");
  CallAsRoot("UserChangePassword", "name: 'ann' password: 'new'");
  EXPECT_EQ(Call(ann_, "KV.Range", "key: 'a'"), kBadToken);
  EXPECT_EQ(Login("ann", "pw-ann", ann_)["refused"], kLoginFailed);
  ann_ = Login("ann", "new", ann_);
  EXPECT_EQ(Call(ann_, "KV.Range", "key: 'a'"), "OK");
  CallAsRoot("UserDelete", "name: 'ann'");
  CallAsRoot("UserAdd", "name: 'ann' password: 'new'");
  EXPECT_EQ(Call(ann_, "Access.WhoAmI"), kBadToken);
}

TEST_F(EtcdAuth, EveryFailedLoginReturnsTheSameError) {
  EnableAuthWithUsers();
  Apply({"kind: ADD_USER user: 'empty'"});
  CallAsRoot("UserAdd", "name: 'none' options { no_password: true }");
  CallAsRoot("UserChangePassword", "name: 'none' password: 'pw'");
  for (const auto& [user, password] : {std::pair{"ann", "wrong"},
                                       {"ann", "pw-ann\\000x"},
                                       {"nobody", "pw"},
                                       {"", ""},
                                       {"empty", ""},
                                       {"none", "pw"},
                                       {"root", "pw-ann"}}) {
    EXPECT_EQ(Login(user, password, ann_)["refused"], kLoginFailed) << user;
  }
}

TEST_F(EtcdAuth, EveryKeyOfARequestIsChecked) {
  EnableAuthWithUsers();
  CallAsRoot("RoleGrantPermission", "name: 'r' perm { permType: WRITE key: 'w' }");
  Apply(
      {"lease_grant { id: 1 ttl_s: 9 }", "put { key: 'a' lease: 1 }", "put { key: 'z' lease: 1 }"});
  for (const std::string hidden : {
           "compare { key: 'w' }",
           "compare { key: 'a' range_end: 'd' }",
           "failure { request_range { key: 'c' count_only: true } }",
           "failure { request_put { key: 'z' } }",
           "success { request_put { key: 'w' prev_kv: true } }",
           "success { request_put { key: 'b' lease: 1 } }",
           "success { request_delete_range { key: 'w' prev_kv: true } }",
           "success { request_delete_range { key: 'a' range_end: '\\000' } }",
       }) {
    EXPECT_EQ(Call(ann_, "KV.Txn", hidden), kDenied) << hidden;
    EXPECT_EQ(Call(ann_, "KV.Txn", "success { request_txn { " + hidden + " } }"), kDenied)
        << hidden;
  }
  EXPECT_EQ(machine_->applied_state().revision, 3);
  EXPECT_EQ(Call(ann_, "KV.Put", "key: 'w'"), "OK");
  EXPECT_EQ(Call(ann_, "KV.Put"), "3 etcdserver: key is not provided");
  Apply({"delete_range { key: 'z' }"});
  EXPECT_EQ(Call(ann_, "KV.Put", "key: 'b' lease: 1"), "OK");
}

TEST_F(EtcdAuth, ARejectedWatchLeavesTheOthersAlone) {
  EnableAuthWithUsers();
  const auto refused = [](const char* code, std::string_view status) {
    return fmt::format(
        "OK watch_id: -1 created: true canceled: true cancel_reason: 'rpc error: code = {} desc "
        "={}'",
        code, status.substr(status.find(' ')));
  };
  const char* const create = "create_request { key: 'z' }";
  EXPECT_EQ(Call({}, "Watch.Watch", create), refused("InvalidArgument", kEmptyUserName));
  EXPECT_EQ(Call({{"token", "x"}}, "Watch.Watch", create), refused("Unauthenticated", kBadToken));
  CallAsRoot("RoleGrantPermission", "name: 'r' perm { key: 'z' }");
  const auto watch = Open(ann_, "Watch.Watch", create);
  EXPECT_EQ(watch->Read(), "OK created: true");
  watch->Write("create_request { key: 'z' range_end: '\\000' }");
  EXPECT_EQ(watch->Read(), refused("PermissionDenied", kDenied));
  Apply({"kind: DISABLE", "put { key: 'z' }"});
  DispatchWatches();
  EXPECT_THAT(watch->Read(), StartsWith("OK events { kv { key: 'z'"));
}

TEST_F(EtcdAuth, UnauthenticatedClientsGetFewStreamsAndLittleMemory) {
  EnableAuthWithUsers();
  std::array<std::unique_ptr<TextCall>, 2> held;
  for (auto& stream : held) {
    stream = Open({}, "Watch.Watch", "create_request {}");
    EXPECT_THAT(stream->Read(), HasSubstr("canceled: true"));
  }
  EXPECT_EQ(Call({}, "Watch.Watch", "create_request {}"), kEmptyUserName);
  EXPECT_EQ(Call(ann_, "Watch.Watch", "create_request { key: 'a' }"), "OK created: true");
  node_.set_reads(FakeNode::Mode::kHold);  // Any other failed login would wait for the leader.
  EXPECT_EQ(Login(std::string(5000, 'n'), "pw")["refused"], kLoginFailed);
}

TEST_F(EtcdAuth, AServiceWithAMethodThatHasNoPermissionIsRejected) {
  struct Forgotten : RpcService {
    Forgotten() : RpcService("etcdserverpb.KV") { Serve("Dump", &Forgotten::Dump); }
    UnaryReactor* Dump(CallContext*, const mvccpb::KeyValue*, mvccpb::KeyValue*) { return nullptr; }
  } service;
  EXPECT_THAT(auth_->interceptor()->Install(&service).ToString(),
              HasSubstr("KV/Dump has no permission"));
}

TEST_F(EtcdAuth, ALocalCallHasThePermissionsOfItsCaller) {
  EnableAuthWithUsers();
  const Caller root = {Caller::Kind::kUser, machine_->auth()->FindUser(kRoot)->id()};
  const auto channel = std::make_shared<LocalChannel>(
      base::Runtime::System(), std::vector<RpcService*>{kv_->service()}, SIZE_MAX);
  const auto put_as = [&channel](const Caller& caller) {
    absl::Notification done;
    std::string error;
    channel->Call("/etcdserverpb.KV/Put", {.caller = caller},
                  base::SerializeToBuffer(Parse<etcdserverpb::PutRequest>("key: 'z'")),
                  [&](const LocalReply& reply) {
                    error = reply.status.error_message();
                    done.Notify();
                  });
    done.WaitForNotification();
    return error;
  };
  EXPECT_EQ(put_as(root), "");
  EXPECT_EQ(put_as({}), "etcdserver: user name is empty");
  channel->Stop();
}

TEST_F(EtcdAuth, AMemberThatReplaysItsLogServesNoReads) {
  is_replaying_log_ = true;
  EXPECT_THAT(Call({}, "KV.Range", kStaleGet), StartsWith("14 holdfast: RIGHTS_TOO_OLD"));
}

TEST_F(EtcdAuth, ANewIncarnationInvalidatesAllTokens) {
  EnableAuthWithUsers();
  Apply({"cluster_birth { incarnation: 2 replaces: 1 }"});
  EXPECT_EQ(Call(root_, "KV.Range", "key: 'a'"), kBadToken);
  EXPECT_EQ(Call(Login("root", "pw-root"), "KV.Range", "key: 'a'"), "OK");
}

TEST_F(EtcdAuth, TimeIsLoggedWhileAuthIsOn) {
  EnableAuthWithUsers();
  const Index before = machine_->applied();
  node_.set_claim(raft::Claim{base::RealClock::Get()->Sample(), absl::ZeroDuration(), before});
  std::promise<void> proposes;
  node_.catch_up = [&proposes] { proposes.set_value(); };
  SessionClock clock(member_, {.election_timeout = absl::Hours(1)});
  proposes.get_future().wait();
  clock.Stop();
  EXPECT_EQ(machine_->applied(), before + 1);
}

TEST_F(EtcdAuth, OnlyRootAndMembersCompact) {
  EnableAuthWithUsers();
  Apply({"put { key: 'a' }"});
  for (const bool by_member : {false, true}) {
    auto command = Parse<command::v1::Command>("compaction { revision: 2 }");
    command.set_by_member(by_member);
    node_.ApplyForeign(command.SerializeAsString());
    EXPECT_EQ(machine_->applied_state().compact_revision, by_member ? 2 : 0);
  }
}

// The member that has proposed the write may have been down during the revocation.
TEST_F(EtcdAuth, AWriteWithARevokedCertificateIsRefusedWhenItIsApplied) {
  Apply({"kind: REVOKE_CERTIFICATES certificates: '0123abcd/07'"});
  const uint64_t revoked = base::NumberOfCertificate("0123abcd/07");
  EXPECT_EQ(revoked, 0x7cbf9de1d6428d3bU) << "the Raft log has this number";
  const auto is_applied = [this](CallerCertificates certificates) {
    const int64_t before = machine_->applied_state().revision;
    auto command = Parse<command::v1::Command>("put { key: 'a' }");
    Sign({.certificates = certificates}, &command);
    node_.ApplyForeign(command.SerializeAsString());
    return machine_->applied_state().revision > before;
  };
  EXPECT_FALSE(is_applied({.own = revoked}));
  EXPECT_FALSE(is_applied({.own = 1, .intermediate = revoked}));
  EXPECT_TRUE(is_applied({.own = 1}));
}

// In this fixture, a token lives for one minute plus one step of the logged time.
TEST_F(WithoutQuorum, DrillA6AThreeHourOutageLogsNoUserOut) {
  EnableAuthWithUsers();
  const std::string twenty_seconds = "session_time { term: 3 advance_ms: 20000 }";
  Apply({twenty_seconds, twenty_seconds, twenty_seconds});
  LoseQuorum(absl::Hours(3));
  EXPECT_EQ(Call(ann_, "KV.Range", kStaleGet), "OK");
  EXPECT_EQ(Call(ann_, "KV.Range", "key: 'z' serializable: true"), kDenied);
  EXPECT_EQ(Login("ann", "wrong")["refused"], kLoginFailed);
  Metadata lister = Login("root", "pw-root");
  EXPECT_EQ(Call(lister, "Auth.UserList"), "14 etcdserver: no leader");
  lister[kMaxAgeKey] = "1000";
  EXPECT_THAT(Call(lister, "Auth.UserList"), StartsWith("9 holdfast: answer would be"));
  lister[kMaxAgeKey] = "14400000";
  EXPECT_EQ(Call(lister, "Auth.UserList"), "OK users: 'ann' users: 'root'");

  Apply({twenty_seconds});  // The quorum is back, so the logged time advances.
  EXPECT_EQ(Call(root_, "KV.Range", kStaleGet), kBadToken) << "was never used";
  EXPECT_EQ(Call(ann_, "KV.Range", kStaleGet), "OK");
}

// The member may have missed a grant.
TEST_F(WithoutQuorum, AWriteThatIsNotPermittedHereIsSentToAnotherMember) {
  EnableAuthWithUsers();
  LoseQuorum(absl::Seconds(1));
  const std::string no_leader = "14 etcdserver: no leader";
  EXPECT_EQ(Call(ann_, "KV.Put", "key: 'z'"), no_leader);
  EXPECT_EQ(Call(ann_, "KV.DeleteRange", "key: 'z'"), no_leader);
  EXPECT_EQ(Call(ann_, "KV.Txn", "success { request_put { key: 'z' } }"), no_leader);
  EXPECT_EQ(Call(ann_, "KV.Txn", "success { request_range { key: 'z' serializable: true } }"),
            kDenied);
}

TEST_F(WithoutQuorum, BeyondItsAgeLimitAUserIsSentToAnotherMember) {
  EnableAuthWithUsers();
  ASSERT_EQ(Call(root_, "Access.SetLimit", "limit { user: 'ann' max_age_ms: 3600000 }"), "OK");
  EXPECT_EQ(Call(root_, "Access.Limits"), "OK limits { user: 'ann' max_age_ms: 3600000 }");
  LoseQuorum(absl::Minutes(30));
  EXPECT_EQ(Call(ann_, "KV.Range", kStaleGet), "OK");
  const auto watch = Open(ann_, "Watch.Watch", "create_request { key: 'a' }");
  EXPECT_EQ(watch->Read(), "OK created: true");
  LoseQuorum(absl::Minutes(61));
  DispatchWatches();
  for (const std::string& response :
       {Call(ann_, "KV.Range", kStaleGet), Login("ann", "pw-ann")["refused"], watch->Read()}) {
    EXPECT_THAT(response, StartsWith("14 holdfast: RIGHTS_TOO_OLD"));
  }
  EXPECT_EQ(Login("ann", "wrong")["refused"], kLoginFailed);
  EXPECT_EQ(Call(root_, "KV.Range", kStaleGet), "OK");
}

TEST_F(WithoutQuorum, TheDenyFileWorksWithAnyLineEndsAndWhitespace) {
  EnableAuthWithUsers();
  LoseQuorum(absl::Hours(1));
  const auto watch = Open(ann_, "Watch.Watch", "create_request { key: 'a' }");
  EXPECT_EQ(watch->Read(), "OK created: true");
  const ScratchDir dir;
  protocol::DenyFile file(dir.path());
  const auto ann_after = [&](const std::string& bytes) {
    std::ofstream(dir / "deny-users") << bytes;
    if (auto names = file.ReadIfChanged([](std::string_view) { return true; }))
      admission_.SetDeniedUsers(*names);
    return Call(ann_, "KV.Range", kStaleGet);
  };
  for (const char* text : {"ann", "\uFEFFann\r\n", "bob\n\n ann\t\n", "bob\rann\r"}) {
    EXPECT_EQ(ann_after("anna\n"), "OK");
    EXPECT_EQ(ann_after(text), kDenied) << text;
  }
  for (const std::string& bad : {std::string("\xff\xfex\0", 4), std::string(5 << 20, 'x')}) {
    EXPECT_EQ(ann_after(bad), kDenied) << "the list before it stays";
    EXPECT_TRUE(file.failing());
  }
  EXPECT_EQ(Login("ann", "pw-ann", ann_)["refused"], kLoginFailed);
  EXPECT_EQ(Call(root_, "KV.Range", kStaleGet), "OK");
  DispatchWatches();
  EXPECT_THAT(watch->Read(), HasSubstr("permission denied"));
}

}  // namespace
}  // namespace holdfast::server::testing
