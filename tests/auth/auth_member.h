// A member without Raft, with its door: the test says what is applied when, whether there is a
// leader, and how old the data is. Requests and answers are protobuf's text.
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
#include "tests/server/kv/kv_fake_node.h"
#include "tests/server/kv/kv_test_util.h"
#include "tests/wire/test_server.h"

namespace holdfast::server::testing {

using Metadata = std::map<std::string, std::string>;

inline constexpr char kDenied[] = "7 etcdserver: permission denied";
inline constexpr char kNoName[] = "3 etcdserver: user name is empty";
inline constexpr char kBadToken[] = "16 etcdserver: invalid auth token";
inline constexpr char kLoginFailed[] =
    "3 etcdserver: authentication failed, invalid user ID or password";

// A call of any shape.
class TextCall {
 public:
  // `method`: as "KV.Range".
  TextCall(const std::shared_ptr<grpc::Channel>& channel, const std::string& method,
           const Metadata& metadata);
  ~TextCall();

  void Write(const std::string& request);
  // "OK" and the next message without its header; at the end, the code and its text.
  std::string Read();

 private:
  bool Await();

  const google::protobuf::MethodDescriptor* method_ = nullptr;
  grpc::CompletionQueue queue_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::GenericClientAsyncReaderWriter> stream_;
};

// Entries that the cluster has committed come to this one only when it asks, or proposes.
class LaggingNode : public FakeNode {
 public:
  using FakeNode::FakeNode;
  void Propose(std::string payload, absl::AnyInvocable<void(absl::Status) &&> refused) override;
  void ReadIndex(absl::Duration timeout, ReadDone done) override;

  std::function<void()> catch_up;  // is run once
};

class AuthMember : public ::testing::Test {
 protected:
  AuthMember();
  ~AuthMember() override;

  // Makes root, and ann with role r, which may read and write [a, c); turns auth on; logs both in.
  void TurnOn();
  // The token as metadata; under "refused", why there is none.
  Metadata Login(const std::string& user, const std::string& password, const Metadata& with = {});
  std::unique_ptr<TextCall> Open(const Metadata& who, const std::string& method,
                                 const std::string& request);
  std::string Ask(const Metadata& who, const std::string& method, const std::string& request = "");
  // A call of Auth by root, which must succeed.
  void Admin(const std::string& method, const std::string& request = "");
  // Commands of root as one batch; one that begins with "kind:" is an auth.v1.Change.
  void Apply(const std::vector<std::string>& commands, KvStateMachine* to = nullptr);
  void ApplyWhenAsked(const std::vector<std::string>& commands);
  // Whether this member lets the cluster version rise.
  void AgreeToRaise(bool agrees) { features_.emplace(member_, agrees ? kProgramLevel : 0); }
  void LoseQuorum(absl::Duration age);
  // All that the hub's threads would do.
  void Dispatch();

  TempDir dir_;
  std::unique_ptr<RequestPipeline> pipeline_;
  std::unique_ptr<KvStateMachine> machine_;
  LaggingNode node_;
  Admission admission_;
  const std::unique_ptr<Messenger> messenger_ = Messenger::Start({}).value();
  Peers peers_{{11, LaggingNode::kSelf}, &node_, messenger_.get()};
  std::optional<Features> features_;
  MemberContext member_;
  bool awaits_rights_ = false;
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
