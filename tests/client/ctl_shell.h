// A test helper that runs shell command lines with holdfastctl in a temporary directory, and
// captures their exit code and output.
#pragma once

#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>
#include <utility>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "bench/cluster/local_cluster.h"
#include "tests/scratch_dir.h"

namespace holdfast::test {

class CtlShell {
 public:
  // `endpoint` is the cluster's address, as in HOLDFAST_ENDPOINTS.
  explicit CtlShell(std::string endpoint) : endpoint_(std::move(endpoint)), dir_(NewScratchDir()) {
    std::filesystem::create_symlink("/dev/full", dir_ / "full");
  }
  CtlShell(const CtlShell&) = delete;
  CtlShell& operator=(const CtlShell&) = delete;

  struct Result {
    int exit_code = -1;  // -1 if the shell did not exit normally.
    std::string out, err;
  };
  // Runs `line`, in which `ctl` stands for holdfastctl with this shell's endpoint. The directory
  // contains `full`, a link to /dev/full that simulates a disk without free space.
  Result Run(const std::string& line) const {
    const std::string command = fmt::format(
        "cd '{0}' && export HOLDFAST_ENDPOINTS={1} && ctl() {{ case \"$*\" in *--timeout*) ;; "
        "*) set -- --timeout 20s \"$@\";; esac; '{2}' \"$@\"; }} && {{ {3}\n}} >.out 2>.err",
        dir_.string(), endpoint_, bench::BinaryBesideOwn("holdfastctl"), line);
    const int status = std::system(command.c_str());
    return {WIFEXITED(status) ? WEXITSTATUS(status) : -1, Read(".out"), Read(".err")};
  }
  // Read and Write access files in the shell's directory. A missing file reads as empty.
  std::string Read(const std::string& name) const {
    std::ifstream in(dir_ / name, std::ios::binary);
    return {std::istreambuf_iterator<char>(in), {}};
  }
  void Write(const std::string& name, const std::string& text) const {
    std::ofstream(dir_ / name, std::ios::binary) << text;
  }

 private:
  const std::string endpoint_;
  const std::filesystem::path dir_;
};

}  // namespace holdfast::test
