// Tests how a client remembers the addresses of its endpoints for use when DNS fails. No lookup
// leaves the machine. To simulate a successful lookup, a test uses a gRPC target that holds the
// address. To simulate a failure, it uses a target whose name server is a closed loopback port.
#include "client/call/address_keeper.h"

#include <atomic>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>

#include <fmt/format.h>
#include <grpcpp/server_builder.h>
#include <gtest/gtest.h>

#include "client/config/tls_files.h"
#include "client/reach/fallback_address.h"
#include "etcd/rpc.grpc.pb.h"
#include "tests/client/fake_server.h"
#include "tests/client/tls_fixture.h"
#include "tests/eventually.h"

namespace holdfast::test {
namespace {

using internal::AddressKeeper;
using internal::KnownAddress;

class MemberLister : public etcdserverpb::Cluster::Service {
 public:
  grpc::Status MemberList(grpc::ServerContext* context,
                          const etcdserverpb::MemberListRequest* /*request*/,
                          etcdserverpb::MemberListResponse* response) override {
    EXPECT_EQ(context->client_metadata().count("token"), 0U);
    response->mutable_header()->set_cluster_id(cluster_id);
    ++calls;
    return grpc::Status::OK;
  }
  std::atomic<uint64_t> cluster_id = 7;
  std::atomic<int> calls = 0;
};

class AddressKeeperTest : public WithTlsFiles {
 protected:
  AddressKeeperTest() {
    grpc::ServerBuilder builder;
    int port = 0;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port);
    builder.RegisterService(&lister_);
    server_ = builder.BuildAndStart();
    address_ = fmt::format("ipv4:127.0.0.1:{}", port);
  }
  ~AddressKeeperTest() override {
    if (keeper_ != nullptr) keeper_->Close();
    loop_.Stop();
  }

  static std::string FailingDns() { return "dns://" + DeadEndpoint() + "/member.test:1"; }
  // Replaces the keeper, as a restart of the process would.
  void Restart(const std::string& target) {
    if (keeper_ != nullptr) keeper_->Close();
    endpoint_.target = target;
    endpoint_.detour = std::make_shared<internal::FallbackAddress>();
    keeper_ = std::make_unique<AddressKeeper>(std::vector{endpoint_}, &loop_, dir_, [](size_t) {});
  }
  bool EventuallyUses(const std::string& target) {
    return Eventually([&] { return endpoint_.detour->target() == target; });
  }
  std::optional<KnownAddress> OnDisk() { return internal::ReadAddressFile(dir_, endpoint_.name); }
  void SaveAddress(const KnownAddress& address) {
    ASSERT_TRUE(internal::WriteAddressFile(dir_, endpoint_.name, address).ok());
  }

  MemberLister lister_;
  std::unique_ptr<grpc::Server> server_;
  std::string address_;
  internal::Endpoint endpoint_{.name = "member.test:1", .target = ""};
  internal::EventLoop loop_;
  std::unique_ptr<AddressKeeper> keeper_;
};

TEST_F(AddressKeeperTest, UsesTheAddressAfterARestartUntilItHasANewOwner) {
  Restart(address_);
  ASSERT_TRUE(Eventually([&] { return OnDisk() == KnownAddress{address_, 7}; }));
  EXPECT_EQ(endpoint_.detour->version(), 0U);
  Restart(FailingDns());
  ASSERT_TRUE(EventuallyUses(address_));
  lister_.cluster_id = 8;
  EXPECT_TRUE(EventuallyUses(""));
  EXPECT_EQ(OnDisk(), (KnownAddress{address_, 7}));
}

TEST_F(AddressKeeperTest, NeverUsesAnAddressOfAnotherCluster) {
  SaveAddress({address_, 8});
  Restart(FailingDns());
  ASSERT_TRUE(Eventually([&] { return lister_.calls >= 2; }));
  EXPECT_EQ(endpoint_.detour->version(), 0U);
}

TEST_F(AddressKeeperTest, ASuccessfulLookupReplacesTheAddress) {
  SaveAddress({"ipv4:" + DeadEndpoint(), 3});
  Restart(address_);
  EXPECT_TRUE(Eventually([&] { return OnDisk() == KnownAddress{address_, 7}; }));
}

TEST_F(AddressKeeperTest, TlsVerifiesTheNameAtTheAddress) {
  const Credentials as = ca_.Server();
  grpc::SslServerCredentialsOptions options;
  options.pem_key_cert_pairs = {{ContentOf(as.key_file), ContentOf(as.cert_file)}};
  const FakeServer server(FakeServer::Sessions::kNo, grpc::SslServerCredentials(options));
  const std::string address = "ipv4:" + server.endpoint();
  endpoint_.tls = std::make_shared<internal::TlsFiles>(tls_);
  endpoint_.name = "localhost:1";
  SaveAddress({address, 0});
  Restart(FailingDns());
  ASSERT_TRUE(EventuallyUses(address));
  // The certificate lists the address, but not this name.
  internal::Endpoint other = endpoint_;
  other.name = "member.test:1";
  grpc::ClientContext context;
  etcdserverpb::RangeResponse response;
  const grpc::Status status =
      etcdserverpb::KV::NewStub(internal::MakeChannel(other))->Range(&context, {}, &response);
  EXPECT_NE(status.error_message().find("member.test"), std::string::npos)
      << status.error_message();
  EXPECT_EQ(server.calls(), 0);
}

TEST_F(AddressKeeperTest, ADamagedFileIsIgnored) {
  SaveAddress({"ipv6:%5B::1%5D:2379", 7});
  ASSERT_TRUE(OnDisk().has_value());
  for (const auto& file : std::filesystem::directory_iterator(dir_)) {
    if (file.path().extension() != ".address") continue;
    const std::string whole = ContentOf(file.path());
    for (size_t size = 0; size < whole.size(); ++size) {
      std::ofstream(file.path()) << whole.substr(0, size);
      EXPECT_EQ(OnDisk(), std::nullopt) << size;
    }
  }
  SaveAddress({"unix:/run/other.sock", 7});
  EXPECT_EQ(OnDisk(), std::nullopt);
}

TEST_F(AddressKeeperTest, OnlyHostNamesNeedDns) {
  for (const char* text : {"10.0.0.1:1", "[::1]:1", "localhost:1", "unix:///run/a"}) {
    EXPECT_FALSE(AddressKeeper::NeedsDns(*internal::ParseEndpoint(text))) << text;
  }
  EXPECT_TRUE(AddressKeeper::NeedsDns(*internal::ParseEndpoint("https://1a.example:1")));
}

}  // namespace
}  // namespace holdfast::test
