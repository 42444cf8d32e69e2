// A child process that answers each line of its standard input with one line.
#pragma once

#include <sys/types.h>

#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::bench {

// Threads: one at a time.
class LineProcess {
 public:
  // `name` is for messages; its standard error is added to `log_file`.
  LineProcess(std::string name, std::string log_file)
      : name_(std::move(name)), log_file_(std::move(log_file)) {}
  ~LineProcess() { Kill(); }
  LineProcess(const LineProcess&) = delete;
  LineProcess& operator=(const LineProcess&) = delete;

  // REQUIRES: it does not run. It can be asked at once. `variables`: see StartServer().
  absl::Status Start(const std::string& program, std::vector<std::string> args,
                     std::vector<std::string> variables = {});
  void Kill();  // SIGKILL, and waits for its end; nothing if it does not run
  // Both lines with their newline. Internal: it ended, or was silent for 30 s and is killed.
  absl::StatusOr<std::string> Exchange(const std::string& line);

 private:
  const std::string name_;
  const std::string log_file_;
  pid_t pid_ = 0;
  int fd_ = -1;
};

}  // namespace holdfast::bench
