#include "agent/start/graceful_reload.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <utility>

#include <fmt/format.h>

#include "agent/start/handoff_state.h"
#include "agent/start/inheritance.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

constexpr std::string_view kLoaded = "L";
constexpr std::string_view kReady = "R";
constexpr std::string_view kFailed = "F";
constexpr size_t kReloadMessageBytesMax = 4096;

// The old process's end of the socket pair, with one deadline for the whole exchange.
class SuccessorChannel {
 public:
  SuccessorChannel(base::Runtime* runtime, base::OwnedFd fd)
      : runtime_(runtime), fd_(std::move(fd)) {}

  // Waits for the message `letter`. Returns Aborted if the new process closed its end without a
  // message.
  absl::Status Expect(std::string_view letter) const {
    if (absl::Status status = Await(POLLIN); !status.ok()) return status;
    std::array<char, kReloadMessageBytesMax> bytes{};
    const ssize_t count = read(fd_.get(), bytes.data(), bytes.size());
    if (count <= 0) return absl::AbortedError("");
    std::string_view message(bytes.data(), count);
    if (message == letter) return absl::OkStatus();
    if (message.starts_with(kFailed)) message.remove_prefix(kFailed.size());
    return absl::FailedPreconditionError(base::EscapeForMessage(message, message.size()));
  }

  absl::Status Send(std::string_view bytes) const {
    while (!bytes.empty()) {
      if (absl::Status status = Await(POLLOUT); !status.ok()) return status;
      const ssize_t sent = send(fd_.get(), bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
      if (sent < 0 && errno != EAGAIN) return Expect(kReady);  // It may have sent a reason.
      if (sent > 0) bytes.remove_prefix(sent);
    }
    return absl::OkStatus();
  }

 private:
  absl::Status Await(int16_t events) const {
    pollfd wanted = {.fd = fd_.get(), .events = events, .revents = 0};
    while (runtime_->Now() < deadline_) {
      const auto left = static_cast<int>(absl::ToInt64Milliseconds(deadline_ - runtime_->Now()));
      if (poll(&wanted, 1, std::max(left, 1)) > 0) return absl::OkStatus();
    }
    return absl::DeadlineExceededError("the new agent was not ready within " +
                                       absl::FormatDuration(kSuccessorTimeMax));
  }

  base::Runtime* const runtime_;
  const base::OwnedFd fd_;
  const absl::Duration deadline_ = runtime_->Now() + kSuccessorTimeMax;
};

}  // namespace

absl::StatusOr<pid_t> StartSuccessor(base::Runtime* runtime, const SuccessorOptions& options,
                                     absl::FunctionRef<v1::AgentEstate()> state) {
  std::array<int, 2> ends{};
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) {
    return absl::InternalError(strerror(errno));
  }
  const SuccessorChannel channel{runtime, base::OwnedFd(ends[0])};
  base::ChildOptions terms = {.command = options.command,
                              .environment = options.environment,
                              .descriptors = {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO, ends[1]}};
  terms.descriptors.insert(terms.descriptors.end(), options.descriptors.begin(),
                           options.descriptors.end());
  terms.environment.push_back(
      fmt::format("{}={}", kInheritsVariable, options.descriptors.size() + 1));
  const absl::StatusOr<pid_t> pid = base::StartChild(terms);
  close(ends[1]);
  if (!pid.ok()) {
    return absl::InternalError(fmt::format("{} cannot be started: {}",
                                           base::EscapeForMessage(terms.command[0]),
                                           base::Message(pid.status())));
  }
  absl::Status status = channel.Expect(kLoaded);
  if (status.ok()) {
    status = WriteHandoffState(state(),
                               [&channel](std::string_view bytes) { return channel.Send(bytes); });
  }
  if (status.ok()) status = channel.Expect(kReady);
  if (status.ok()) return *pid;
  kill(*pid, SIGKILL);
  int end = 0;
  waitpid(*pid, &end, 0);
  if (!absl::IsAborted(status)) return status;
  return absl::AbortedError(
      fmt::format("the new agent {} before it was ready", base::DescribeExit(end)));
}

absl::StatusOr<v1::AgentEstate> Predecessor::RequestHandoffState() const {
  if (absl::Status status = base::WriteAll(channel_.get(), kLoaded); !status.ok()) return status;
  base::FrameReader frames(base::SourceOf(channel_.get(), UINT64_MAX));
  return ReadHandoffState(&frames);
}

// Errors are ignored, because a process that has exited meanwhile needs no message.
void Predecessor::ReportReady() {
  if (exists())
    base::WriteAll(std::exchange(channel_, base::OwnedFd()).get(), kReady).IgnoreError();
}

void Predecessor::ReportFailure(std::string_view why) {
  if (exists()) base::WriteAll(channel_.get(), std::string(kFailed).append(why)).IgnoreError();
}

}  // namespace holdfast::agent
