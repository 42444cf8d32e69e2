// What mirrors tell this member during a rollout, and what they are offered in return (Rollout S5).
// It is kept in memory until the rollout ends.
//
// Threads: all methods from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "server/apply/revocations.h"
#include "server/rollouts/board.h"

namespace holdfast::server {

class CheckIns {
 public:
  // Of one rollout at one member, so that a census fits one message. Further mirrors take no part.
  static constexpr size_t kMirrorsMax = 30'000;
  // Of all rollouts together.
  static constexpr size_t kEntriesMax = 300'000;
  static constexpr int kMirrorsPerRequestMax = 1000;
  static constexpr size_t kReasonBytesMax = 400;
  // Mirrors that a census names.
  static constexpr size_t kNamedMax = 60;
  // Of changes sent to mirrors. A mirror that comes too soon gets them at its next check-in.
  static constexpr double kOfferedBytesPerSecond = 64 << 20;

  struct Visit {
    absl::Duration now;
    std::string peer = {};
    std::string site = {};  // of this member
    // Of this member's data; nullopt: unknown, or the data is in doubt.
    std::optional<absl::Duration> age = absl::ZeroDuration();
    uint64_t incarnation = 0;
    // Whether the caller may read a prefix.
    std::function<absl::Status(std::string_view prefix)> may_read = nullptr;
  };
  // Fills in all of the response but `revision`. InvalidArgument: the request exceeds a limit.
  absl::Status Take(const StagingState& state, const v1::CheckInRequest& request,
                    const Visit& visit, v1::CheckInResponse* response);

  v1::Census TakeCensus(int64_t rollout, absl::Duration now) const;
  // Notes when a rollout is committed, and forgets those that are no longer in progress.
  void Follow(const StagingState& state, absl::Duration now);

 private:
  struct Entry {
    v1::Census::Mirror said;
    absl::Duration heard_at;
    bool chosen = false;
  };
  using Entries = absl::flat_hash_map<uint64_t, Entry>;
  struct OfRollout {
    Entries entries;
    Revocations revocations;
    absl::Duration committed_at = absl::InfiniteDuration();
  };

  void NoteRevocations(const v1::Rollout& rollout, const std::string& prefix,
                       const std::string& who);
  void Record(const StagedPrefix& staged, v1::Census::Mirror said, absl::Duration now);
  void Offer(const StagedPrefix& staged, const v1::MirrorCheckIn& mirror, absl::Duration now,
             v1::CheckInResponse* response);

  mutable std::mutex mutex_;
  std::map<int64_t, OfRollout> rollouts_;  // under mutex_, as the next two
  size_t entries_ = 0;
  absl::Duration offers_paid_at_ =
      -absl::InfiniteDuration();  // when the bytes sent are made up for
};

}  // namespace holdfast::server
