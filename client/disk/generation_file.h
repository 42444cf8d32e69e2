// One last-known-good copy: all records of a prefix at one revision. Layout:
// docs/internals/disk-cache.md.
//
// Threads: none of its own. Memory: when writing one block, when reading the records and one block.
// Errors of reading: DataLoss: damaged, cut off, or no such file at all; Unimplemented: written in
// a format of a later version; else the disk's. None is ever answered with records.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/disk/last_good.h"
#include "client/disk/stored_claim.h"
#include "client/process/disk_file.h"
#include "client/versions/record_batch.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

inline constexpr uint32_t kGenerationFormat = 1;
// The newest format. It is written if a record has an expiry or metadata.
inline constexpr uint32_t kGenerationFormatWithAttributes = 2;
// Of keys and values in one block, which has its own CRC; one record more may come on top.
inline constexpr size_t kGenerationBlockBytes = size_t{128} << 10;

struct GenerationHeader {
  uint64_t number = 0;
  protocol::StoreId store = {};  // The file does not keep its time.
  uint64_t revision = 0;
  std::string prefix = {};
  StoredClaim claim = {};
  std::vector<SnapshotSummary> held_before = {};  // `ago`: when the file was written
  bool needs_log = false;                         // True if its log may have revocations.
  bool attributes = false;  // kGenerationFormatWithAttributes; WriteGeneration sets it
};

struct GenerationContent {
  GenerationHeader header;
  RecordBatch entries;  // empty if they were not asked for
  size_t records = 0;
  size_t bytes = 0;                // of keys and values
  protocol::RecordDigest digest;   // of the records, as VersionStore::RecordsDigest
  protocol::RecordDigest content;  // of keys and values, as VersionStore::ContentDigest
  uint64_t file_bytes = 0;
  uint32_t header_crc = 0;  // Differs between two writes of the same records.

  // Sets the count, the size and the digests to those of `entries`.
  void DescribeEntries() {
    records = entries.size();
    bytes = entries.bytes();
    digest = entries.records_digest();
    content = entries.content_digest();
  }
};

// The remembered snapshots, as a header has them. DecodeHeld returns none if they are malformed.
void EncodeHeld(const std::vector<SnapshotSummary>& sets, ByteEncoder& out);
std::vector<SnapshotSummary> DecodeHeld(ByteDecoder& in);

// Writes it all to `file`; the caller syncs and commits. Returns what a reader will find, without
// the entries. InvalidArgument: the records are not in key order, not all of the prefix, or one is
// larger than a block may be.
absl::StatusOr<GenerationContent> WriteGeneration(const GenerationHeader& header,
                                                  const RecordScan& records,
                                                  base::AtomicFile& file);

// NotFound: it is not there (any more).
absl::StatusOr<GenerationHeader> ReadGenerationHeader(const std::string& path);
// Reads only the header and the end, so it does not notice damage among the records.
absl::StatusOr<GenerationContent> ReadGenerationOutline(const std::string& path);
absl::StatusOr<GenerationContent> ReadGenerationContent(const std::string& path, bool with_entries);

}  // namespace holdfast::internal
