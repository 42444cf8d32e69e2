// A loopback port that no other test or benchmark on this machine takes, even while nothing listens
// on it. It lies below the range from which the kernel serves outgoing connections, and a socket in
// the abstract Unix namespace is named after it. tests/peers/ports.py follows the same rules.
#pragma once

#include <utility>

#include "absl/status/statusor.h"
#include "base/file.h"

namespace holdfast::bench {

// The reservation ends with the object.
class ReservedPort {
 public:
  static absl::StatusOr<ReservedPort> Draw();
  int number() const { return number_; }

 private:
  ReservedPort(int number, base::OwnedFd claim) : number_(number), claim_(std::move(claim)) {}

  int number_;
  base::OwnedFd claim_;
};

// For tests: a port that stays reserved until the process ends. Stops the process if there is none.
int ReservePortUntilExit();

}  // namespace holdfast::bench
