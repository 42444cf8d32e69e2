// Reads and validates the files that TlsOptions name. While they are being replaced, or are
// invalid, it keeps the last valid content.
//
// No thread watches the files. Instead, they are read before each connection attempt. gRPC's own
// watcher is not used, because it sleeps by the wall clock, accepts a key that does not match the
// certificate, and forgets its data when a file is briefly missing. TlsFiles holds no gRPC objects,
// so it may outlive the process's use of gRPC (call/grpc_use.h).
//
// All methods are thread-safe.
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

// A certificate chain and its private key, as plain PEM regardless of the files' format.
struct TlsIdentity {
  std::string chain;
  std::string key;
  absl::Time not_before;
  absl::Time not_after;
  bool for_clients = true;  // Its key usages allow client authentication.

  // Returns the time until the certificate expires, by the wall clock. It is negative after the
  // expiry.
  absl::Duration TimeUntilExpiry() const;
  bool HasBegun() const { return TimeUntilExpiry() <= not_after - not_before; }
  bool IsValid() const { return HasBegun() && TimeUntilExpiry() > absl::ZeroDuration(); }
  bool operator==(const TlsIdentity&) const = default;
};

// The parsed content of the files.
struct TlsMaterial {
  std::string roots;  // The CA certificates in PEM. If empty, the system's are used.
  // True if two of the CAs have the same subject name, which gRPC cannot handle.
  bool roots_share_a_name = false;
  // The client's own certificate, if it has one.
  std::optional<TlsIdentity> identity;

  bool operator==(const TlsMaterial&) const = default;
};

class TlsFiles {
 public:
  struct State {
    // This stays the same object until the content changes. It is null if the files have never been
    // usable.
    std::shared_ptr<const TlsMaterial> material;
    // InvalidArgument if something is wrong with the current files. A certificate's dates are
    // checked only while the certificate that it would replace is valid. Otherwise that is left to
    // the server.
    absl::Status problem;
  };

  // Does not read the files. Relative paths are resolved once, against the current working
  // directory.
  // REQUIRES: options.Validate() is OK.
  explicit TlsFiles(TlsOptions options);

  // Reads the files. The CA file, and the pair of certificate and key, are accepted or rejected
  // independently.
  State Read();
  // Returns the result of the last Read, without waiting for the disk.
  State last() const;
  const TlsOptions& options() const { return options_; }

 private:
  const TlsOptions options_;
  // Serializes Read. These are not Abseil mutexes, which take a process-wide lock even in their
  // destructor. Options are also validated in a forked child, where the thread that held that lock
  // may not exist.
  std::mutex read_mutex_;
  // The contents of the CA, certificate and key files, so that unchanged files are not parsed
  // again.
  std::array<absl::StatusOr<std::string>, 3> bytes_;
  bool waits_for_dates_ = false;  // The same bytes may be accepted later.
  mutable std::mutex mutex_;
  State state_;  // Guarded by mutex_.
};

}  // namespace holdfast::internal
