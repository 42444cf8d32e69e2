// A test fixture for auth: one member with its real services and auth interceptor, and a fake Raft
// node. The test decides which entries are applied and when, whether there is a leader, and how old
// the data is. Requests and responses are strings in protobuf text format.
#pragma once

#include <gmock/gmock.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "server/auth/auth.h"
#include "server/kv/exchange_service.h"
#include "server/kv/kv_service.h"
#include "server/kv/session_service.h"
#include "server/mirror/mirror_service.h"
#include "server/peers/peers.h"
#include "server/watch/watch_service.h"
#include "tests/scratch_dir.h"
#include "tests/server/fake_node.h"
#include "tests/server/kv/kv_test_util.h"
#include "tests/wire/test_server.h"

namespace holdfast::server::testing {

using Metadata = std::map<std::string, std::string>;

// Common errors, as TextCall::Read returns them: the gRPC status code and the message.
inline constexpr char kDenied[] = "7 etcdserver: permission denied";
inline constexpr char kEmptyUserName[] = "3 etcdserver: user name is empty";
inline constexpr char kBadToken[] = "16 etcdserver: invalid auth token";
inline constexpr char kLoginFailed[] =
    "3 etcdserver: authentication failed, invalid user ID or password";

// A unary or streaming gRPC call whose messages are in protobuf text format.
class TextCall {
 public:
  // `method` is the service and the method without their package, such as "KV.Range".
  TextCall(const std::shared_ptr<grpc::Channel>& channel, const std::string& method,
           const Metadata& metadata);
  ~TextCall();

  void Write(const std::string& request);
  // Returns "OK" followed by the next message, without its response header. When the call has
  // ended, returns its status code and message. Strings in a response are in single quotes.
  std::string Read();

 private:
  bool Await();

  const google::protobuf::MethodDescriptor* method_ = nullptr;
  grpc::CompletionQueue queue_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::GenericClientAsyncReaderWriter> stream_;
};

// A fake Raft node that lags behind the cluster. It applies the entries that the cluster has
// committed only when the member requests a read index or makes a proposal.
class LaggingNode : public FakeNode {
 public:
  using FakeNode::FakeNode;
  void Propose(std::string payload, absl::AnyInvocable<void(absl::Status) &&> refused) override;
  void ReadIndex(absl::Duration timeout, ReadDone done) override;

  std::function<void()> catch_up;  // Runs once, before the next Propose or ReadIndex.
};

class AuthMember : public ::testing::Test {
 protected:
  AuthMember();
  ~AuthMember() override;

  // Creates the users root and ann, enables auth, and logs both in (root_, ann_). Ann has the role
  // r, which may read and write the keys in [a, c). The passwords are "pw-root" and "pw-ann".
  void EnableAuthWithUsers();
  // Logs in, and returns the token as call metadata. If the login fails, the result has the error
  // under the key "refused" instead. `with` is the metadata of the login call itself.
  Metadata Login(const std::string& user, const std::string& password, const Metadata& with = {});
  // Starts a call with `who` as its metadata, and sends `request`.
  std::unique_ptr<TextCall> Open(const Metadata& who, const std::string& method,
                                 const std::string& request);
  // Like Open, but returns the first result of TextCall::Read.
  std::string Call(const Metadata& who, const std::string& method, const std::string& request = "");
  // Calls a method of the Auth service as root, and expects it to succeed with an empty response.
  // `method` has no service name, as in "UserAdd".
  void CallAsRoot(const std::string& method, const std::string& request = "");
  // Applies commands as root in one batch, to `to` or else to this member. A command that begins
  // with "kind:" is an auth.v1.Change. Any other is a command::v1::Command.
  void Apply(const std::vector<std::string>& commands, KvStateMachine* to = nullptr);
  // Applies the commands when the member next requests a read index or makes a proposal.
  void ApplyOnCatchUp(const std::vector<std::string>& commands);
  // Leaves the member without a leader, with data of the given age.
  void LoseQuorum(absl::Duration age);
  // Does all pending work of the watch hub, which has no threads in this fixture.
  void DispatchWatches();

  ScratchDir dir_;
  std::unique_ptr<RequestPipeline> pipeline_;
  std::unique_ptr<KvStateMachine> machine_;
  LaggingNode node_;
  Admission admission_;
  const std::unique_ptr<Messenger> messenger_ = Messenger::Start({}).value();
  Peers peers_{{11, LaggingNode::kSelf}, &node_, messenger_.get()};
  MemberContext member_;
  bool is_replaying_log_ = false;  // Tells auth_ that the member is replaying its Raft log.
  std::unique_ptr<Auth> auth_;
  std::unique_ptr<KvService> kv_;
  std::unique_ptr<ExchangeService> exchange_;
  std::unique_ptr<SessionService> sessions_;
  std::unique_ptr<MirrorService> mirrors_;
  std::unique_ptr<WatchHub> hub_;
  std::unique_ptr<WatchService> watches_;
  std::unique_ptr<TestServer> server_;
  std::shared_ptr<grpc::Channel> channel_;
  Metadata root_, ann_;
};

}  // namespace holdfast::server::testing
