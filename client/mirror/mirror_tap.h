// For a program that serves a mirror to others (the agent): what it needs beyond what a service
// does.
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

// Sees all that goes into one mirror, and what comes out. Threads: that of the mirror's engine;
// before that runs, the one that opens it. Must not block.
class MirrorTap {
 public:
  virtual ~MirrorTap() = default;
  // The head is now the store's state at `head.revision`, by no events that led there.
  virtual void OnLoaded(const v1::LoadHead& head) = 0;
  // Whole revisions that follow those before. They are not judged yet.
  virtual void OnEvents(const etcdserverpb::WatchResponse& response) = 0;
  // All events of the revision at which the mirror was loaded or started, without prev_kv. They
  // are in the records already.
  virtual void OnOpening(uint64_t /*revision*/, const etcdserverpb::WatchResponse& /*events*/) {}
  // Whether a deletion must hold even in an outage after a crash or a rejection, as it does under a
  // fail-closed policy. It is asked once.
  virtual bool KeepsDeletions() const { return false; }
  // Whether a validator may change its mind, so that a rejected update is validated again after a
  // growing pause. It is asked once.
  virtual bool RepeatsValidation() const { return false; }
  // Why the served records are not in use, for `holdfastctl clients`. Empty: they are.
  virtual std::string Problem() const { return ""; }
  // WatchBookmark.rollouts has changed.
  virtual void OnRollouts(int64_t /*announced*/) {}
  // Readers get this from now on. It shows every event up to `info.revision`, and no later one.
  virtual void OnPublished(const MirrorSnapshot& records, const VersionInfo& info) = 0;
};

struct MirrorHosting {
  // Opening waits for no store, and succeeds with nothing to serve.
  bool start_empty = false;
  // The taps outlive the mirrors. Null: there are none.
  std::function<MirrorTap*(std::string_view prefix)> tap_of = nullptr;
  // For `holdfastctl clients`; called on the engine's thread. Null: this process serves nobody.
  std::function<uint32_t()> callers = nullptr;
};

}  // namespace holdfast::internal
