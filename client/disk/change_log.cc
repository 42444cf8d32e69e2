#include "client/disk/change_log.h"

#include <algorithm>
#include <utility>

#include "client/disk/byte_codec.h"
#include "client/disk/cache_directory.h"
#include "client/disk/entry_codec.h"

namespace holdfast::internal {
namespace {

// The first byte of a record.
constexpr uint8_t kStepRecord = 'S';
constexpr uint8_t kGoodRecord = 'G';
// The first byte of each change in a step.
constexpr uint8_t kDeletedKey = 0;
constexpr uint8_t kPlainRecord = 1;
constexpr uint8_t kRecordWithAttributes = 2;
// Stands in place of the index of a summary in the step before.
constexpr uint8_t kNewSummary = 0xff;

bool VisitStepChanges(ByteDecoder in, const ChangeLog::Visitor& visit) {
  while (in.ok() && !in.at_end()) {
    const uint8_t kind = in.U8();
    if (kind > kRecordWithAttributes) return false;
    const EntryView record = kind == kDeletedKey ? EntryView{.key = in.Text()}
                                                 : DecodeEntry(in, kind == kRecordWithAttributes);
    if (in.ok() && visit) visit(record.key, kind == kDeletedKey ? nullptr : &record);
  }
  return in.ok();
}

}  // namespace

TrialGeneration CachedId::InClaimFile() const {
  TrialGeneration id = InProbationFile();
  if (step != 0) id.digest.Add(protocol::DigestOfContent("step", std::to_string(step)));
  return id;
}

// A writer keeps the log below the size of the cache file. The rest of the limit is for marks.
ChangeLog::ChangeLog(const std::string& file_path, const GenerationContent& file)
    : log_(ChangeLogPathOf(file_path), file.file_bytes + kRecordLogBytesMax),
      header_crc_(file.header_crc),
      newest_{{file.header.number, 0, file.digest},
              file.header.revision,
              file.header.claim,
              file.header.held_before},
      latest_wall_(file.header.claim.wall.now) {}

void ChangeLog::ReadOn(uint32_t last_step, const Visitor& visit) {
  const absl::StatusOr<RecordLog::End> end = log_.Scan(offset_, [&](std::string_view record) {
    if (!Take(record, last_step, visit)) return false;
    offset_ += RecordLog::kHeadBytes + record.size();
    return true;
  });
  can_append_ = end.ok() && end->intact;
  health_ =
      end.ok() && end->damaged ? absl::DataLossError("its change log is damaged") : end.status();
}

bool ChangeLog::Take(std::string_view record, uint32_t last_step, const Visitor& visit) {
  ByteDecoder in(record);
  const uint8_t kind = in.U8();
  // The record may be left over from an earlier cache file with the same number.
  if (in.U32() != header_crc_) return in.ok();
  const uint32_t step = in.U32();
  if (kind == kGoodRecord && in.ok() && step > 0 && step <= newest_.id.step) NoteGood(step);
  // A later release may add other kinds.
  if (kind != kStepRecord) return in.ok();
  const protocol::RecordDigest before = in.Digest();
  if (step != newest_.id.step + 1 || before != newest_.id.digest || step > last_step)
    return in.ok();
  CachedStep next{.id = {newest_.id.number, step, in.Digest()}, .revision = in.U64()};
  const bool is_good = in.U8() != 0;
  next.claim = DecodeStoredClaim(in);
  ByteDecoder summaries(in.Text());
  if (!VisitStepChanges(in, nullptr) || !TakeSummaries(summaries, &next.held_before)) return false;
  if (visit) VisitStepChanges(in, visit);
  if (newest_.claim.wall.synchronized) last_dated_ = std::move(newest_.claim);
  latest_wall_ = std::max(latest_wall_, next.claim.wall.now);
  newest_ = std::move(next);
  is_good_.push_back(false);
  if (is_good) NoteGood(step);
  return true;
}

void ChangeLog::NoteGood(uint32_t step) {
  is_good_[step] = true;
  newest_good_ = std::max(newest_good_, step);
}

const StoredClaim* ChangeLog::dated_claim() const {
  if (newest_.claim.wall.synchronized) return &newest_.claim;
  return last_dated_.has_value() ? &*last_dated_ : nullptr;
}

// A summary takes up to 4 KiB and rarely changes, so a step refers to those of the step before.
void ChangeLog::EncodeSummaries(const std::vector<SnapshotSummary>& summaries,
                                ByteEncoder& out) const {
  const std::vector<SnapshotSummary>& known = newest_.held_before;
  for (const SnapshotSummary& summary : summaries) {
    const auto same = std::ranges::find_if(known, [&summary](const SnapshotSummary& other) {
      return other.keys == summary.keys && other.bytes == summary.bytes &&
             other.trusted == summary.trusted && other.sample == summary.sample;
    });
    if (same == known.end()) {
      out.U8(kNewSummary);
      EncodeHeld({summary}, out);
    } else {
      out.U8(static_cast<uint8_t>(same - known.begin()));
      out.Length(summary.ago);
    }
  }
}

bool ChangeLog::TakeSummaries(ByteDecoder& in, std::vector<SnapshotSummary>* summaries) const {
  while (!in.at_end()) {
    const uint8_t index = in.U8();
    if (summaries->size() == kSummariesMax) return false;
    if (index == kNewSummary) {
      std::vector<SnapshotSummary> one = DecodeHeld(in);
      if (one.size() != 1) return false;
      summaries->push_back(std::move(one.front()));
    } else {
      if (index >= newest_.held_before.size()) return false;
      summaries->emplace_back(newest_.held_before[index]).ago = in.Length();
    }
  }
  return in.ok();
}

std::optional<std::string> ChangeLog::Encode(const CachedStep& step, bool is_good,
                                             const ChangedKeys& changed, const RecordFinder& find,
                                             uint64_t bytes_max) const {
  ByteEncoder out;
  out.U8(kStepRecord);
  out.U32(header_crc_);
  out.U32(step.id.step);
  out.Digest(newest_.id.digest);
  out.Digest(step.id.digest);
  out.U64(step.revision);
  out.U8(is_good ? 1 : 0);
  internal::Encode(step.claim, out);
  ByteEncoder summaries;
  EncodeSummaries(step.held_before, summaries);
  out.Text(summaries.bytes());
  for (const std::string& key : changed.keys()) {
    if (out.size() > bytes_max) break;
    if (const std::optional<EntryView> record = find(key)) {
      out.U8(HasAttributes(*record) ? kRecordWithAttributes : kPlainRecord);
      EncodeEntry(*record, HasAttributes(*record), out);
    } else {
      out.U8(kDeletedKey);
      out.Text(key);
    }
  }
  if (RecordLog::kHeadBytes + out.size() > bytes_max) return std::nullopt;
  return out.Take();
}

absl::Status ChangeLog::MarkGood(const CachedId& id) const {
  ByteEncoder out;
  out.U8(kGoodRecord);
  out.U32(header_crc_);
  out.U32(id.step);
  return log_.Append(out.bytes());
}

}  // namespace holdfast::internal
