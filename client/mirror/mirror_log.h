// The library's default log. It says when a mirror (a client's in-memory copy of a prefix) has no
// usable disk cache, is denied access, holds an update back or is stale, and when that ends.
#pragma once

#include <array>
#include <string>
#include <string_view>

#include "absl/time/time.h"

namespace holdfast::internal {

class MirrorImpl;

// Sends the log of all clients to this descriptor, also of those with an observer. A negative one
// turns it off. A line is dropped if writing it would block.
void SetLogDescriptor(int descriptor);

// The log of one mirror. Only the mirror's thread may use it.
class MirrorLog {
 public:
  // Each kind of problem is logged at most this often.
  static constexpr absl::Duration kInterval = absl::Minutes(1);
  static constexpr absl::Duration kStaleAfter = absl::Seconds(10);

  // Logs what has changed. `link_problem` is the last error of the connection.
  void Update(const MirrorImpl& mirror, bool has_observer, std::string_view link_problem,
              absl::Duration now);

 private:
  struct Topic {
    std::string logged;  // Identifies the problem that was logged and has not ended.
    absl::Duration next_at = -absl::InfiniteDuration();
  };

  std::array<Topic, 7> topics_;
  absl::Duration fresh_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::internal
