// Hears what becomes of one call, whichever way the call came. The doorkeeper gives it one.
#pragma once

#include <string_view>

#include "absl/status/status.h"

namespace google::protobuf {
class Message;
}  // namespace google::protobuf

namespace holdfast::server {

// Threads: all; nothing blocks.
class Witness {
 public:
  virtual ~Witness() = default;
  // What only the service knows. Before it finishes; `field` is a literal.
  virtual void Note(std::string_view field, std::string_view value) = 0;
  // One request of a stream that goes on. May come after the call is gone.
  virtual void OnRefused(const google::protobuf::Message& request, const absl::Status& why) = 0;
  // What the service finished with, also if the caller has left. The request is still there.
  virtual void OnEnd(const absl::Status& status) = 0;
};

}  // namespace holdfast::server
