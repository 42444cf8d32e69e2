// A gRPC client connection without threads, so that one epoll loop can drive thousands of them.
#pragma once

#include <sys/socket.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include <google/protobuf/message_lite.h>
#include <nghttp2/nghttp2.h>
#include <openssl/ssl.h>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/file.h"

namespace holdfast::bench {

// Returns how many connections the hard limit of descriptors allows this process.
size_t ConnectionsAllowed();
// Raises this process's limit of descriptors. The error advises to lower `option`.
absl::Status AllowConnections(size_t count, std::string_view option);

struct LightEndpoint {
  // Uses the TLS files that are registered in bench/cluster/connect.h.
  static absl::StatusOr<LightEndpoint> Resolve(const std::string& endpoint);

  std::string authority;
  std::string host;
  sockaddr_storage address = {};
  socklen_t address_bytes = 0;
  std::shared_ptr<SSL_CTX> tls;  // Null for plain text.
};

// Callbacks run inside Receive and Flush. They may start calls and send, but not destroy the
// connection.
class LightConnection {
 public:
  using Message = google::protobuf::MessageLite;
  using OnMessage = std::function<void(std::string_view)>;
  using OnEnd = std::function<void(const absl::Status&, absl::Duration retry_after)>;

  // `endpoint` must outlive the connection.
  explicit LightConnection(const LightEndpoint& endpoint);
  ~LightConnection();
  LightConnection(const LightConnection&) = delete;
  LightConnection& operator=(const LightConnection&) = delete;

  // Begins to connect. The events of `poller` carry `number`. With `own_address`, a connection to
  // 127.0.0.1 comes from a loopback address that depends on `number`, as if from its own machine.
  absl::Status Connect(int poller, uint32_t number, bool own_address);

  // Returns the call's id. An empty token is not sent.
  int32_t Start(std::string_view method, const std::string& token, OnMessage on_message,
                OnEnd on_end);
  void Send(int32_t call, const Message& message, bool is_last);

  // Call Receive with each event's flags, and Flush after that and after Send. An error is final.
  absl::Status Receive(uint32_t events);
  absl::Status Flush();
  bool is_in_handshake() const {
    return endpoint_.tls != nullptr && (tls_ == nullptr || SSL_is_init_finished(tls_) != 1);
  }
  bool has_answered() const { return has_answered_; }
  // In a callback, this is how long the message lay in the socket before this process read it.
  int64_t waited_ns() const { return waited_ns_; }

 private:
  struct Call {
    OnMessage on_message;
    OnEnd on_end;
    std::string unsent, received;
    bool has_last = false;
    int code = static_cast<int>(absl::StatusCode::kUnavailable);
    std::string error = "the call has ended without a status";
    int64_t retry_after_ms = 0;
  };

  static Call& CallOf(void* self, int32_t id) {
    return static_cast<LightConnection*>(self)->calls_.at(id);
  }
  static ssize_t OnBody(nghttp2_session*, int32_t id, uint8_t* out, size_t capacity,
                        uint32_t* flags, nghttp2_data_source*, void* self);
  static int OnHeader(nghttp2_session*, const nghttp2_frame* frame, const uint8_t* name,
                      size_t name_size, const uint8_t* value, size_t value_size, uint8_t,
                      void* self);
  static int OnData(nghttp2_session*, uint8_t, int32_t id, const uint8_t* data, size_t size,
                    void* self);
  static int OnFrame(nghttp2_session* session, const nghttp2_frame* frame, void* self);
  static int OnClose(nghttp2_session*, int32_t id, uint32_t, void* self);
  absl::Status TakePlainText(const uint8_t* bytes, size_t size);
  absl::Status Decrypt();

  const LightEndpoint& endpoint_;
  base::OwnedFd fd_;
  SSL* tls_ = nullptr;
  nghttp2_session* session_ = nullptr;
  std::map<int32_t, Call> calls_;
  std::string unsent_;
  bool has_answered_ = false;
  int64_t waited_ns_ = 0;
};

inline bool ParseMessage(std::string_view bytes, google::protobuf::MessageLite* message) {
  return message->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

}  // namespace holdfast::bench
