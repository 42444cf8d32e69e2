// A raw connection to the client port of a member on this machine, for callers that implement
// HTTP/1.1 themselves. It uses TLS if the endpoint starts with "https://", with the files that are
// registered in connect.h. Only one thread at a time may use it.
#pragma once

#include <openssl/types.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/time/time.h"

namespace holdfast::bench {

class MemberSocket {
 public:
  // kEnd means that the peer has closed the connection. A timeout is a kFailure, and may be
  // retried.
  enum class Received { kBytes, kEnd, kFailure };

  // Starts to connect without waiting. Only the scheme and the port of `endpoint` are used: the
  // host is always 127.0.0.1. If nothing listens on the port, Send() fails.
  explicit MemberSocket(const std::string& endpoint);
  ~MemberSocket();
  MemberSocket(const MemberSocket&) = delete;
  MemberSocket& operator=(const MemberSocket&) = delete;

  // Sends all of `bytes`. Returns false on an error or a timeout, possibly after sending a part.
  bool Send(std::string_view bytes, absl::Duration timeout);
  // Waits for the next bytes and appends them to `bytes`.
  Received Receive(std::string* bytes, absl::Duration timeout);

 private:
  bool Wait(short events, int64_t until_ns) const;
  bool SendRaw(std::string_view bytes, int64_t until_ns) const;
  Received ReceiveRaw(std::string* bytes, int64_t until_ns) const;
  bool SendRecords(int64_t until_ns);
  // Moves TLS records to and from the socket after an OpenSSL call has failed with `result`.
  // Returns kBytes if that call should be retried.
  Received ExchangeRecords(int result, int64_t until_ns);

  const int fd_;
  SSL* tls_ = nullptr;  // Uses memory buffers, because OpenSSL's own writes could raise SIGPIPE.
};

}  // namespace holdfast::bench
