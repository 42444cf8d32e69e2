// The HTTP/1.1 side: what decides a connection's protocol, how requests are read, and that nobody
// who is slow, large or silent holds up the others.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <mutex>
#include <string>
#include <vector>

#include "http_test_client.h"
#include "server/metrics/metrics.h"
#include "tests/eventually.h"
#include "wire/http/client_acceptor.h"
#include "wire/http/http_server.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

TEST(ProtocolTest, TheFirstBytesDecide) {
  EXPECT_EQ(ProtocolOf(""), Protocol::kUndecided);
  EXPECT_EQ(ProtocolOf("P"), Protocol::kUndecided) << "PRI, POST or PUT";
  EXPECT_EQ(ProtocolOf("PO"), Protocol::kHttp1);
  EXPECT_EQ(ProtocolOf("PRI * HTTP/"), Protocol::kUndecided);
  EXPECT_EQ(ProtocolOf("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), Protocol::kHttp2);
  EXPECT_EQ(ProtocolOf("GET / HTTP/1.1"), Protocol::kHttp1);
  EXPECT_EQ(ProtocolOf("\x16\x03\x01"), Protocol::kHttp1) << "answered 400 there";
}

// An acceptor and a server whose handler echoes.
class HttpServerTest : public testing::Test {
 protected:
  void Start(HttpServer::Options options, ClientAcceptor::Options acceptor = {}) {
    if (!options.handler) {
      options.handler = [](HttpRequest request, std::shared_ptr<HttpExchange> exchange) {
        exchange->Send({.body = request.method + " " + request.path + " [" + request.body + "]"});
      };
    }
    auto server = HttpServer::Start(options);
    ASSERT_TRUE(server.ok());
    server_ = *std::move(server);
    Url url = {.host = "127.0.0.1", .port = 0};
    auto sockets = ListenSockets::Open("listen", &url);
    ASSERT_TRUE(sockets.ok()) << sockets.status();
    ASSERT_NE(url.port, 0);
    port_ = url.port;
    acceptor.on_http1 = [this](Socket socket) { server_->Take(std::move(socket)); };
    acceptor.on_http2 = [](Socket socket) { EXPECT_EQ(socket.Write("two"), 3u); };
    std::vector<ClientAcceptor::Port> ports;
    ports.push_back({.sockets = *std::move(sockets)});
    auto accepting = ClientAcceptor::Start(acceptor, std::move(ports));
    ASSERT_TRUE(accepting.ok());
    acceptor_ = *std::move(accepting);
  }

  std::unique_ptr<HttpServer> server_;
  std::unique_ptr<ClientAcceptor> acceptor_;
  uint16_t port_ = 0;
};

TEST_F(HttpServerTest, EachProtocolGoesItsWay) {
  Start({});
  RawClient http(port_);
  http.Say("P");
  RawClient grpc(port_);
  grpc.Say("PRI * HT");
  grpc.Say("TP/2.0\r\n\r\nSM\r\n\r\n");
  EXPECT_EQ(grpc.ReadAll(), "two");
  http.Say("OST /a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi");
  EXPECT_THAT(http.ReadUntil("]"), HasSubstr("POST /a [hi]"));
}

TEST_F(HttpServerTest, OneConnectionServesOneRequestAfterTheOther) {
  Start({});
  RawClient client(port_);
  client.Say(Post("/a", "1") + Post("/b%20c?x=1", "22"));
  EXPECT_THAT(client.ReadUntil("]"), HasSubstr("POST /a [1]"));
  EXPECT_THAT(client.ReadUntil("]"), HasSubstr("POST /b c [22]"));
  client.Say(
      "POST /c HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: "
      "chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n");
  EXPECT_THAT(client.ReadUntil("]"), HasSubstr("POST /c [abc]"));
  client.Say("GET /d HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
  EXPECT_THAT(client.ReadAll(), HasSubstr("Connection: close"));
}

TEST_F(HttpServerTest, WhatIsNoRequestIsRefusedAndClosed) {
  HttpServer::Options options;
  options.max_body_bytes = 4;
  options.max_head_bytes = 1000;
  Start(options);
  RawClient tls(port_);
  tls.Say("\x16\x03\x01 hello\r\n\r\n");
  EXPECT_THAT(tls.ReadAll(), StartsWith("HTTP/1.1 400 Bad Request"));
  RawClient large(port_);
  large.Say(Post("/", "12345"));
  EXPECT_THAT(large.ReadAll(), StartsWith("HTTP/1.1 413"));
  RawClient chunked(port_);
  chunked.Say(
      "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n12345\r\n0\r\n\r\n");
  EXPECT_THAT(chunked.ReadAll(), StartsWith("HTTP/1.1 413"));
  RawClient head(port_);
  head.Say("GET / HTTP/1.1\r\nHost: x\r\nX: " + std::string(2000, 'x') + "\r\n\r\n");
  EXPECT_THAT(head.ReadAll(), StartsWith("HTTP/1.1 431"));
}

// What clients, proxies and people send that is less tidy than the rest of these tests. As a real
// etcd answers, but for what docs/reference/http.md says.
TEST_F(HttpServerTest, UntidyRequestsAreAnsweredAsEtcdAnswersThem) {
  Start({});
  const std::string get = "GET /a HTTP/1.1\r\n";
  const std::string host = "Host: x\r\n";
  const std::string body = "Content-Length: 2\r\n\r\nhi";
  struct Row {
    const char* name;
    std::string request;
    std::string answer;  // its begin
    std::string part;    // and what is in it
  };
  const std::vector<Row> rows = {
      {"no host", get + "\r\n", "HTTP/1.1 400", "400 Bad Request: missing required Host header"},
      {"no host in an absolute target", "GET http://x/a HTTP/1.1\r\n\r\n", "HTTP/1.1 400", "Host"},
      {"no host in HTTP/1.0", "GET /a HTTP/1.0\r\n\r\n", "HTTP/1.1 200", "GET /a []"},
      {"an empty host", get + "Host:\r\n\r\n", "HTTP/1.1 200", "GET /a []"},
      {"an address, and a blank behind", get + "Host: [::1]:2379 \r\n\r\n", "HTTP/1.1 200",
       "/a []"},
      {"two hosts", get + host + host + "\r\n", "HTTP/1.1 400", "more than one Host header"},
      {"two hosts in HTTP/1.0", "GET /a HTTP/1.0\r\n" + host + host + "\r\n", "HTTP/1.1 400",
       "one"},
      {"no host's name", get + "Host: a/b\r\n\r\n", "HTTP/1.1 400", "malformed Host header"},
      {"a blank before the colon", get + host + "X : 1\r\n\r\n", "HTTP/1.1 400",
       "contains a space"},
      {"a method in small letters", "get /a HTTP/1.1\r\n" + host + "\r\n", "HTTP/1.1 400",
       "method"},
      {"another path", "GET /A HTTP/1.1\r\n" + host + "\r\n", "HTTP/1.1 200", "GET /A []"},
      {"a proxy's target", "GET http://y/a?b HTTP/1.1\r\n" + host + "\r\n", "HTTP/1.1 200",
       "GET /a []"},
      {"one without a path", "GET http://y?b=/c HTTP/1.1\r\n" + host + "\r\n", "HTTP/1.1 200",
       "GET / []"},
      {"an address that ended in a slash", "GET //a//b?c=//d HTTP/1.1\r\n" + host + "\r\n",
       "HTTP/1.1 301", "Location: /a/b?c=//d\r\n"},
      {"the same with a body", "POST //a HTTP/1.1\r\n" + host + body, "HTTP/1.1 308",
       "Location: /a\r\n"},
      {"a proxy's check", "OPTIONS / HTTP/1.0\r\n\r\n", "HTTP/1.1 200", "OPTIONS / []"},
      {"of the server as a whole", "OPTIONS * HTTP/1.1\r\n" + host + "\r\n", "HTTP/1.1 200",
       "OPTIONS"},
      {"no path", "GET * HTTP/1.1\r\n" + host + "\r\n", "HTTP/1.1 400", "not a path"},
      {"expects to be told", "POST /a HTTP/1.1\r\n" + host + "Expect: 100-continue \r\n" + body,
       "HTTP/1.1 100", "POST /a [hi]"},
      {"the same in HTTP/1.0", "POST /a HTTP/1.0\r\nExpect: 100-continue\r\n" + body,
       "HTTP/1.1 200", "POST /a [hi]"},
      {"the same without a body", get + host + "Expect: 100-continue\r\n\r\n", "HTTP/1.1 200",
       "GET /a []"},
      {"expects something else", "POST /a HTTP/1.1\r\n" + host + "Expect: more\r\n" + body,
       "HTTP/1.1 417", "only 100-continue"},
  };
  for (const Row& row : rows) {
    SCOPED_TRACE(row.name);
    RawClient client(port_);
    // The one behind it shows that the answer ends where it should, and ends the connection.
    client.Say(row.request + "GET /end HTTP/1.0\r\n\r\n");
    const std::string answer = client.ReadAll();
    EXPECT_THAT(answer, StartsWith(row.answer));
    EXPECT_THAT(answer, HasSubstr(row.part));
  }
}

// Clients of HTTP/1.0 wait for the end of a connection of which they are not told that it stays.
TEST_F(HttpServerTest, AConnectionOfHttp10StaysWhereThatIsAskedFor) {
  Start({});
  RawClient client(port_);
  client.Say("GET /a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n");
  EXPECT_THAT(client.ReadUntil("]"), HasSubstr("\r\nConnection: keep-alive\r\n"));
  client.Say("GET /b HTTP/1.0\r\n\r\n");
  EXPECT_THAT(client.ReadAll(), HasSubstr("\r\nConnection: close\r\n"));
}

TEST_F(HttpServerTest, RequestsThatArriveSlowlyHaveABoundTogether) {
  HttpServer::Options options;
  options.max_arriving_bytes = 6;
  Start(options);
  RawClient slow(port_);
  slow.Say(
      "POST /slow HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n1234");
  EXPECT_THAT(slow.ReadUntil("\r\n\r\n"), StartsWith("HTTP/1.1 100"));
  RawClient refused(port_);
  refused.Say(Post("/", "123"));
  EXPECT_THAT(refused.ReadAll(), StartsWith("HTTP/1.1 503"));
  slow.Say("5");
  EXPECT_THAT(slow.ReadUntil("]"), HasSubstr("POST /slow [12345]"));
  RawClient after(port_);
  after.Say(Post("/", "123456"));
  EXPECT_THAT(after.ReadUntil("]"), HasSubstr("[123456]"));
}

TEST_F(HttpServerTest, SilentAndSlowConnectionsAreClosedAndHoldUpNobody) {
  HttpServer::Options options;
  options.head_max = options.idle_max = std::chrono::milliseconds(300);
  ClientAcceptor::Options acceptor;
  acceptor.undecided_max = std::chrono::milliseconds(300);
  Start(options, acceptor);
  RawClient silent(port_);
  RawClient half(port_);
  half.Say("GET /never HTTP/1.1\r\nHost: x\r\nX-Slow");
  RawClient quick(port_);
  quick.Say("GET /now HTTP/1.1\r\nHost: x\r\n\r\n");
  EXPECT_THAT(quick.ReadUntil("]"), HasSubstr("GET /now []"));
  EXPECT_EQ(silent.ReadAll(), "");
  EXPECT_EQ(half.ReadAll(), "");
}

TEST_F(HttpServerTest, TheOldestSilentConnectionMakesRoom) {
  ClientAcceptor::Options acceptor;
  acceptor.max_undecided = 1;
  Start({}, acceptor);
  RawClient first(port_);
  RawClient second(port_);
  EXPECT_EQ(first.ReadAll(), "");
  second.Say("GET /x HTTP/1.1\r\nHost: x\r\n\r\n");
  EXPECT_THAT(second.ReadUntil("]"), HasSubstr("GET /x []"));
}

TEST_F(HttpServerTest, AnIdleConnectionIsClosedOnDemandAndABusyOneIsNot) {
  HttpServer::Options options;
  std::shared_ptr<HttpExchange> waiting;
  options.handler = [&waiting](HttpRequest, std::shared_ptr<HttpExchange> exchange) {
    exchange->Begin({});
    exchange->Write("began");
    waiting = std::move(exchange);
  };
  Start(options);
  RawClient client(port_);
  client.Say(Post("/", ""));
  EXPECT_THAT(client.ReadUntil("began"), HasSubstr("began"));
  EXPECT_FALSE(server_->CloseIdlest());
  waiting->End();
  EXPECT_TRUE(Eventually([this] { return server_->CloseIdlest(); }));
  EXPECT_THAT(client.ReadAll(), HasSubstr("0\r\n\r\n"));
}

// Else those who watch over JSON could make a liveness probe fail, and a supervisor act on it.
TEST_F(HttpServerTest, AGetGetsThroughWhenAllConnectionsAreTaken) {
  HttpServer::Options options;
  options.max_connections = 2;
  options.max_brief_connections = 2;
  std::vector<std::shared_ptr<HttpExchange>> waiting;
  options.handler = [&waiting](HttpRequest request, std::shared_ptr<HttpExchange> exchange) {
    if (request.method == "GET") return exchange->Send({.body = "well"});
    exchange->Begin({});
    exchange->Write("began");
    waiting.push_back(std::move(exchange));
  };
  Start(options);
  RawClient first(port_), second(port_);
  for (RawClient* client : {&first, &second}) {
    client->Say(Post("/", ""));
    EXPECT_THAT(client->ReadUntil("began"), HasSubstr("began"));
  }
  RawClient third(port_);
  third.Say(Post("/", ""));
  EXPECT_THAT(third.ReadAll(), StartsWith("HTTP/1.1 503"));
  RawClient probe(port_);
  probe.Say("GET /health HTTP/1.1\r\nHost: x\r\n\r\n");
  EXPECT_THAT(probe.ReadAll(), HasSubstr("well")) << "and is closed, though it did not ask for it";
  server_->Stop(std::chrono::milliseconds(0));
  for (const auto& exchange : waiting) exchange->End();
}

TEST_F(HttpServerTest, AForgottenRequestIsAnswered500) {
  HttpServer::Options options;
  options.handler = [](HttpRequest, std::shared_ptr<HttpExchange>) {};
  Start(options);
  RawClient client(port_);
  client.Say("GET / HTTP/1.0\r\n\r\n");
  EXPECT_THAT(client.ReadAll(), StartsWith("HTTP/1.1 500"));
}

TEST(MetricsTest, ThePageHasWhatWasCounted) {
  Counter counter;
  counter.Add(3);
  DurationHistogram histogram;
  histogram.Observe(absl::Microseconds(1500));
  histogram.Observe(absl::Seconds(100));
  MetricsRegistry registry;
  registry.AddCounter("a_total", "help", &counter);
  registry.AddGauge("b", "help", [] { return 0.5; });
  registry.AddGauge("unknown", "help", [] { return std::nullopt; });
  registry.AddHistogram("c_seconds", "help", &histogram);
  const std::string page = registry.Scrape();
  EXPECT_THAT(page, HasSubstr("# TYPE a_total counter\na_total 3\n"));
  EXPECT_THAT(page, HasSubstr("\nb 0.5\n"));
  EXPECT_THAT(page, testing::Not(HasSubstr("unknown")));
  EXPECT_THAT(page, HasSubstr("c_seconds_bucket{le=\"0.001\"} 0\n"));
  EXPECT_THAT(page, HasSubstr("c_seconds_bucket{le=\"0.002\"} 1\n"));
  EXPECT_THAT(page, HasSubstr("c_seconds_bucket{le=\"+Inf\"} 2\n"));
  EXPECT_THAT(page, HasSubstr("c_seconds_count 2\n"));
}

}  // namespace
}  // namespace holdfast::server
