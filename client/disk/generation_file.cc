#include "client/disk/generation_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>

#include "base/crc32c.h"
#include "base/frames.h"
#include "base/strings.h"
#include "client/disk/entry_codec.h"

namespace holdfast::internal {
namespace {

// Every frame begins with what it is.
constexpr std::string_view kHeader = "last-good";  // then u32 format
constexpr uint8_t kRecords = 'R';
constexpr uint8_t kEnd = 'E';
// Two lengths and four numbers.
constexpr size_t kRecordBytesMin = 40;

}  // namespace

void EncodeHeld(const std::vector<SnapshotSummary>& sets, ByteEncoder& out) {
  out.U32(static_cast<uint32_t>(sets.size()));
  for (const SnapshotSummary& set : sets) {
    out.U64(set.keys);
    out.U64(set.bytes);
    out.U8(set.trusted ? 1 : 0);
    out.Length(set.ago);
    out.U32(static_cast<uint32_t>(set.sample.size()));
    for (const uint64_t hash : set.sample) out.U64(hash);
  }
}

// None, if they are damaged or a later version has more: then a repair may need a word.
std::vector<SnapshotSummary> DecodeHeld(ByteDecoder& in) {
  std::vector<SnapshotSummary> sets;
  const uint32_t count = in.U32();
  if (count > kSummariesMax) return {};
  for (uint32_t i = 0; i < count; ++i) {
    SnapshotSummary set;
    set.keys = in.U64();
    set.bytes = in.U64();
    set.trusted = in.U8() != 0;
    set.ago = in.Length();
    const uint32_t hashes = in.U32();
    if (hashes > kKeySampleMax || hashes != std::min<uint64_t>(set.keys, kKeySampleMax)) return {};
    for (uint32_t j = 0; j < hashes; ++j) set.sample.push_back(in.U64());
    if (!in.ok() || hashes == 0 || !std::is_sorted(set.sample.begin(), set.sample.end())) return {};
    sets.push_back(std::move(set));
  }
  return sets;
}

namespace {

std::string EncodeHeader(const GenerationHeader& header) {
  ByteEncoder out;
  out.Raw(kHeader);
  out.U32(header.attributes ? kGenerationFormatWithAttributes : kGenerationFormat);
  out.U64(header.number);
  out.U64(header.store.cluster_id);
  out.U64(header.store.incarnation);
  out.U64(header.revision);
  out.Text(header.prefix);
  Encode(header.claim, out);
  EncodeHeld(header.held_before, out);
  if (header.needs_log) out.U8(1);
  return out.Take();
}

absl::Status Damaged(std::string_view what) {
  return absl::DataLossError(base::ToAbsl(fmt::format("damaged: {}", what)));
}

absl::StatusOr<GenerationHeader> DecodeHeader(std::string_view frame) {
  ByteDecoder in(frame);
  if (in.Raw(kHeader.size()) != kHeader) {
    return absl::DataLossError("it does not have the header of a cache file");
  }
  const uint32_t format = in.U32();
  if (format != kGenerationFormat && format != kGenerationFormatWithAttributes) {
    return absl::UnimplementedError(base::ToAbsl(fmt::format(
        "it has format {}, but this release reads formats up to {}: a {} version wrote it", format,
        kGenerationFormatWithAttributes,
        format > kGenerationFormat ? "later" : "damaged or unknown")));
  }
  GenerationHeader header;
  header.attributes = format == kGenerationFormatWithAttributes;
  header.number = in.U64();
  header.store.cluster_id = in.U64();
  header.store.incarnation = in.U64();
  header.revision = in.U64();
  header.prefix = in.Text();
  header.claim = DecodeStoredClaim(in);
  if (!in.ok()) return Damaged("its header is too short");
  // The first versions end here.
  if (!in.at_end()) header.held_before = DecodeHeld(in);
  header.needs_log = in.U8() != 0;
  // What follows is a later version's addition that changes nothing for this one.
  return header;
}

// Adds records to a content, and says what is wrong with their order.
class Tally {
 public:
  // With `keeps`, the content also gets the records as its entries.
  Tally(std::string_view prefix, GenerationContent* content, bool keeps = false)
      : prefix_(prefix), content_(content), keeps_(keeps) {}

  absl::Status Add(const EntryView& entry) {
    if (!entry.key.starts_with(prefix_)) {
      return absl::InvalidArgumentError(
          base::ToAbsl(fmt::format("the key {} is not under the prefix {}",
                                   base::Printable(entry.key), base::Printable(prefix_))));
    }
    if (content_->records > 0 && entry.key <= last_key_) {
      return absl::InvalidArgumentError(
          base::ToAbsl(fmt::format("the keys are out of order at {}", base::Printable(entry.key))));
    }
    last_key_ = entry.key;
    if (keeps_) {
      content_->entries.Add(entry);
      content_->DescribeEntries();
      return absl::OkStatus();
    }
    const protocol::RecordDigest content =
        protocol::DigestOfContent(entry.key, entry.value, entry.expires, entry.metadata);
    content_->content.Add(content);
    content_->digest.Add(protocol::DigestOfRecord(content, entry.create_revision,
                                                  entry.mod_revision, entry.version, entry.lease));
    content_->bytes += entry.key.size() + entry.value.size() + entry.metadata.size();
    ++content_->records;
    return absl::OkStatus();
  }

 private:
  const std::string_view prefix_;
  GenerationContent* const content_;
  const bool keeps_;
  std::string last_key_;
};

// The end names the header too: header and records are of one writing.
std::string EncodeEnd(const GenerationContent& content) {
  ByteEncoder out;
  out.U8(kEnd);
  out.U64(content.records);
  out.U64(content.bytes);
  out.Digest(content.digest);
  out.Digest(content.content);
  out.U32(content.header_crc);
  return out.Take();
}

absl::Status ReadRecords(std::string_view block, bool attributes, Tally& tally) {
  ByteDecoder in(block);
  while (!in.at_end()) {
    const EntryView entry = DecodeEntry(in, attributes);
    if (!in.ok()) return Damaged("a record extends beyond its block");
    if (absl::Status status = tally.Add(entry); !status.ok()) return Damaged(base::Message(status));
  }
  return absl::OkStatus();
}

absl::StatusOr<GenerationContent> ReadHeaderFrame(base::FrameReader& reader) {
  std::string frame;
  const auto more = reader.Next(&frame);
  if (!more.ok()) return more.status();
  if (!*more) return absl::DataLossError("truncated: it is empty");
  auto header = DecodeHeader(frame);
  if (!header.ok()) return header.status();
  GenerationContent content;
  content.header = *std::move(header);
  content.header_crc = base::Crc32c(frame);
  return content;
}

absl::StatusOr<GenerationContent> ReadFrames(base::FrameReader& reader, bool with_entries,
                                             RecordBatch entries) {
  absl::StatusOr<GenerationContent> begun = ReadHeaderFrame(reader);
  if (!begun.ok()) return begun;
  GenerationContent content = *std::move(begun);
  content.entries = std::move(entries);
  std::string frame;
  absl::StatusOr<bool> more;
  Tally tally(content.header.prefix, &content, with_entries);
  for (;;) {
    more = reader.Next(&frame);
    if (!more.ok()) return more.status();
    if (!*more) return absl::DataLossError("truncated: its end is missing");
    const std::string_view body = frame;
    if (!body.empty() && static_cast<uint8_t>(body[0]) == kEnd) break;
    if (body.empty() || static_cast<uint8_t>(body[0]) != kRecords) {
      return Damaged("a block has an unknown type");
    }
    absl::Status status = ReadRecords(body.substr(1), content.header.attributes, tally);
    if (!status.ok()) return status;
  }
  if (frame != EncodeEnd(content)) {
    return Damaged("its records do not match its digest");
  }
  more = reader.Next(&frame);
  if (!more.ok()) return more.status();
  if (*more) return Damaged("it has extra data after its end");
  content.file_bytes = reader.offset();
  return content;
}

struct OpenedFile {
  Fd fd;
  uint64_t bytes = 0;
};

absl::StatusOr<OpenedFile> OpenGeneration(const std::string& path) {
  // Not blocked by a pipe that somebody made there.
  auto fd = OpenFile(path, O_RDONLY | O_NONBLOCK);
  if (!fd.ok()) return fd.status();
  struct stat info;
  if (fstat(fd->get(), &info) != 0) return DiskError("examine", path, errno);
  if (!S_ISREG(info.st_mode)) return absl::DataLossError("it is not a regular file");
  posix_fadvise(fd->get(), 0, 0, POSIX_FADV_SEQUENTIAL);
  return OpenedFile{*std::move(fd), static_cast<uint64_t>(info.st_size)};
}

}  // namespace

absl::StatusOr<GenerationContent> WriteGeneration(const GenerationHeader& header,
                                                  const RecordScan& records,
                                                  base::AtomicFile& file) {
  base::FrameWriter writer([&](std::string_view bytes) { return file.Append(bytes); });
  GenerationContent content;
  content.header = header;
  records([&](const EntryView& entry) {
    content.header.attributes |= HasAttributes(entry);
    return !content.header.attributes;
  });
  const std::string head = EncodeHeader(content.header);
  content.header_crc = base::Crc32c(head);
  absl::Status status = writer.Write(head);
  if (!status.ok()) return status;
  Tally tally(header.prefix, &content);
  ByteEncoder block;
  const auto write_block = [&] {
    if (block.size() == 0) return;
    status = writer.Write(block.bytes());
    block.Clear();
  };
  records([&](const EntryView& entry) {
    status = tally.Add(entry);
    if (!status.ok()) return false;
    if (block.size() == 0) block.U8(kRecords);
    EncodeEntry(entry, content.header.attributes, block);
    if (block.size() >= kGenerationBlockBytes) write_block();
    return status.ok();
  });
  if (status.ok()) write_block();
  if (status.ok()) status = writer.Write(EncodeEnd(content));
  if (!status.ok()) return status;
  content.file_bytes = writer.bytes();
  return content;
}

absl::StatusOr<GenerationHeader> ReadGenerationHeader(const std::string& path) {
  const auto file = OpenGeneration(path);
  if (!file.ok()) return file.status();
  base::FrameReader reader(base::SourceOf(file->fd.get(), file->bytes));
  absl::StatusOr<GenerationContent> content = ReadHeaderFrame(reader);
  if (!content.ok()) return content.status();
  return std::move(content->header);
}

absl::StatusOr<GenerationContent> ReadGenerationOutline(const std::string& path) {
  const auto file = OpenGeneration(path);
  if (!file.ok()) return file.status();
  base::FrameReader reader(base::SourceOf(file->fd.get(), file->bytes));
  absl::StatusOr<GenerationContent> content = ReadHeaderFrame(reader);
  if (!content.ok()) return content;
  // The end has a fixed size. Behind the magic, it reads like a sequence of one frame.
  const size_t size = base::kFrameHeadBytes + EncodeEnd(*content).size();
  std::string end = std::string(base::kFramesMagic) + std::string(size, '\0');
  if (file->bytes < reader.offset() + size ||
      std::cmp_not_equal(pread(file->fd.get(), end.data() + base::kFramesMagic.size(), size,
                               static_cast<off_t>(file->bytes - size)),
                         size)) {
    return absl::DataLossError("truncated: its end is missing");
  }
  std::string frame;
  if (const auto more = base::FrameReader(base::SourceOf(end)).Next(&frame); !more.ok())
    return more.status();
  ByteDecoder in(frame);
  in.U8();
  content->records = in.U64();
  content->bytes = in.U64();
  content->digest = in.Digest();
  content->content = in.Digest();
  content->file_bytes = file->bytes;
  if (frame != EncodeEnd(*content)) return Damaged("its end does not match its header");
  return content;
}

absl::StatusOr<GenerationContent> ReadGenerationContent(const std::string& path,
                                                        bool with_entries) {
  const auto file = OpenGeneration(path);
  if (!file.ok()) return file.status();
  base::FrameReader reader(base::SourceOf(file->fd.get(), file->bytes));
  RecordBatch entries;
  if (with_entries) {
    const uint64_t records = ReadGenerationOutline(path).value_or(GenerationContent()).records;
    // The count is not verified yet. The spare room is for keys that later changes add.
    const uint64_t plausible = std::min(records, file->bytes / kRecordBytesMin);
    entries.Reserve(plausible + plausible / 4);
  }
  return ReadFrames(reader, with_entries, std::move(entries));
}

}  // namespace holdfast::internal
