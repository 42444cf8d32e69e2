#include "ctl/migrate/bolt_file.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "ctl/backup/backup_file.h"

namespace holdfast::ctl {
namespace {

constexpr uint64_t kBoltMagic = 0xED0CDAED;
constexpr uint64_t kBoltVersion = 2;
// A page header has, with sizes in bytes: id (8), flags (2), number of elements (2), number of
// overflow pages (4).
constexpr uint64_t kPageHeadBytes = 16;
// A branch element has: key offset (4), key size (4), child page (8). A leaf element has: flags
// (4), key offset (4), key size (4), size of the value that follows the key (4). Offsets are
// relative to the element.
constexpr uint64_t kElementBytes = 16;
// A bucket header has: root page (8), which is 0 if an inline page follows, and a counter (8).
constexpr uint64_t kBucketHeadBytes = 16;
// A meta page has: magic (4), version (4), page size (4), flags (4), root bucket (16), free list
// (8), number of pages (8), transaction (8). Their FNV-1a hash follows (8).
constexpr uint64_t kMetaBytes = 56;
constexpr uint64_t kBranchPage = 1;
constexpr uint64_t kLeafPage = 2;
constexpr uint64_t kBucketElement = 1;

constexpr uint64_t kBoltPageBytesMin = 512;
constexpr uint64_t kBoltPageBytesMax = uint64_t{16} << 20;
// This is larger than the largest role that Holdfast accepts.
constexpr uint64_t kBoltEntryBytesMax = uint64_t{128} << 20;
constexpr int kBoltDepthMax = 64;

absl::Status BoltCorruptionError(std::string_view what) {
  return absl::DataLossError(
      fmt::format("it is corrupt or truncated ({}): save a new snapshot", what));
}

uint64_t LittleEndian(std::string_view bytes, size_t at, size_t size) {
  uint64_t number = 0;
  while (size > 0) number = number << 8 | static_cast<uint8_t>(bytes[at + --size]);
  return number;
}

absl::StatusOr<std::string> BytesAt(int fd, uint64_t at, uint64_t size) {
  std::string bytes(size, '\0');
  for (uint64_t got = 0; got < size;) {
    const ssize_t n = pread(fd, &bytes[got], size - got, static_cast<off_t>(at + got));
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return absl::InternalError(fmt::format("cannot read it: {}", std::strerror(errno)));
    if (n == 0) return BoltCorruptionError("it ends within a page");
    got += static_cast<uint64_t>(n);
  }
  return bytes;
}

struct BoltMeta {
  uint64_t page_bytes = 0;
  uint64_t root = 0;
  uint64_t pages = 0;
  uint64_t transaction = 0;
};

absl::StatusOr<BoltMeta> MetaAt(int fd, uint64_t page_at) {
  const auto magic = BytesAt(fd, page_at + kPageHeadBytes, 4);
  if (absl::IsInternal(magic.status())) return magic.status();
  if (!magic.ok() || LittleEndian(*magic, 0, 4) != kBoltMagic) {
    return absl::FailedPreconditionError(
        "it is not an etcd snapshot: give the uncompressed file that `etcdctl snapshot save` "
        "wrote");
  }
  const auto bytes = BytesAt(fd, page_at + kPageHeadBytes, kMetaBytes + 8);
  if (!bytes.ok()) return bytes.status();
  uint64_t sum = 0xcbf29ce484222325;
  for (const char c : bytes->substr(0, kMetaBytes))
    sum = (sum ^ static_cast<uint8_t>(c)) * 0x100000001b3;
  const BoltMeta meta = {LittleEndian(*bytes, 8, 4), LittleEndian(*bytes, 16, 8),
                         LittleEndian(*bytes, 40, 8), LittleEndian(*bytes, 48, 8)};
  if (sum != LittleEndian(*bytes, kMetaBytes, 8) || meta.page_bytes < kBoltPageBytesMin ||
      meta.page_bytes > kBoltPageBytesMax || (page_at != 0 && page_at != meta.page_bytes)) {
    return BoltCorruptionError("no meta page is intact");
  }
  if (LittleEndian(*bytes, 4, 4) != kBoltVersion) {
    return absl::FailedPreconditionError(
        "it is from an unknown version of bbolt: use a newer holdfastctl");
  }
  return meta;
}

absl::StatusOr<BoltMeta> NewestMeta(int fd) {
  absl::StatusOr<BoltMeta> first = MetaAt(fd, 0);
  // If the first meta page is corrupt, the page size is unknown, so this tries every possible size.
  for (uint64_t at = kBoltPageBytesMin; at <= kBoltPageBytesMax; at *= 2) {
    if (first.ok() && at != first->page_bytes) continue;
    absl::StatusOr<BoltMeta> second = MetaAt(fd, at);
    if (second.ok() && (!first.ok() || second->transaction > first->transaction)) return second;
  }
  return first;
}

absl::Status CheckBoltEnd(int fd, uint64_t size) {
  constexpr uint64_t kChunk = uint64_t{1} << 20;
  if (size % kBoltPageBytesMin == 0) return absl::OkStatus();
  if (size % kBoltPageBytesMin != protocol::kBackupHashBytes) {
    return BoltCorruptionError("it ends neither with a page nor with a SHA-256");
  }
  size -= protocol::kBackupHashBytes;
  Sha256 hash;
  for (uint64_t at = 0; at < size; at += kChunk) {
    const auto chunk = BytesAt(fd, at, std::min(kChunk, size - at));
    if (!chunk.ok()) return chunk.status();
    hash.Add(*chunk);
  }
  const auto stored_hash = BytesAt(fd, size, protocol::kBackupHashBytes);
  if (!stored_hash.ok() || *stored_hash == hash.Finish()) return stored_hash.status();
  return BoltCorruptionError("its SHA-256 does not match the checksum at its end");
}

}  // namespace

// Traverses one B+ tree once.
class BoltFile::TreeWalker {
 public:
  struct Span {
    uint64_t at = 0;
    uint64_t size = 0;
  };
  using Found = std::function<absl::Status(const std::string& key, Span value, bool is_bucket)>;

  TreeWalker(const BoltFile& file, Found found)
      : file_(file), found_(std::move(found)), unvisited_(file.pages_) {}

  absl::Status Bucket(Span value) {
    if (value.size < kBucketHeadBytes) return BoltCorruptionError("a bucket has no header");
    const auto head = BytesAt(file_.fd_, value.at, kBucketHeadBytes);
    if (!head.ok()) return head.status();
    const uint64_t root = LittleEndian(*head, 0, 8);
    if (root != 0) return Page(root, 0);
    return Elements({value.at + kBucketHeadBytes, value.size - kBucketHeadBytes}, 0);
  }

  absl::Status Page(uint64_t id, int depth) {
    if (id >= file_.pages_) return BoltCorruptionError("a page is beyond the end of the file");
    const auto head = BytesAt(file_.fd_, id * file_.page_bytes_, kPageHeadBytes);
    if (!head.ok()) return head.status();
    const uint64_t pages = 1 + LittleEndian(*head, 12, 4);
    if (LittleEndian(*head, 0, 8) != id || pages > file_.pages_ - id) {
      return BoltCorruptionError(fmt::format("the header of page {} is wrong", id));
    }
    if (depth > kBoltDepthMax || pages > unvisited_)
      return BoltCorruptionError("its pages form a cycle");
    unvisited_ -= pages;
    return Elements({id * file_.page_bytes_, pages * file_.page_bytes_}, depth);
  }

 private:
  absl::Status Elements(Span page, int depth) {
    const auto head = BytesAt(file_.fd_, page.at, kPageHeadBytes);
    if (!head.ok()) return head.status();
    const uint64_t kind = LittleEndian(*head, 8, 2);
    const uint64_t end = kPageHeadBytes + LittleEndian(*head, 10, 2) * kElementBytes;
    if ((kind != kBranchPage && kind != kLeafPage) || end > page.size) {
      return BoltCorruptionError("a page of a bucket is neither branch nor leaf");
    }
    Span rest = {page.at + end, page.size - end};
    for (uint64_t at = page.at + kPageHeadBytes; at < page.at + end; at += kElementBytes) {
      const auto element = BytesAt(file_.fd_, at, kElementBytes);
      if (!element.ok()) return element.status();
      absl::Status status = kind == kLeafPage ? Entry(*element, at, &rest)
                                              : Page(LittleEndian(*element, 8, 8), depth + 1);
      if (!status.ok()) return status;
    }
    return absl::OkStatus();
  }

  // Reads one leaf element. `rest` is the part of the page after the previous entry.
  absl::Status Entry(std::string_view element, uint64_t at, Span* rest) {
    const Span key = {at + LittleEndian(element, 4, 4), LittleEndian(element, 8, 4)};
    const Span value = {key.at + key.size, LittleEndian(element, 12, 4)};
    const uint64_t end = value.at + value.size;
    if (key.at < rest->at || end - rest->at > rest->size || end - key.at > kBoltEntryBytesMax) {
      return BoltCorruptionError("an entry does not fit into its page");
    }
    *rest = {end, rest->at + rest->size - end};
    auto name = BytesAt(file_.fd_, key.at, key.size);
    if (!name.ok()) return name.status();
    if (*name <= last_key_) return BoltCorruptionError("its keys are out of order");
    last_key_ = *std::move(name);
    return found_(last_key_, value, (LittleEndian(element, 0, 4) & kBucketElement) != 0);
  }

  const BoltFile& file_;
  const Found found_;
  uint64_t unvisited_;  // Detects cycles: a tree has no more pages than the file.
  std::string last_key_;
};

absl::StatusOr<BoltFile> BoltFile::Open(int fd) {
  struct stat about = {};
  if (fstat(fd, &about) != 0 || !S_ISREG(about.st_mode)) {
    return absl::FailedPreconditionError("it is a directory, a pipe or a device: name a file");
  }
  const auto size = static_cast<uint64_t>(about.st_size);
  const absl::StatusOr<BoltMeta> meta = NewestMeta(fd);
  if (!meta.ok()) return meta.status();
  if (meta->pages > size / meta->page_bytes) {
    return BoltCorruptionError(
        fmt::format("it has {} of its {} pages", size / meta->page_bytes, meta->pages));
  }
  if (absl::Status status = CheckBoltEnd(fd, size); !status.ok()) return status;
  BoltFile file;
  file.fd_ = fd;
  file.page_bytes_ = meta->page_bytes;
  file.pages_ = meta->pages;
  file.root_ = meta->root;
  return file;
}

absl::Status BoltFile::ForEach(std::string_view bucket, const Visit& visit) const {
  std::optional<TreeWalker::Span> found;
  TreeWalker top(*this, [&](const std::string& key, TreeWalker::Span value, bool is_bucket) {
    if (is_bucket && key == bucket) found = value;
    return absl::OkStatus();
  });
  if (absl::Status status = top.Page(root_, 0); !status.ok()) return status;
  if (!found.has_value()) return absl::NotFoundError(fmt::format("it has no bucket {}", bucket));
  TreeWalker inside(*this, [&](const std::string& key, TreeWalker::Span value, bool is_bucket) {
    if (is_bucket) return absl::OkStatus();
    const auto bytes = BytesAt(fd_, value.at, value.size);
    return bytes.ok() ? visit(key, *bytes) : bytes.status();
  });
  return inside.Bucket(*found);
}

}  // namespace holdfast::ctl
