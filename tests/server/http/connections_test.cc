// Clients must not use up the file descriptors that a member needs for itself. Tests which
// connection is evicted for a new one, and when a new one is rejected.
#include <fcntl.h>
#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "base/runtime.h"
#include "etcd/health.grpc.pb.h"
#include "etcd/rpc.grpc.pb.h"
#include "http_test_client.h"
#include "server/http/client_port.h"
#include "server/http/descriptor_plan.h"
#include "tests/eventually.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

// The HTTP/2 preface, an empty SETTINGS frame, and the server's acknowledgement of that frame.
constexpr std::string_view kPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
constexpr std::string_view kSettings("\0\0\0\4\0\0\0\0\0", 9);
constexpr std::string_view kSettingsAck("\0\0\0\4\1\0\0\0\0", 9);

// The limit for clients' descriptor numbers. It is far above what a test process has open, so only
// the descriptors that the test itself opens matter.
constexpr int kClientFdsEnd = 900;

TEST(DescriptorPlanTest, EveryPartFitsAtAnyLimit) {
  DescriptorPlan last;
  for (const uint64_t limit : {64, 128, 256, 500, 1024, 4096, 20'000, 65'536, 1 << 30}) {
    const DescriptorPlan plan = PlanDescriptors(limit, 100'000);
    SCOPED_TRACE(plan.ToString());
    EXPECT_GT(plan.clients_end, 0);
    EXPECT_LT(plan.clients_end, plan.peers_end);
    EXPECT_LT(plan.peers_end, plan.limit);
    EXPECT_GE(plan.clients_end, last.clients_end);
    EXPECT_GE(plan.store_files, last.store_files);
    const int own = std::min(plan.limit / 4, DescriptorPlan::kOwnFiles);
    if (limit >= 256) {
      EXPECT_GE(plan.limit - plan.peers_end, plan.store_files + own);
    }
    if (limit >= 1024 && limit <= 65'536) {
      EXPECT_GE(plan.clients_end, plan.limit / 2);
    }
    last = plan;
  }
  EXPECT_EQ(PlanDescriptors(1 << 30, 1000).clients_end, 1000 + 512 + 128)
      << "the operator's limit, and what a member has open itself";
}

// A Watch service that confirms each watch, and then sends nothing.
class SilentWatch : public RpcService {
 public:
  SilentWatch() : RpcService("etcdserverpb.Watch") { Serve("Watch", &SilentWatch::Watch); }
  using Base = BidiReactor<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>;
  Base* Watch(CallContext*) {
    class Stream : public Base {
     public:
      Stream() { StartRead(&request_); }
      void OnReadDone(bool ok) override {
        if (!ok) return Finish(grpc::Status::OK);
        response_.set_created(true);
        StartWrite(&response_);
      }
      void OnWriteDone(bool ok) override {
        if (ok) StartRead(&request_);
      }
      void OnDone() override { delete this; }

     private:
      etcdserverpb::WatchRequest request_;
      etcdserverpb::WatchResponse response_;
    };
    return new Stream;
  }
};

class ConnectionsTest : public testing::Test {
 protected:
  ConnectionsTest() {
    ClientPort::Options options;
    options.runtime = base::Runtime::System();
    options.flag = "listen-client-urls";
    options.urls = {{.host = "127.0.0.1", .port = 0}, {.host = "localhost", .port = 0}};
    options.metrics_urls = {{.host = "127.0.0.1", .port = 0}};
    options.services = {&watch_};
    options.max_request_bytes = 4096;
    options.fds_end = kClientFdsEnd;
    options.connection_counts = &counts_;
    auto port = ClientPort::Open(options);
    EXPECT_TRUE(port.ok()) << port.status();
    port_ = *std::move(port);
  }
  ~ConnectionsTest() override { LeaveFree(kClientFdsEnd); }

  // Opens a gRPC connection without a call.
  std::unique_ptr<RawClient> ConnectIdle() {
    auto client = std::make_unique<RawClient>(port_->bound().front().port);
    client->Say(kPreface);
    ExpectServed(client.get());
    return client;
  }
  static void ExpectServed(RawClient* client) {
    client->Say(kSettings);
    EXPECT_THAT(client->ReadUntil(kSettingsAck), HasSubstr(std::string(kSettingsAck)));
  }
  // Uses up descriptors until only `count` are free below the clients' limit.
  void LeaveFree(int count) {
    for (const int fd : fillers_) close(fd);
    fillers_.clear();
    std::vector<int> free;
    while (free.empty() || free.back() < kClientFdsEnd)
      free.push_back(open("/dev/null", O_RDONLY | O_CLOEXEC));
    // Leaves the highest ones free. The kernel allocates the lowest numbers first.
    const size_t used = free.size() - 1 - std::min(free.size() - 1, static_cast<size_t>(count));
    fillers_.assign(free.begin(), free.begin() + static_cast<std::ptrdiff_t>(used));
    for (size_t i = used; i < free.size(); ++i) close(free[i]);
  }

  SilentWatch watch_;
  ConnectionCounts counts_;
  std::unique_ptr<ClientPort> port_;
  std::vector<int> fillers_;
};

// A gRPC client that waits for events.
class Watcher {
 public:
  explicit Watcher(const std::string& address) {
    grpc::ChannelArguments own;
    own.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
    stub_ = etcdserverpb::Watch::NewStub(
        grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), own));
    stream_ = stub_->Watch(&context_);
  }
  ~Watcher() {
    context_.TryCancel();
    stream_->Finish();
  }
  bool Responds() {
    etcdserverpb::WatchResponse response;
    return stream_->Write({}) && stream_->Read(&response);
  }

 private:
  std::unique_ptr<etcdserverpb::Watch::Stub> stub_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::ClientReaderWriter<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>>
      stream_;
};

TEST_F(ConnectionsTest, ANewConnectionEvictsTheOneThatWasIdleLongest) {
  // These are the oldest connections, one on each address. They are quiet, but not idle, because
  // each has an open watch.
  Watcher first(port_->bound()[0].Address());
  Watcher second(port_->bound()[1].Address());
  ASSERT_TRUE(first.Responds());
  ASSERT_TRUE(second.Responds());
  const auto oldest = ConnectIdle();
  const auto middle = ConnectIdle();
  const auto newest = ConnectIdle();
  EXPECT_EQ(counts_.made_room.value(), 0u);

  LeaveFree(0);
  const auto next = ConnectIdle();
  oldest->ReadAll();  // Returns because the server has closed the connection.
  EXPECT_EQ(counts_.made_room.value(), 1u);
  LeaveFree(0);
  const auto after = ConnectIdle();
  middle->ReadAll();
  EXPECT_EQ(counts_.made_room.value(), 2u);

  ExpectServed(newest.get());
  EXPECT_TRUE(first.Responds());
  EXPECT_TRUE(second.Responds());
  EXPECT_EQ(counts_.turned_away.value(), 0u);
}

TEST_F(ConnectionsTest, ANewConnectionIsRejectedIfNoneIsIdle) {
  Watcher watcher(port_->bound()[0].Address());
  ASSERT_TRUE(watcher.Responds());
  LeaveFree(0);
  RawClient refused(port_->bound()[0].port);
  refused.Say(kPreface);
  EXPECT_THAT(refused.ReadAll(), HasSubstr("too_many_connections"));
  EXPECT_EQ(counts_.turned_away.value(), 1u);
  EXPECT_TRUE(watcher.Responds());
  // Monitoring requests are still served.
  for (const Url& url : {port_->metrics_bound()[0], port_->bound()[0]}) {
    RawClient probe(url.port);
    probe.Say("GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    EXPECT_THAT(probe.ReadAll(), StartsWith("HTTP/1.1 200"));
  }

  LeaveFree(8);
  EXPECT_NE(ConnectIdle(), nullptr);
}

TEST_F(ConnectionsTest, GrpcHealthReportsServingUntilThePortStops) {
  using Response = grpc::health::v1::HealthCheckResponse;
  const auto stub = grpc::health::v1::Health::NewStub(
      grpc::CreateChannel(port_->bound()[0].Address(), grpc::InsecureChannelCredentials()));
  grpc::ClientContext check, large, watch;
  Response health;
  ASSERT_TRUE(stub->Check(&check, {}, &health).ok());
  EXPECT_EQ(health.status(), Response::SERVING);
  grpc::health::v1::HealthCheckRequest request;
  request.set_service(std::string(4096 + kMessageOverheadBytes, 'x'));
  EXPECT_EQ(stub->Check(&large, request, &health).error_code(),
            grpc::StatusCode::RESOURCE_EXHAUSTED);

  const auto reader = stub->Watch(&watch, {});
  ASSERT_TRUE(reader->Read(&health));
  EXPECT_EQ(health.status(), Response::SERVING);
  const std::jthread stopper([this] { port_->Shutdown(absl::Seconds(20)); });
  ASSERT_TRUE(reader->Read(&health));
  EXPECT_EQ(health.status(), Response::NOT_SERVING);
  EXPECT_TRUE(reader->Finish().ok());
}

}  // namespace
}  // namespace holdfast::server
