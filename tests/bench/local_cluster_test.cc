// LocalCluster over Debian's etcd, the reference.
#include "bench/cluster/local_cluster.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <signal.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/time/clock.h"
#include "bench/cluster/endpoint.h"
#include "bench/drills/request_rate.h"
#include "bench/harness/metrics_page.h"
#include "tests/eventually.h"
#include "tests/outside_programs.h"
#include "tests/process/process_util.h"
#include "tests/scratch_dir.h"

namespace holdfast::bench {
namespace {

using testing::HasSubstr;

constexpr absl::Duration kPatience = absl::Seconds(30);

class LocalClusterTest : public testing::Test {
 protected:
  void SetUp() override {
    if (access(kEtcdPath, X_OK) != 0) GTEST_SKIP() << "etcd is not installed";
  }

  LocalClusterOptions Etcd(int members) const {
    LocalClusterOptions options;
    options.binary = kEtcdPath;
    options.members = members;
    options.root = root_;
    return options;
  }

  const std::string root_ = NewScratchDir();
};

TEST_F(LocalClusterTest, NothingIsLeftBehind) {
  std::vector<pid_t> pids;
  {
    auto started = LocalCluster::Start(Etcd(1));
    ASSERT_TRUE(started.ok()) << started.status();
    pids = (*started)->Pids();
    ASSERT_TRUE((*started)->Pause(0).ok());  // a paused one must go as well
    EXPECT_FALSE(std::filesystem::is_empty(root_));
  }
  for (const pid_t pid : pids) EXPECT_EQ(kill(pid, 0), -1);
  EXPECT_TRUE(std::filesystem::is_empty(root_));
}

TEST_F(LocalClusterTest, ProxiedPeersCanBeCutOffWhileClientsGetThrough) {
  LocalClusterOptions options = Etcd(3);
  options.proxied_peers = true;
  auto started = LocalCluster::Start(options);
  ASSERT_TRUE(started.ok()) << started.status();
  LocalCluster& cluster = **started;
  const auto leader = cluster.Leader();
  ASSERT_TRUE(leader.ok()) << leader.status();
  const int other = (*leader + 1) % 3;
  EXPECT_GT(cluster.links().Bytes(*leader, other), 0u);
  EXPECT_GT(cluster.links().Bytes(other, *leader), 0u);

  const uint64_t term_leader = GetEndpointStatus(cluster.endpoint(*leader), kPatience)->leader;
  cluster.links().Cut(*leader, TcpProxy::kAll);
  // The two others find a leader among them; the one that is cut off still answers its clients.
  EXPECT_TRUE(Eventually([&] {
    const auto status = GetEndpointStatus(cluster.endpoint(other), kPatience);
    return status.ok() && status->leader != 0 && status->leader != term_leader;
  }));
  EXPECT_TRUE(GetEndpointStatus(cluster.endpoint(*leader), kPatience).ok());
  cluster.links().HealAll();
  EXPECT_TRUE(cluster.WaitForLeader(kPatience).ok());
}

constexpr int kHelperFd = 100;

// A child process starts a cluster and is killed: so must its server be.
TEST_F(LocalClusterTest, ServersOutliveTheThreadThatStartedThem) {
  absl::StatusOr<std::unique_ptr<LocalCluster>> started;
  std::thread([&] { started = LocalCluster::Start(Etcd(1)); }).join();
  ASSERT_TRUE(started.ok()) << started.status();
  EXPECT_TRUE(GetEndpointStatus((*started)->endpoint(0), kPatience).ok());
  EXPECT_TRUE((*started)->Running(0));
}

TEST_F(LocalClusterTest, ServersDieWithTheirParent) {
  int pipe_fds[2];
  ASSERT_EQ(pipe2(pipe_fds, O_CLOEXEC), 0);
  setenv("HOLDFAST_HELPER_ROOT", root_.c_str(), 1);
  const pid_t parent = fork();
  if (parent == 0) {
    const char* const args[] = {"/proc/self/exe", "--gtest_filter=DISABLED_Helper.HoldsACluster",
                                "--gtest_also_run_disabled_tests", nullptr};
    dup2(pipe_fds[1], kHelperFd);
    execv(args[0], const_cast<char* const*>(args));
    _exit(127);
  }
  close(pipe_fds[1]);
  pid_t server = 0;
  ASSERT_EQ(read(pipe_fds[0], &server, sizeof(server)), ssize_t(sizeof(server)));
  ASSERT_GT(server, 0);
  const int server_fd = int(syscall(SYS_pidfd_open, server, 0));
  ASSERT_GE(server_fd, 0);
  kill(parent, SIGKILL);
  ASSERT_EQ(waitpid(parent, nullptr, 0), parent);
  pollfd ended = {.fd = server_fd, .events = POLLIN, .revents = 0};
  EXPECT_EQ(poll(&ended, 1, int(absl::ToInt64Milliseconds(kPatience))), 1);
  close(server_fd);
  close(pipe_fds[0]);
}

// Not a test: the body of the child process above.
TEST(DISABLED_Helper, HoldsACluster) {
  LocalClusterOptions options;
  options.binary = kEtcdPath;
  options.members = 1;
  options.root = getenv("HOLDFAST_HELPER_ROOT");
  auto started = LocalCluster::Start(options);
  const pid_t pid = started.ok() ? (*started)->pid(0) : 0;
  ASSERT_EQ(write(kHelperFd, &pid, sizeof(pid)), ssize_t(sizeof(pid)));
  pause();
}

TEST_F(LocalClusterTest, AServerThatEndsAtOnceIsToldWithItsLog) {
  LocalClusterOptions options = Etcd(1);
  options.extra_args = {"--no-such-flag"};
  const auto started = LocalCluster::Start(options);
  ASSERT_TRUE(absl::IsUnavailable(started.status()));
  EXPECT_THAT(std::string(started.status().message()), HasSubstr("no-such-flag"));
  EXPECT_TRUE(std::filesystem::is_empty(root_));
}

TEST_F(LocalClusterTest, BadOptionsAreRefused) {
  LocalClusterOptions options = Etcd(3);
  options.binary = "no-such-server-binary";
  EXPECT_TRUE(absl::IsInvalidArgument(LocalCluster::Start(options).status()));
  options.binary = "/nonexistent/etcd";
  EXPECT_TRUE(absl::IsInvalidArgument(LocalCluster::Start(options).status()));
  EXPECT_TRUE(absl::IsInvalidArgument(LocalCluster::Start(Etcd(0)).status()));
  EXPECT_TRUE(absl::IsInvalidArgument(LocalCluster::Start(Etcd(kMaxLocalMembers + 1)).status()));
}

// What the rates of the reports are made of: a call is a request, whichever door it takes.
TEST(RequestsOfTest, ACallCountsOnceThroughEitherDoor) {
  const auto cluster = StartCluster();
  ASSERT_NE(cluster, nullptr);
  std::vector<std::string> endpoints;
  for (int i = 0; i < cluster->size(); ++i) endpoints.push_back(cluster->endpoint(i));
  const auto requests = [&endpoints] {
    double sum = 0;
    for (const std::string& endpoint : endpoints) {
      const auto text = HttpGet(endpoint, "/metrics", kGiveUp);
      EXPECT_TRUE(text.ok()) << text.status();
      if (text.ok()) sum += RequestsOf(*text);
    }
    return sum;
  };
  constexpr int kCalls = 200;
  constexpr double kBesides = 20;  // opening streams and sessions, finding out who is who
  for (const bool batch_stream : {true, false}) {
    SCOPED_TRACE(batch_stream);
    auto client = Client::Open({.endpoints = endpoints, .batch_stream = batch_stream});
    ASSERT_TRUE(client.ok()) << client.status();
    const double before = requests();
    for (int i = 0; i < kCalls; ++i) ASSERT_TRUE((*client)->Get("key").ok());
    const double after = requests();
    EXPECT_GE(after - before, kCalls);
    EXPECT_LE(after - before, kCalls + kBesides);
  }
}

}  // namespace
}  // namespace holdfast::bench
