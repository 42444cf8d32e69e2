// The checks that a put with attributes (an expiry or metadata) must pass before it is proposed.
// The store must have format 4, in which case the gate is "open", and a TTL must be converted to an
// absolute time. server/expiry/ implements this interface.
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
#include "wire/caller.h"

namespace holdfast::server {

// Returns whether any put in any branch of the transaction has attributes.
bool HasAttributedPut(const etcdserverpb::TxnRequest& txn);

class AttributeGate {
 public:
  AttributeGate() = default;
  virtual ~AttributeGate() = default;
  AttributeGate(const AttributeGate&) = delete;
  AttributeGate& operator=(const AttributeGate&) = delete;

  virtual bool IsOpen() const = 0;
  // Opens the gate for a write. Exactly one of `put` and `txn` is set. Never blocks, and calls
  // `done` once. After an error the write is not proposed, and the error never suggests that it
  // might have taken effect.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  virtual void Open(const Caller& caller, const etcdserverpb::PutRequest* put,
                    const etcdserverpb::TxnRequest* txn, Done done) = 0;
  // Converts the command's puts to the form that is stored in the Raft log. REQUIRES: the gate has
  // been opened.
  virtual absl::Status Resolve(command::v1::Command* command) const = 0;
  // Returns the cluster's time, or nullopt if the clocks of a majority are not known.
  virtual std::optional<ClusterTime> Now() const = 0;
};

}  // namespace holdfast::server
