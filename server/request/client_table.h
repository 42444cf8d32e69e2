// What clients say of themselves (Mirror.Report), kept in memory for a while: who runs with which
// data, and who refuses it.
//
// Reports are unverified. Only the refusal to stage a prefix that holds revocations (Rollout S12)
// and approvals by rules (Limits L6) rest on them. Limits: Options. What is too long in a report is
// cut, not refused, but for the id and the number of prefixes; when the table is full, whoever was
// heard longest ago goes. Threads: all methods from any thread.
#pragma once

#include <array>
#include <bitset>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "holdfast/client.pb.h"
#include "protocol/client_limits.h"
#include "server/apply/credential_prefixes.h"
#include "server/request/mirror_watches.h"

namespace holdfast::server {

class ClientTable {
 public:
  struct Options {
    size_t clients = 20'000;
    size_t bytes = size_t{32} << 20;  // of all reports, as encoded
    absl::Duration forget_after = absl::Minutes(2);
    std::shared_ptr<MirrorWatches> watches = std::make_shared<MirrorWatches>();
    bool has_restarted = false;  // The member may have had clients before this start.
  };
  static constexpr size_t kIdBytesMax = 64;
  static constexpr size_t kTextBytesMax = 256;  // name, version, why; a link has 32
  static constexpr size_t kPrefixBytesMax = 256;
  static constexpr size_t kPrefixesMax = protocol::kClientPrefixesMax;
  static constexpr int kReportedEndpointsMax = 32;

  ClientTable(const base::Clock* clock, Options options)
      : clock_(clock), options_(std::move(options)) {}

  // InvalidArgument: no id, or one that is not printable; too many prefixes. `attachment` is kept
  // for as long as the report.
  absl::Status Take(v1::ReportRequest report, std::string_view peer,
                    std::shared_ptr<void> attachment = nullptr);
  // The longest-known last.
  void Fill(v1::ClientsResponse* response);

  // In the same order. No report waits for `visit`.
  using Visitor = std::function<void(const v1::ReportRequest& report, std::string_view peer,
                                     absl::Duration heard_ago)>;
  void Visit(const Visitor& visit);
  // Likewise, but a mirror whose watch on this member has ended since has the link `disconnected`.
  void VisitWithCurrentLinks(const Visitor& visit);
  // Visits each mirror, except those whose watch on this member has ended since their report.
  using MirrorVisitor = std::function<void(const v1::ReportRequest&, const v1::PrefixReport&,
                                           const std::string& peer, absl::Duration heard_ago)>;
  void VisitConnected(const MirrorVisitor& visit);
  // Also visits the clients that have left or fallen silent within kRememberedFor.
  struct Presence {
    absl::Duration heard_ago;
    absl::Duration known_for;
    bool is_connected;
    bool has_left;
  };
  static constexpr absl::Duration kRememberedFor = absl::Minutes(15);
  void VisitRemembered(const std::function<void(const v1::ReportRequest&, const std::string& peer,
                                                const Presence&)>& visit);
  absl::Duration uptime() const { return base::Elapsed(started_, clock_->Sample()); }
  bool has_restarted() const { return options_.has_restarted; }
  MirrorWatches& watches() const { return *options_.watches; }

  // The prefixes that clients mirror with a fail-closed policy, or as accounts.
  CredentialPrefixes FindRevocations();

  // The links that are told apart; everything else counts as `other`.
  static constexpr std::array<std::string_view, 7> kLinks = {
      "connecting", "live", "jeopardy", "stale", "expired", "recovering", "other"};
  // Prefixes of clients, by link, as kLinks.
  std::array<uint64_t, kLinks.size()> CountByLink();
  uint64_t clients();
  // Returns true if a report that would still be current has been dropped for lack of room.
  bool HasOverflowed() const;
  // How often a client came to refuse a revision that it had not refused before.
  uint64_t refusals() const;

 private:
  struct Client {
    v1::ReportRequest report;
    std::string peer;
    size_t bytes = 0;
    base::ClockSample heard = {};
    std::bitset<kPrefixesMax> watched = {};  // Not set for a mirror that an agent feeds.
    base::ClockSample first_heard = {};
    std::shared_ptr<void> attachment = nullptr;
  };
  // The last heard first. Shared with those who visit.
  using Clients = std::list<std::shared_ptr<const Client>>;

  std::vector<std::shared_ptr<const Client>> Current();
  bool HasDisconnected(const Client& client, int mirror) const;
  void Remove(Clients::iterator client);
  void Expire();
  void Remember(const Client& client, bool has_left);
  static uint64_t NewRefusals(const v1::ReportRequest* before, const v1::ReportRequest& now);

  const base::Clock* const clock_;
  const Options options_;
  const base::ClockSample started_ = clock_->Sample();
  mutable std::mutex mutex_;
  Clients clients_;                                            // under mutex_
  std::unordered_map<std::string, Clients::iterator> lookup_;  // under mutex_; by client id
  // Under mutex_; with only the id, the name and former_prefixes, and at most Options::clients.
  Clients former_;
  size_t bytes_ = 0;                                // under mutex_
  uint64_t refusals_ = 0;                           // under mutex_
  std::optional<base::ClockSample> overflowed_at_;  // under mutex_
};

}  // namespace holdfast::server
