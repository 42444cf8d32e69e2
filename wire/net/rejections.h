// Records the clients that a port rejects or disconnects, for the operator. It keeps a counter for
// each reason, and writes a rate-limited number of log lines. It is thread-safe.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "base/counter.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "wire/net/socket.h"

namespace holdfast::server {

class Rejections {
 public:
  // kHandshake is a failed handshake, kProtocol a violation of HTTP/2, kPings too frequent pings,
  // and kResets too many reset streams. kBytes is a memory limit, kTime a timeout, and kRevoked a
  // revoked client certificate.
  enum Reason { kHandshake, kProtocol, kPings, kResets, kBytes, kTime, kRevoked, kReasonCount };
  // The name of each reason in the log and in the metrics.
  static constexpr std::array<std::string_view, kReasonCount> kNames = {
      "handshake", "protocol", "pings", "resets", "bytes", "time", "revoked"};

  // Counts one rejection, and logs `why` if the rate limit allows. It does not close anything.
  void Record(Reason reason, const RemoteAddress& client, std::string_view why) {
    counts_[reason].Add();
    if (const auto suppressed = lines_[reason].limit.Allow()) {
      LOG_WARN("refused {} ({}): {}{}", client.ToString(), kNames[reason], why,
               base::SuppressedSuffix(*suppressed));
    }
  }
  uint64_t count(Reason reason) const { return counts_[reason].value(); }

 private:
  // Each reason has its own rate limit, so that a flood of one kind does not hide the others.
  struct Lines {
    base::LogLimit limit{3};
  };
  std::array<base::Counter, kReasonCount> counts_;
  std::array<Lines, kReasonCount> lines_;
};

}  // namespace holdfast::server
