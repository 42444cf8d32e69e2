#include "tests/wire/stepped_port.h"

#include <google/protobuf/wrappers.pb.h>
#include <sys/socket.h>

#include <array>
#include <csignal>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "wire/grpc/service.h"

namespace holdfast::server {
namespace {

using google::protobuf::BytesValue;

template <class Reactor>
class Checked : public Reactor {
 public:
  Checked(SteppedPort::Seen* seen, CallContext* context) : seen_(seen), context_(context) {}

  Reactor* Begin(const std::function<void()>& first_step) {
    ++seen_->begun;
    seen_->certificate_name = context_->certificate_name();
    seen_->cancel_last = [this] { context_->TryCancel(); };
    context_->Metadata("hold").has_value() ? seen_->held.push_back(first_step) : first_step();
    return this;
  }
  void End(const grpc::Status& status = {}) {
    CHECK(!std::exchange(finished_, true));
    this->Finish(status);
  }

 protected:
  SteppedPort::Seen* const seen_;

 private:
  void OnCancel() override {
    CHECK(!std::exchange(cancelled_, true));
    ++seen_->cancelled;
  }
  void OnDone() override {
    CHECK(finished_ && cancelled_ == context_->IsCancelled());
    ++seen_->done;
    delete this;
  }

  CallContext* const context_;
  bool finished_ = false;
  bool cancelled_ = false;
};

struct Flooding final : Checked<WriteReactor<BytesValue>> {
  static constexpr int kMessages = 1000;
  using Checked::Checked;
  void OnWriteDone(bool ok) override {
    seen_->written += ok ? 1 : 0;
    ok && --left > 0 ? StartWrite(message) : End();
  }
  const BytesValue* message = nullptr;
  int left = kMessages;
};

struct Chatting final : Checked<BidiReactor<grpc::ByteBuffer, grpc::ByteBuffer>> {
  using Checked::Checked;
  void OnReadDone(bool ok) override { ok ? StartWrite(&message) : End(); }
  void OnWriteDone(bool ok) override { ok ? StartRead(&message) : End(); }
  grpc::ByteBuffer message;
};

class TestService final : public RpcService {
 public:
  explicit TestService(SteppedPort::Seen* seen) : RpcService("t"), seen_(seen) {
    Serve("Say", &TestService::Say);
    Serve("Flood", &TestService::Flood);
    Serve("Chat", &TestService::Chat);
  }

 private:
  UnaryReactor* Say(CallContext* context, const BytesValue* request, BytesValue* response) {
    auto* const reactor = new Checked<UnaryReactor>(seen_, context);
    return reactor->Begin([=] { Respond(context, request, response, reactor); });
  }
  static void Respond(CallContext* context, const BytesValue* request, BytesValue* response,
                      Checked<UnaryReactor>* reactor) {
    if (context->Metadata("patient") && !context->IsCancelled() && !context->HasSendCapacity()) {
      return context->WaitForSendCapacity([=] { Respond(context, request, response, reactor); });
    }
    if (const auto x = context->Metadata("x-bin")) context->AddTrailingMetadata("x-bin", *x);
    if (context->Metadata("fail")) return reactor->End({grpc::NOT_FOUND, request->value()});
    *response = *request;
    if (context->Metadata("large")) response->mutable_value()->resize(SteppedPort::kLargeBytes);
    reactor->End();
  }
  WriteReactor<BytesValue>* Flood(CallContext* context, const BytesValue* request) {
    auto* const reactor = new Flooding(seen_, context);
    reactor->message = request;
    return reactor->Begin([=] { reactor->StartWrite(request); });
  }
  BidiReactor<grpc::ByteBuffer, grpc::ByteBuffer>* Chat(CallContext* context) {
    auto* const reactor = new Chatting(seen_, context);
    return reactor->Begin([=] {
      reactor->StartSendInitialMetadata();
      static const grpc::Slice kEvent(std::string(SteppedPort::kLargeBytes, 'e'));
      if (context->Metadata("large")) {
        reactor->message = grpc::ByteBuffer(&kEvent, 1);
        return reactor->StartWrite(&reactor->message);
      }
      reactor->StartRead(&reactor->message);
    });
  }

  SteppedPort::Seen* const seen_;
};

}  // namespace

SteppedPort::SteppedPort(const Http2Limits& limits)
    : service_(std::make_unique<TestService>(&seen)) {
  base::SilenceLog();
  std::signal(SIGPIPE, SIG_IGN);  // As on the thread of a real event loop.
  Http2Server::Options options;
  options.services = {service_.get()};
  options.counts_of = [this](std::string_view) { return &calls; };
  options.http.handler = std::bind_front(&SteppedPort::Handle, this);
  options.http.streams_body = [](const HttpRequest& request) { return request.path == "/chat"; };
  options.http.max_body_bytes = limits.max_message_bytes;
  options.limits = limits;
  options.rejections = &counts_.rejections;
  options.start_loop = options.http.start_loop = LoopFactory();
  http1_ = HttpServer::Start(options.http).value();
  http2_ = Http2Server::Start(options).value();
}

SteppedPort::~SteppedPort() {
  if (acceptor_ != nullptr) acceptor_->Stop();
  http2_->CloseAll();
  Run();
  http1_->Stop({});
  Release();
  CHECK(seen.done == seen.begun);
  CHECK(http2_->tracker().bytes() == 0 && http2_->tracker().Count() == 0);
}

EventLoop::Factory SteppedPort::LoopFactory() {
  return [this](const char*, std::function<void()> sweep) {
    return loops_.emplace_back(EventLoop::Stepped(std::move(sweep)));
  };
}

void SteppedPort::Handle(const HttpRequest& request,
                         const std::shared_ptr<HttpExchange>& exchange) {
  exchange->callbacks.on_closed = [this] { ++seen.cancelled; };
  if (request.path == "/hold") {
    seen.held.emplace_back([exchange] { exchange->Send({.body = "late"}); });
  } else if (request.path == "/chat") {
    seen.held.emplace_back([exchange] { exchange->End(); });
    exchange->Begin({});
    exchange->callbacks.on_drained = [this] { ++seen.written; };
    exchange->callbacks.on_body = [raw = exchange.get()](std::string_view piece, bool last) {
      raw->Write(std::string(piece));
      if (last) raw->End();
      return true;
    };
  } else {
    exchange->Send(
        {.body = fmt::format("{} {}://{}{} [{}]", request.method, request.tls ? "https" : "http",
                             request.Header("Host"), request.path, request.body)});
  }
}

int SteppedPort::Connect(Protocol protocol, PortKind port_kind) {
  std::array<int, 2> ends{};
  CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends.data()) == 0);
  if (protocol == Protocol::kHttp2) {
    http2_->AddConnection(Socket(ends[0], port_kind));
  } else {
    http1_->Take(Socket(ends[0], port_kind));
  }
  Run();
  return ends[1];
}

uint16_t SteppedPort::Listen(ClientAcceptor::Options options,
                             std::shared_ptr<const TlsContext> tls) {
  options.on_http1 = [this](Socket socket) { http1_->Take(std::move(socket)); };
  options.on_http2 = [this](Socket socket) { http2_->AddConnection(std::move(socket)); };
  options.counts = &counts_;
  options.start_loop = LoopFactory();
  Url url = {.host = "127.0.0.1", .port = 0};
  std::vector<ClientAcceptor::Port> ports;
  ports.push_back({.sockets = ListenSockets::Open("listen", &url).value(), .tls = std::move(tls)});
  acceptor_ = ClientAcceptor::Start(options, std::move(ports)).value();
  Run();
  return url.port;
}

void SteppedPort::Run(std::chrono::milliseconds passed) {
  for (const auto& loop : loops_) loop->Turn(passed);
  for (bool busy = true; busy;) {
    busy = false;
    for (const auto& loop : loops_) busy = loop->Turn() || busy;
  }
}

void SteppedPort::Release() {
  for (const auto& step : std::exchange(seen.held, {})) step();
  Run();
}

}  // namespace holdfast::server
