#include "base/standard_output.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <iostream>
#include <utility>

namespace holdfast::base {
namespace {

constexpr size_t kPendingMax = size_t{64} << 10;

}  // namespace

void ReserveStandardDescriptors() {
  for (const auto& [fd, mode] :
       {std::pair(STDIN_FILENO, O_WRONLY), {STDOUT_FILENO, O_RDONLY}, {STDERR_FILENO, O_RDONLY}}) {
    if (fcntl(fd, F_GETFD) >= 0) continue;
    // open returns the lowest free descriptor, which is `fd`.
    const int taken = open("/dev/null", mode);
    if (taken >= 0 && taken != fd) close(taken);
  }
}

StandardOutput::StandardOutput(std::string_view program)
    : program_(program), previous_buffer_(std::cout.rdbuf(this)) {
  ReserveStandardDescriptors();
}

StandardOutput::~StandardOutput() { std::cout.rdbuf(previous_buffer_); }

bool StandardOutput::Finish() {
  std::cout.flush();
  std::lock_guard lock(mutex_);
  if (error_ == 0) return true;
  if (error_ != EPIPE) {
    std::cerr << program_ << ": cannot write the result to standard output: "
              << (error_ == EBADF ? "it is closed" : std::strerror(error_)) << "\n";
  }
  return false;
}

StandardOutput::int_type StandardOutput::overflow(int_type c) {
  const char byte = traits_type::to_char_type(c);
  return traits_type::eq_int_type(c, traits_type::eof()) || xsputn(&byte, 1) == 1
             ? traits_type::not_eof(c)
             : traits_type::eof();
}

std::streamsize StandardOutput::xsputn(const char* bytes, std::streamsize n) {
  std::lock_guard lock(mutex_);
  pending_.append(bytes, static_cast<size_t>(n));
  return pending_.size() < kPendingMax || Write() ? n : 0;
}

int StandardOutput::sync() {
  std::lock_guard lock(mutex_);
  return Write() ? 0 : -1;
}

bool StandardOutput::Write() {
  std::string_view rest = pending_;
  while (!rest.empty() && error_ == 0) {
    const ssize_t n = write(STDOUT_FILENO, rest.data(), rest.size());
    if (n >= 0) {
      rest.remove_prefix(static_cast<size_t>(n));
    } else if (errno == EAGAIN) {  // Another program has made the terminal non-blocking.
      pollfd ready = {STDOUT_FILENO, POLLOUT, 0};
      poll(&ready, 1, -1);
    } else if (errno != EINTR) {
      error_ = errno;
    }
  }
  pending_.clear();
  return error_ == 0;
}

}  // namespace holdfast::base
