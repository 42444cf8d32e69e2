// Tests how a client resolves the names of its endpoints, and remembers their addresses for use
// when DNS fails. A function stands in for the resolver, so no lookup leaves the machine.
#include "client/call/address_keeper.h"

#include <atomic>
#include <filesystem>
#include <fstream>
#include <functional>
#include <memory>
#include <string>

#include <fmt/format.h>
#include <grpcpp/server_builder.h>
#include <gtest/gtest.h>

#include "absl/synchronization/notification.h"
#include "client/config/host_address.h"
#include "client/config/tls_files.h"
#include "etcd/rpc.grpc.pb.h"
#include "tests/client/fake_server.h"
#include "tests/client/tls_fixture.h"
#include "tests/eventually.h"

namespace holdfast::test {
namespace {

using internal::AddressKeeper;
using internal::HostAddress;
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
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(&lister_);
    server_ = builder.BuildAndStart();
    address_ = fmt::format("ipv4:127.0.0.1:{}", port_);
  }
  ~AddressKeeperTest() override {
    if (keeper_ != nullptr) keeper_->Close();
    loop_.Stop();
  }

  static HostAddress::Resolver FailingDns() {
    return [](const std::string&) { return absl::NotFoundError("no such name"); };
  }
  static HostAddress::Resolver WorkingDns() {
    return [](const std::string&) { return std::vector<std::string>{"127.0.0.1"}; };
  }
  // Replaces the keeper, as a restart of the process would.
  void Restart(HostAddress::Resolver resolver) {
    if (keeper_ != nullptr) keeper_->Close();
    has_first_addresses_ = false;
    endpoint_.address = std::make_shared<HostAddress>("member.test", port_, std::move(resolver));
    keeper_ = std::make_unique<AddressKeeper>(
        std::vector{endpoint_}, &loop_, dir_,
        AddressKeeper::Callbacks{.on_change = [](size_t) {},
                                 .on_first_addresses = [this] { has_first_addresses_ = true; }});
  }
  bool EventuallyUses(const std::string& target) {
    return Eventually([&] { return endpoint_.address->state().target == target; });
  }
  static grpc::Status Get(const internal::Endpoint& endpoint) {
    grpc::ClientContext context;
    etcdserverpb::RangeResponse response;
    return etcdserverpb::KV::NewStub(internal::MakeChannel(endpoint))
        ->Range(&context, {}, &response);
  }
  std::optional<KnownAddress> OnDisk() { return internal::ReadAddressFile(dir_, endpoint_.name); }
  void SaveAddress(const KnownAddress& address) {
    ASSERT_TRUE(internal::WriteAddressFile(dir_, endpoint_.name, address).ok());
  }

  MemberLister lister_;
  std::unique_ptr<grpc::Server> server_;
  int port_ = 0;
  std::string address_;
  std::atomic<bool> has_first_addresses_ = false;
  internal::Endpoint endpoint_{.name = "member.test:1", .target = ""};
  internal::EventLoop loop_;
  std::unique_ptr<AddressKeeper> keeper_;
};

TEST_F(AddressKeeperTest, UsesTheAddressAfterARestartUntilItHasANewOwner) {
  Restart(WorkingDns());
  ASSERT_TRUE(Eventually([&] { return OnDisk() == KnownAddress{address_, 7}; }));
  EXPECT_FALSE(endpoint_.address->state().is_remembered);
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
  EXPECT_EQ(endpoint_.address->version(), 0U);
}

TEST_F(AddressKeeperTest, ASuccessfulLookupReplacesTheAddress) {
  SaveAddress({"ipv4:" + DeadEndpoint(), 3});
  Restart(WorkingDns());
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
  const grpc::Status status = Get(other);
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

TEST_F(AddressKeeperTest, ASilentResolverDelaysNeitherTheRememberedAddressNorTheEnd) {
  SaveAddress({address_, 7});
  const auto responds = std::make_shared<absl::Notification>();
  Restart([responds](const std::string& host) {
    responds->WaitForNotification();
    return WorkingDns()(host);
  });
  ASSERT_TRUE(Eventually([&] { return has_first_addresses_.load(); }));
  EXPECT_TRUE(EventuallyUses(address_));
  std::exchange(keeper_, nullptr)->Close();
  responds->Notify();
  EXPECT_TRUE(Eventually([&] { return !endpoint_.address->state().is_remembered; }));
}

TEST_F(AddressKeeperTest, ACallToANameWithoutAnAddressFailsWithTheReason) {
  Restart(FailingDns());
  ASSERT_TRUE(Eventually([&] { return has_first_addresses_.load(); }));
  const grpc::Status status = Get(endpoint_);
  EXPECT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE);
  EXPECT_EQ(status.error_message(), "DNS resolution failed for member.test: no such name");
}

// The old address may respond as another server, so no failure would prompt a lookup.
TEST_F(AddressKeeperTest, ANewConnectionHasTheNameLookedUpAgain) {
  const auto has_moved = std::make_shared<std::atomic<bool>>(false);
  Restart([has_moved](const std::string&) {
    return std::vector<std::string>{*has_moved ? "127.0.0.2" : "127.0.0.1"};
  });
  ASSERT_TRUE(Eventually([&] { return OnDisk().has_value(); }));
  *has_moved = true;
  EXPECT_TRUE(Eventually([&] {
    Get(endpoint_);
    return endpoint_.address->state().target == fmt::format("ipv4:127.0.0.2:{}", port_);
  }));
}

TEST_F(AddressKeeperTest, ANameMayHaveAddressesOfBothFamiliesInAnyOrder) {
  endpoint_.address = std::make_shared<HostAddress>(
      "member.test", port_, [is_first = true](const std::string&) mutable {
        std::vector<std::string> addresses = {"::1", "127.0.0.1"};
        if (!std::exchange(is_first, false)) std::swap(addresses[0], addresses[1]);
        return addresses;
      });
  for (int lookup = 0; lookup < 2; ++lookup) {
    endpoint_.address->StartLookup();
    endpoint_.address->AwaitLookup(absl::InfiniteDuration());
  }
  EXPECT_EQ(endpoint_.address->version(), 1U);
  EXPECT_EQ(Get(endpoint_).error_code(), grpc::StatusCode::UNIMPLEMENTED) << "it was reached";
}

}  // namespace
}  // namespace holdfast::test
