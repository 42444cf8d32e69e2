// The checks that a put with attributes (an expiry or metadata) must pass before it is proposed.
// A TTL must be converted to an absolute time. The gate is "open" once this member is ready to
// estimate the cluster's time. server/expiry/ implements this interface.
//
// Thread-safe.
#pragma once

#include <optional>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "holdfast/command.pb.h"
#include "server/request/cluster_time.h"

namespace holdfast::server {

// Returns whether any put in any branch of the transaction has attributes.
bool HasAttributedPut(const etcdserverpb::TxnRequest& txn);

class AttributeGate {
 public:
  AttributeGate() = default;
  virtual ~AttributeGate() = default;
  AttributeGate(const AttributeGate&) = delete;
  AttributeGate& operator=(const AttributeGate&) = delete;

  // If this returns true, a write can skip Open and go straight to Resolve.
  virtual bool IsOpen() const = 0;
  // Waits until the gate is open. Never blocks, and calls `done` once. After an error the write is
  // not proposed, and the error never suggests that it might have taken effect. OK means that the
  // write may go on to Resolve.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  virtual void Open(Done done) = 0;
  // Converts the command's puts to the form that is stored in the Raft log, with an expiry time in
  // place of each TTL. It fails only if there is a TTL and the members' clocks are unknown or
  // disagree. REQUIRES: the gate has been opened.
  virtual absl::Status Resolve(command::v1::Command* command) const = 0;
  // Returns the cluster's time, as the voters' wall clocks give it, or nullopt if the clocks of a
  // majority are not known.
  virtual std::optional<ClusterTime> Now() const = 0;
};

}  // namespace holdfast::server
