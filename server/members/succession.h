// Ends a replaced store as soon as it and the newer store can reach each other
// (docs/internals/recovery.md, "Replaced stores").
//
// Every member of the newer store looks for old members at the peer URLs that were given up, and
// notifies them. An old member also finds out in a handshake (server/peers/peer_stream.h). It then
// refuses clients, writes the marker DIR/replaced, which prevents its next start, notifies its own
// peers, and stops. The marker names the newer store.
//
// Threads: all. It has a thread of its own only while there may be somebody to notify.
#pragma once

#include <functional>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/raft.pb.h"
#include "protocol/store_id.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/answer.h"
#include "server/request/errand.h"
#include "server/rpc/component.h"

namespace holdfast::server {

// nullopt: there is no marker. The store is not known if an earlier release wrote the marker.
std::optional<protocol::StoreId> ReadReplacedMarker(const std::string& data_dir);
absl::Status RemoveReplacedMarker(const std::string& data_dir);
// Writes the marker for a restored member that its source has called, and returns what
// CheckNotReplaced says from now on.
absl::Status NoteSourceIsRunning(const std::string& data_dir);
// FailedPrecondition, with what the operator can do, if there is a marker.
absl::Status CheckNotReplaced(const std::string& data_dir);

// The store of the member that sent `reply`, as far as its release can tell.
protocol::StoreId StoreIn(const raft::v1::MembersReply& reply);

class Succession : public Component {
 public:
  static constexpr absl::Duration kTellEvery = absl::Seconds(1);
  static constexpr absl::Duration kTellTimeout = absl::Seconds(2);

  struct Options {
    std::string data_dir;
    std::function<protocol::StoreId()> store;  // This member's.
    std::function<void()> refuse_clients;
    std::function<void()> stop;  // It must not block.
  };
  // This outlives the messenger's Stop.
  Succession(const MemberContext& member, Options options);
  ~Succession() override { Succession::Stop(); }

  // `newer` has replaced this member's store; an earlier release does not say which store that is.
  // Does not block, and only the first call counts.
  void StandDown(const protocol::StoreId& newer);
  void Stop() override;

 private:
  absl::Status OnNotice(const raft::v1::ReplacedRequest& request);
  void NotifyGivenUp();
  // Adds the URLs at which an unrelated store responds to `strangers`.
  void NotifyOnce(const std::set<std::string>& urls, std::set<std::string>* strangers);
  void NotifyPeersAndStop(const protocol::StoreId& newer);

  const Options options_;
  const MemberContext member_;
  std::mutex mutex_;
  bool ending_ = false;  // under mutex_: standing down or stopped
  Errand telling_;
  Errand standing_down_;
};

}  // namespace holdfast::server
