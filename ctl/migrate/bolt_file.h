// Reads the buckets of a bbolt file, such as the output of `etcdctl snapshot save` or an etcd
// member's `member/snap/db`.
//
// The file consists of pages of one size. The first two are meta pages, and the intact one with the
// later transaction applies. It names the root of a B+ tree whose values are buckets. Each bucket
// is another such tree, or one inline page. A snapshot ends with the SHA-256 of the rest of the
// file. Only little-endian files are supported.
//
// The class is thread-safe, and holds one entry in memory at a time. Its running time is linear in
// the size of the file, even if the page pointers are corrupt.
//
// Errors:
//   FailedPrecondition  The file is not a supported bbolt file.
//   DataLoss            The file is truncated or corrupt.
//   Internal            A disk read failed.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::ctl {

class BoltFile {
 public:
  // An error from this function ends ForEach, which returns it.
  using Visit = std::function<absl::Status(const std::string& key, const std::string& value)>;

  // Verifies the SHA-256, if the file has one. The caller still owns `fd`, and must keep it open.
  static absl::StatusOr<BoltFile> Open(int fd);

  // Calls `visit` for each value of a top-level bucket, in key order. Returns NotFound if there is
  // no such bucket.
  absl::Status ForEach(std::string_view bucket, const Visit& visit) const;

 private:
  class TreeWalker;
  BoltFile() = default;

  int fd_ = -1;
  uint64_t page_bytes_ = 0;
  uint64_t pages_ = 0;
  uint64_t root_ = 0;
};

}  // namespace holdfast::ctl
