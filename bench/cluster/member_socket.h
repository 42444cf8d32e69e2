// Bytes to and from the client port of a member on this machine, for those who speak HTTP/1.1 by
// themselves. With TLS if the endpoint says so (dial.h). Threads: one at a time.
#pragma once

#include <openssl/types.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/time/time.h"

namespace holdfast::bench {

class MemberSocket {
 public:
  enum class Received { kBytes, kEnd, kFailure };  // a timeout is a failure; one may try again

  // Waits for nothing: if nobody is there, Send() fails.
  explicit MemberSocket(const std::string& endpoint);
  ~MemberSocket();
  MemberSocket(const MemberSocket&) = delete;
  MemberSocket& operator=(const MemberSocket&) = delete;

  bool Send(std::string_view bytes, absl::Duration timeout);
  // Appends what comes next.
  Received Receive(std::string* bytes, absl::Duration timeout);

 private:
  bool Wait(short events, int64_t until_ns) const;
  bool SendRaw(std::string_view bytes, int64_t until_ns) const;
  Received ReceiveRaw(std::string* bytes, int64_t until_ns) const;
  bool SendRecords(int64_t until_ns);
  // After a call of OpenSSL that gave `result`, no success: kBytes if it is worth repeating.
  Received ExchangeRecords(int result, int64_t until_ns);

  const int fd_;
  SSL* tls_ = nullptr;  // on buffers in memory: OpenSSL's own writes could raise SIGPIPE
};

}  // namespace holdfast::bench
