// Tests that members keep working while clients open as many connections as they are allowed to.
#include <arpa/inet.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "tests/process/process_util.h"
#include "tests/test_cluster.h"

namespace holdfast {
namespace {

constexpr int kDescriptors = 1024;
constexpr int kIdlePerMember = 1100;  // The number of idle connections to each member.
constexpr int kMembers = 3;
constexpr rlim_t kOwnDescriptors = 4000;  // Enough for all those connections, with a margin.
constexpr size_t kValueBytes = 500'000;
constexpr int kValues = 100;

// Returns the path of a script that starts holdfastd with a low `ulimit -n`.
std::string WithFewDescriptors() {
  std::string path = testing::TempDir() + "few_descriptors.sh";
  std::ofstream(path) << fmt::format("#!/bin/sh\nulimit -n {}\nexec '{}' \"$@\"\n", kDescriptors,
                                     bench::BinaryBesideOwn("holdfastd"));
  std::filesystem::permissions(path, std::filesystem::perms::owner_all);
  return path;
}

// Holds HTTP/2 connections that make no calls.
class IdleConnections {
 public:
  ~IdleConnections() {
    for (const int fd : sockets_) close(fd);
  }
  void Connect(int port) {
    constexpr std::string_view kPreface("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0", 33);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ASSERT_GE(fd, 0);
    sockets_.push_back(fd);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(static_cast<uint16_t>(port));
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    ASSERT_EQ(connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof(address)), 0);
    // This may fail, because the member rejects some connections.
    send(fd, kPreface.data(), kPreface.size(), MSG_NOSIGNAL);
  }

 private:
  std::vector<int> sockets_;
};

TEST(IdleConnections, IdleClientsDoNotEndTheCluster) {
  rlimit own{};
  ASSERT_EQ(getrlimit(RLIMIT_NOFILE, &own), 0);
  if (own.rlim_max < kOwnDescriptors) GTEST_SKIP() << "this shell has too few descriptors";
  own.rlim_cur = own.rlim_max;
  ASSERT_EQ(setrlimit(RLIMIT_NOFILE, &own), 0);

  bench::LocalClusterOptions options;
  options.binary = WithFewDescriptors();
  auto started = StartTestCluster(options);
  ASSERT_TRUE(started.ok()) << started.status();
  bench::LocalCluster& cluster = **started;
  auto client = OpenClient(cluster.Endpoints());
  ASSERT_NE(client, nullptr);
  ASSERT_TRUE(client->Put("/before", "x").ok());

  IdleConnections idle;
  for (int i = 0; i < kIdlePerMember; ++i) {
    for (int member = 0; member < kMembers; ++member) idle.Connect(cluster.client_port(member));
  }
  // These writes make both the store and the Raft log open new files.
  for (int i = 0; i < kValues; ++i) {
    const auto put = client->Put(fmt::format("/crowd/{}", i), std::string(kValueBytes, 'v'));
    ASSERT_TRUE(put.ok()) << i << ": " << put.status();
  }
  for (int member = 0; member < kMembers; ++member) {
    EXPECT_TRUE(cluster.Running(member)) << cluster.LogTail(member);
    ASSERT_TRUE(cluster.Stop(member).ok());
    EXPECT_EQ(cluster.wait_status(member), 0);
  }
}

}  // namespace
}  // namespace holdfast
