// Reserves a loopback port, so that no other test or benchmark on this machine takes it, even while
// nothing listens on it. The port is below the kernel's ephemeral range for outgoing connections.
// The lock is a socket in the abstract Unix namespace that is named after the port.
// tests/harness/ports.py follows the same rules.
#pragma once

#include <utility>

#include "absl/status/statusor.h"
#include "base/file.h"

namespace holdfast::bench {

// The port stays reserved until the object is destroyed.
class ReservedPort {
 public:
  // Reserves a random free port. Returns Unavailable if it finds none.
  static absl::StatusOr<ReservedPort> Reserve();
  int number() const { return number_; }

 private:
  ReservedPort(int number, base::OwnedFd lock_socket)
      : number_(number), lock_socket_(std::move(lock_socket)) {}

  int number_;
  base::OwnedFd lock_socket_;
};

// Reserves a port until the process exits, for tests. Aborts if there is no free port.
int ReservePortUntilExit();

}  // namespace holdfast::bench
