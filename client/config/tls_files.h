// The files of TlsOptions, read and checked; and the last good ones while they are being replaced.
//
// No thread watches them: whoever is about to connect reads them. (gRPC's own watcher sleeps by the
// wall clock, takes a key that is not the certificate's, and forgets what it had when a file is
// missing for a moment.) Nothing of gRPC is kept here, so this may outlive it (call/grpc_use.h).
// Threads: all methods from any thread.
#pragma once

#include <array>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/options.h"

namespace holdfast::internal {

// A certificate and its key, as plain PEM whatever form the files have.
struct TlsIdentity {
  std::string chain;
  std::string key;
  absl::Time begins;
  absl::Time ends;
  bool for_clients = true;  // by its key usages

  // By the wall clock; negative once it has ended.
  absl::Duration Left() const;
  bool HasBegun() const { return Left() <= ends - begins; }
  bool IsValid() const { return HasBegun() && Left() > absl::ZeroDuration(); }
  bool operator==(const TlsIdentity&) const = default;
};

struct TlsMaterial {
  std::string roots;  // PEM; empty: the system's
  bool roots_share_a_name = false;
  std::optional<TlsIdentity> identity;

  bool operator==(const TlsMaterial&) const = default;
};

class TlsFiles {
 public:
  struct State {
    // The same object until something has changed. Null: the files have never been usable.
    std::shared_ptr<const TlsMaterial> material;
    // InvalidArgument: what is wrong with the files as they are. A certificate's dates count only
    // while the one that it would replace is valid. Otherwise the server judges them.
    absl::Status problem;
  };

  // Reads nothing. A relative path is of today's working directory for good.
  // REQUIRES: options.Validate() is OK.
  explicit TlsFiles(TlsOptions options);

  // The CA and the pair are taken each by itself.
  State Read();
  // What the last Read() found; waits for no disk.
  State last() const;
  const TlsOptions& options() const { return options_; }

 private:
  const TlsOptions options_;
  // Not Abseil's, which take a lock of the whole process even to end: options are checked in a
  // forked child too, where its holder may be gone.
  std::mutex reading_;
  // Of CA, certificate and key: the same bytes are not parsed again.
  std::array<absl::StatusOr<std::string>, 3> bytes_;
  bool waits_for_dates_ = false;  // The same bytes may be accepted later.
  mutable std::mutex mutex_;
  State state_;  // under mutex_
};

}  // namespace holdfast::internal
