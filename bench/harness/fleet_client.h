// One light client of a fleet. It sends a member or a site agent what the client library sends for
// one mirror, with the library's timing, but keeps no data. To etcd, it is a client that lists a
// prefix and watches it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/rng.h"
#include "bench/harness/light_connection.h"
#include "bench/load/histogram.h"
#include "client/mirror/reconnect_schedule.h"

namespace etcdserverpb {
class WatchResponse;
}

namespace holdfast::bench {

inline constexpr char kFleetName[] = "holdfast-bench";

// What the clients of a fleet share. Times are those of MonotonicNs().
struct FleetContext {
  std::vector<LightEndpoint> endpoints;
  std::string token;
  std::string prefix;
  uint64_t keys = 0;  // A full sync must bring this many.
  bool is_etcd = false;
  // If `endpoints` are site agents, this has the members' endpoints and ids, which reports list.
  std::vector<std::pair<std::string, uint64_t>> members;
  // If set, all clients start at once, and each tries two site agents, as a library does while no
  // member has a leader (Site S9). Data of any proven age then counts as fresh.
  bool starts_in_outage = false;
  base::OwnedFd poller;
  base::Rng rng{base::RandomSeed()};  // It draws ids, which must differ between two runs.

  // The caller may reset these between phases.
  struct Counts {
    LatencyHistogram latency;  // From when a stamped put was due until a client received it.
    LatencyHistogram arrival;  // The same, until it was in the client's socket.
    std::map<int64_t, int64_t> slowest_ns;  // By revision.
    // When the clients received each stamped put, by its number.
    std::map<uint64_t, std::vector<int64_t>> received_ns;
    uint64_t full_syncs = 0;
    uint64_t broken = 0;  // Connections that ended after the member had answered.
    uint64_t trials = 0;
    absl::Duration oldest;  // The largest age that a client's data reached between two proofs.
  } counts;
  absl::Status last_error;
  absl::Status failure;  // An error that reconnecting cannot cure.
};

class FleetClient {
 public:
  FleetClient(FleetContext& context, uint32_t number);

  // Handles the `events` of its socket, which may be 0, and does what is due. Returns when to call
  // again.
  absl::Duration Step(uint32_t events);
  // Reports an orderly exit, so that `holdfastctl doctor` does not miss this client. Step must
  // follow.
  void Leave();

  bool IsFresh(int64_t revision, absl::Duration now) const;
  bool is_in_handshake() const { return link_.has_value() && link_->connection.is_in_handshake(); }
  bool is_connected() const { return link_.has_value(); }

 private:
  static constexpr absl::Duration kNotDue = absl::InfiniteDuration();

  // The state that ends with a connection.
  struct Link {
    explicit Link(const LightEndpoint& endpoint) : connection(endpoint) {}
    LightConnection connection;
    absl::Status status;
    int32_t watch = 0;
    bool is_live = false;
    bool tries_other_agent = false;  // Why it ends.
    bool has_reported = false;
    int load_failures = 0;
    int64_t rollouts = 0;
    absl::Duration watching_since;
    absl::Duration lost_at = kNotDue, load_at = kNotDue, mark_at = kNotDue, report_at = kNotDue,
                   check_in_at = kNotDue;
  };

  template <class Response, class Handler>
  int32_t Start(const char* method, Handler handler, const LightConnection::OnEnd& on_end);
  void RunTimers();
  void Disconnect();
  void Load();
  void OnLoaded(const absl::Status& status, absl::Duration retry_after);
  void Watch();
  void OnWatch(const etcdserverpb::WatchResponse& response);
  void Mark();
  void Report();
  void CheckIn();
  absl::Duration Jittered(absl::Duration most);
  absl::Duration NextReportPause();

  FleetContext& context_;
  const uint32_t number_;
  const uint64_t id_ = context_.rng.Next();
  internal::ReconnectSchedule schedule_;
  size_t endpoint_;
  absl::Duration now_;
  const absl::Duration started_at_ = now_;
  absl::Duration connect_at_;
  std::optional<Link> link_;
  bool is_leaving_ = false;
  bool has_tried_other_agent_ = false;

  struct Position {
    int64_t revision = 0;
    uint64_t incarnation = 0;
    uint64_t epoch = 0;
  } position_, loading_;
  std::optional<uint64_t> loaded_keys_;  // Absent unless the load is a full sync.
  int64_t first_revision_ = 0;
  absl::Duration proven_at_ = -kNotDue;
  int64_t trial_ = 0;
  absl::Duration trial_since_;
};

}  // namespace holdfast::bench
