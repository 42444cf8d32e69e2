// Hooks and options for a program that serves a mirror (an in-memory copy of a prefix) to other
// programs, as the agent does. An ordinary service needs none of them.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "client/versions/version_store.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"
#include "holdfast/snapshot.h"

namespace holdfast::internal {

// Observes the updates that one mirror receives, and the versions that it publishes. The methods
// run on the mirror's scheduler thread, or on the thread that opens the mirror before that one
// starts. They must not block.
class MirrorTap {
 public:
  virtual ~MirrorTap() = default;
  // Called when the mirror has loaded the store's state at `head.revision`, without the events that
  // led to it. `head` is the first part of the member's response to that load.
  virtual void OnLoaded(const v1::LoadHead& head) = 0;
  // Called with the events of the next whole revisions, before they are validated.
  virtual void OnEvents(const etcdserverpb::WatchResponse& response) = 0;
  // Called with all events of the revision at which the mirror was loaded or started, without
  // prev_kv. The records already include them.
  virtual void OnInitialEvents(uint64_t /*revision*/,
                               const etcdserverpb::WatchResponse& /*events*/) {}
  // Returns true if the mirror must not serve a deleted key again, even during an outage. The
  // mirror then logs changes in its disk cache, so that a crash does not undo them. While it
  // rejects an update, it also stops serving the keys that the update has changed. A mirror with a
  // fail-closed policy, which prefers errors to stale data, does both anyway. It is called once.
  virtual bool KeepsDeletions() const { return false; }
  // Returns true if a restart must not forget a deletion, even behind a rejected update. The mirror
  // then logs its changes and MirrorReader::EnforcedKeys. It is called once.
  virtual bool LogsDeletions() const { return false; }
  // Returns true if the mirror passes the store's data on as it is, for readers that have their own
  // policies. It then has no guard against a replaced store, and no override. It is called once.
  virtual bool IsNeutral() const { return false; }
  // Returns true if a validator may give a different result later. A rejected update is then
  // validated again after a growing pause. It is called once.
  virtual bool RepeatsValidation() const { return false; }
  // These return true if the data is kept as files, and if the files and their program may still
  // lack the published data.
  virtual bool KeepsFiles() const { return false; }
  virtual bool IsUpdatingFiles() const { return false; }
  // Returns the revision that the files and their program have got, if `served` is the mirror's.
  virtual uint64_t RevisionInUse(uint64_t served) const { return served; }
  // Returns true if the program fails linearizable reads while there is no quorum.
  virtual bool IsStrict() const { return false; }
  // Returns why the program cannot put the published records to use, such as why the agent's files
  // for the prefix are out of date, or an empty string. `holdfastctl clients` shows it.
  virtual std::string Problem() const { return ""; }
  // Called when a staged rollout of the mirrored keys begins, advances or ends. The argument, from
  // WatchBookmark.rollouts, differs after each step, and is 0 if no rollout is in progress.
  virtual void OnRollouts(int64_t /*announced*/) {}
  // Called with BookmarkExtension.report_revision, for the mirrors that this one feeds.
  virtual void OnReportRequest(uint64_t /*revision*/) {}
  // Called with the records that readers get from now on. They include every event up to
  // `info.revision`, and no later one. `info` also has their store, their proof of freshness, and
  // the keys that must not be served. Copy either argument to keep it after the call.
  virtual void OnPublished(const MirrorSnapshot& records, const VersionInfo& info) = 0;
};

// The options with which such a program opens its mirrors.
struct MirrorHosting {
  // If true, opening does not wait for the store, and succeeds even without data to serve.
  bool start_empty = false;
  // Returns the tap for a prefix. The taps must outlive the mirrors. Null if there are no taps.
  std::function<MirrorTap*(std::string_view prefix)> tap_of = nullptr;
  // Returns the number of callers, for `holdfastctl clients`. It runs on the scheduler's thread.
  // Null if this process serves no other programs.
  std::function<uint32_t()> callers = nullptr;
  // A site agent keeps its data fresher than other clients, and takes no part in rollouts.
  bool is_site_agent = false;
};

}  // namespace holdfast::internal
