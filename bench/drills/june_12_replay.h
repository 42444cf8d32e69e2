// One run of june-12: june_12.cc plays it, june_12_report.cc tells what came of it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "bench/drills/june_12.h"
#include "bench/drills/june_12_agent.h"
#include "bench/drills/june_12_etcd.h"
#include "bench/drills/june_12_logins.h"
#include "bench/drills/june_12_new_machine.h"
#include "bench/drills/june_12_people.h"
#include "bench/drills/june_12_worker.h"
#include "bench/drills/request_rate.h"
#include "bench/drills/standard.h"

namespace holdfast::bench {

inline constexpr absl::Duration kIdentityBound = absl::Hours(4);
inline constexpr absl::Duration kIdentityReduced = absl::Minutes(5);
inline constexpr absl::Duration kSessionBound = absl::Hours(1);
inline constexpr absl::Duration kLiveLimit = absl::Seconds(35);

// Threads: one.
class June12Replay {
 public:
  explicit June12Replay(DrillRun& run) : run_(run) {}

  absl::Status Play();

 private:
  static constexpr char kNoQuorum[] = "no quorum";  // a phase

  absl::Status StartStore();
  absl::Status StartLogins();
  absl::Status StartPeople();
  absl::Status StartClients();
  absl::Status StartAgent();
  bool AllLive() const;
  void StartProduct(size_t number);
  absl::Status Outage();
  absl::Status Return();
  void StopAll();
  void Report();
  void ReportClass(const std::string& what, Need need, bool refusals);
  void ReportWrites();
  void ReportReturn();
  void ReportLogins();
  void AddTable();
  void AddLoginsTable();
  void AddSummaryTable();
  void AddPlot();
  void AddSummaryPlot();
  Track::Totals During(size_t product) const;
  Track::Totals During(Need need) const;
  std::vector<const Track*> TracksOf(Need need) const;
  std::vector<const Track*> ConfigOnEtcd(bool serializable) const;

  DrillRun& run_;
  absl::Duration outage_;
  std::unique_ptr<DrillStore> store_;
  std::unique_ptr<EtcdTown> etcd_;
  // Holdfast's, then etcd's if there is one. None with a holdfastd from before users and roles.
  std::vector<std::unique_ptr<StartingServices>> logins_;
  std::unique_ptr<PeopleLogins> people_;   // null without the example service
  std::unique_ptr<AgentReaders> agent_;    // null without holdfast-agent
  std::unique_ptr<WorkerService> worker_;  // null without that or workerd
  // Null without the example service or holdfast-agent.
  std::unique_ptr<NewMachine> new_machine_;
  std::unique_ptr<RequestRate> rate_;
  std::unique_ptr<Client> writers_client_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<std::shared_ptr<LinkLog>> links_;  // of each
  std::map<Need, DrillOracle::History*> histories_;
  std::vector<Track*> tracks_;                 // by product
  std::map<size_t, const Caller*> caller_of_;  // by product, if its calls wait for a server
  std::vector<std::unique_ptr<Writer>> writers_;
  std::vector<std::unique_ptr<Writer>> registrations_;
  std::vector<std::unique_ptr<MirrorReader>> readers_;
  std::vector<std::unique_ptr<Caller>> callers_;
  int64_t begin_ns_ = 0, fault_ns_ = 0, gone_ns_ = 0, back_ns_ = 0, end_ns_ = 0;
  int64_t write_ns_ = 0;  // the first one after the outage
};

}  // namespace holdfast::bench
