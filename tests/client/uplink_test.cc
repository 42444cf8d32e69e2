// Tests how the connection of a client's mirrors tells a member's error from a refused connection.
#include "client/mirror/uplink.h"

#include <memory>

#include <gtest/gtest.h>

#include "absl/synchronization/notification.h"
#include "client/process/scheduler.h"
#include "tests/client/fake_server.h"

namespace holdfast::internal {
namespace {

// Records how the load of one prefix from an endpoint ends.
class OneLoad : public UplinkSink {
 public:
  void OnLoadPart(uint64_t, size_t, v1::LoadResponse) override {}
  void OnLoadEnd(uint64_t, size_t, const LoadEnd& end) override {
    status = end.status;
    answered = uplink->answered();
    uplink.reset();
    ended.Notify();
  }
  void OnWatch(uint64_t, etcdserverpb::WatchResponse) override {}
  void OnWatchEnd(uint64_t, const absl::Status&) override {}

  std::unique_ptr<Uplink> uplink;
  absl::Status status;
  bool answered = false;
  absl::Notification ended;
};

std::shared_ptr<OneLoad> LoadFrom(const std::string& endpoint) {
  const auto scheduler = std::make_shared<ThreadScheduler>();
  auto sink = std::make_shared<OneLoad>();
  scheduler->Post([&, uplinks = MakeGrpcUplinks(scheduler)] {
    sink->uplink = uplinks->Connect(*ParseEndpoint(endpoint), 1, sink);
    sink->uplink->Load(0, {}, "config");
  });
  sink->ended.WaitForNotification();
  scheduler->Stop();
  return sink;
}

// The two need different backoffs. Retrying a closed port soon costs nothing, but a member that
// returns an error may be overloaded.
TEST(Uplink, AnErrorIsAResponseAndARefusedConnectionIsNot) {
  test::FakeServer server;
  server.Always(test::Answer::NoLeader());
  const auto refused = LoadFrom(server.endpoint());
  EXPECT_TRUE(absl::IsUnavailable(refused->status)) << refused->status;
  EXPECT_TRUE(refused->answered);

  server.Stop();
  const auto closed_port = LoadFrom(server.endpoint());
  EXPECT_TRUE(absl::IsUnavailable(closed_port->status)) << closed_port->status;
  EXPECT_FALSE(closed_port->answered);
}

}  // namespace
}  // namespace holdfast::internal
