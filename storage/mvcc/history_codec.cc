#include "storage/mvcc/history_codec.h"

#include <fmt/format.h>
#include <lz4.h>

#include <array>
#include <bit>
#include <charconv>
#include <initializer_list>

#include "base/crc32c.h"
#include "base/strings.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {
namespace {

constexpr uint64_t kSegmentMagic = 0x4846'4849'5354'0001;  // "HFHIST", then 1.
constexpr size_t kCrcBytes = 4;
constexpr size_t kNameDigits = 16;
constexpr int kHex = 16;
constexpr size_t kMinSavingDivisor = 8;
constexpr uint64_t kLz4RatioMax = 255;  // LZ4's maximum.

std::string EncodeNumbers(std::initializer_list<uint64_t> numbers) {
  std::string out;
  for (const uint64_t number : numbers) base::AppendBigEndian64(out, number);
  return out;
}

uint64_t NumberAt(std::string_view bytes, size_t index) {
  return base::ReadBigEndian64(bytes.substr(index * sizeof(uint64_t)));
}

uint32_t EntryCrc(uint64_t segment_id, uint64_t position, std::string_view bytes) {
  const uint64_t place = segment_id + position;
  return base::ExtendCrc32c(static_cast<uint32_t>(place ^ (place >> 32)), bytes);
}

size_t VarintBytes(uint64_t value) { return (std::bit_width(value | 1) + 6) / 7; }

void AppendVarint(uint64_t value, std::string* out) {
  std::array<char, kVarintBytesMax> bytes{};
  out->append(bytes.data(), EncodeVarint(value, bytes.data()));
}

// Returns an empty string if compression saves too little.
std::string CompressEntryBody(std::string_view body) {
  if (body.size() > LZ4_MAX_INPUT_SIZE) return {};
  std::string compressed(body.size() - body.size() / kMinSavingDivisor, '\0');
  compressed.resize(static_cast<size_t>(LZ4_compress_default(body.data(), compressed.data(),
                                                             static_cast<int>(body.size()),
                                                             static_cast<int>(compressed.size()))));
  return compressed;
}

bool DecompressEntryBody(std::string_view compressed, uint64_t bytes, std::vector<char>* out) {
  if (bytes > LZ4_MAX_INPUT_SIZE || bytes < compressed.size() ||
      bytes > kLz4RatioMax * compressed.size()) {
    return false;
  }
  out->resize(bytes);
  const auto size = static_cast<int>(bytes);
  return LZ4_decompress_safe(compressed.data(), out->data(), static_cast<int>(compressed.size()),
                             size) == size;
}

}  // namespace

std::string SegmentFileName(uint64_t begin) { return fmt::format("{:016x}.history", begin); }

std::optional<uint64_t> ParseSegmentFileName(std::string_view name) {
  if (name.size() <= kNameDigits) return std::nullopt;
  uint64_t begin = 0;
  std::from_chars(name.data(), name.data() + kNameDigits, begin, kHex);
  return name == SegmentFileName(begin) ? std::optional(begin) : std::nullopt;
}

std::string EncodeSegmentHeader(const SegmentHeader& header) {
  std::string out = EncodeNumbers({kSegmentMagic, header.name.id, header.name.begin,
                                   static_cast<uint64_t>(header.first_revision),
                                   header.previous.begin, header.previous.id});
  base::AppendBigEndian32(out, base::Crc32c(out));
  return out;
}

std::optional<SegmentHeader> DecodeSegmentHeader(std::string_view bytes) {
  if (bytes.size() != kSegmentHeaderBytes) return std::nullopt;
  const SegmentHeader header = {.name = {NumberAt(bytes, 2), NumberAt(bytes, 1)},
                                .first_revision = static_cast<int64_t>(NumberAt(bytes, 3)),
                                .previous = {NumberAt(bytes, 4), NumberAt(bytes, 5)}};
  return EncodeSegmentHeader(header) == bytes ? std::optional(header) : std::nullopt;
}

std::string EncodeHistoryBlock(const HistoryBlock& block) {
  return EncodeNumbers({block.begin, block.end});
}

std::optional<HistoryBlock> DecodeHistoryBlock(std::string_view bytes) {
  if (bytes.size() != 2 * sizeof(uint64_t)) return std::nullopt;
  const HistoryBlock block = {NumberAt(bytes, 0), NumberAt(bytes, 1)};
  return block.begin <= block.end ? std::optional(block) : std::nullopt;
}

std::string EncodeHistoryEnd(const HistoryEnd& end) {
  return EncodeNumbers({static_cast<uint64_t>(end.first_revision), end.last.begin, end.last.id,
                        end.tail.begin, end.tail.end});
}

std::optional<HistoryEnd> DecodeHistoryEnd(std::string_view bytes) {
  constexpr size_t kBeforeTail = 3 * sizeof(uint64_t);
  if (bytes.size() < kBeforeTail) return std::nullopt;
  const std::optional<HistoryBlock> tail = DecodeHistoryBlock(bytes.substr(kBeforeTail));
  if (!tail.has_value()) return std::nullopt;
  return HistoryEnd{.first_revision = static_cast<int64_t>(NumberAt(bytes, 0)),
                    .last = {NumberAt(bytes, 1), NumberAt(bytes, 2)},
                    .tail = *tail};
}

size_t SegmentBodyBytes(const SegmentEntry& entry) {
  return VarintBytes(entry.key.size()) + entry.key.size() + VarintBytes(entry.record.size()) +
         entry.record.size() + VarintBytes(entry.back) + entry.previous.size();
}

bool AppendSegmentEntry(uint64_t segment_id, uint64_t position, const SegmentEntry& entry,
                        bool compress, std::string* out) {
  const size_t at = out->size();
  const size_t body_bytes = SegmentBodyBytes(entry);
  out->append(kCrcBytes, '\0');
  AppendVarint(VarintBytes(0) + body_bytes, out);
  AppendVarint(0, out);
  AppendVarint(entry.key.size(), out);
  out->append(entry.key);
  AppendVarint(entry.record.size(), out);
  out->append(entry.record);
  AppendVarint(entry.back, out);
  out->append(entry.previous);
  const std::string compressed =
      compress ? CompressEntryBody(std::string_view(*out).substr(out->size() - body_bytes)) : "";
  if (!compressed.empty()) {
    out->resize(at + kCrcBytes);
    AppendVarint(VarintBytes(body_bytes) + compressed.size(), out);
    AppendVarint(body_bytes, out);
    out->append(compressed);
  }
  const uint32_t crc =
      EntryCrc(segment_id, position, std::string_view(*out).substr(at + kCrcBytes));
  for (size_t i = 0; i < kCrcBytes; ++i) (*out)[at + i] = static_cast<char>(crc >> (24 - 8 * i));
  return !compressed.empty();
}

std::optional<uint64_t> SegmentEntryBytes(std::string_view bytes) {
  if (bytes.size() < kCrcBytes) return std::nullopt;
  std::string_view rest = bytes.substr(kCrcBytes);
  uint64_t length = 0;
  if (!TakeVarint(&rest, &length) || length > UINT32_MAX) return std::nullopt;
  return bytes.size() - rest.size() + length;
}

std::optional<SegmentEntry> DecodeSegmentEntry(uint64_t segment_id, uint64_t position,
                                               std::string_view bytes,
                                               std::vector<char>* decompressed) {
  if (bytes.size() < kCrcBytes) return std::nullopt;
  std::string_view rest = bytes.substr(kCrcBytes);
  if (base::ReadBigEndian32(bytes) != EntryCrc(segment_id, position, rest)) return std::nullopt;
  std::string_view body;
  uint64_t decompressed_bytes = 0;
  if (!TakeSized(&rest, &body) || !rest.empty() || !TakeVarint(&body, &decompressed_bytes)) {
    return std::nullopt;
  }
  if (decompressed_bytes != 0) {
    if (!DecompressEntryBody(body, decompressed_bytes, decompressed)) return std::nullopt;
    body = {decompressed->data(), decompressed->size()};
  }
  SegmentEntry entry;
  if (!TakeSized(&body, &entry.key) || !TakeSized(&body, &entry.record) ||
      !TakeVarint(&body, &entry.back)) {
    return std::nullopt;
  }
  entry.previous = body;
  return entry;
}

}  // namespace holdfast::storage::mvcc
