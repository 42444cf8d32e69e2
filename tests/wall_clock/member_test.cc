// Tests a member whose wall clock jumps. The test sends no requests meanwhile, because a request
// would wake the member.
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>

#include <grpcpp/grpcpp.h>

#include "bench/cluster/wall_clock.h"
#include "etcd/rpc.grpc.pb.h"
#include "tests/grpc_deadline.h"
#include "tests/process/process_util.h"
#include "tests/scratch_dir.h"
#include "wire/net/steady_time.h"

namespace holdfast {
namespace {

constexpr int64_t kHour = 3600;
constexpr char kPreload[] = "LD_PRELOAD";

// Controls the wall clock of the members that are started while this object exists.
class MemberWallClock {
 public:
  explicit MemberWallClock(const std::string& dir) : path_(dir + "/wall-ahead") {
    Set(0);
    const auto here = std::filesystem::read_symlink("/proc/self/exe").parent_path();
    setenv(kPreload, (here / "libholdfast_wall_clock.so").c_str(), 1);
    setenv(kWallAheadFileVariable, path_.c_str(), 1);
    // If the member is built with AddressSanitizer, that would otherwise insist on being the first
    // library that is loaded.
    setenv("ASAN_OPTIONS", "verify_asan_link_order=0", 1);
  }
  ~MemberWallClock() {
    unsetenv(kPreload);
    unsetenv(kWallAheadFileVariable);
  }
  void Set(int64_t ahead) const {
    // Overwrites the file in place, because the member has mapped it into memory.
    std::fstream file(path_, std::filesystem::exists(path_)
                                 ? std::ios::binary | std::ios::in | std::ios::out
                                 : std::ios::binary | std::ios::out);
    file.write(reinterpret_cast<const char*>(&ahead), sizeof(ahead));
  }

 private:
  const std::string path_;
};

struct Call : grpc::ClientContext {
  Call() { set_deadline(server::GrpcDeadline(kGiveUp)); }
};

class WallClock : public ::testing::TestWithParam<int64_t> {};
INSTANTIATE_TEST_SUITE_P(SetBackAndForward, WallClock, ::testing::Values(kHour, -kHour));

// A clock that is ahead when the member goes to sleep has the same effect as one that is set back
// afterwards: waits on the wall clock end an hour late.
TEST_P(WallClock, AnIdleMembersLeasesExpireDespiteAJump) {
  const MemberWallClock clock(NewScratchDir());
  auto cluster = StartProxiedCluster(1);
  ASSERT_NE(cluster, nullptr);
  const auto channel =
      grpc::CreateChannel(cluster->endpoint(0), grpc::InsecureChannelCredentials());

  Call watching;
  const auto stream = etcdserverpb::Watch::NewStub(channel)->Watch(&watching);
  etcdserverpb::WatchRequest watch;
  watch.mutable_create_request()->set_key("key");
  watch.mutable_create_request()->add_filters(etcdserverpb::WatchCreateRequest::NOPUT);
  etcdserverpb::WatchResponse watch_response;
  ASSERT_TRUE(stream->Write(watch));
  ASSERT_TRUE(stream->Read(&watch_response));
  ASSERT_TRUE(watch_response.created());

  Call granting;
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_id(7);
  grant.set_ttl(2);
  etcdserverpb::LeaseGrantResponse granted;
  ASSERT_TRUE(etcdserverpb::Lease::NewStub(channel)->LeaseGrant(&granting, grant, &granted).ok());
  Call putting;
  etcdserverpb::PutRequest put;
  put.set_key("key");
  put.set_lease(7);
  etcdserverpb::PutResponse response;
  ASSERT_TRUE(etcdserverpb::KV::NewStub(channel)->Put(&putting, put, &response).ok());

  clock.Set(GetParam());
  // The stream's own deadline is much longer than the lease's TTL.
  ASSERT_TRUE(stream->Read(&watch_response)) << "the lease never ended";
  ASSERT_EQ(watch_response.events_size(), 1);
  EXPECT_EQ(watch_response.events(0).type(), mvccpb::Event::DELETE);
  watching.TryCancel();
  stream->Finish();
}

}  // namespace
}  // namespace holdfast
