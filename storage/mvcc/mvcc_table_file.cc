#include "storage/mvcc/mvcc_table_file.h"

#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <span>
#include <utility>

#include <fmt/format.h>

#include "base/file.h"

namespace holdfast::storage::mvcc {
namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

class TableFile : public rocksdb::FSRandomAccessFile {
 public:
  TableFile(int fd, std::string path) : fd_(fd), path_(std::move(path)) {}

  IOStatus Read(uint64_t offset, size_t bytes, const IOOptions& /*options*/, rocksdb::Slice* result,
                char* scratch, IODebugContext* /*debug*/) const override {
    size_t have = 0;
    while (have < bytes) {
      const ssize_t got =
          ::pread(fd_.get(), scratch + have, bytes - have, static_cast<off_t>(offset + have));
      if (got == 0) break;
      if (got > 0) {
        have += static_cast<size_t>(got);
      } else if (const int error = errno; error != EINTR) {
        *result = {};
        return IOStatus::IOError(
            fmt::format("While pread offset {} len {}: {}", offset, bytes, path_),
            std::strerror(error));
      }
    }
    *result = {scratch, have};
    return IOStatus::OK();
  }

  IOStatus MultiRead(rocksdb::FSReadRequest* requests, size_t count, const IOOptions& options,
                     IODebugContext* debug) override {
    for (rocksdb::FSReadRequest& request : std::span(requests, count)) {
      if (options.timeout.count() > 0 && ReadCached(&request)) continue;
      request.status =
          Read(request.offset, request.len, options, &request.result, request.scratch, debug);
    }
    return IOStatus::OK();
  }

  // This and Hint() are only hints, so their errors are ignored.
  IOStatus Prefetch(uint64_t offset, size_t bytes, const IOOptions& /*options*/,
                    IODebugContext* /*debug*/) override {
    ::readahead(fd_.get(), static_cast<off_t>(offset), bytes);
    return IOStatus::OK();
  }
  void Hint(AccessPattern pattern) override {
    const int advice = pattern == kRandom       ? POSIX_FADV_RANDOM
                       : pattern == kSequential ? POSIX_FADV_SEQUENTIAL
                                                : POSIX_FADV_NORMAL;
    ::posix_fadvise(fd_.get(), 0, 0, advice);
  }

 private:
  // Returns false if the request needs a plain read instead, which includes any error.
  bool ReadCached(rocksdb::FSReadRequest* request) const {
    const iovec into = {request->scratch, request->len};
    // Since Linux 5.9 this also starts the read of what is missing.
    const ssize_t got =
        ::preadv2(fd_.get(), &into, 1, static_cast<off_t>(request->offset), RWF_NOWAIT);
    if (got < 0 && errno != EAGAIN) return false;
    const bool whole = std::cmp_equal(got, request->len);
    request->result = {request->scratch, whole ? request->len : 0};
    request->status = whole ? IOStatus::OK() : IOStatus::TimedOut();
    return true;
  }

  const base::OwnedFd fd_;
  const std::string path_;
};

}  // namespace

std::unique_ptr<rocksdb::FSRandomAccessFile> OpenTableFile(const std::string& path) {
  const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  return fd < 0 ? nullptr : std::make_unique<TableFile>(fd, path);
}

}  // namespace holdfast::storage::mvcc
