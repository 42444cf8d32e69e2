// holdfastctl: keys and members of a Holdfast (or etcd v3) store from the command line.
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <string_view>

#include <fmt/format.h>
#include <openssl/crypto.h>

#include "base/grpc_log_sink.h"
#include "base/standard_output.h"
#include "ctl/command_line/run.h"

namespace holdfast::ctl {
namespace {

// gRPC writes up to three lines for each handshake that fails, and calls a refusal "corruption".
// Only the server's alert adds to our own message.
void LogOfGrpc(const base::GrpcLogLine& line) {
  static std::atomic<bool> alert_told = false;
  const std::string_view file = line.file;
  const std::string_view text = line.text;
  const size_t alert = text.find(" alert ");
  if (!file.ends_with("ssl_transport_security.cc") && !file.ends_with("secure_endpoint.cc")) {
    if (line.is_error) std::fputs(fmt::format("holdfastctl: gRPC: {}\n", text).c_str(), stderr);
  } else if (alert != text.npos && !alert_told.exchange(true)) {
    std::fputs(fmt::format("holdfastctl: a server sent the TLS{}\n", text.substr(alert)).c_str(),
               stderr);
  }
}

int Main(int argc, char** argv) {
  // gRPC may still be in a handshake at the exit, which OpenSSL's cleanup would crash. This counts
  // only before the first use of OpenSSL, and some commands read certificates before they connect.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
  if (std::getenv("GRPC_VERBOSITY") == nullptr) base::SetGrpcLogSink(LogOfGrpc);
  return RunCommandLine(
      argc, argv,
      {std::cin, std::cout, std::cerr, isatty(STDIN_FILENO) == 1, isatty(STDOUT_FILENO) == 1});
}

}  // namespace
}  // namespace holdfast::ctl

int main(int argc, char** argv) {
  holdfast::base::StandardOutput output("holdfastctl");
  const int code = holdfast::ctl::Main(argc, argv);
  // 0 and 1 say that the result is on standard output.
  return output.Finish() || code > holdfast::ctl::kNotFound ? code : holdfast::ctl::kRefused;
}
