// Tests the shutdown of the client port. A service is stopped only when it has no callers left, and
// a call that arrives too late gets an error that says so.
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>

#include <string>
#include <thread>

#include "base/runtime.h"
#include "etcd/rpc.pb.h"
#include "http_test_client.h"
#include "server/concurrency/inner_client.h"
#include "server/concurrency/retry_pause.h"
#include "server/http/client_port.h"
#include "tests/eventually.h"
#include "wire/etcd/gateway.h"
#include "wire/grpc/local_call.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

constexpr absl::Duration kStopTimeout = absl::Seconds(20);
constexpr std::string_view kRange = R"({"key":"Zm9v"})";

// A KV service whose Range returns the requested key.
class EchoKv : public RpcService {
 public:
  EchoKv() : RpcService("etcdserverpb.KV") { Serve("Range", &EchoKv::Range); }
  UnaryReactor* Range(CallContext* context, const etcdserverpb::RangeRequest* request,
                      etcdserverpb::RangeResponse* response) {
    response->add_kvs()->set_key(request->key());
    UnaryReactor* reactor = context->DefaultReactor();
    reactor->Finish(grpc::Status::OK);
    return reactor;
  }
};

class StoppedChannelTest : public testing::Test {
 protected:
  ~StoppedChannelTest() override { channel_->Stop(); }
  std::string Post(Gateway* gateway, std::string_view path, std::string_view body) {
    HttpServer::Options options;
    options.handler = [gateway](const HttpRequest& request,
                                const std::shared_ptr<HttpExchange>& exchange) {
      gateway->Handle(request, exchange);
    };
    auto http = HttpServer::Start(options);
    EXPECT_TRUE(http.ok());
    int ends[2];
    EXPECT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends), 0);
    EXPECT_EQ(fcntl(ends[0], F_SETFL, O_NONBLOCK), 0);
    (*http)->Take(Socket(ends[0]));
    RawClient client(RawClient::Connected{ends[1]});
    client.Say(server::Post(path, body, "Connection: close\r\n"));
    return client.ReadAll();
  }

  EchoKv kv_;
  const std::shared_ptr<LocalChannel> channel_ = std::make_shared<LocalChannel>(
      base::Runtime::System(), std::vector<RpcService*>{&kv_}, SIZE_MAX);
};

TEST_F(StoppedChannelTest, RequestsThatComeAfterTheServerHasStoppedAreRejected) {
  Gateway gateway({}, GatewayRoutes(), channel_);
  EXPECT_THAT(Post(&gateway, "/v3/kv/range", kRange), HasSubstr(R"("key":"Zm9v")"));
  channel_->Stop();
  for (const std::string_view path : {"/v3/kv/range", "/v3/watch", "/v3/maintenance/snapshot"}) {
    const std::string response = Post(&gateway, path, kRange);
    EXPECT_THAT(response, StartsWith("HTTP/1.1 503")) << path;
    EXPECT_THAT(response, HasSubstr("etcdserver: server stopped")) << path;
  }
}

TEST_F(StoppedChannelTest, LocalCallsAfterTheStopFailAndAreNotRetried) {
  InnerClient client(base::Runtime::System());
  client.SetChannel(channel_);
  channel_->Stop();
  const CallerTerms caller_options;
  int ends = 0;
  const auto ended = [&ends](const absl::Status& status, auto*) {
    EXPECT_EQ(status, InnerClient::Stopped());
    EXPECT_FALSE(RetryPause::WorthRetrying(status, /*wants_leader=*/false));
    ++ends;
  };
  client.Range(caller_options, {}, ended);
  client.KeepAliveOnce(caller_options, 7, ended);
  client.Watch(
      caller_options, {}, [](const etcdserverpb::WatchResponse&) {},
      [&ended](const absl::Status& status) { ended(status, &status); });
  EXPECT_EQ(ends, 3);
}

// Half of a request has arrived when the shutdown begins. The rest arrives after the port has
// stopped accepting connections.
TEST(ClientPortStopTest, ARequestInFlightIsServedBeforeTheServicesStop) {
  EchoKv kv;
  ClientPort::Options options;
  options.runtime = base::Runtime::System();
  options.flag = "listen-client-urls";
  options.urls = {{.host = "127.0.0.1", .port = 0}};
  options.services = {&kv};
  options.max_request_bytes = 4096;
  auto port = ClientPort::Open(options);
  ASSERT_TRUE(port.ok()) << port.status();
  const uint16_t number = (*port)->bound().front().port;

  RawClient client(number);
  const std::string request = Post("/v3/kv/range", kRange, "Expect: 100-continue\r\n");
  const size_t head = request.size() - kRange.size();
  client.Say(std::string_view(request).substr(0, head + 1));
  EXPECT_THAT(client.ReadUntil("\r\n\r\n"), StartsWith("HTTP/1.1 100"));
  std::thread stopper([&port] { (*port)->Shutdown(4 * kStopTimeout); });
  EXPECT_TRUE(Eventually([number] { return !RawClient::CanConnect(number); }));
  client.Say(std::string_view(request).substr(head + 1));
  const std::string response = client.ReadAll();
  EXPECT_THAT(response, StartsWith("HTTP/1.1 200"));
  EXPECT_THAT(response, HasSubstr(R"("key":"Zm9v")"));
  stopper.join();
}

}  // namespace
}  // namespace holdfast::server
