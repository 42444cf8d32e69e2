// Implements holdfast.v1.Overview (api/holdfast/overview.proto), which returns the status of every
// member and of its clients for the web UI. This member queries all others in parallel over the
// peer port. It needs neither the Raft log nor a leader, so even the only survivor of three members
// responds (Page U1).
//
// Calls arrive on the client port's threads. The queries with and without clients each run on their
// own timer (shared_rounds.h), and a pool responds to the queries of other members.
#pragma once

#include <cstddef>
#include <functional>
#include <mutex>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/overview.pb.h"
#include "holdfast/raft.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/doctor/cause_finder.h"
#include "server/doctor/client_census.h"
#include "server/doctor/diagnosis.h"
#include "server/peers/sites.h"
#include "server/request/admission.h"
#include "server/request/background_task.h"
#include "server/request/client_table.h"
#include "server/request/response_helpers.h"
#include "server/request/scan_pool.h"
#include "server/rpc/component.h"
#include "server/ui/shared_rounds.h"
#include "wire/grpc/service.h"
#include "wire/link/messenger.h"

namespace holdfast::server {

// Returns the text for MemberOverview.silent_why, which says why a member is unreachable, given the
// error of the query to that member.
std::string UnreachableReason(const absl::Status& status);

class OverviewService : public Component, public RpcService {
 public:
  static constexpr absl::Duration kQueryTimeout = absl::Seconds(1);
  // The minimum time between the starts of two rounds of queries. Concurrent calls share a round.
  static constexpr absl::Duration kRoundSpacing = absl::Milliseconds(100);
  // Each other member has a few queries in flight, plus those that it has abandoned.
  static constexpr size_t kWaitingQueriesMax = 256;
  // Every write of holdfastctl waits this long for an unreachable member.
  static constexpr absl::Duration kQuickQueryTimeout = absl::Milliseconds(200);
  // A scrape gets the problems of the previous diagnosis, and starts a new one at most this often.
  static constexpr absl::Duration kScrapedDiagnosisSpacing = absl::Seconds(10);
  static constexpr int kWriteRangesMax = 128;
  static constexpr int kWriteQueriesAtOnce = 16;
  static constexpr size_t kWaitingWriteQueriesMax = 16;

  struct Options {
    std::string data_dir;  // The overview reports the size and free space of its file system.
    // Lists the status reports that clients have sent to this member about their mirrors (local
    // copies of a prefix).
    ClientSource clients;
    // Returns the sites (data centers) of the members, and the round trips and relays to them.
    std::function<Topology()> topology = [] { return Topology(); };
    ClientTable* client_table = nullptr;  // Required for OverviewRequest.write.
    MemberSetup setup = {};
  };
  OverviewService(const MemberContext& member, Options options);
  ~OverviewService() override { OverviewService::Stop(); }

  std::vector<RpcService*> client_services() override { return {this}; }
  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override;

 private:
  UnaryReactor* Get(CallContext* context, const v1::OverviewRequest* request,
                    v1::OverviewResponse* response);
  // Responds to a user without the role root.
  void JoinLimitedRound(const Caller& caller, bool diagnose, v1::OverviewResponse* response,
                        UnaryReactor* reactor);
  DiagnosisOptions HowToDiagnose() const;
  // These five functions block.
  absl::Status CollectWriteStatus(const Caller& caller, const v1::WriteQuery& query,
                                  v1::WriteStatus* result);
  SharedRounds::Result CollectOverview(bool with_clients);
  SharedRounds::Result CollectCheckups();
  SharedRounds::Result CollectDiagnosis(bool with_causes);
  raft::v1::GlanceReply LocalStatus(bool with_clients) const;

  void HandlePeerQuery(const PeerCallRef& call, const raft::v1::GlanceRequest& request);
  v1::MemberOverview Describe(NodeId id, const raft::Membership& membership) const;

  const Options options_;
  const MemberContext member_;

  const MetricsRegistry* metrics_ = nullptr;
  std::mutex mutex_;
  std::vector<MetricSample> problem_counts_ = {{}};  // Guarded by mutex_, like the next field.
  absl::Duration next_scraped_diagnosis_ = -absl::InfiniteDuration();

  CauseFinder causes_{member_};  // Only diagnoses_ uses it.
  BackgroundTask waits_;
  // Declared last, because their work uses the members above.
  ScanPool peer_query_pool_{member_.runtime, 1, kWaitingQueriesMax};
  ScanPool write_query_pool_{member_.runtime, kWriteQueriesAtOnce, kWaitingWriteQueriesMax};
  SharedRounds without_clients_{member_.runtime, kRoundSpacing,
                                [this] { return CollectOverview(false); }};
  SharedRounds with_clients_{member_.runtime, kRoundSpacing,
                             [this] { return CollectOverview(true); }};
  SharedRounds diagnoses_{member_.runtime, kRoundSpacing,
                          [this] { return CollectDiagnosis(true); }};
  SharedRounds scraped_diagnoses_{member_.runtime, kRoundSpacing,
                                  [this] { return CollectDiagnosis(false); }};
  // Each caller of these gets its own part of the result. That work must not delay root.
  SharedRounds limited_clients_{member_.runtime, kRoundSpacing,
                                [this] { return CollectOverview(true); }};
  SharedRounds limited_diagnoses_{member_.runtime, kRoundSpacing,
                                  [this] { return CollectCheckups(); }};
};

}  // namespace holdfast::server
