// Part of the drill (fault-injection scenario) june-12, which replays a long outage of the cluster.
// Services in Node, Go and Python read kConfigKey ("/config/clock") through one holdfast-agent, the
// local proxy that keeps a copy of the keys, with unmodified etcd clients and their default
// linearizable reads. Each service is a row in the drill's report.
//
// The Node and Python services are the programs in services/. For each input line with a key, they
// print "ok MOD_REVISION AGE_MS PROOF CONSISTENCY". The last three fields come from the response's
// trailers, which the agent adds (Agent R2), or are "-". PROOF is "proven" if the age is a
// guaranteed bound, and CONSISTENCY is "linearizable" if the read was. Any other line is an error.
// The Go service is etcdctl, which does not show trailers.
//
// The Node service also writes a status key, because its client stops reading from a host whose
// writes fail as Unavailable. It responds to an empty line with the outcomes of those writes.
//
// The client library also reads through the same agent, with each of its kinds of read. The drill's
// checker, DrillOracle, compares every reported age (the upper bound on a read's staleness) with
// the times at which writes were acknowledged.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/drills/load.h"
#include "bench/drills/store.h"
#include "bench/harness/agent_process.h"
#include "bench/harness/line_process.h"
#include "holdfast/client.h"

namespace holdfast::bench {

// What one read returned to a client.
struct AgentReadResult {
  uint64_t mod_revision = 0;
  absl::Duration age = absl::InfiniteDuration();  // Infinite unless a proven age was reported.
  bool linearizable = false;  // Whether the response was marked as linearizable.
};
// Parses a line from one of the services. Returns Unknown with the line if it reports an error.
// This is a pure function.
absl::StatusOr<AgentReadResult> ParseAgentReadResult(const std::string& line);

// Runs the agent and the services that read through it. Not thread-safe.
class AgentReaders {
 public:
  // Starts the agent, connected to the cluster `store`, and the services, which read on their own
  // threads until Stop(). `run` is the current drill, with its options, timeline and report
  // (drill_run.h). `history` records the writes to kConfigKey. All arguments must outlive the
  // result. A client that is not installed is skipped, with a note in the report.
  static absl::StatusOr<std::unique_ptr<AgentReaders>> Start(DrillRun& run, DrillStore& store,
                                                             const DrillOracle::History* history);
  void Stop();
  // Report() adds the goals (pass or fail checks) for the outage from `fault_ns` to `back_ns`, by
  // Timeline::Now() (CLOCK_BOOTTIME), and AddTable() adds the served reads in each phase of the
  // timeline. Call Stop() and run.timeline().End() before either.
  void Report(int64_t fault_ns, int64_t back_ns) const;
  void AddTable() const;

  // Returns the results over time of each service that was started, without those of the library.
  std::vector<const Track*> tracks() const;

 private:
  using Read = std::function<absl::StatusOr<AgentReadResult>()>;
  struct ReportedAge {
    int64_t sent_ns;
    int64_t received_ns;
    absl::Duration age;
  };
  struct Service {
    std::string client;
    bool reports_age = false;
    bool is_library = false;  // If set, it has goals but no row in the table or the plot.
    Track* track = nullptr;
    // One for each successful read that the caller records.
    std::vector<ReportedAge> reported_ages;
    DrillOracle oracle;              // Each client has its own, to get a separate verdict.
    std::unique_ptr<Caller> caller;  // Declared last, because its thread uses the fields above.
  };

  AgentReaders(DrillRun& run, const DrillStore& store, const DrillOracle::History* history)
      : run_(run), store_(store), history_(history) {}
  absl::Status StartNode();
  absl::Status StartGo();
  absl::Status StartPython();
  absl::Status StartLibrary();
  absl::Status StartScript(const std::string& language, const std::string& program,
                           std::vector<std::string> args);
  absl::Status Add(const std::string& language, const std::string& client, bool reports_age,
                   double per_second, Read read);
  void ExpectAgesToGrow(const Service& service, int64_t fault_ns, int64_t back_ns) const;

  DrillRun& run_;
  const DrillStore& store_;
  const DrillOracle::History* const history_;
  std::unique_ptr<AgentProcess> agent_;
  std::list<LineProcess> scripts_;
  LineProcess* node_ = nullptr;  // One of scripts_, while the Node service reads.
  std::unique_ptr<Client> plain_client_;
  std::unique_ptr<Client> mirror_client_;
  std::list<Service> services_;  // Declared last, because their threads use the fields above.
};

}  // namespace holdfast::bench
