// What the tokens of callers may read, as the store has told it (Agent A2).
// Threads: all. Callbacks run inside the call or on the library's thread.
#pragma once

#include <cstddef>
#include <list>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "agent/key_span.h"
#include "agent/store/members.h"
#include "base/clock.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

inline constexpr size_t kReadersMax = 10'000;
inline constexpr absl::Duration kRightsStandFor = absl::Seconds(5);

// OK, or what a member would say whose rights are these and so old (Auth P1, O2, O3). Pure.
// REQUIRES: the intervals are in the order of their beginnings.
absl::Status MayRead(const v1::WhoAmIResponse& rights, absl::Duration age, const KeySpan& keys);

class Readers {
 public:
  // `members` outlives it.
  explicit Readers(Members* members) : members_(*members) {}

  // Unavailable: nobody can say now.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void Judge(std::string_view token, std::vector<KeySpan> keys, Done done);

  void Bequeath(v1::AgentEstate* out);
  // `asked`: from before the estate was asked for.
  void Inherit(const v1::AgentEstate& estate, const base::ClockSample& asked);

 private:
  struct Known {
    std::string digest;
    v1::WhoAmIResponse rights;
    base::ClockSample at;  // Freshness 5
    absl::Duration extra = absl::InfiniteDuration();
    absl::Duration tried_at = -absl::InfiniteDuration();
    bool in_vain = false;  // the last try

    absl::Duration Age() const;
    absl::Status Verdict(const std::vector<KeySpan>& keys) const;
  };
  struct Waiter {
    std::vector<KeySpan> keys;
    Done done;
  };

  void Ask(std::string_view token, const std::string& digest);
  void OnAnswer(const std::string& digest, const base::ClockSample& asked, const Reply& reply);
  // Both under the lock.
  Known* Use(const std::string& digest);
  Known* Remember(Known known);

  Members& members_;
  std::mutex mutex_;
  std::list<Known> known_;  // the last that was used first
  std::unordered_map<std::string, std::list<Known>::iterator> by_digest_;
  // Those for which a question is under way.
  std::unordered_map<std::string, std::vector<Waiter>> asking_;
};

}  // namespace holdfast::agent
