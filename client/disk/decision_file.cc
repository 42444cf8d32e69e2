#include "client/disk/decision_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <fmt/format.h>

#include "client/disk/byte_codec.h"
#include "client/disk/disk_file.h"
#include "client/disk/slot_file.h"

namespace holdfast::internal {
namespace {

constexpr size_t kDecisionSlotBytes = 64;

}  // namespace

DecisionFile::DecisionFile(const std::string& dir, std::string_view stem)
    : path_(fmt::format("{}/{}.decision", dir, stem)) {}

Decision DecisionFile::Read() const {
  const auto fd = OpenFile(path_, O_RDONLY | O_NONBLOCK);
  const auto record = fd.ok() ? ReadSlots(fd->get(), kDecisionSlotBytes) : std::nullopt;
  if (!record.has_value()) return {};
  ByteDecoder in(record->bytes);
  const Decision decision = {.incarnation = in.U64(), .revision = in.U64()};
  return in.ok() ? decision : Decision();
}

absl::Status DecisionFile::Write(const Decision& decision) const {
  const auto fd = OpenFile(path_, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK);
  if (!fd.ok()) return fd.status();
  ByteEncoder out;
  out.U64(decision.incarnation);
  out.U64(decision.revision);
  const uint64_t sequence =
      ReadSlots(fd->get(), kDecisionSlotBytes).value_or(SlotRecord()).sequence;
  return WriteSlot(fd->get(), path_, kDecisionSlotBytes, sequence + 1, out.Take());
}

void DecisionFile::Remove() const { unlink(path_.c_str()); }

}  // namespace holdfast::internal
