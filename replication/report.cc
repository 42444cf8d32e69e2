#include "replication/report.h"

#include <algorithm>

#include "base/strings.h"

namespace holdfast::raft {
namespace {

constexpr size_t kFields = 10;
constexpr size_t kDiskBytes = 5;
constexpr uint64_t kInfinite = INT64_MAX;

// Abseil converts an infinite duration to INT64_MAX.
uint64_t ToWire(absl::Duration time) {
  return static_cast<uint64_t>(std::max<int64_t>(0, absl::ToInt64Microseconds(time)));
}

absl::Duration FromWire(uint64_t microseconds) {
  return microseconds >= kInfinite ? absl::InfiniteDuration() : absl::Microseconds(microseconds);
}

}  // namespace

std::string Report::Encode() const {
  std::string bytes;
  for (const uint64_t field :
       {number, echo, ToWire(echo_held), ToWire(flush), ToWire(cost), priority, applied.value,
        move_number, ToWire(move_age), ToWire(move_pause)}) {
    base::AppendBigEndian64(bytes, field);
  }
  for (const Room one : {room, room_without_recipient}) bytes.push_back(static_cast<char>(one));
  for (const bool flag : {is_paused, has_disk_alarm, leads}) bytes.push_back(flag ? 1 : 0);
  return bytes;
}

std::optional<Report> Report::Decode(std::string_view bytes) {
  if (bytes.size() < kFields * sizeof(uint64_t) + kDiskBytes) return std::nullopt;
  const auto next = [&bytes] {
    const uint64_t field = base::ReadBigEndian64(bytes);
    bytes.remove_prefix(sizeof(field));
    return field;
  };
  Report report = {.number = next(),
                   .echo = next(),
                   .echo_held = FromWire(next()),
                   .flush = FromWire(next()),
                   .cost = FromWire(next()),
                   .priority = next(),
                   .applied = Index(next()),
                   .move_number = next(),
                   .move_age = FromWire(next()),
                   .move_pause = FromWire(next())};
  report.room = std::min(static_cast<Room>(bytes[0]), Room::kAmple);
  report.room_without_recipient = std::min(static_cast<Room>(bytes[1]), Room::kAmple);
  report.is_paused = bytes[2] != 0;
  report.has_disk_alarm = bytes[3] != 0;
  report.leads = bytes[4] != 0;
  return report;
}

}  // namespace holdfast::raft
