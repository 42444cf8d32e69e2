// How a member without data finds out who it is.
//
// --initial-cluster-state=existing: somebody has said `member add` (or `member replace`), so the
// cluster knows a learner at our peer URLs that has never started. The members named in
// --initial-cluster are asked, and we are that one; its id is written to our data directory, and
// counts from then on.
// --initial-cluster-state=new: the ids come from the flags. But a member that lost its disk looks
// just like one that never started, and must not come back under its old id: it may have voted, and
// acknowledged. So the others are asked here too, and it waits for those that are not up yet
// (founding.h).
//
// Threads: one, at start. All peers are asked at once.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "replication/membership.h"
#include "server/apply/state_machine.h"
#include "server/config/config.h"
#include "server/start/identity.h"

namespace holdfast::server {

class Messenger;

// What one member says of the cluster.
struct ClusterView {
  uint64_t cluster_id = 0;
  NodeId teller;
  // An error if that member's release is too old to join. The other fields still show that it runs.
  absl::Status release_check = {};
  protocol::StoreId store;
  raft::Membership membership;
  std::map<NodeId, MemberAttributes> published;
  bool linearizable = false;  // else that member's own view, which may be old
  bool has_store = false;     // The cluster has had a leader, so that member may have data.
  // What one that joins now has in its DataDir::Owner.
  uint32_t level = 0;
  Index joined_at = {};  // 0 if the cluster has never had users (Auth G4).
  protocol::StoreId joined = {};

  // Returns whether the member may have stored votes or entries under this id. A new member can be
  // promoted, and then vote, before it has published its name.
  bool MayHaveStarted(NodeId id) const { return published.contains(id) || membership.IsVoter(id); }
};

struct JoinTimes {
  absl::Duration ask = absl::Seconds(2);           // for one answer
  absl::Duration retry = absl::Milliseconds(500);  // between rounds
  absl::Duration give_up = absl::Seconds(30);      // of joining
};

struct UrlAnswer {
  std::string url;
  absl::StatusOr<ClusterView> view;  // Unavailable: no answer in time.
};
// Asks whoever is at each of the URLs about the cluster, and about `about` in particular (0:
// nobody). A member that is starting has no membership yet by which it could ask (Peers::Ask).
std::vector<UrlAnswer> AskUrls(Messenger* messenger, const std::vector<std::string>& urls,
                               NodeId about, absl::Duration timeout);

// REQUIRES: config is valid, its state is existing, and there is no data directory. Blocks until
// the others have answered, at most times.give_up. FailedPrecondition: they do not know us, or not
// as one that may start here; the text says what to do. Unavailable: nobody answers.
absl::StatusOr<Identity> Join(Messenger* messenger, const Config& config,
                              const JoinTimes& times = {});

// As AskUrls, for the other members in --initial-cluster.
std::vector<UrlAnswer> AskOthers(Messenger* messenger, const Config& config, NodeId about,
                                 const JoinTimes& times = {});

// REQUIRES, of both: config is valid, its state is new, there is no data directory, `identity` is
// ours, and `answers` are those of AskOthers about it.
// Returns whether this first member was removed and added again, so that it has to join.
bool WasAddedAgain(const std::vector<UrlAnswer>& answers, const Config& config,
                   const Identity& identity);
// FailedPrecondition: the cluster runs already, and this member was part of it, or is not any more;
// or the others are a different cluster.
absl::Status CheckNeverStarted(const std::vector<UrlAnswer>& answers, const Config& config,
                               const Identity& identity);

// For a store that is about to replace `store`. FailedPrecondition, saying who it is, if a process
// at one of `urls` cannot be asked, or is a member of that cluster or of a related store. Only the
// members that `counts` accepts count.
absl::Status CheckNobodyResponds(Messenger* messenger, const std::vector<std::string>& urls,
                                 const protocol::StoreId& store,
                                 absl::FunctionRef<bool(const ClusterView&)> counts,
                                 const JoinTimes& times = {});

// The decisions of Join and CheckNeverStarted, for tests. Pure.
//   NotFound: the view has no member at our URLs; if it is old, a newer one may have
absl::StatusOr<Identity> IdentityIn(const ClusterView& view, const Config& config);
absl::Status CheckNeverStartedIn(const ClusterView& view, const Config& config,
                                 const Identity& identity);

}  // namespace holdfast::server
