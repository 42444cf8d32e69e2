// Rows of june-12: services in Node, Go and Python that read kConfigKey through one
// holdfast-agent, by unmodified etcd clients and their default, linearizable reads.
//
// Node and Python are the programs in services/. To a line with a key each answers with the line
// "ok MOD_REVISION AGE_MS PROOF CONSISTENCY", the last three from the trailers of Agent R2 or "-";
// any other line is an error. Go is etcdctl, which shows no trailers.
//
// The library reads through the same agent, in each way that it has, for the oracle of ages.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/drills/line_process.h"
#include "bench/drills/load.h"
#include "bench/drills/store.h"
#include "bench/harness/agent_process.h"
#include "holdfast/client.h"

namespace holdfast::bench {

// What a client was shown.
struct AgentAnswer {
  uint64_t mod_revision = 0;
  absl::Duration age = absl::InfiniteDuration();  // unless a proven one was told
  bool linearizable = false;                      // it was marked so
};
// Pure. Unknown, with the line, if that tells of an error.
absl::StatusOr<AgentAnswer> ParseAgentAnswer(const std::string& line);

// Threads: one.
class AgentTown {
 public:
  // `history` is that of kConfigKey. All must live longer. A client that is not installed is left
  // out, with a note.
  static absl::StatusOr<std::unique_ptr<AgentTown>> Start(DrillRun& run, DrillStore& store,
                                                          const DrillOracle::History* history);
  void Stop();
  // REQUIRES for both: Stop() was called, and the timeline has ended.
  void Report(int64_t fault_ns, int64_t back_ns) const;
  void AddTable() const;

  std::vector<const Track*> tracks() const;

 private:
  using Read = std::function<absl::StatusOr<AgentAnswer>()>;
  struct Claim {
    int64_t asked_ns;
    int64_t answered_ns;
    absl::Duration age;
  };
  struct Service {
    std::string client;
    bool tells_age = false;
    bool is_library = false;  // It has goals, but no row in the table or the figure.
    Track* track = nullptr;
    std::vector<Claim> claims;       // one for each read: as many as the caller notes
    DrillOracle oracle;              // its own, for a verdict on each client
    std::unique_ptr<Caller> caller;  // last: its thread uses all above
  };

  AgentTown(DrillRun& run, const DrillStore& store, const DrillOracle::History* history)
      : run_(run), store_(store), history_(history) {}
  absl::Status StartNode();
  absl::Status StartGo();
  absl::Status StartPython();
  absl::Status StartLibrary();
  absl::Status StartScript(const std::string& language, const std::string& program,
                           std::vector<std::string> args);
  absl::Status Add(const std::string& language, const std::string& client, bool tells_age,
                   double per_second, Read read);
  void WantAgesToGrow(const Service& service, int64_t fault_ns, int64_t back_ns) const;

  DrillRun& run_;
  const DrillStore& store_;
  const DrillOracle::History* const history_;
  std::unique_ptr<AgentProcess> agent_;
  std::list<LineProcess> scripts_;
  std::unique_ptr<Client> calling_;
  std::unique_ptr<Client> mirroring_;
  std::list<Service> services_;  // last: their threads use all above
};

}  // namespace holdfast::bench
