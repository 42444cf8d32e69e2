// Tests how a member handles signals, and what it reports to the service manager.
#include <fmt/format.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstddef>
#include <cstdlib>
#include <filesystem>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/process/member_calls.h"
#include "tests/process/process_util.h"

namespace holdfast {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::StartsWith;

// Returns the command line of a single-member cluster in a new directory.
std::vector<std::string> SingleMemberCommand(const std::string& name) {
  const std::string dir = testing::TempDir() + name;
  std::filesystem::remove_all(dir);
  return {bench::BinaryBesideOwn("holdfastd"),
          "--data-dir=" + dir,
          "--listen-client-urls=http://127.0.0.1:0",
          "--advertise-client-urls=http://127.0.0.1:9",
          "--listen-peer-urls=http://127.0.0.1:0",
          "--initial-advertise-peer-urls=http://127.0.0.1:7",
          "--initial-cluster=default=http://127.0.0.1:7"};
}

size_t Count(const std::string& text, const std::string& part) {
  size_t count = 0;
  for (size_t at = text.find(part); at != std::string::npos; at = text.find(part, at + 1)) ++count;
  return count;
}

// The member would wait half a minute for members that do not exist. A stop must not have to wait
// that long.
TEST(Stop, AMemberThatStillStartsLeavesAtOnce) {
  const std::string dir = testing::TempDir() + "stop_while_it_starts";
  std::filesystem::remove_all(dir);
  bool asked = false;
  const ProgramEnd end = RunToEnd(
      {bench::BinaryBesideOwn("holdfastd"), "--name=a", "--data-dir=" + dir,
       "--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:9",
       "--listen-peer-urls=http://127.0.0.1:0", "--initial-advertise-peer-urls=http://127.0.0.1:7",
       // Nothing listens on these ports, because the kernel never assigns them to programs.
       "--initial-cluster=a=http://127.0.0.1:7,b=http://127.0.0.1:1",
       "--initial-cluster-state=existing"},
      kGiveUp, [&asked](pid_t pid, const std::string& output) {
        if (asked || output.find("joining: contacting") == std::string::npos) return;
        asked = true;
        kill(pid, SIGTERM);
      });
  EXPECT_TRUE(asked) << end.output;
  EXPECT_EQ(end.exit_code, 0) << end.output;
  EXPECT_THAT(end.output, HasSubstr("during startup: exiting immediately"));
  std::filesystem::remove_all(dir);
}

constexpr std::string_view kMoreTime = "EXTEND_TIMEOUT_USEC=60000000";

// Plays systemd's side of the sd_notify protocol.
class NotifySocket {
 public:
  // `name` is a path, or "@" followed by the name of an abstract socket.
  explicit NotifySocket(const std::string& name) : fd_(socket(AF_UNIX, SOCK_DGRAM, 0)) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    name.copy(address.sun_path, sizeof(address.sun_path) - 1);
    if (name[0] == '@') address.sun_path[0] = '\0';
    EXPECT_EQ(bind(fd_, reinterpret_cast<sockaddr*>(&address),
                   static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + name.size())),
              0);
    const timeval give_up = absl::ToTimeval(kGiveUp);
    setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &give_up, sizeof(give_up));
    setenv("NOTIFY_SOCKET", name.c_str(), 1);
  }
  ~NotifySocket() {
    unsetenv("NOTIFY_SOCKET");
    close(fd_);
  }
  // Waits for a message that begins with `text`.
  void Await(const std::string& text) {
    while (Receive(0) && !read_.back().starts_with(text)) {
    }
  }
  // Returns all messages that have arrived so far.
  std::vector<std::string> Read() {
    while (Receive(MSG_DONTWAIT)) {
    }
    return read_;
  }

 private:
  bool Receive(int flags) {
    char bytes[4096];
    // A member asks for more time as often as a slow machine needs it, so every such request after
    // the first is skipped.
    std::string_view text = kMoreTime;
    while (text == kMoreTime) {
      const ssize_t n = recv(fd_, bytes, sizeof(bytes), flags);
      if (n < 0) return false;
      text = {bytes, static_cast<size_t>(n)};
    }
    read_.emplace_back(text);
    return true;
  }

  const int fd_;
  std::vector<std::string> read_;
};

TEST(Stop, HangupAndUserSignalsAreIgnored) {
  const std::vector<int> harmless = {SIGHUP, SIGUSR1, SIGUSR2};
  NotifySocket manager(fmt::format("@holdfast-{}", getpid()));
  size_t sent = 0;
  bool stopped = false;
  const ProgramEnd end =
      RunToEnd(SingleMemberCommand("signals"), kGiveUp, [&](pid_t pid, const std::string& output) {
        if (output.find("ready to serve client requests") == std::string::npos) return;
        // Sends one signal at a time, to see that the member survives each of them.
        if (Count(output, ": ignored. Settings") < sent) return;
        if (sent < harmless.size()) {
          kill(pid, harmless[sent++]);
        } else if (!std::exchange(stopped, true)) {
          manager.Await("READY=1");
          kill(pid, SIGTERM);
        }
      });
  EXPECT_EQ(end.exit_code, 0) << end.output;
  EXPECT_EQ(Count(end.output, "Settings are read only at startup"), harmless.size());
  EXPECT_THAT(end.output, HasSubstr("received Terminated: stopping"));
}

class Notify : public testing::TestWithParam<const char*> {};

TEST_P(Notify, TheServiceManagerIsNotifiedOfEachStage) {
  const std::string name = fmt::format(fmt::runtime(GetParam()), getpid());
  std::filesystem::remove(name);
  NotifySocket manager(name);
  bool asked = false;
  const ProgramEnd end =
      RunToEnd(SingleMemberCommand("notify"), kGiveUp, [&](pid_t pid, const std::string& output) {
        if (output.find("ready to serve client requests") == std::string::npos) return;
        if (std::exchange(asked, true)) return;
        manager.Await("READY=1");
        kill(pid, SIGTERM);
      });
  EXPECT_EQ(end.exit_code, 0) << end.output;
  EXPECT_THAT(manager.Read(),
              ElementsAre(std::string(kMoreTime) + "\nSTATUS=starting without data",
                          StartsWith("READY=1\nSTATUS=serving clients on 127.0.0.1:"),
                          "STOPPING=1\nSTATUS=stopping", "STATUS=stopped"));
  std::filesystem::remove(name);
}

INSTANTIATE_TEST_SUITE_P(Names, Notify, testing::Values("/tmp/holdfast-notify-{}", "@holdfast-{}"));

TEST(Stop, AMemberThatCannotStartTellsTheServiceManagerWhy) {
  NotifySocket manager(fmt::format("@holdfast-{}", getpid()));
  // The parent of the data directory does not exist.
  const ProgramEnd end = RunToEnd(SingleMemberCommand("notify_failed/missing"));
  EXPECT_EQ(end.exit_code, 1) << end.output;
  ASSERT_EQ(manager.Read().size(), 2u);
  EXPECT_THAT(manager.Read()[1], StartsWith("STATUS=cannot start: "));
}

// A removed member exits with code 0. Without a status message, it would look as if an operator had
// stopped it.
TEST(Stop, ARemovedMemberTellsTheServiceManagerWhyItLeaves) {
  NotifySocket manager(fmt::format("@holdfast-{}", getpid()));
  auto cluster = StartCluster();
  ASSERT_NE(cluster, nullptr);
  const auto id = IdOf(cluster->endpoint(2));
  ASSERT_TRUE(id.ok()) << id.status();
  manager.Read();
  const absl::Status removed = RemoveMember(cluster->endpoint(0), *id);
  ASSERT_TRUE(removed.ok()) << removed;
  manager.Await("STOPPING=1");
  EXPECT_THAT(manager.Read().back(), HasSubstr("\nSTATUS=removed from the cluster"));
}

// After `2>&-`, the next file that is opened would get descriptor 2 and receive the log.
TEST(Stop, AClosedStandardErrorBecomesNoFileOfTheStore) {
  NotifySocket manager(fmt::format("@holdfast-{}", getpid()));
  std::string member = "echo go; exec";
  for (const std::string& word : SingleMemberCommand("closed_error")) member += " '" + word + "'";
  std::string log;
  const ProgramEnd end =
      RunToEnd({"/bin/sh", "-c", member + " 2>&-"}, kGiveUp, [&](pid_t pid, const std::string&) {
        manager.Await("READY=1");
        log = std::filesystem::read_symlink(fmt::format("/proc/{}/fd/2", pid));
        kill(pid, SIGTERM);
      });
  EXPECT_EQ(end.exit_code, 0);
  EXPECT_EQ(log, "/dev/null");
}

TEST(Stop, WhatCannotBePrintedIsAnError) {
  for (const std::string flag : {"--help", "--version"}) {
    const ProgramEnd end = RunToEnd(
        {"/bin/sh", "-c", bench::BinaryBesideOwn("holdfastd") + " " + flag + " > /dev/full"});
    EXPECT_EQ(end.exit_code, 1) << flag;
    EXPECT_EQ(end.output, "holdfastd: cannot write to standard output: No space left on device\n");
  }
}

}  // namespace
}  // namespace holdfast
