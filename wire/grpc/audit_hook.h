// An audit hook observes the outcome of one gRPC call for the audit log, whether the call came from
// the network or from inside the process. The auth interceptor attaches it to the call.
#pragma once

#include <string_view>

#include "absl/status/status.h"

namespace google::protobuf {
class Message;
}  // namespace google::protobuf

namespace holdfast::server {

// All methods are thread-safe and must not block.
class AuditHook {
 public:
  virtual ~AuditHook() = default;
  // Records a detail that only the service knows. The service calls it before it finishes the call.
  // `field` must be a string literal.
  virtual void AddField(std::string_view field, std::string_view value) = 0;
  // The service calls this when it rejects one request on a stream that stays open. It may do so
  // after the call has been destroyed.
  virtual void OnRejected(const google::protobuf::Message& request, const absl::Status& why) = 0;
  // The transport calls this with the status that the service finished with, even if the client has
  // disconnected. The interceptor calls it instead if it rejects the call. The request is still
  // alive during this call.
  virtual void OnEnd(const absl::Status& status) = 0;
};

}  // namespace holdfast::server
