// Reads buckets of a bbolt file: what `etcdctl snapshot save` writes, or a member's
// `member/snap/db`.
//
// The file is pages of one size. The first two are meta pages, of which the sound one with the
// later transaction counts; it names the root of a B+ tree whose values are buckets, each such a
// tree or one inline page. A snapshot ends in the SHA-256 of the rest. Little endian only.
//
// Threads: any. Memory: one entry. Time: linear in the file, whatever its pages point to.
// Errors: FailedPrecondition: of another kind; DataLoss: cut or damaged; Internal: the disk.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::ctl {

class BoltFile {
 public:
  using Visit = std::function<absl::Status(const std::string& key, const std::string& value)>;

  // Checks the SHA-256, if there is one. `fd` stays the caller's, and open.
  static absl::StatusOr<BoltFile> Open(int fd);

  // The values of a bucket at the top, by key. NotFound: there is no such bucket.
  absl::Status ForEach(std::string_view bucket, const Visit& visit) const;

 private:
  class Walk;
  BoltFile() = default;

  int fd_ = -1;
  uint64_t page_bytes_ = 0;
  uint64_t pages_ = 0;
  uint64_t root_ = 0;
};

}  // namespace holdfast::ctl
