#include "ctl/backup/backup_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <limits>
#include <utility>

#include "base/file_owner.h"
#include "base/strings.h"
#include "ctl/common/progress.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using backup::v1::Frame;
using protocol::BackupRules;

absl::Status FileError(std::string_view what, const std::string& path, int error) {
  const std::string text = fmt::format("cannot {} {}: {}", what, path, std::strerror(error));
  if (error == ENOSPC || error == EDQUOT) return absl::ResourceExhaustedError(base::ToAbsl(text));
  if (error == ENOENT) return absl::NotFoundError(base::ToAbsl(text));
  return absl::InternalError(base::ToAbsl(text));
}

absl::Status WithPath(const absl::Status& status, const std::string& path) {
  if (status.ok()) return status;
  return absl::Status(status.code(),
                      base::ToAbsl(fmt::format("{}: {}", path == "-" ? "standard input" : path,
                                               base::Message(status))));
}

// Where a symbolic link leads in the end, whether or not that is there.
std::string Followed(fs::path path) {
  constexpr int kLinksMax = 40;  // as many as the kernel follows
  std::error_code error;
  for (int i = 0; i < kLinksMax && fs::is_symlink(path, error); ++i) {
    const fs::path target = fs::read_symlink(path, error);
    if (error) break;
    path = path.parent_path() / target;  // an absolute target is the whole of it
  }
  return path.string();
}

BackupRules::Record RecordOf(const mvccpb::KeyValue& kv) {
  return {kv.key(), kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease()};
}

absl::Status CheckRevisions(const backup::v1::Revisions& revisions, BackupRules& rules) {
  for (const auto& revision : revisions.revisions()) {
    absl::Status status = rules.OnRevision(revision.revision(), revision.events_size());
    for (const mvccpb::Event& event : revision.events()) {
      if (status.ok()) {
        status = rules.OnEvent(RecordOf(event.kv()), event.type() == mvccpb::Event::DELETE);
      }
    }
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

absl::Status CheckFrame(const Frame& frame, BackupRules& rules) {
  absl::Status status;
  switch (frame.part_case()) {
    case Frame::kHeader:
      return rules.OnHeader(
          {frame.header().format(), frame.header().revision(), frame.header().after_revision()});
    case Frame::kRecords:
      for (const auto& kv : frame.records().kvs()) {
        if (status.ok()) status = rules.OnRecord(RecordOf(kv));
      }
      return status;
    case Frame::kLeases:
      for (const auto& lease : frame.leases().leases()) {
        if (status.ok()) status = rules.OnLease(lease.id(), lease.granted_ttl_s());
      }
      return status;
    case Frame::kRevisions:
      return CheckRevisions(frame.revisions(), rules);
    case Frame::kAuth:
      return rules.OnAuth(frame.auth());
    case Frame::kEnd:
      return rules.OnEnd({frame.end().records(), frame.end().leases(), frame.end().events(),
                          frame.end().auth_items()});
    case Frame::kPadding:
      return rules.OnPadding();
    case Frame::PART_NOT_SET:
      break;
  }
  return absl::DataLossError("corrupt backup: a frame has an unknown type");
}

// What goes through, but for a hash at the end: that it is one is only known there, from the length
// of all. So it works for a pipe as for a file.
class BackupBytes {
 public:
  explicit BackupBytes(const base::FrameReader::Source& from) : from_(from) {}

  absl::StatusOr<size_t> Read(char* out, size_t n) {
    while (!ended_ && buffer_.size() - at_ <= protocol::kBackupHashBytes) {
      buffer_.erase(0, std::exchange(at_, 0));
      const size_t had = buffer_.size();
      buffer_.resize(had + kChunk);
      const absl::StatusOr<size_t> got = from_(buffer_.data() + had, kChunk);
      buffer_.resize(had + (got.ok() ? *got : 0));
      if (!got.ok()) return got.status();
      if (total_ < kHeadBytes) head_.append(buffer_, had);
      total_ += *got;
      ended_ = *got == 0;
    }
    const size_t held = ended_ && !had_hash() ? 0 : protocol::kBackupHashBytes;
    n = std::min(n, buffer_.size() - at_ - held);
    std::memcpy(out, buffer_.data() + at_, n);
    at_ += n;
    return n;
  }

  // Once all was read.
  bool had_hash() const {
    return total_ % protocol::kBackupAlignment == protocol::kBackupHashBytes;
  }
  std::string_view hash() const { return std::string_view(buffer_).substr(at_); }
  uint64_t total() const { return total_; }
  // At least the first kHeadBytes, if there are so many.
  std::string_view head() const { return head_; }

  static constexpr size_t kHeadBytes = 20;

 private:
  static constexpr size_t kChunk = size_t{256} << 10;

  const base::FrameReader::Source& from_;
  std::string buffer_, head_;
  size_t at_ = 0;  // of buffer_: given out
  uint64_t total_ = 0;
  bool ended_ = false;
};

// What a file that is no backup probably is instead; OK: nobody knows.
absl::Status OtherFormat(std::string_view head) {
  // What etcd's own snapshots (bbolt files) have at bytes 16 to 19: page header, then their magic.
  if (head.size() >= 20 && head.substr(16, 4) == "\xed\xda\x0c\xed") {
    return absl::FailedPreconditionError(
        "it is an etcd snapshot, which Holdfast cannot restore: copy the keys from the running "
        "etcd with `holdfastctl migrate`, or restore the snapshot into an etcd and migrate from "
        "that");
  }
  for (const auto& [magic, tool] :
       {std::pair<std::string_view, std::string_view>("\x1f\x8b", "gzip"),
        {"\x28\xb5\x2f\xfd", "zstd"},
        {"\xfd\x37zXZ", "xz"},
        {"BZh", "bzip2"}}) {
    if (!head.starts_with(magic)) continue;
    return absl::FailedPreconditionError(
        base::ToAbsl(fmt::format("it is compressed: decompress it first, or use a pipe: `{} -dc "
                                 "FILE | holdfastctl snapshot restore - ...`",
                                 tool)));
  }
  return absl::OkStatus();
}

// The frames of `source`, checked.
absl::Status ReadFrames(const base::FrameReader::Source& source,
                        const std::function<absl::Status(const Frame&)>& visit, BackupInfo* info) {
  base::FrameReader frames(source);
  BackupRules rules;
  protocol::BackupFrameParser parser;
  std::string bytes;
  Frame frame;
  while (true) {
    const absl::StatusOr<bool> more = frames.Next(&bytes);
    if (!more.ok()) return more.status();
    if (!*more) break;
    if (!parser.Parse(bytes, &frame)) {
      return absl::DataLossError("corrupt backup: a frame cannot be parsed");
    }
    if (absl::Status status = CheckFrame(frame, rules); !status.ok()) return status;
    if (frame.has_header()) info->header = frame.header();
    if (frame.has_end()) info->end = frame.end();
    for (const auto& item : frame.auth().items()) {
      // The rules have seen to it that the state comes first.
      if (item.has_state()) info->auth = {item.state().enabled(), item.state().revision()};
      if (item.has_user()) ++info->auth->users;
      if (item.has_role()) ++info->auth->roles;
      Sha256 chained;
      chained.Add(info->auth->digest);
      chained.Add(item.SerializeAsString());
      info->auth->digest = chained.Finish();
    }
    if (visit && !frame.has_padding()) {
      if (absl::Status status = visit(frame); !status.ok()) return status;
    }
  }
  info->counts = rules.counts();
  return rules.OnFinish();
}

// Up to the first frame with which it is `enough`.
absl::StatusOr<BackupInfo> ReadBeginning(const std::string& path,
                                         bool (*enough)(const BackupInfo&, const Frame&)) {
  const auto source = OpenSource(path);
  if (!source.ok()) return source.status();
  BackupInfo info;
  const auto visit = [&](const Frame& frame) {
    return enough(info, frame) ? absl::CancelledError("enough") : absl::OkStatus();
  };
  const absl::Status status = ReadFrames(*source, visit, &info);
  if (!status.ok() && !absl::IsCancelled(status)) return WithPath(status, path);
  return info;
}

}  // namespace

absl::Status SyncDirectory(const std::string& path) { return base::SyncDirectory(path, FileError); }

absl::Status WriteAll(int fd, const std::string& path, std::string_view bytes) {
  return base::WriteAll(fd, path, bytes, FileError);
}

absl::StatusOr<std::unique_ptr<DurableFile>> DurableFile::Create(const std::string& name) {
  const std::string path = Followed(name);
  auto file =
      base::AtomicFile::Create(path + ".part", {.to_status = FileError, .is_exclusive = true});
  if (!file.ok()) return file.status();
  internal::HandleTermination();
  return std::unique_ptr<DurableFile>(new DurableFile(*std::move(file), path));
}

absl::Status DurableFile::Truncate(uint64_t bytes) {
  if (ftruncate(file_.fd(), static_cast<off_t>(bytes)) == 0) return absl::OkStatus();
  return FileError("shorten", part_path(), errno);
}

absl::Status DurableFile::Commit(const std::string& path) {
  const std::string& to = path.empty() ? path_ : path;
  base::KeepOwnerAndMode(file_.fd(), AT_FDCWD, to);
  if (absl::Status status = Sync(); !status.ok()) return status;
  at_termination_.reset();
  return file_.Commit(to);
}

bool IsStream(const std::string& path) {
  struct stat st = {};
  return path == "-" ||
         (stat(path.c_str(), &st) == 0 && !S_ISREG(st.st_mode) && !S_ISDIR(st.st_mode));
}

absl::StatusOr<base::FrameReader::Source> OpenSource(const std::string& path) {
  const int fd = path == "-" ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
                             : open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) return FileError("open", path, errno);
  const auto owner = std::make_shared<base::OwnedFd>(fd);
  if (isatty(fd) == 1) {
    return absl::InvalidArgumentError(
        "cannot read a backup from a terminal: name a file, or use a pipe");
  }
  struct stat st = {};
  if (fstat(fd, &st) == 0 && S_ISDIR(st.st_mode)) {
    return absl::FailedPreconditionError(base::ToAbsl(path + " is a directory"));
  }
  const base::FrameReader::Source source = base::SourceOf(fd, std::numeric_limits<uint64_t>::max());
  return [owner, source](char* out, size_t n) { return source(out, n); };
}

absl::StatusOr<BackupInfo> ReadBackup(const base::FrameReader::Source& source,
                                      const std::function<absl::Status(const Frame&)>& visit,
                                      uint64_t total_bytes, std::string_view step) {
  if (step.empty()) step = total_bytes > 0 ? "verifying the backup" : "receiving the backup";
  ProgressLine progress(std::string(step), total_bytes);
  BackupInfo info;
  BackupBytes bytes(source);
  Sha256 hash;
  absl::Status status = ReadFrames(
      [&](char* out, size_t n) {
        absl::StatusOr<size_t> got = bytes.Read(out, n);
        if (got.ok()) hash.Add({out, *got});
        progress.Add(got.value_or(0));
        return got;
      },
      visit, &info);
  if (!status.ok()) {
    const absl::Status other = OtherFormat(bytes.head());
    return other.ok() ? status : other;
  }
  info.file_bytes = bytes.total();
  info.had_hash = bytes.had_hash();
  info.frame_bytes = info.file_bytes - (info.had_hash ? protocol::kBackupHashBytes : 0);
  info.sha256 = hash.Finish();
  if (info.had_hash && bytes.hash() != info.sha256) {
    return absl::DataLossError(
        "its SHA-256 does not match the checksum at its end: the file was changed after it was "
        "written");
  }
  return info;
}

absl::StatusOr<BackupInfo> ReadBackup(const std::string& path,
                                      const std::function<absl::Status(const Frame&)>& visit) {
  const auto source = OpenSource(path);
  if (!source.ok()) return source.status();
  std::error_code unknown;
  const uint64_t size = fs::file_size(path, unknown);
  auto info = ReadBackup(*source, visit, unknown ? 0 : size);
  if (!info.ok()) return WithPath(info.status(), path);
  return info;
}

absl::StatusOr<backup::v1::Header> ReadBackupHeader(const std::string& path) {
  const auto info = ReadBeginning(path, [](const BackupInfo&, const Frame&) { return true; });
  if (!info.ok()) return info.status();
  return info->header;
}

absl::StatusOr<std::optional<AuthSummary>> ReadBackupAuth(const std::string& path) {
  const auto info = ReadBeginning(path, [](const BackupInfo& seen, const Frame& frame) {
    return !protocol::BackupHasAuth(seen.header.format()) ||
           (seen.auth.has_value() && !frame.has_auth());
  });
  if (!info.ok()) return info.status();
  return info->auth;
}

BackupWriter::BackupWriter(DurableFile* file, const backup::v1::Header& header)
    : BackupWriter([file](std::string_view bytes) { return file->Write(bytes); }, header) {}

BackupWriter::BackupWriter(base::FrameWriter::Sink sink, const backup::v1::Header& header)
    : sink_(std::move(sink)),
      frames_([this](std::string_view bytes) {
        hash_.Add(bytes);
        return sink_(bytes);
      }),
      header_(header) {}

absl::Status BackupWriter::Put(const Frame& frame) {
  if (absl::Status status = CheckFrame(frame, rules_); !status.ok()) return status;
  return frames_.Write(frame.SerializeAsString());
}

absl::Status BackupWriter::Write(const Frame& frame) {
  if (!begun_) {
    Frame first;
    *first.mutable_header() = header_;
    if (absl::Status status = Put(first); !status.ok()) return status;
    begun_ = true;
  }
  return frame.part_case() == Frame::PART_NOT_SET ? absl::OkStatus() : Put(frame);
}

absl::Status BackupWriter::WriteLeases(const std::map<int64_t, int64_t>& ttl_by_lease) {
  constexpr int kLeasesPerFrame = 8192;
  Frame frame;
  for (const auto& [id, ttl_s] : ttl_by_lease) {
    auto& lease = *frame.mutable_leases()->add_leases();
    lease.set_id(id);
    lease.set_granted_ttl_s(ttl_s);
    if (frame.leases().leases_size() < kLeasesPerFrame) continue;
    if (absl::Status status = Write(frame); !status.ok()) return status;
    frame.Clear();
  }
  return Write(frame);
}

absl::Status BackupWriter::Finish(const backup::v1::End& end) {
  const absl::StatusOr<std::string> sha256 = FinishFrames(end);
  return sha256.ok() ? sink_(*sha256) : sha256.status();
}

absl::StatusOr<std::string> BackupWriter::FinishFrames(const backup::v1::End& end) {
  if (absl::Status status = Write({}); !status.ok()) return status;
  Frame frame;
  *frame.mutable_end() = end;
  frame.mutable_end()->set_records(rules_.counts().records);
  frame.mutable_end()->set_leases(rules_.counts().leases);
  frame.mutable_end()->set_events(rules_.counts().events);
  frame.mutable_end()->set_auth_items(rules_.counts().auth_items);
  if (absl::Status status = Put(frame); !status.ok()) return status;
  if (const uint64_t padding = protocol::BackupPadding(frames_.bytes());
      padding != protocol::kNoPadding) {
    frame.set_padding(std::string(padding, '\0'));
    if (absl::Status status = Put(frame); !status.ok()) return status;
  }
  return hash_.Finish();
}

}  // namespace holdfast::ctl
