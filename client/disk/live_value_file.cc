#include "client/disk/live_value_file.h"

#include <cstdint>

#include <fmt/format.h>

#include "client/disk/byte_codec.h"
#include "client/disk/entry_codec.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {
namespace {

constexpr uint8_t kLiveValueFormat = 1;

}  // namespace

LiveValueFile::LiveValueFile(const std::string& dir, std::string_view stem, std::string_view key)
    : key_(key),
      file_(fmt::format("{}/{}.live-{:016x}", dir, stem, protocol::DigestOfContent(key, "").high)) {
}

std::string LiveValueFile::ReadPayload() const {
  const RecordLog::Content content = file_.Read().value_or(RecordLog::Content());
  return content.records.empty() ? "" : content.records.front();
}

std::optional<Entry> LiveValueFile::Read(const protocol::StoreId& store) const {
  const std::string payload = ReadPayload();
  ByteDecoder in(payload);
  if (in.U8() != kLiveValueFormat) return std::nullopt;
  const protocol::StoreId origin = {.cluster_id = in.U64(), .incarnation = in.U64()};
  const EntryView record = DecodeEntry(in, /*attributes=*/false);
  if (!in.ok() || origin != store || record.key != key_) return std::nullopt;
  return record.ToEntry();
}

absl::Status LiveValueFile::Write(const protocol::StoreId& store, const Entry& record) const {
  ByteEncoder out;
  out.U8(kLiveValueFormat);
  out.U64(store.cluster_id);
  out.U64(store.incarnation);
  EncodeEntry(record, /*attributes=*/false, out);
  if (ReadPayload() == out.bytes()) return absl::OkStatus();
  const absl::Status status = file_.Replace({out.Take()});
  // Another process is writing the same file, or the directory was removed, which the mirror
  // notices by itself.
  const bool is_harmless =
      absl::IsAborted(status) || absl::IsFailedPrecondition(status) || absl::IsNotFound(status);
  return is_harmless ? absl::OkStatus() : status;
}

}  // namespace holdfast::internal
