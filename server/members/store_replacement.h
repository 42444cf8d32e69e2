// Shuts down the members of a replaced store as soon as they and the newer store can reach each
// other. A store is one incarnation of a cluster, and a restore or a forced recovery replaces it
// with a new one (docs/internals/recovery.md, "Replaced stores").
//
// Every member of the newer store looks for old members at the abandoned peer URLs (those of the
// members that the replacement left behind), and notifies them. An old member can also find out in
// a handshake (server/peers/peer_stream.h). It then rejects clients, writes the marker file
// DIR/replaced, notifies its own peers, and stops. The marker file names the newer store, and
// prevents the member from starting again. A store that is not in use yet notifies no member
// (store_record.h).
//
// Thread-safe. The component has a thread of its own only while there may be a member to notify.
#pragma once

#include <atomic>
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
#include "server/request/background_task.h"
#include "server/request/response_helpers.h"
#include "server/rpc/component.h"

namespace holdfast::server {

// Returns the store that the marker file names, or nullopt if there is no such file. The id's
// known() is false if an earlier release wrote the file.
std::optional<protocol::StoreId> ReadReplacedMarker(const std::string& data_dir);
// Removes the marker file durably, for --force-new-cluster. A missing file is not an error.
absl::Status RemoveReplacedMarker(const std::string& data_dir);
// Returns FailedPrecondition, with instructions for the operator, if the marker file exists.
absl::Status CheckNotReplaced(const std::string& data_dir);

// Returns the store of the member that sent `reply`, as far as that member reports it.
protocol::StoreId StoreIn(const raft::v1::MembersReply& reply);

class StoreReplacement : public Component {
 public:
  // The pause between two searches for old members, and the timeout of each call to one.
  static constexpr absl::Duration kNotifyEvery = absl::Seconds(1);
  static constexpr absl::Duration kNotifyTimeout = absl::Seconds(2);

  struct Options {
    std::string data_dir;
    std::function<protocol::StoreId()> store;  // Returns this member's store.
    // Makes the member reject client requests. ShutDownAsReplaced calls it with a lock held.
    std::function<void()> reject_clients;
    std::function<void()> stop;  // Stops the member. It must not block.
    // Called when this store is not in use, and an older one responds with a quorum.
    std::function<void(const protocol::StoreId&)> on_running_source;
  };
  // Registers a handler for calls from peers, so this object must not be destroyed before the
  // member's peer connections (`member.peers->messenger()`) are stopped.
  StoreReplacement(const MemberContext& member, Options options);
  ~StoreReplacement() override { StoreReplacement::Stop(); }

  // Shuts this member down because `newer` has replaced its store. `newer.known()` is false if the
  // notice does not name that store. Does not block, and only the first call has an effect.
  void ShutDownAsReplaced(const protocol::StoreId& newer);
  void Stop() override;

 private:
  absl::Status OnNotice(const raft::v1::ReplacedRequest& request);
  void UndoReplacement();
  void NotifyAbandonedMembers();
  // Notifies the old members at `urls` once. Adds the URLs at which an unrelated store responds to
  // `unrelated_urls`.
  void NotifyOnce(const std::set<std::string>& urls, std::set<std::string>* unrelated_urls);
  void NotifyPeersAndStop(const protocol::StoreId& newer);

  const Options options_;
  const MemberContext member_;
  // The store whose replacement of this one the operator has undone, if any.
  const protocol::StoreId undone_;
  std::mutex mutex_;
  bool ending_ = false;  // Guarded by mutex_. True once ShutDownAsReplaced or Stop has been called.
  std::atomic<bool> has_met_future_store_ = false;
  BackgroundTask notify_task_;
  BackgroundTask shutdown_task_;
};

}  // namespace holdfast::server
