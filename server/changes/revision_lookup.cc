#include "server/changes/revision_lookup.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/user_text.h"

namespace holdfast::server {
namespace {

using command::v1::Note;
using storage::MvccStore;

// The caller's clock may be this far ahead of the member's.
constexpr absl::Duration kClockSlack = absl::Seconds(5);

int64_t OldestReadable(const storage::AppliedState& state) {
  return std::max<int64_t>(state.compact_revision, 1);
}

std::string TimeText(int64_t unix_ms) {
  return absl::FormatTime("%Y-%m-%dT%H:%M:%SZ", absl::FromUnixMillis(unix_ms), absl::UTCTimeZone());
}

// Returns 0 if the time is unknown.
absl::StatusOr<int64_t> TimeOf(const MvccStore::View& view, int64_t revision) {
  const auto note = RevisionMetadataAt(view, revision);
  if (!note.ok()) return note.status();
  return note->has_value() ? (*note)->at_ms() : 0;
}

// Returns the first revision whose own or next available metadata has a time after `unix_ms`, or
// the newest revision plus one if there is none. Members' clocks differ, so the times may cross
// `unix_ms` more than once, and the search then finds one of those places.
absl::StatusOr<int64_t> FirstAfter(const MvccStore::View& view, int64_t unix_ms) {
  int64_t low = OldestReadable(view.applied());
  int64_t high = view.applied().revision + 1;
  while (low < high) {
    const int64_t middle = low + (high - low) / 2;
    const auto found = view.FindNote(middle);
    if (!found.ok()) return found.status();
    Note note;
    if (!found->has_value() || (note.ParseFromString((*found)->bytes) && note.at_ms() > unix_ms)) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return low;
}

absl::StatusOr<int64_t> RevisionAtTime(const MvccStore::View& view, int64_t unix_ms) {
  const storage::AppliedState& state = view.applied();
  const absl::StatusOr<int64_t> after = FirstAfter(view, unix_ms);
  if (!after.ok()) return after.status();
  // Revision 1, the empty store, counts as having always existed.
  const int64_t revision = std::max<int64_t>(*after - 1, 1);
  const absl::StatusOr<int64_t> own = TimeOf(view, revision);
  if (!own.ok()) return own.status();
  const absl::StatusOr<int64_t> next = TimeOf(view, revision + 1);
  if (!next.ok()) return next.status();
  if (revision < OldestReadable(state)) {
    return absl::OutOfRangeError(
        fmt::format("holdfast: the history does not reach back to {}: it begins at revision {}{}",
                    TimeText(unix_ms), OldestReadable(state),
                    *next != 0 ? ", written at " + TimeText(*next) : ""));
  }
  if ((revision == 1 || *own != 0) && (revision == state.revision || *next != 0)) return revision;
  return absl::OutOfRangeError(
      fmt::format("holdfast: the revisions around {} have no timestamps, because an earlier "
                  "release or a restore wrote them: specify a revision instead",
                  TimeText(unix_ms)));
}

}  // namespace

absl::Status CheckReadable(const storage::AppliedState& state, int64_t revision) {
  if (revision > state.revision) {
    return absl::OutOfRangeError(fmt::format(
        "holdfast: revision {} is in the future: the newest is {}", revision, state.revision));
  }
  if (revision >= OldestReadable(state)) return absl::OkStatus();
  return absl::OutOfRangeError(
      fmt::format("holdfast: revision {} {}: the oldest available revision is {}", revision,
                  revision < 1 ? "does not exist" : "has been compacted", OldestReadable(state)));
}

absl::StatusOr<int64_t> RevisionOf(const MvccStore::View& view, const v1::Moment& moment,
                                   absl::Time now) {
  if (moment.has_unix_ms()) {
    if (absl::FromUnixMillis(moment.unix_ms()) <= now + kClockSlack) {
      return RevisionAtTime(view, moment.unix_ms());
    }
    return absl::OutOfRangeError(
        fmt::format("holdfast: {} is in the future: this member's clock shows {}",
                    TimeText(moment.unix_ms()), TimeText(absl::ToUnixMillis(now))));
  }
  const int64_t revision = moment.has_revision() ? moment.revision() : view.applied().revision;
  if (absl::Status status = CheckReadable(view.applied(), revision); !status.ok()) return status;
  return revision;
}

}  // namespace holdfast::server
