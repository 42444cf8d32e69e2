// Writes the library's log, which must never stop the thread that has something to report.
#pragma once

#include <poll.h>
#include <unistd.h>

#include <climits>
#include <string_view>

namespace holdfast::internal {

// Writes `line` to the descriptor `fd`, or drops it if that would block. It writes at most PIPE_BUF
// bytes, because a pipe with any room takes that many at once.
inline void WriteUnlessBlocked(int fd, std::string_view line) {
  // A pipe without a reader also reports POLLERR, and a write to it would raise SIGPIPE.
  pollfd target = {.fd = fd, .events = POLLOUT, .revents = 0};
  if (poll(&target, 1, 0) != 1 || target.revents != POLLOUT) return;
  line = line.substr(0, PIPE_BUF);
  [[maybe_unused]] const ssize_t written = write(fd, line.data(), line.size());
}

}  // namespace holdfast::internal
