// All mirrors of one client, and the one connection that feeds them.
//
//   attempt ──► [Load each prefix, by class] ──► [one watch stream, a watch per prefix] ──► marks
//      ▲                                                                              │
//      └────────── whose turn it is (reconnect_schedule.h) ◄── broken, silent, behind, too old
//
// One endpoint at a time, whichever answers; a member that is cut off serves as well as any until
// another one is fresher. Everything here runs on the scheduler's thread. While nothing can be
// reached, nothing happens but one attempt every 2 s, whatever the reads do. A client with site
// agents prefers them to the members (site_route.h).
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "base/rng.h"
#include "client/call/logins.h"
#include "client/call/outcome.h"
#include "client/config/endpoint.h"
#include "client/disk/disk_keeper.h"
#include "client/mirror/denial_tracker.h"
#include "client/mirror/mirror_impl.h"
#include "client/mirror/mirror_timing.h"
#include "client/mirror/reconnect_schedule.h"
#include "client/mirror/site_route.h"
#include "client/mirror/uplink.h"
#include "client/process/orderly_exit.h"
#include "client/process/scheduler.h"
#include "client/process/termination.h"
#include "client/reach/endpoint_advice.h"
#include "client/reach/endpoint_list.h"
#include "client/reach/return_timer.h"
#include "client/reach/seen_stores.h"
#include "holdfast/options.h"

namespace holdfast::internal {

class SiteMonitor;

class MirrorSet : public UplinkSink, public std::enable_shared_from_this<MirrorSet> {
 public:
  struct Options {
    std::vector<Endpoint> endpoints;  // The configured ones, shuffled.
    std::vector<PrefixOptions> prefixes;
    std::string disk_dir;  // where a prefix's policy names none; empty: no disk
    bool handle_termination = false;
    std::string name;
    std::shared_ptr<Observer> observer;
    std::shared_ptr<const base::Clock> clock;
    double max_clock_slow = base::kDefaultMaxClockSlow;
    uint64_t seed = 0;
    MirrorTiming timing = {};
    Surroundings surroundings = {};  // of the copies on disk
    Logins* logins = nullptr;  // with the same endpoints; lives until Close; null: no credentials
    EndpointAdvice* monitor = nullptr;  // as `logins`; null: endpoints are used in turn
    // Calls its argument, on any thread, with the endpoint to begin with. Null: the first.
    std::function<void(absl::AnyInvocable<void(size_t) &&>)> first_endpoint = nullptr;
    MirrorHosting hosting = {};
    std::map<std::string, std::string> labels = {};
    SeenStores* stores = nullptr;  // as `logins`; null: the mirrors keep their own
    // Called periodically for each mirror, with the last error of the connection. May be null.
    std::function<void(const MirrorImpl&, std::string_view)> log = nullptr;
    // `endpoints` and the learned ones. It lives until Close. Null: none are learned.
    const EndpointList* endpoint_list = nullptr;
    SiteMonitor* site_monitor = nullptr;  // As `logins`. Null if there are no site agents.
  };

  // `uplinks` and `scheduler` are shared with whoever wants to.
  MirrorSet(Options options, std::shared_ptr<Scheduler> scheduler,
            std::shared_ptr<UplinkFactory> uplinks);
  ~MirrorSet() override;

  // Loads what is on disk, starts to connect, and waits for the cluster. DATA_LOSS: a prefix
  // has nothing to serve. REQUIRES: not on the scheduler's thread.
  absl::Status Open();
  // Waits until the mirrors that can serve have caught up, for as long as their policies allow.
  // Open does this itself, except with MirrorHosting::start_empty.
  void AwaitCluster();
  // Ends everything; mirrors keep what they have. Blocks until the disk has what it should.
  // REQUIRES: not on the scheduler's thread.
  void Close();

  // Tells the cluster that these mirrors are going, so that no rollout takes that for a crash.
  // Those that serve other programs end their trials. Close does this too. REQUIRES: as for
  // WriteCopies.
  void LeaveRollouts();

  // Blocks until the disk has what is served now, or has refused it. REQUIRES: between Open and
  // Close, and not on the scheduler's thread. With `at_served_revision`, a cache file that has the
  // served records under an earlier revision is replaced too.
  void WriteCopies(bool at_served_revision = false);

  // These four take the mirrors through a fork (mirror_fork.cc). REQUIRES: as for WriteCopies.
  void SuspendConnection();
  void ResumeConnection(EndpointAdvice* monitor, SiteMonitor* site_monitor);
  // Returns once the mirrors' threads hold no lock that a child needs, and run no callback.
  void PauseThreads();
  void ResumeThreads() { pause_.reset(); }

  // Any thread.
  MirrorImpl* Find(std::string_view key_or_prefix) const;
  // Returns the mirrors that hold any key of this range, which is given as in etcd's requests.
  std::vector<const MirrorImpl*> Overlapping(std::string_view key,
                                             std::string_view range_end) const;
  // Whether the key (or the range up to `range_end`, as RangeQuery has it) has a part that is never
  // served stale.
  bool NeverStaleIn(std::string_view key, std::string_view range_end) const;
  std::string Dump() const;
  std::string Metrics() const;
  // The connection that feeds the mirrors, for a program that makes its own calls on it.
  struct Feeder {
    std::shared_ptr<grpc::Channel> channel;  // Null if there is none.
    bool is_site_agent = false;
    bool finds_no_leader = false;  // The site agent's data is old, and no member has a leader.
    std::string site_problem;      // As in MirrorImpl.
  };
  Feeder feeder() const;

  // --- UplinkSink ---
  void OnLoadPart(uint64_t connection, size_t feed, v1::LoadResponse part) override;
  void OnLoadEnd(uint64_t connection, size_t feed, const LoadEnd& end) override;
  void OnWatch(uint64_t connection, etcdserverpb::WatchResponse response) override;
  void OnWatchEnd(uint64_t connection, const absl::Status& status) override;
  void OnReportAnswer(uint64_t connection, const v1::ReportResponse& response) override;
  void OnReportUnknown(uint64_t connection) override;

 private:
  static constexpr size_t kMarksMax = 64;
  static constexpr int kLoadsAtOnce = 2;
  static constexpr absl::Duration kReportsSpread = absl::Seconds(5);  // of all clients
  static constexpr size_t kUnprovenBytesMax = size_t{64} << 20;

  struct Feed {
    enum class Phase { kIdle, kLoading, kWatching };
    std::shared_ptr<MirrorImpl> mirror;
    std::string cache_problem;  // What was wrong with the disk cache at the start.
    Phase phase = Phase::kIdle;
    absl::Duration load_after;  // not before; the server's push-back
    int load_failures = 0;      // in a row
    base::ClockSample asked;    // before the load was
    RecordBatch records;        // Those that the load has brought so far.
    std::optional<v1::LoadHead> head;
    bool last = false;
    size_t bytes = 0;
    bool flush = false;  // has events that no head shows yet
    // The revision behind which the watch began, until a bookmark has shown that the member has the
    // same history there; then 0. Between the load and the watch the store may have been replaced.
    uint64_t unconfirmed = 0;
    bool unchecked = false;  // as LoadHead.unchecked
    // The revision of the last bookmark, and its epoch. That of the mirror's position may be older.
    std::pair<uint64_t, uint64_t> marked_epoch;
    absl::Duration watching_since;
    // Events that came while the watch was unconfirmed.
    std::vector<etcdserverpb::WatchResponse> unproven;
    size_t unproven_bytes = 0;
    // For MirrorTap::OnInitialEvents, the watch begins one revision earlier.
    bool wants_opening = true;
    uint64_t opening_at = 0;  // 0: this watch does not, or has brought all of it
    uint64_t opening_refused_at = 0;
    etcdserverpb::WatchResponse opening;
    // Marks on their way.
    std::map<uint64_t, base::ClockSample> marks;
    uint64_t told_through = 0;  // the watch has brought every event up to this revision
    uint64_t wanted = 0;        // the revision that somebody waits for
    absl::Duration wanted_until;
    absl::Duration hurry_pause;
    absl::Duration heard;  // the last bookmark of this connection
    bool live = false;     // one has come
    std::optional<absl::Duration> old_since;
    uint64_t refusals_reported = 0;
    uint64_t live_values_reported = 0;
    uint64_t report_revision = 0;  // as in the last BookmarkExtension
    uint64_t reported = 0;         // the revision that this connection has reported as served
    std::string problem_reported;
    int troubles_reported = 0;
    bool stale_reported = false;
    bool is_behind_agent = false;
    bool revocations_reported = false;
    uint64_t turned_away_on = 0;           // the connection whose last word on it was about rights
    std::optional<DenialTracker> denials;  // with Policy::ForgetWhenDenied
    int64_t rollouts = 0;                  // as the last bookmark has announced them
    uint64_t news_checked_in = 0;
    bool in_check_in = false;  // The last check-in has named this mirror.
    bool is_starting = true;
    int64_t member_revision = 0;  // When the watch was created.
    absl::Status site_refusal;    // Why the connected site agent does not serve this prefix.

    bool IsOnTrial() const { return mirror->trial_id() != 0; }
    bool TakesPart() const { return rollouts != 0 || IsOnTrial(); }
    bool IsLackingAtSiteAgent() const { return !site_refusal.ok() || old_since.has_value(); }
    void Idle();  // nothing of it is under way any more
  };

  // --- the start: mirror_open.cc ---
  absl::Status AwaitFirstData();
  absl::Duration TimeLeftOf(absl::Duration wait) const {
    return std::max(opened_at_ + wait - scheduler_->Now(), absl::ZeroDuration());
  }
  void ContinueStart(Feed& feed, absl::Duration age);  // After a bookmark with this age.
  bool ExpectsResponse(absl::Duration cluster_wait) const;
  static void FinishStart(Feed& feed);
  static void StartFromCache(Feed& feed);  // If the mirror can serve.
  // Calls `done` once the cluster has had its chance to offer a trial (Rollout D9).
  void AwaitTrialAtStart(std::function<void()> done);
  void FinishOpen();
  void UpdateLogs();

  // Runs `step` on the scheduler's thread until it returns true.
  void RepeatUntilTrue(const std::function<bool()>& step);

  void Attempt();
  void AttemptAfter(absl::Duration pause);
  absl::Status CheckStore(const protocol::StoreId& store) const;
  ReconnectSchedule::EndReason HowItEnded(const absl::Status& why, absl::Duration now) const;
  // `by_choice` says that the connection was working, so it is no reason to back off.
  void Break(const absl::Status& why, bool by_choice = false);
  // The member's store was replaced, or is another one than the client's.
  void Shun(const absl::Status& why);
  void SetWhyShunned(const absl::Status& why);
  void Disconnect(const absl::Status& why);
  // For another endpoint, unless that was done lately.
  void Leave(absl::Duration now, const char* why);
  void LoadNext();
  void LoadLater(Feed& feed, const LoadEnd& end);
  void StartWatch(Feed& feed);
  void FinishLoad(Feed& feed, std::optional<absl::Duration> age);
  void SendMark(Feed& feed);
  void SendConfirmation(Feed& feed);
  void WriteMark(Feed& feed, uint64_t nonce, bool is_linearizable);
  void Hurry(Feed& feed, uint64_t revision);
  void MarkIfWanted(Feed& feed);
  void MarkAgainIfWanted(Feed& feed);
  static void TakeOpening(Feed& feed, etcdserverpb::WatchResponse& response);
  void FinishOpening(Feed& feed, uint64_t delivered);
  void ApplyUnproven(Feed& feed);
  // Not OK: the member's history is not the one that was loaded, so the copy is loaded again.
  absl::Status CheckHistory(const Feed& feed, const etcdserverpb::WatchBookmark& bookmark) const;
  void OnBookmark(Feed& feed, const etcdserverpb::WatchBookmark& bookmark);
  void ConsiderLeaving(Feed& feed, absl::Duration now, bool old);
  void FlushSoon();
  bool IsQuiet(const Feed& feed, absl::Duration now) const;
  // Call this after every event that may end the quiet, with the feeds that it concerns. Each feed
  // gets a bookmark every second, so looking at all feeds for each would take quadratic time.
  void ScheduleTick(std::span<const Feed> concerned);
  void Tick();
  void UpdateLinks(absl::Duration now, const absl::Status& why);
  void UpdateLink(Feed& feed, absl::Duration now, const absl::Status& why);

  // --- silent, nearer and learned endpoints: mirror_moves.cc ---
  void Begin();
  // Brings `endpoints_` up to date. It does not touch the connection.
  void TakeLearnedEndpoints();
  // Ends a connection to a learned endpoint that is no member's any more.
  void LeaveIfForgotten();
  void RecordEndpointsOfCache(const Feed& feed, uint64_t incarnation) const;
  void NoteAsked();
  void NoteHeard();
  void WatchOverdue();
  // Whether the mirrors leave this endpoint out, because it is silent.
  bool Avoids(size_t endpoint) const;
  void MoveIfNearer(absl::Duration now);

  // --- site agents: mirror_site.cc ---
  void BeginWithSiteAgent();
  // Returns nullopt if the next attempt is to go to a member.
  std::optional<size_t> ChooseSiteAgent() const;
  void BreakFromSiteAgent(size_t agent, const absl::Status& why);
  void OnRefusedBySiteAgent(Feed& feed, const absl::Status& why);
  void OnSiteBookmark(Feed& feed, const v1::BookmarkExtension& extension, bool is_old);
  // Leaves the site agent if it is silent, or if it does not suffice and there is a better source.
  void ReviewSiteAgent();
  void StayWithoutLeader(size_t agent);
  void MoveToMember(size_t endpoint);
  // Returns true if the mirrors have left a member for a site agent, or that for a nearer one.
  bool MoveToSiteAgent(absl::Duration now);
  void UpdateSiteState(absl::Duration now);

  // --- reports: mirror_report.cc ---
  static void NoteReportRequest(Feed& feed, const v1::BookmarkExtension& extension);
  void ReportIfDue(absl::Duration now);
  void Report();
  // Returns true if the cluster would take an exit for a crash, and can be told otherwise.
  bool ShouldReportExit() const;
  void ReportExit(std::function<void()> done);

  // --- rollouts: mirror_check_in.cc ---
  void NoteRollouts(Feed& feed, int64_t announced);
  v1::CheckInRequest MakeCheckIn(bool leaving);
  bool IsOnTrial() const;
  // Whether the cluster is told if the process ends with an error (Rollout D3).
  bool ReportsExitCode() const { return tries_at_start_ || IsOnTrial(); }
  void CheckInIfDue();
  void OnCheckedIn(uint64_t connection, absl::Duration sent_at, bool was_starting,
                   const absl::StatusOr<v1::CheckInResponse>& response);
  // `heard` runs once the farewell has a response, or at once if there is none to send.
  void SayFarewell(const std::function<void()>& heard, bool has_failed = false);
  void SendLastCheckIn(const std::function<void()>& heard, bool has_failed);
  void WatchForTermination();
  void LeaveAtExit(bool is_orderly);

  // --- logins and rights: mirror_auth.cc ---
  static AuthWord WordOf(const absl::Status& status);
  void FirstAttempt();
  // What the connection begins from now on goes with the newest token.
  Logins::IssuedToken TakePass();
  // `feed`: null, if it is not known which. False: `end` is to be treated as any other error.
  bool OnTurnedAway(Feed* feed, AuthWord word, const LoadEnd& end);
  void OnFeedTurnedAway(Feed& feed, AuthWord word, const LoadEnd& end);
  void OnNoLogin(const LoadEnd& end);
  void OnLogin(const absl::Status& status, std::optional<absl::Duration> age);
  void Reconnect();
  void Deny(Feed& feed, const absl::Status& why, std::optional<absl::Duration> age);
  void NoteSaid(Feed& feed, DenialTracker::Response said);
  void OnPermitted(Feed& feed);

  size_t IndexOf(const Feed& feed) const { return static_cast<size_t>(&feed - feeds_.data()); }
  absl::Duration Jittered(absl::Duration most) {
    return most * (static_cast<double>(rng_.Below(1'000'000)) / 1e6);
  }
  bool current(uint64_t connection) const {
    return connection == connection_ && uplink_ != nullptr;
  }

  Options options_;
  absl::Status why_shunned_;  // OK after a load, and once that endpoint is unreachable.
  size_t shunned_endpoint_ = 0;
  EndpointList own_endpoint_list_{options_.endpoints};
  const EndpointList& endpoint_list_ =
      options_.endpoint_list != nullptr ? *options_.endpoint_list : own_endpoint_list_;
  SeenStores own_stores_;
  SeenStores& stores_ = options_.stores != nullptr ? *options_.stores : own_stores_;
  const std::shared_ptr<Scheduler> scheduler_;
  const std::shared_ptr<UplinkFactory> uplinks_;
  const std::string client_id_;
  std::unique_ptr<DiskKeeper> disk_;
  absl::Duration opened_at_;
  std::optional<std::promise<void>> pause_;  // The threads wait for its destruction.
  std::atomic<bool> is_opening_ = true;
  // When the start last left a member because its data was old.
  std::atomic<int64_t> left_cut_off_at_ns_ = INT64_MIN;
  std::atomic<bool> has_response_ = false;  // From any member.
  std::vector<Feed> feeds_;                 // as long as this, in the order of classes
  std::vector<std::pair<std::string, MirrorImpl*>> by_prefix_;  // sorted; null: never stale

  // --- the scheduler's ---
  base::Rng rng_;
  bool closed_ = false;
  bool is_suspended_ = false;
  absl::Duration resumed_at_ = -absl::InfiniteDuration();
  absl::Duration caught_up_at_ = -absl::InfiniteDuration();  // At a start, or after a fork.
  std::unique_ptr<Uplink> uplink_;
  uint64_t connection_ = 0;
  std::atomic<size_t> endpoint_ = 0;                      // Also read by AwaitCluster.
  std::vector<Endpoint> endpoints_ = options_.endpoints;  // A copy of the list, and its version.
  uint64_t endpoints_version_ = 0;
  Endpoint connected_to_;  // Of the last attempt.
  absl::Duration connected_at_;
  ReconnectSchedule turns_;
  SiteRoute site_route_{&rng_};
  struct {
    std::optional<size_t> agent;  // That of the last attempt, or nullopt if it went to a member.
    std::string why;              // Why the last one did not suffice.
    absl::Duration fed_at;        // When one last fed all mirrors.
    std::vector<uint64_t> leaderless;  // These two are from its last bookmark.
    int64_t callers = 0;
    Scheduler::Ticket review_timer;
    v1::ReportRequest::Site reported;
  } site_;
  bool etcd_ = false;            // this server has no bookmarks
  absl::Duration silent_since_;  // etcd: the last message
  // The first request to which nothing has arrived since.
  std::optional<absl::Duration> asked_at_;
  Scheduler::Ticket overdue_timer_;
  Scheduler::Ticket tick_timer_;
  absl::Duration next_tick_ = absl::InfiniteDuration();
  absl::Duration busy_at_;
  uint64_t address_version_ = 0;  // that the connection began with
  ReturnTimer return_;
  absl::Duration next_mark_;
  absl::Duration next_leave_;
  absl::Duration leave_wait_;
  absl::Duration next_report_;
  absl::Duration next_ask_ = -absl::InfiniteDuration();  // the next report, if a guard holds a set
  Logins::IssuedToken pass_;                             // that the connection began with
  bool pass_untried_ = false;  // it was got for this connection, and no member has taken it yet
  bool logging_in_ = false;    // the connection waits for that
  uint64_t report_pass_ = 0;   // the number of the last report's
  absl::Duration repeat_report_from_;
  absl::Duration next_check_in_ = -absl::InfiniteDuration();
  uint64_t checking_in_on_ = 0;  // the connection on which a check-in awaits its response
  std::optional<AtOrderlyExit> at_exit_;
  bool left_rollouts_ = false;
  bool tries_at_start_ = false;
  bool started_on_trial_ = false;
  std::function<void()> finish_open_;                  // Not null while Open waits for a trial.
  std::optional<TerminationDelay> termination_delay_;  // while a farewell would be needed
  bool flush_posted_ = false;
  size_t failed_attempts_ = 0;
  absl::Status why_broken_;
  std::atomic<uint64_t> attempts_{0}, breaks_{0}, moves_{0};
  mutable std::mutex told_mutex_;
  std::string told_endpoint_;
  absl::Status told_why_;
  Feeder feeder_;
};

}  // namespace holdfast::internal
