// Watches the calls and streams that the agent has forwarded. It has a member probed that leaves a
// call unanswered, and gives up whatever waits for a member that is silent (Agent R5). When the
// agent sees a newer store, it also gives up the streams and waits that began before.
//
// Why nothing grows: each entry is a forwarded call, and Members limits those.
// Threads: all. Callbacks run on the loop's thread and under no lock.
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

class SilenceWatch {
 public:
  // Giving up anything but a read costs its caller something, so the member gets this much longer.
  static constexpr absl::Duration kGrace = absl::Milliseconds(300);

  enum class Kind {
    kRead,     // It can be sent elsewhere.
    kRequest,  // Any other call to which a prompt response is due.
    kWait,     // A stream, a lock or an election, for which silence is normal.
  };

  // `dispatcher` outlives this, and its loop runs no more once this is gone.
  SilenceWatch(base::Runtime* runtime, internal::Dispatcher* dispatcher)
      : runtime_(runtime), dispatcher_(*dispatcher), members_(dispatcher->endpoints().size()) {}

  // The call is watched while the result lives. `give_up` runs at most once, possibly just after.
  using Entry = std::shared_ptr<const void>;
  Entry Add(size_t endpoint, Kind kind, std::function<void()> give_up);

 private:
  struct Watched {
    Kind kind = Kind::kRead;
    absl::Duration since;
    uint64_t stores_version = 0;
    std::function<void()> give_up;  // null: it has run
  };
  // By their ids, so the oldest comes first.
  using Calls = std::map<uint64_t, Watched>;
  struct Member {
    Calls prompt;
    Calls waits;
  };

  void Look();
  void LookAt(size_t endpoint, std::vector<std::function<void()>>* given_up);

  base::Runtime* const runtime_;
  internal::Dispatcher& dispatcher_;
  std::mutex mutex_;
  std::vector<Member> members_;
  uint64_t last_id_ = 0;
  bool looking_ = false;
};

}  // namespace holdfast::agent
