#include "client/disk/claim_file.h"

#include <fcntl.h>

#include <cstddef>
#include <cstdint>
#include <string>

#include "client/disk/byte_codec.h"
#include "client/disk/disk_file.h"
#include "client/disk/slot_file.h"

namespace holdfast::internal {
namespace {

constexpr uint8_t kClaimFormat = 1;
constexpr size_t kClaimSlotBytes = 1024;

}  // namespace

std::optional<SideRecord> ReadClaimFile(const CachePlace& place) {
  const auto fd = OpenFile(place.PathOf("claim"), O_RDONLY | O_NONBLOCK);
  if (!fd.ok()) return std::nullopt;
  const auto record = ReadSlots(fd->get(), kClaimSlotBytes);
  if (!record.has_value()) return std::nullopt;
  ByteDecoder in(record->bytes);
  if (in.U8() != kClaimFormat) return std::nullopt;
  SideRecord side;
  side.generation.number = in.U64();
  side.generation.digest = in.Digest();
  side.claim = DecodeStoredClaim(in);
  if (!in.ok()) return std::nullopt;
  return side;
}

absl::Status WriteClaimFile(const CachePlace& place, const SideRecord& side) {
  const std::string path = place.PathOf("claim");
  const auto fd = OpenFile(path, O_RDWR | O_CREAT | O_NOFOLLOW);
  if (!fd.ok()) return fd.status();
  ByteEncoder out;
  out.U8(kClaimFormat);
  out.U64(side.generation.number);
  out.Digest(side.generation.digest);
  Encode(side.claim, out);
  const uint64_t sequence = ReadSlots(fd->get(), kClaimSlotBytes).value_or(SlotRecord()).sequence;
  return WriteSlot(fd->get(), path, kClaimSlotBytes, sequence + 1, out.bytes());
}

}  // namespace holdfast::internal
