// Monitors the calls and streams that the agent has forwarded to members. If a member leaves a call
// without a response, the watchdog has it probed. If the member turns out to be unreachable, the
// watchdog abandons everything that waits for it (Agent R5). When the agent learns that the cluster
// has started a new history, as after a restore, the watchdog also abandons the calls of
// Kind::kWait that began before.
//
// Memory use is bounded, because each entry is a forwarded call and MemberClient limits those.
//
// This class is thread-safe. Callbacks run on the thread of the dispatcher's event loop, without a
// lock held.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <vector>

#include "absl/time/time.h"
#include "base/runtime.h"
#include "client/call/dispatcher.h"

namespace holdfast::agent {

class ForwardWatchdog {
 public:
  // Abandoning anything but a read has a cost for its caller, so that happens only once the
  // member has been unresponsive for this long.
  static constexpr absl::Duration kGrace = absl::Milliseconds(300);

  enum class Kind {
    kRead,     // A read, which can be sent to another member.
    kRequest,  // Any other call that should get a prompt response.
    kWait,     // A stream, a lock or an election, which may be idle for a long time.
  };

  // `dispatcher` is the part of the client library that sends calls and tracks the health of the
  // members. It must outlive this object, and its event loop must be stopped before this object is
  // destroyed.
  ForwardWatchdog(base::Runtime* runtime, internal::Dispatcher* dispatcher)
      : runtime_(runtime), dispatcher_(*dispatcher), members_(internal::kEndpointsMax) {}

  // Add monitors a call for as long as the returned Entry lives. `endpoint` is the member's index
  // in the dispatcher's endpoints. `abandon` has to cancel the call. It runs at most once, possibly
  // just after the Entry is destroyed. With only one endpoint there is no other member to try, so
  // Add monitors nothing and returns null.
  using Entry = std::shared_ptr<const void>;
  Entry Add(size_t endpoint, Kind kind, std::function<void()> abandon);

 private:
  struct Watched {
    Kind kind = Kind::kRead;
    absl::Duration since;
    uint64_t stores_version = 0;
    std::function<void()> abandon;  // Null once it has run.
  };
  // Keyed by id, so the oldest call comes first.
  using Calls = std::map<uint64_t, Watched>;
  struct Member {
    Calls prompt;
    Calls waits;
  };

  void CheckAll();
  void CheckMember(size_t endpoint, std::vector<std::function<void()>>* abandoned);

  base::Runtime* const runtime_;
  internal::Dispatcher& dispatcher_;
  std::mutex mutex_;
  std::vector<Member> members_;
  uint64_t last_id_ = 0;
  bool timer_set_ = false;
};

}  // namespace holdfast::agent
