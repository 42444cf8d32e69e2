// Calls from inside the process keep the promises of reactor.h, whenever the doorkeeper decides.
#include "wire/grpc/inner_services.h"

#include <google/protobuf/wrappers.pb.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/server.h>
#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <string>
#include <utility>

#include "base/proto_buffer.h"

namespace holdfast::server {
namespace {

using google::protobuf::StringValue;

// Its one method echoes the request, except that it holds "wait" until the call is cancelled.
class InnerServicesTest : public testing::Test, public RpcService, public Doorkeeper {
 protected:
  InnerServicesTest() : RpcService("t") {
    Serve("Echo", &InnerServicesTest::Echo);
    SetDoorkeeper(0, this);
    grpc::ServerBuilder builder;
    inner_services_.Register(&builder, {this}, [this](std::string_view) { return &counts_; });
    server_ = builder.BuildAndStart();
  }

  void StartCall(const std::string& text, const std::string& path = "/t/Echo") {
    StringValue request;
    request.set_value(text);
    request_ = base::SerializeToBuffer(request);
    grpc::GenericStub(channel_ = server_->InProcessChannel({}))
        .UnaryCall(&context_, path, {}, &request_, &response_,
                   [this](const grpc::Status& status) { status_.set_value(status); });
  }
  // Each of these waits for its event.
  Verdict AwaitQuestion() { return question_.get_future().get(); }
  grpc::StatusCode AwaitStatus() { return status_.get_future().get().error_code(); }
  std::string AwaitReactions() { return reactions_.get_future().get(); }

  void Cancel() { context_.TryCancel(); }
  const CallCounts& counts() const { return counts_; }
  std::string ResponseText() const {
    StringValue response;
    return base::ParseFromBuffer(response_, &response) ? response.value() : "no response";
  }

 private:
  class Reactor final : public UnaryReactor {
   public:
    explicit Reactor(std::promise<std::string>* reactions) : reactions_(reactions) {}
    void OnCancel() override {
      seen_ += "cancel ";
      Finish(grpc::Status::CANCELLED);
    }
    void OnDone() override {
      reactions_->set_value(seen_ + "done");
      delete this;
    }

   private:
    std::promise<std::string>* const reactions_;
    std::string seen_;
  };

  UnaryReactor* Echo(CallContext* /*context*/, const StringValue* request, StringValue* response) {
    auto* const reactor = new Reactor(&reactions_);
    *response = *request;
    if (request->value() != "wait") reactor->Finish(grpc::Status::OK);
    return reactor;
  }
  bool LetsInAtOnce(CallContext* /*context*/,
                    const google::protobuf::Message* /*request*/) const override {
    return false;
  }
  void Consider(CallContext* /*context*/, const google::protobuf::Message* /*request*/,
                Verdict done) const override {
    question_.set_value(std::move(done));
  }

  mutable std::promise<Verdict> question_;
  std::promise<grpc::Status> status_;
  std::promise<std::string> reactions_;
  CallCounts counts_;
  InnerServices inner_services_;
  std::unique_ptr<grpc::Server> server_;
  std::shared_ptr<grpc::Channel> channel_;
  grpc::ClientContext context_;
  grpc::ByteBuffer request_;
  grpc::ByteBuffer response_;
};

TEST_F(InnerServicesTest, ACallThatIsLetInLaterIsAnsweredAndCounted) {
  StartCall("hello");
  AwaitQuestion()(grpc::Status::OK);
  EXPECT_EQ(AwaitStatus(), grpc::StatusCode::OK);
  EXPECT_EQ(ResponseText(), "hello");
  EXPECT_EQ(AwaitReactions(), "done");
  for (const base::Counter* counter :
       {&counts().started, &counts().received, &counts().sent, counts().handled.data()}) {
    EXPECT_EQ(counter->value(), 1U);
  }
}

TEST_F(InnerServicesTest, ARefusedCallEndsWithTheVerdict) {
  StartCall("hello");
  AwaitQuestion()({grpc::StatusCode::PERMISSION_DENIED, "no"});
  EXPECT_EQ(AwaitStatus(), grpc::StatusCode::PERMISSION_DENIED);
  EXPECT_EQ(counts().sent.value(), 0U);
  EXPECT_EQ(counts().handled[grpc::StatusCode::PERMISSION_DENIED].value(), 1U);
}

TEST_F(InnerServicesTest, ACancellationBeforeTheVerdictReachesTheService) {
  StartCall("wait");
  const auto verdict = AwaitQuestion();
  Cancel();
  EXPECT_EQ(AwaitStatus(), grpc::StatusCode::CANCELLED);
  verdict(grpc::Status::OK);
  EXPECT_EQ(AwaitReactions(), "cancel done");
}

TEST_F(InnerServicesTest, ACancellationAfterTheVerdictReachesTheService) {
  StartCall("wait");
  AwaitQuestion()(grpc::Status::OK);
  Cancel();
  EXPECT_EQ(AwaitStatus(), grpc::StatusCode::CANCELLED);
  EXPECT_EQ(AwaitReactions(), "cancel done");
}

TEST_F(InnerServicesTest, AnUnknownMethodIsUnimplemented) {
  StartCall("hello", "/t/Other");
  EXPECT_EQ(AwaitStatus(), grpc::StatusCode::UNIMPLEMENTED);
}

}  // namespace
}  // namespace holdfast::server
