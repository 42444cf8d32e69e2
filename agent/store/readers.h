// Decides whether a caller's token may read a copy (Agent A2), and keeps the answers current: the
// agent asks for the store's auth version each second, and asks about each token when it changes.
// Threads: all. Callbacks run inside the call or on the library's thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "agent/key_span.h"
#include "agent/runtime_scheduler.h"
#include "agent/store/members.h"
#include "agent/store/rights_file.h"
#include "agent/store/rights_table.h"
#include "base/runtime.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

inline constexpr absl::Duration kRightsStandFor = absl::Seconds(5);
// The members' default for --auth-token-ttl.
inline constexpr absl::Duration kReaderIdleMax = absl::Hours(24);

// Keys of one copy that a caller wants to read.
struct Wanted {
  KeySpan keys;
  uint64_t incarnation = 0;   // Of the copy; 0: it has nothing of any store.
  bool lost_history = false;  // The store was rolled back, and the copy is from before that.
};

// What the mirrors have seen of the store.
struct StoreSeen {
  uint64_t incarnation = 0;
  bool live = false;
  uint64_t updates = 0;  // Grows with each change of a copy.
};

class Readers {
 public:
  // `members` outlives it. `dir` is the agent's directory, or empty.
  Readers(base::Runtime* runtime, Members* members, const std::string& dir,
          std::function<StoreSeen()> store_seen);

  // One of these two is called first.
  void LoadFromDisk();
  // `asked`: from before the estate was asked for.
  void Inherit(const v1::AgentEstate& estate, const base::ClockSample& asked);
  // No listener reads by token, so nothing would keep the file current. Start is not called.
  void Disable() { file_.Remove(); }
  void Start();

  // Unavailable: nobody can say now.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  void Judge(std::string_view token, std::vector<Wanted> wanted, Done done);

  void Bequeath(v1::AgentEstate* out);
  // Nothing is written afterwards. `for_successor`: the file is another process's already.
  void Close(bool for_successor);
  bool disk_failing() const { return file_.failing(); }

 private:
  struct Waiter {
    std::vector<Wanted> wanted;
    Done done;
  };
  struct Verdict {
    std::optional<absl::Status> status;  // Absent: the store has never said.
    bool current = true;
  };

  // These need the lock.
  Verdict VerdictOf(const Reader* reader, const std::vector<Wanted>& wanted) const;
  bool IsCurrent(const Reader& reader, const Era& era, const Said& said) const;
  // Absent: the reply is no answer.
  std::optional<std::pair<Era, Said>> Read(const Reply& reply, const base::ClockSample& asked,
                                           const StoreSeen& seen);
  void PlanRenewals();

  void Tick();
  void Renew();
  // Without a token it asks in the agent's own name.
  void Ask(std::optional<std::string> token);
  void OnOwnAnswer(const base::ClockSample& asked, const Reply& reply);
  void OnAnswer(const std::string& token, const base::ClockSample& asked, const Reply& reply);

  base::Runtime* const runtime_;
  Members& members_;
  const std::function<StoreSeen()> store_seen_;
  std::mutex mutex_;
  RightsFile file_;
  RightsTable table_;
  // By digest: the tokens for which a question is under way.
  std::unordered_map<std::string, std::vector<Waiter>> asking_;
  std::deque<std::string> to_renew_;  // digests

  Era era_;               // of the store that answered last
  bool silent_ = false;   // The agent's last question got no answer.
  bool polling_ = false;  // Such a question is under way.
  uint64_t updates_polled_ = 0;
  absl::Duration next_poll_ = -absl::InfiniteDuration();
  absl::Duration next_plan_ = -absl::InfiniteDuration();
  absl::Duration next_save_ = -absl::InfiniteDuration();
  absl::Duration version_told_at_ = -absl::InfiniteDuration();
  uint64_t version_planned_ = 0;
  RuntimeScheduler timers_{runtime_, "hf-readers"};  // Its own, because it waits for the disk.
};

}  // namespace holdfast::agent
