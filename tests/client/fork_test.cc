// Tests what a child process can do with its parent's client after fork(), and when it can open a
// client of its own. The test's fake store uses gRPC too, so each case starts this program again
// and runs a service in that separate process.
#include <gmock/gmock.h>
#include <grpc/grpc.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <functional>
#include <iostream>
#include <map>
#include <memory>
#include <semaphore>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/synchronization/blocking_counter.h"
#include "absl/synchronization/mutex.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/strings.h"
#include "holdfast/client.h"
#include "holdfast/holdfast.h"
#include "holdfast/testing/fake_store.h"
#include "tests/scratch_dir.h"

namespace holdfast {
namespace {

using ::testing::ElementsAre;

// An alarm kills a process that hangs, and the test sees the signal.
constexpr unsigned kHangsAfterSeconds = 60;
constexpr int kPrograms = 20;

struct ServiceSetup {
  std::vector<std::string> endpoints;
  std::string dir;

  absl::StatusOr<std::unique_ptr<Client>> Open() const {
    return Client::Open({.endpoints = endpoints});
  }
  absl::StatusOr<std::unique_ptr<Client>> OpenMirrored(
      Policy policy = Policy::FailStatic(),
      std::shared_ptr<const base::Clock> clock = nullptr) const {
    return Client::Open({.endpoints = endpoints,
                         .prefixes = {{"/c/", std::move(policy)}},
                         .disk_dir = dir,
                         .clock = std::move(clock)});
  }
};

// Prints a line of the service's output, which the test compares.
void PrintLine(const std::string& text) { std::cout << text << std::endl; }
// Prints the status code, and whether the message advises what to do about the fork.
void PrintLine(std::string_view what, const absl::Status& status) {
  const std::string text(base::Message(status));
  const bool advises = text.find("fork") != std::string::npos &&
                       text.find("open a client in each child") != std::string::npos;
  PrintLine(absl::StrCat(base::ToAbsl(what), ": ", absl::StatusCodeToString(status.code()),
                         advises ? ", advised" : ""));
}

void InChild(const std::function<void()>& body) {
  const pid_t pid = fork();
  CHECK(pid >= 0);
  if (pid == 0) {
    alarm(kHangsAfterSeconds);
    body();
    exit(0);  // Runs the exit handlers and static destructors too.
  }
  int status = 0;
  CHECK(waitpid(pid, &status, 0) == pid);
  if (status != 0) PrintLine(absl::StrCat("child ended with status ", status));
}

void UseOwnClient(ServiceSetup setup, const std::string& who) {
  absl::StrAppend(&setup.dir, "/", who);
  auto client = setup.OpenMirrored();
  if (!client.ok()) return PrintLine(who, client.status());
  const auto put = (*client)->Put("/c/by", who);
  if (!put.ok()) return PrintLine(who, put.status());
  const absl::Status shown = (*client)->mirror("/c/")->WaitFor(put->token, absl::Seconds(20));
  PrintLine(who, shown);
}

// The services, each of which runs in its own process.

// Opens the client before it forks the workers, as gunicorn does with preload_app.
void OpenAtTheFork(const ServiceSetup& setup) {
  static std::unique_ptr<Client> client = *setup.OpenMirrored();
  PrintLine("parent", client->Put("/c/k", "1").status());
  InChild([&] {
    PrintLine("child's own", setup.Open().status());
    PrintLine("child's own, mirrored", setup.OpenMirrored().status());
    PrintLine("inherited", client->Put("/c/k", "2").status());
    InChild([&] { PrintLine("grandchild's own", setup.Open().status()); });
  });
  {
    // Locks a mutex all the time, as a thread of the client may do occasionally.
    const std::jthread locking([](const std::stop_token& stop) {
      for (absl::Mutex mutex; !stop.stop_requested();) const absl::MutexLock lock(&mutex);
    });
    for (int i = 0; i < 50; ++i) InChild([] { CHECK(!client->Put("/c/k", "2").ok()); });
  }
  InChild([] { client.reset(); });
  InChild([] {});  // Exits without closing the client.
  PrintLine("parent", client->Put("/c/k", "3").status());
}

void ClosedBeforeTheFork(const ServiceSetup& setup) {
  UseOwnClient(setup, "parent");
  InChild([&] {
    UseOwnClient(setup, "child");
    InChild([&] { UseOwnClient(setup, "grandchild"); });
  });
  UseOwnClient(setup, "parent");
  InChild([&] { UseOwnClient(setup, "another child"); });
}

// An address that refuses connections for as long as this process lives.
std::string RefusingEndpoint() {
  const int nobody = socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof(address);
  CHECK(bind(nobody, reinterpret_cast<sockaddr*>(&address), size) == 0);
  CHECK(getsockname(nobody, reinterpret_cast<sockaddr*>(&address), &size) == 0);
  return absl::StrCat("127.0.0.1:", ntohs(address.sin_port));
}

// In an outage, gRPC keeps a connection that it intends to retry.
void ClosedInAnOutage(const ServiceSetup& setup) {
  {
    auto client =
        *Client::Open({.endpoints = {RefusingEndpoint()},
                       .prefixes = {{"/c/", Policy::FailOpenAfter(absl::Minutes(1),
                                                                  {{.key = "/c/k", .value = "1"}})
                                                .StartupWait(absl::ZeroDuration())}},
                       .disk_dir = setup.dir});
    PrintLine("parent", client->Get("/c/k").status());
  }
  InChild([&] { UseOwnClient(setup, "child"); });
}

// In a long outage, the client replaces its channel for each attempt to connect.
void ClosedInALongOutage(const ServiceSetup& setup) {
  {
    const auto clock = std::make_shared<base::FakeClock>();
    auto client = *Client::Open({.endpoints = {RefusingEndpoint()}, .clock = clock});
    for (int i = 0; i < 3; ++i) {
      PrintLine("parent", client->Get("/c/k").status());
      clock->Advance(absl::Minutes(1));
    }
  }
  InChild([&] { UseOwnClient(setup, "child"); });
}

// The test's own reference stands for a thread of gRPC that is slow to end. It is released only
// after the fork has ended, or has been waiting for a while.
void ClosedWhileGrpcLingers(const ServiceSetup& setup, int clients) {
  static std::binary_semaphore fork_begun(0);
  static std::binary_semaphore fork_ended(0);
  {
    const auto client = *setup.Open();
    grpc_init();
  }
  for (int i = 1; i < clients; ++i) CHECK_OK(setup.Open().status());
  CHECK(pthread_atfork([] { fork_begun.release(); }, [] { fork_ended.release(); }, nullptr) == 0);
  const std::jthread lingering([] {
    fork_begun.acquire();
    (void)fork_ended.try_acquire_for(std::chrono::milliseconds(100));
    grpc_shutdown_blocking();
  });
  InChild([&] { UseOwnClient(setup, "child"); });
}

// A thread with the name of gRPC's clean-up thread stays busy in the same way.
void ClosedWhileAThreadEnds(const ServiceSetup& setup) {
  static std::atomic<bool> fork_begun = false;
  static std::atomic<bool> fork_ended = false;
  CHECK(pthread_atfork([] { fork_begun = true; }, [] { fork_ended = true; }, nullptr) == 0);
  auto client = *setup.Open();
  std::atomic<bool> named = false;
  bool ran_at_the_fork = false;
  std::thread ending([&] {
    CHECK(pthread_setname_np(pthread_self(), "grpc_shutdown") == 0);
    named = true;
    while (!fork_begun) std::this_thread::yield();
    const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(100);
    while (!fork_ended && std::chrono::steady_clock::now() < end) std::this_thread::yield();
    ran_at_the_fork = fork_ended;
  });
  while (!named) std::this_thread::yield();
  client = nullptr;
  InChild([] { _exit(0); });
  ending.join();
  PrintLine(ran_at_the_fork ? "ran at the fork" : "ended before the fork");
}

// The service starts to use gRPC after it has opened the client, and still uses it at the fork.
void OthersAfterTheClient(const ServiceSetup& setup) {
  auto client = *setup.Open();
  const testing::FakeStore server;
  client = nullptr;
  InChild([&] { PrintLine("child's own", setup.Open().status()); });
}

// The service runs its own gRPC server at the fork.
void OthersAtTheFork(const ServiceSetup& setup) {
  const testing::FakeStore server;
  InChild([&] { PrintLine("child's own", setup.Open().status()); });
}

void InC(const ServiceSetup& setup) {
  const std::string config = absl::StrCat(R"({"endpoints": [")", setup.endpoints[0], R"("]})");
  hf_client* client = nullptr;
  hf_error* error = nullptr;
  CHECK(hf_open(config.c_str(), nullptr, &client, &error) == HF_OK);
  const auto print_code = [&error](hf_code code) {
    PrintLine(hf_code_name(code), absl::Status(absl::StatusCode(code), hf_error_text(error)));
    hf_error_free(error);
  };
  InChild([&] {
    hf_client* own = nullptr;
    print_code(hf_open(config.c_str(), nullptr, &own, &error));
    print_code(hf_put(client, hf_str("/c/k"), hf_str("1"), 0, nullptr, &error));
    hf_close(client);
  });
  hf_close(client);
  InChild([&] {
    PrintLine(hf_code_name(hf_open(config.c_str(), nullptr, &client, &error)));
    hf_close(client);
  });
}

// The service starts other programs, which do not share its memory.
void RunsPrograms(const ServiceSetup& setup) {
  const char* const count = "exit $(ls /proc/self/fd | wc -l)";
  const int before = system(count);
  auto client = *setup.OpenMirrored();
  // While gRPC connects, it briefly has descriptors that are not closed on exec.
  CHECK_OK(client->Put("/c/k", "connected").status());
  int wrong = 0;
  absl::BlockingCounter answered(kPrograms);
  for (int i = 0; i < kPrograms; ++i) {
    client->Put("/c/k", absl::StrCat(i), {}, [&](const absl::StatusOr<WriteResult>& put) {
      if (!put.ok()) PrintLine("put", put.status());
      answered.DecrementCount();
    });
    const pid_t pid = fork();
    if (pid == 0) {
      execl("/bin/sh", "sh", "-c", count, nullptr);
      _exit(127);
    }
    int status = 0;
    CHECK(waitpid(pid, &status, 0) == pid);
    if (status != before || system(count) != before) ++wrong;
  }
  answered.Wait();
  PrintLine(absl::StrCat(wrong, " with more descriptors"));
}

// The child inherits the mirror's memory, but not the threads that keep it fresh.
void ReadsTheParentsMirror(const ServiceSetup& setup) {
  const auto clock = std::make_shared<base::FakeClock>();
  auto client = *setup.OpenMirrored(Policy::FailClosedAfter(absl::Minutes(10)), clock);
  const Mirror& mirror = *client->mirror("/c/");
  CHECK(mirror.WaitFresh(absl::Seconds(5), absl::Seconds(20)).ok());
  InChild([&] {
    const auto read = mirror.Get("/c/k");
    PrintLine(read.ok() ? read->value->value : "error");
    clock->Advance(absl::Minutes(5));
    PrintLine(read->fresh.MaxAge() >= absl::Minutes(5) ? "older" : "too young");
    PrintLine(mirror.Get("/c/k")->fresh.MaxAge() >= absl::Minutes(5) ? "older" : "too young");
    PrintLine("local", client->Get("/c/k", ReadOptions::Local()).status());
    clock->Advance(absl::Minutes(6));
    PrintLine("expired", mirror.Get("/c/k").status());
    PrintLine(absl::StrCat("link ", base::ToAbsl(ToString(client->state("/c/")))));
  });
}

const std::map<std::string, void (*)(const ServiceSetup&)> services = {
    {"c", InC},
    {"closed", ClosedBeforeTheFork},
    {"lingers", [](const ServiceSetup& setup) { ClosedWhileGrpcLingers(setup, 1); }},
    {"lingers-twice", [](const ServiceSetup& setup) { ClosedWhileGrpcLingers(setup, 2); }},
    {"long-outage", ClosedInALongOutage},
    {"open", OpenAtTheFork},
    {"others", OthersAtTheFork},
    {"others-later", OthersAfterTheClient},
    {"outage", ClosedInAnOutage},
    {"programs", RunsPrograms},
    {"reads", ReadsTheParentsMirror},
    {"thread", ClosedWhileAThreadEnds},
};

// The tests, which start the services and check their output.

class ForkTest : public ::testing::Test {
 protected:
  ForkTest() { store_.Put("/c/k", "0"); }

  // Runs `service` in a new process, and returns the lines that it printed.
  std::vector<std::string> Run(const std::string& service) {
    const std::string command =
        absl::StrCat("exec ", std::filesystem::read_symlink("/proc/self/exe").string(), " service ",
                     service, " ", dir_, " ", store_.endpoints()[0]);
    FILE* out = popen(command.c_str(), "r");
    std::string text;
    std::array<char, 4096> buffer;
    while (const size_t n = fread(buffer.data(), 1, buffer.size(), out)) {
      text.append(buffer.data(), n);
    }
    EXPECT_EQ(pclose(out), 0);
    return absl::StrSplit(text, '\n', absl::SkipEmpty());
  }

  testing::FakeStore store_;
  const std::string dir_ = NewScratchDir();
};

TEST_F(ForkTest, AChildCannotOpenAClientIfOneWasOpenAtTheFork) {
  EXPECT_THAT(Run("open"),
              ElementsAre("parent: OK", "child's own: FAILED_PRECONDITION, advised",
                          "child's own, mirrored: FAILED_PRECONDITION, advised",
                          "inherited: ABORTED, advised",
                          "grandchild's own: FAILED_PRECONDITION, advised", "parent: OK"));
}

TEST_F(ForkTest, AChildOpensAClientAfterItsParentClosedOne) {
  EXPECT_THAT(Run("closed"), ElementsAre("parent: OK", "child: OK", "grandchild: OK", "parent: OK",
                                         "another child: OK"));
}

TEST_F(ForkTest, AChildOpensAClientAfterItsParentClosedOneInAnOutage) {
  EXPECT_THAT(Run("outage"), ElementsAre("parent: UNAVAILABLE", "child: OK"));
}

TEST_F(ForkTest, AChildOpensAClientAfterItsParentClosedOneInALongOutage) {
  EXPECT_THAT(Run("long-outage"), ElementsAre("parent: UNAVAILABLE", "parent: UNAVAILABLE",
                                              "parent: UNAVAILABLE", "child: OK"));
}

TEST_F(ForkTest, TheForkWaitsForGrpcToEnd) {
  EXPECT_THAT(Run("lingers"), ElementsAre("child: OK"));
  EXPECT_THAT(Run("lingers-twice"), ElementsAre("child: OK"));
}

TEST_F(ForkTest, TheForkWaitsForTheLastThreadOfGrpc) {
  EXPECT_THAT(Run("thread"), ElementsAre("ended before the fork"));
}

TEST_F(ForkTest, TheForkGoesOnIfGrpcStaysInUse) {
  EXPECT_THAT(Run("others-later"), ElementsAre("child's own: FAILED_PRECONDITION, advised"));
}

TEST_F(ForkTest, AChildCannotOpenAClientIfOtherCodeUsedGrpcAtTheFork) {
  EXPECT_THAT(Run("others"), ElementsAre("child's own: FAILED_PRECONDITION, advised"));
}

TEST_F(ForkTest, TheCApiFollowsTheSameRules) {
  EXPECT_THAT(Run("c"), ElementsAre("FAILED_PRECONDITION: FAILED_PRECONDITION, advised",
                                    "ABORTED: ABORTED, advised", "OK"));
}

TEST_F(ForkTest, ProgramsThatAreStartedInterruptNothingAndInheritNothing) {
  EXPECT_THAT(Run("programs"), ElementsAre("0 with more descriptors"));
}

TEST_F(ForkTest, AChildReadsItsParentsMirrorWhoseAgeKeepsGrowing) {
  EXPECT_THAT(Run("reads"), ElementsAre("0", "older", "older", "local: OK",
                                        "expired: FAILED_PRECONDITION", "link expired"));
}

}  // namespace
}  // namespace holdfast

int main(int argc, char** argv) {
  if (argc == 5 && std::string_view(argv[1]) == "service") {
    alarm(holdfast::kHangsAfterSeconds);
    holdfast::services.at(argv[2])({.endpoints = {argv[4]}, .dir = argv[3]});
    return 0;
  }
  ::testing::InitGoogleTest(&argc, argv);
  return RUN_ALL_TESTS();
}
