// What a put with an expiry or metadata passes before it is proposed: the store must have format 4,
// and a TTL must become a time. server/expiry/ implements it.
//
// Threads: all.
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

// Whether any put of the transaction has attributes, in whichever branch.
bool HasAttributedPut(const etcdserverpb::TxnRequest& txn);

class AttributeGate {
 public:
  AttributeGate() = default;
  virtual ~AttributeGate() = default;
  AttributeGate(const AttributeGate&) = delete;
  AttributeGate& operator=(const AttributeGate&) = delete;

  virtual bool IsOpen() const = 0;
  // Opens the gate for this write, of which one of the two is set. Never blocks, and calls `done`
  // once. After an error the write is not proposed, and the error does not claim that it may be.
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  virtual void Open(const Caller& caller, const etcdserverpb::PutRequest* put,
                    const etcdserverpb::TxnRequest* txn, Done done) = 0;
  // Gives the command's puts the form that the log holds. REQUIRES: the gate has been open.
  virtual absl::Status Resolve(command::v1::Command* command) const = 0;
  // nullopt: no majority has been heard.
  virtual std::optional<ClusterTime> Now() const = 0;
};

}  // namespace holdfast::server
