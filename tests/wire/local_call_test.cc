// Tests that in-process calls give a service the guarantees of reactor.h, and give the caller those
// of local_call.h.
#include "wire/grpc/local_call.h"

#include <google/protobuf/wrappers.pb.h>
#include <gtest/gtest.h>

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <initializer_list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "base/proto_buffer.h"
#include "base/runtime.h"
#include "wire/grpc/service.h"

namespace holdfast::server {
namespace {

using google::protobuf::StringValue;

// A blocking queue that passes values from the pool's threads to the test, in order.
template <class T>
class Mailbox {
 public:
  void Put(T value) {
    const std::lock_guard lock(mutex_);
    values_.push_back(std::move(value));
    filled_.notify_one();
  }
  T Take() {
    std::unique_lock lock(mutex_);
    filled_.wait(lock, [this] { return !values_.empty(); });
    T value = std::move(values_.front());
    values_.pop_front();
    return value;
  }

 private:
  std::mutex mutex_;
  std::condition_variable filled_;
  std::deque<T> values_;
};

grpc::ByteBuffer BytesOfText(const std::string& text) {
  StringValue message;
  message.set_value(text);
  return base::SerializeToBuffer(message);
}

std::string TextOfBytes(const grpc::ByteBuffer& bytes) {
  StringValue message;
  return base::ParseFromBuffer(bytes, &message) ? message.value() : "";
}

// A runtime whose clock moves only when the test advances it.
class ManualClockRuntime final : public base::SystemRuntime {
 public:
  ~ManualClockRuntime() override { Drain(); }
  absl::Duration Now() const override { return absl::Nanoseconds(now_ns_.load()); }
  void Advance(absl::Duration time) {
    now_ns_ += absl::ToInt64Nanoseconds(time);
    // An earlier alarm makes the runtime check the others again.
    RunAfter(-absl::Hours(24), [] {});
  }

 protected:
  bool Block(std::atomic<int32_t>* word, int32_t expected, absl::Duration /*deadline*/) override {
    return SystemRuntime::Block(word, expected, absl::InfiniteDuration());
  }

 private:
  std::atomic<int64_t> now_ns_ = 0;
};

class LocalCallTest : public testing::Test, public RpcService, public CallInterceptor {
 protected:
  static constexpr size_t kRequestMax = 100;

  LocalCallTest() : RpcService("t") {
    Serve("Echo", &LocalCallTest::Echo);
    Serve("Guarded", &LocalCallTest::Echo);
    Serve("Chat", &LocalCallTest::Chat);
    SetInterceptor(1, this);
    channel_ = std::make_shared<LocalChannel>(&runtime_, std::vector<RpcService*>{this},
                                              kRequestMax, [this](auto) { return &counts_; });
  }
  ~LocalCallTest() override { channel_->Stop(); }

  std::shared_ptr<LocalCall> Call(const char* path, const std::string& text,
                                  LocalCallOptions options = {}) {
    return channel_->Call(path, std::move(options), BytesOfText(text),
                          [this](LocalReply reply) { replies_.Put(std::move(reply)); });
  }
  std::shared_ptr<LocalCall> OpenChat() {
    return channel_->Open(
        "/t/Chat", {},
        [this](LocalCall&, const grpc::ByteBuffer& bytes) {
          events_.Put("got " + TextOfBytes(bytes));
        },
        [this](const LocalReply& reply) {
          events_.Put("end " + std::to_string(reply.status.error_code()));
        });
  }
  grpc::StatusCode AwaitCode() { return replies_.Take().status.error_code(); }
  void ExpectEvents(std::initializer_list<const char*> expected) {
    for (const char* event : expected) EXPECT_EQ(events_.Take(), event);
  }

  ManualClockRuntime runtime_;
  Mailbox<std::string> events_;
  Mailbox<LocalReply> replies_;
  Mailbox<CallContext*> waiting_;
  mutable Mailbox<DoneCallback> pending_checks_;
  CallCounts counts_;
  std::shared_ptr<LocalChannel> channel_;

 private:
  class Waiter final : public UnaryReactor {
   public:
    explicit Waiter(Mailbox<std::string>* events) : events_(events) {}
    void OnCancel() override {
      events_->Put("cancel");
      Finish(grpc::Status::CANCELLED);
    }
    void OnDone() override {
      events_->Put("done");
      delete this;
    }

   private:
    Mailbox<std::string>* const events_;
  };

  // Echoes each request, and reads the next one when that is written.
  class Chatter final : public BidiReactor<StringValue, StringValue> {
   public:
    explicit Chatter(Mailbox<std::string>* events) : events_(events) { StartRead(&message_); }
    void OnReadDone(bool ok) override {
      if (!ok) return Finish(grpc::Status::OK);
      StartWrite(&message_);
      events_->Put("read " + message_.value());
    }
    void OnWriteDone(bool ok) override {
      events_->Put(ok ? "written" : "not written");
      ok ? StartRead(&message_) : Finish(grpc::Status::CANCELLED);
    }
    void OnCancel() override { events_->Put("cancel"); }
    void OnDone() override {
      events_->Put("done");
      delete this;
    }

   private:
    Mailbox<std::string>* const events_;
    StringValue message_;
  };

  // Holds the request "wait" until the call is cancelled.
  UnaryReactor* Echo(CallContext* context, const StringValue* request, StringValue* response) {
    if (request->value() == "wait") {
      waiting_.Put(context);
      return new Waiter(&events_);
    }
    *response = *request;
    context->AddTrailingMetadata("age", "7");
    context->DefaultReactor()->Finish(grpc::Status::OK);
    return context->DefaultReactor();
  }
  BidiReactor<StringValue, StringValue>* Chat(CallContext* /*context*/) {
    return new Chatter(&events_);
  }

  bool AllowsImmediately(CallContext* /*context*/,
                         const google::protobuf::Message* /*request*/) const override {
    return false;
  }
  void CheckAsync(CallContext* /*context*/, const google::protobuf::Message* /*request*/,
                  DoneCallback done) const override {
    pending_checks_.Put(std::move(done));
  }
};

TEST_F(LocalCallTest, AUnaryCallIsAnsweredAndCounted) {
  Call("/t/Echo", "hello");
  const LocalReply reply = replies_.Take();
  EXPECT_TRUE(reply.status.ok());
  EXPECT_EQ(TextOfBytes(reply.response), "hello");
  EXPECT_EQ(reply.trailers, CallMetadata({{"age", "7"}}));
  for (const base::Counter* counter :
       {&counts_.started, &counts_.received, &counts_.sent, &counts_.handled.front()}) {
    EXPECT_EQ(counter->value(), 1U);
  }
}

TEST_F(LocalCallTest, AnEmptyMessageIsAMessage) {
  Call("/t/Echo", "");
  const LocalReply reply = replies_.Take();
  EXPECT_TRUE(reply.status.ok());
  EXPECT_TRUE(reply.response.Valid());
}

TEST_F(LocalCallTest, TheServiceSeesTheCallOptions) {
  const Caller ann = {Caller::Kind::kUser, 5};
  Call("/t/Echo", "wait", {ann, "192.0.2.1:9", "ann", {{"k", "1"}, {"k", "2"}}, absl::Seconds(3)});
  const CallContext* const context = waiting_.Take();
  EXPECT_EQ(context->caller(), ann);
  EXPECT_EQ(context->peer(), "192.0.2.1:9");
  EXPECT_EQ(context->certificate_name(), "ann");
  EXPECT_EQ(context->MetadataAt("k", 1), "2");
  EXPECT_EQ(context->MetadataAt("k", 2), std::nullopt);
  EXPECT_EQ(context->TimeLeft(), absl::Seconds(3));
}

TEST_F(LocalCallTest, AnUnknownMethodIsUnimplemented) {
  Call("/t/Other", "hello");
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::UNIMPLEMENTED);
}

TEST_F(LocalCallTest, MessagesHaveALimitInBothDirections) {
  Call("/t/Echo", std::string(kRequestMax - 1, 'x'));
  EXPECT_EQ(replies_.Take().status.error_message(),
            "Received message larger than max (101 vs. 100)");
  EXPECT_EQ(counts_.received.value(), 0U);
  Call("/t/Echo", std::string(kRequestMax - 2, 'x'), {.max_response_bytes = kRequestMax});
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::OK);
  Call("/t/Echo", "hello", {.max_response_bytes = 6});
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::RESOURCE_EXHAUSTED);
}

TEST_F(LocalCallTest, TheInterceptorDecidesOnAnotherThread) {
  Call("/t/Guarded", "hello");
  pending_checks_.Take()({grpc::StatusCode::PERMISSION_DENIED, "no"});
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::PERMISSION_DENIED);
  EXPECT_EQ(counts_.sent.value(), 0U);
  EXPECT_EQ(counts_.handled[grpc::StatusCode::PERMISSION_DENIED].value(), 1U);
  Call("/t/Guarded", "hello");
  pending_checks_.Take()(grpc::Status::OK);
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::OK);
}

TEST_F(LocalCallTest, ACancellationDuringTheAuthCheckReachesTheService) {
  const auto call = Call("/t/Guarded", "wait");
  const auto decide = pending_checks_.Take();
  call->Cancel();
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::CANCELLED);
  decide(grpc::Status::OK);
  ExpectEvents({"cancel", "done"});
}

TEST_F(LocalCallTest, EitherSideCanCancelAndOnlyTheFirstCounts) {
  const auto call = Call("/t/Echo", "wait");
  waiting_.Take();
  call->Cancel({grpc::StatusCode::INVALID_ARGUMENT, "mine"});
  call->Cancel();
  const LocalReply reply = replies_.Take();
  EXPECT_EQ(reply.status.error_message(), "mine");
  EXPECT_TRUE(reply.cancelled);
  ExpectEvents({"cancel", "done"});

  Call("/t/Echo", "wait");
  waiting_.Take()->TryCancel();
  EXPECT_FALSE(replies_.Take().cancelled);
  ExpectEvents({"cancel", "done"});
}

TEST_F(LocalCallTest, TheDeadlineEndsACall) {
  Call("/t/Echo", "wait", {.timeout = absl::Hours(1)});
  waiting_.Take();
  runtime_.Advance(absl::Hours(1));
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::DEADLINE_EXCEEDED);
  ExpectEvents({"cancel", "done"});

  Call("/t/Echo", "hello", {.timeout = absl::ZeroDuration()});
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::DEADLINE_EXCEEDED);
  EXPECT_EQ(counts_.received.value(), 1U) << "a call that is late from the start is not served";
}

TEST_F(LocalCallTest, AStreamMovesAtTheCallersPace) {
  const auto call = OpenChat();
  for (const char* text : {"a", "b", "c"}) call->Send(BytesOfText(text));
  call->CloseRequests();
  ExpectEvents({"read a", "got a", "written", "read b"});
  EXPECT_EQ(call->unread_bytes(), BytesOfText("c").Length() + sizeof(grpc::ByteBuffer));
  events_.Put("next");
  call->Next();
  ExpectEvents({"next", "got b", "written", "read c"});
  call->Next();
  ExpectEvents({"got c", "written"});
  events_.Put("next");
  call->Next();
  ExpectEvents({"next", "end 0", "done"});
}

TEST_F(LocalCallTest, ACancellationFailsTheWriteThatWaits) {
  const auto call = OpenChat();
  for (const char* text : {"a", "b"}) call->Send(BytesOfText(text));
  ExpectEvents({"read a", "got a", "written", "read b"});
  call->Cancel();
  ExpectEvents({"cancel", "end 1", "not written", "done"});
}

TEST_F(LocalCallTest, StopWaitsForTheServicesAndRejectsLaterCalls) {
  const auto call = Call("/t/Echo", "wait");
  waiting_.Take();
  channel_->Stop();
  events_.Put("stopped");
  ExpectEvents({"cancel", "done", "stopped"});
  EXPECT_EQ(AwaitCode(), grpc::StatusCode::UNAVAILABLE);
  EXPECT_EQ(Call("/t/Echo", "hello"), nullptr);
  EXPECT_EQ(OpenChat(), nullptr);
  call->Cancel();
}

// A callback inside Call would deadlock here, and a chain of them would overflow the stack.
TEST_F(LocalCallTest, ACallbackMayStartACallUnderItsOwnLock) {
  std::mutex mutex;
  int left = 20'000;
  LocalChannel::OnEnd again = [&](const LocalReply& /*reply*/) {
    const std::lock_guard lock(mutex);
    if (--left == 0) return events_.Put("over");
    channel_->Call("/t/Echo", {}, BytesOfText("x"), again);
  };
  again({});
  ExpectEvents({"over"});
  channel_->Stop();
}

}  // namespace
}  // namespace holdfast::server
