// What a mirror holds back because it may have crashed an earlier process, or because the service
// has marked it bad. An incident names all changes that were in probation, and most of them may be
// harmless. So a wrong guess has to be cheap:
//
// - For a minute after an incident, each of its changes is held back.
// - For an hour after MarkBad, data that has all of its changes is held back.
// - For an hour after a repeat, data that has all changes common to both incidents is held back.
// - A later decision (a push, a revert, a rollback or an undo) about one of its keys ends all this.
//
// It has no clock, thread or file.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "client/disk/last_good.h"
#include "client/mirror/hold.h"
#include "client/mirror/version.h"

namespace holdfast::internal {

inline constexpr absl::Duration kLongQuarantine = absl::Hours(1);

class Quarantine {
 public:
  // With `at_once`, each change of an incident is held back for an hour from when it is added.
  explicit Quarantine(bool at_once) : at_once_(at_once) {}

  // The crash has followed its record within the `probation`.
  void AddCrash(const Crash& crash, absl::Duration probation, absl::Duration now);
  // `served` is the data that the service has marked, and `blame` how it differs from the good
  // data.
  void AddMark(const Blame& blame, const MirrorSnapshot& served, std::string_view why,
               absl::Duration now);
  // Going back has not helped. From now on, a mark holds back only the very data that was marked.
  // Returns false if that changes nothing.
  bool NarrowMarks();
  // The head has every change from before this time.
  void NoteCompleteAt(absl::Duration time) { complete_at_ = std::max(complete_at_, time); }
  // A decision has changed this key.
  void Pardon(std::string_view key);
  // Returns false if there has been no incident since the last call.
  bool Clear();

  std::optional<Hold> Check(const Version& head, const Version& served, absl::Duration now) const;

 private:
  struct Incident {
    Blame blame;
    absl::Duration noted_at;  // When the process recorded the changes, some time before it.
    absl::Duration held_from;
    // A decision that arrives before the head is complete at this time may be the crash's cause.
    absl::Duration before = -absl::InfiniteDuration();
    uint64_t crash = 0;
    std::optional<std::string> marked_why = {};  // Absent for a crash.
    protocol::RecordDigest marked_set = {};
  };

  void Add(Incident incident);
  // The end of the hold that this incident causes, which may be past. `key` gets a key to blame.
  absl::Duration HeldUntil(const Incident& incident, const Version& head, const Version& served,
                           std::optional<std::string>* key) const;

  const bool at_once_;
  std::deque<Incident> incidents_;
  bool has_pardoned_ = false;
  absl::Duration complete_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::internal
