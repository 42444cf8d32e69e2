#include "ctl/backup/backup_merge.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <string_view>
#include <utility>

#include <google/protobuf/io/coded_stream.h>

#include "base/crc32c.h"
#include "base/file.h"
#include "ctl/common/progress.h"

namespace holdfast::ctl {
namespace {

// A frame of records is closed once it has this size.
constexpr size_t kMergedFrameBytes = size_t{256} << 10;
constexpr size_t kCopiedChunkBytes = size_t{1} << 20;
// What an entry of the index takes in addition to its key.
constexpr size_t kIndexEntryBytes = 128;
constexpr size_t kOpenIncrementsMax = 256;

absl::Status ChangedError(const BackupSource& source) {
  return absl::DataLossError(source.path + " was changed while it was read");
}

// Lets `consume` read all frames of `source`, and checks that they are those that were verified.
absl::Status ReadAgain(
    const BackupSource& source,
    const std::function<absl::Status(const base::FrameReader::Source&)>& consume) {
  const base::OwnedFd fd(open(source.path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd.valid()) return base::DiskError("open", source.path, errno);
  const base::FrameReader::Source from = base::SourceOf(fd.get(), source.info.frame_bytes);
  Sha256 hash;
  absl::Status status = consume([&](char* out, size_t n) {
    absl::StatusOr<size_t> got = from(out, n);
    if (got.ok()) hash.Add({out, *got});
    return got;
  });
  if (!status.ok()) return status;
  return hash.Finish() == source.info.sha256 ? absl::OkStatus() : ChangedError(source);
}

// One field of a serialized message. Unlike a parsed message, it shows where its bytes are.
struct EncodedField {
  int number = 0;
  uint64_t integer = 0;
  std::string_view bytes = {};
};

// Stops at anything malformed, which only a file that has changed since its verification contains.
template <class Visit>
void ForEachField(std::string_view message, const Visit& visit) {
  constexpr uint32_t kVarint = 0;
  constexpr uint32_t kFixed64 = 1;
  constexpr uint32_t kBytes = 2;
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const uint8_t*>(message.data()),
                                            static_cast<int>(message.size()));
  for (uint32_t tag = in.ReadTag(); tag != 0; tag = in.ReadTag()) {
    EncodedField field = {.number = static_cast<int>(tag >> 3U)};
    const uint32_t type = tag & 7U;
    if (type != kVarint && type != kBytes) {
      if (!in.Skip(type == kFixed64 ? 8 : 4)) return;
      continue;
    }
    if (!in.ReadVarint64(&field.integer)) return;
    if (type == kBytes) {
      field.bytes = message.substr(static_cast<size_t>(in.CurrentPosition()), field.integer);
      in.Skip(static_cast<int>(field.bytes.size()));
    }
    visit(field);
  }
}

template <class Visit>
void ForEachMessage(std::string_view message, int number, const Visit& visit) {
  ForEachField(message, [&](const EncodedField& field) {
    if (field.number == number) visit(field.bytes);
  });
}

struct EncodedEvent {
  bool is_deletion = false;
  std::string_view kv = {};
  std::string_view key = {};
  int64_t revision = 0;
};

EncodedEvent DecodeEvent(std::string_view bytes) {
  EncodedEvent event;
  ForEachField(bytes, [&event](const EncodedField& field) {
    if (field.number == mvccpb::Event::kTypeFieldNumber)
      event.is_deletion = field.integer == static_cast<uint64_t>(mvccpb::Event::DELETE);
    if (field.number == mvccpb::Event::kKvFieldNumber) event.kv = field.bytes;
  });
  ForEachField(event.kv, [&event](const EncodedField& field) {
    if (field.number == mvccpb::KeyValue::kKeyFieldNumber) event.key = field.bytes;
    if (field.number == mvccpb::KeyValue::kModRevisionFieldNumber)
      event.revision = static_cast<int64_t>(field.integer);
  });
  return event;
}

template <class Visit>
void ForEachEvent(std::string_view frame, const Visit& visit) {
  using backup::v1::Revisions;
  ForEachMessage(frame, backup::v1::Frame::kRevisionsFieldNumber, [&](std::string_view all) {
    ForEachMessage(all, Revisions::kRevisionsFieldNumber, [&](std::string_view revision) {
      ForEachMessage(revision, Revisions::Revision::kEventsFieldNumber,
                     [&](std::string_view event) { visit(DecodeEvent(event)); });
    });
  });
}

// The last change of each key in the increments, in the order of the keys.
class LastChanges {
 public:
  LastChanges(const VerifiedChain& chain, size_t bytes_max)
      : chain_(chain), bytes_max_(bytes_max) {}

  // Returns the next key, which is valid until Take, or null after the last one.
  absl::StatusOr<const std::string*> NextKey() {
    if (index_.empty() && next_range_.has_value()) {
      if (absl::Status status = IndexNextRange(); !status.ok()) return status;
    }
    const std::string* key = index_.empty() ? nullptr : &index_.begin()->first;
    return key;
  }

  // Moves past that key, and returns its record, or nullopt if it was deleted.
  absl::StatusOr<std::optional<mvccpb::KeyValue>> Take() {
    const Place place = index_.begin()->second;
    index_.erase(index_.begin());
    if (place.bytes == 0) return std::nullopt;
    const BackupSource& source = chain_.sources[place.file];
    if (!files_.contains(place.file)) {
      if (files_.size() == kOpenIncrementsMax) files_.erase(files_.begin());
      base::OwnedFd fd(open(source.path.c_str(), O_RDONLY | O_CLOEXEC));
      if (!fd.valid()) return base::DiskError("open", source.path, errno);
      files_.emplace(place.file, std::move(fd));
    }
    std::string bytes(place.bytes, '\0');
    if (pread(files_.at(place.file).get(), bytes.data(), bytes.size(),
              static_cast<off_t>(place.offset)) < 0) {
      return base::DiskError("read", source.path, errno);
    }
    std::optional<mvccpb::KeyValue> kv(std::in_place);
    if (base::Crc32c(bytes) != place.crc || !kv->ParseFromString(bytes))
      return ChangedError(source);
    return kv;
  }

 private:
  // Where a serialized KeyValue is.
  struct Place {
    size_t file = 0;
    uint64_t offset = 0;
    uint32_t bytes = 0;  // 0 for a deletion.
    uint32_t crc = 0;
  };

  absl::Status IndexNextRange() {
    range_begin_ = std::exchange(next_range_, std::nullopt).value_or("");
    bytes_ = 0;
    for (size_t file = 1; file < chain_.sources.size(); ++file) {
      absl::Status status = ReadAgain(
          chain_.sources[file], [this, file](const auto& from) { return IndexFile(file, from); });
      if (!status.ok()) return status;
    }
    return absl::OkStatus();
  }

  absl::Status IndexFile(size_t file, const base::FrameReader::Source& from) {
    base::FrameReader frames(from);
    std::string frame;
    while (true) {
      const absl::StatusOr<bool> more = frames.Next(&frame);
      if (!more.ok() || !*more) return more.status();
      const uint64_t frame_offset = frames.offset() - frame.size();
      ForEachEvent(frame, [&](const EncodedEvent& event) {
        if (event.revision > chain_.revision || event.key < range_begin_ ||
            (next_range_.has_value() && event.key >= *next_range_))
          return;
        Add(event.key,
            {.file = file,
             .offset = frame_offset + static_cast<uint64_t>(event.kv.data() - frame.data()),
             .bytes = event.is_deletion ? 0 : static_cast<uint32_t>(event.kv.size()),
             .crc = base::Crc32c(event.kv)});
      });
    }
  }

  // The range only ever shrinks, so no change of a key that stays in it has been skipped.
  void Add(std::string_view key, const Place& place) {
    if (index_.insert_or_assign(std::string(key), place).second)
      bytes_ += key.size() + kIndexEntryBytes;
    while (bytes_ > bytes_max_ && index_.size() > 1) {
      const auto last = std::prev(index_.end());
      bytes_ -= last->first.size() + kIndexEntryBytes;
      next_range_ = last->first;
      index_.erase(last);
    }
  }

  const VerifiedChain& chain_;
  const size_t bytes_max_;
  std::map<std::string, Place> index_;
  size_t bytes_ = 0;
  std::string range_begin_;
  std::optional<std::string> next_range_ = "";  // Its first key, or nullopt if there is none.
  std::map<size_t, base::OwnedFd> files_;
};

// Writes the records of the full backup, with the changes in their places.
class RecordMerger {
 public:
  RecordMerger(LastChanges* changes, BackupWriter* writer) : changes_(*changes), writer_(*writer) {}

  absl::Status Add(const mvccpb::KeyValue& kv) {
    const absl::StatusOr<bool> is_changed = WriteChangesThrough(&kv.key());
    return is_changed.ok() && !*is_changed ? Write(kv) : is_changed.status();
  }

  absl::Status Finish() {
    const absl::Status status = WriteChangesThrough(nullptr).status();
    return status.ok() ? writer_.Write(frame_) : status;
  }

 private:
  // Returns whether `last` itself has changed. If it is null, all changes are written.
  absl::StatusOr<bool> WriteChangesThrough(const std::string* last) {
    while (true) {
      const absl::StatusOr<const std::string*> key = changes_.NextKey();
      if (!key.ok()) return key.status();
      if (*key == nullptr || (last != nullptr && **key > *last)) return false;
      const bool is_last = last != nullptr && **key == *last;
      auto taken = changes_.Take();
      if (!taken.ok()) return taken.status();
      if (std::optional<mvccpb::KeyValue>& kv = *taken; kv.has_value()) {
        if (absl::Status status = Write(*std::move(kv)); !status.ok()) return status;
      }
      if (is_last) return true;
    }
  }

  absl::Status Write(mvccpb::KeyValue kv) {
    bytes_ += kv.ByteSizeLong();
    *frame_.mutable_records()->add_kvs() = std::move(kv);
    if (bytes_ < kMergedFrameBytes) return absl::OkStatus();
    bytes_ = 0;
    return writer_.Write(std::exchange(frame_, {}));
  }

  LastChanges& changes_;
  BackupWriter& writer_;
  backup::v1::Frame frame_;
  size_t bytes_ = 0;
};

backup::v1::Header MergedHeader(const VerifiedChain& chain) {
  backup::v1::Header header = chain.sources.back().info.header;
  if (header.revision() != chain.revision) header.clear_epoch();
  header.set_revision(chain.revision);
  header.clear_after_revision();
  header.set_format(protocol::FullBackupFormat(!chain.auth.empty()));
  return header;
}

absl::Status WriteMergedRecords(const VerifiedChain& chain, size_t index_bytes_max,
                                BackupWriter* writer) {
  LastChanges changes(chain, index_bytes_max);
  RecordMerger merger(&changes, writer);
  const auto add = [&merger](const backup::v1::Frame& frame) {
    for (const mvccpb::KeyValue& kv : frame.records().kvs()) {
      if (absl::Status status = merger.Add(kv); !status.ok()) return status;
    }
    return absl::OkStatus();
  };
  const BackupSource& full = chain.sources.front();
  const absl::Status status = ReadAgain(full, [&](const base::FrameReader::Source& from) {
    return ReadBackup(from, add, full.info.frame_bytes, "merging the backups").status();
  });
  return status.ok() ? merger.Finish() : status;
}

}  // namespace

absl::StatusOr<FramesSummary> CopyFrames(const BackupSource& source,
                                         const base::FrameWriter::Sink& sink) {
  ProgressLine progress("copying the backup", source.info.frame_bytes);
  const absl::Status status = ReadAgain(source, [&](const base::FrameReader::Source& from) {
    std::string chunk(kCopiedChunkBytes, '\0');
    while (true) {
      const absl::StatusOr<size_t> got = from(chunk.data(), chunk.size());
      if (!got.ok() || *got == 0) return got.status();
      progress.Add(*got);
      if (absl::Status written = sink({chunk.data(), *got}); !written.ok()) return written;
    }
  });
  if (!status.ok()) return status;
  return FramesSummary{source.info.frame_bytes, source.info.sha256};
}

absl::StatusOr<FramesSummary> MergeBackups(const VerifiedChain& chain,
                                           const base::FrameWriter::Sink& sink,
                                           size_t index_bytes_max) {
  if (chain.sources.size() == 1) return CopyFrames(chain.sources.front(), sink);
  BackupWriter writer(sink, MergedHeader(chain));
  for (const backup::v1::Frame& frame : chain.auth) {
    if (absl::Status status = writer.Write(frame); !status.ok()) return status;
  }
  absl::Status status = WriteMergedRecords(chain, index_bytes_max, &writer);
  if (status.ok()) status = writer.WriteLeases(chain.ttl_by_lease);
  if (!status.ok()) return status;
  auto sha256 = writer.FinishFrames();
  if (!sha256.ok()) return sha256.status();
  return FramesSummary{writer.frame_bytes(), *std::move(sha256)};
}

}  // namespace holdfast::ctl
