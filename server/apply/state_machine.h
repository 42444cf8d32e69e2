// Committed commands become data: raft::StateMachine over storage::MvccStore.
//
// Purpose: executes each Command at apply, deterministically (apply_command.h), all of a batch in
// one commit, and hands the results of this process's own commands to the pipeline after the
// batch is committed.
// On disk below `dir`: `current` names the database directory in use (db-N); a snapshot is
// installed by renaming it to a new db-N and then replacing `current` (rename + fsync): recovery
// finishes or forgets either half, and removes what `current` does not name (db_directory.h).
// Cluster id, incarnation, member attributes, leases, alarms, users and roles lie in the store's
// meta records and travel with checkpoints; this member's own id does not.
// Threads: Apply and InstallCheckpoint on the apply thread; everything else from any thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/certificate_id.h"
#include "etcd/rpc.pb.h"
#include "protocol/store_id.h"
#include "replication/raft_node.h"
#include "server/apply/alarm_set.h"
#include "server/apply/apply_listener.h"
#include "server/apply/apply_result.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

class AuthTables;
class LimitRules;
class SchemaRules;

// A member's name and client addresses as published by itself.
struct MemberAttributes {
  std::string name;
  std::vector<std::string> client_urls;
  uint64_t disk_id = 0;  // of its data directory; 0: published by a release that had none
};

class KvStateMachine : public raft::StateMachine {
 public:
  struct Options {
    std::string dir;
    uint64_t cluster_id = 0;  // refuses a directory of another cluster (FailedPrecondition)
    uint64_t member_id = 0;
    storage::MvccStore::Options store;  // dir is set by us
    // Where own commands' results go; may be null in tests. Completions carry our origin only.
    Proposer* pipeline = nullptr;
    // Auth G2: told of a level above 0 before the store holds it, and at Open. An error is fatal.
    std::function<absl::Status(uint32_t level)> on_level = nullptr;
    // TLS T16: told of the revoked certificates at Open, and before any later data can be read.
    std::function<void(std::shared_ptr<const base::CertificateSet>)> on_revoked = nullptr;
  };
  // DataLoss: the directory is not as this class leaves one. Otherwise the store's errors.
  static absl::StatusOr<std::unique_ptr<KvStateMachine>> Open(const Options& options);

  // Keeps the store open while a read uses it, also across an InstallCheckpoint. Views must be gone
  // before the pointer is.
  virtual std::shared_ptr<storage::MvccStore> store() const = 0;
  // Of the newest entry applied: {index, term, revision, compact revision}.
  virtual storage::AppliedState applied_state() const = 0;
  virtual std::optional<MemberAttributes> member(uint64_t id) const = 0;
  // 0 until the first leader gave the cluster one.
  virtual uint64_t incarnation() const = 0;
  // Of the data as it has been applied so far (see OwnStore). The time is that of its
  // StoreRecord (pseudo_members.h).
  virtual protocol::StoreId store_id() const { return {.incarnation = incarnation()}; }
  // The store that responses name: store_id(), or the provisional one while that is not known.
  virtual protocol::StoreId served_store() const { return store_id(); }
  // For a restored member before its first quorum (server/members/own_store.h).
  virtual void SetProvisionalStore(const protocol::StoreId& /*store*/) {}
  // As server::EpochAt. It reads from the store only if the revision is not of the newest epoch.
  virtual absl::StatusOr<uint64_t> EpochOf(int64_t /*revision*/) const { return 0; }
  // Never reads from the store: 0 also for a revision that is not known to be of the newest epoch.
  virtual uint64_t RecentEpochOf(int64_t /*revision*/) const { return 0; }
  // In force, as of the last Apply.
  virtual AlarmSet alarms() const = 0;
  virtual uint32_t level() const = 0;  // The cluster version (cluster_version.h).
  // Whether the store has format 4, in which keys may have an expiry or metadata.
  virtual bool has_attributes() const { return false; }
  uint32_t store_format() const { return has_attributes() ? 4 : 3; }
  // Changes after each commit that has changed a rule or a rollout.
  virtual uint64_t staging_version() const { return 0; }
  // The limits of prefixes as of the last Apply, or null if there are none.
  virtual std::shared_ptr<const LimitRules> limits() const { return nullptr; }
  // The schemas as of the last Apply, or null if there are none.
  virtual std::shared_ptr<const SchemaRules> schemas() const { return nullptr; }
  // Whether the count of a limited prefix is incomplete.
  virtual bool is_counting() const { return false; }
  // The size of the entries from other members that this process has applied.
  virtual uint64_t bytes_of_others() const { return 0; }
  // Stands still without a quorum (Auth T2).
  virtual uint64_t logged_time_ms() const = 0;

  // Users and roles: never older than any data that a view or a listener has seen before this call.
  virtual std::shared_ptr<const AuthTables> auth() const = 0;
  // Auth P4: data, users and roles of one place of the log.
  struct Pinned {
    std::shared_ptr<storage::MvccStore> store;
    std::unique_ptr<storage::MvccStore::View> view;
    std::shared_ptr<const AuthTables> auth;
  };
  virtual Pinned Pin() const = 0;
  // For TakeClientActivity: a client has read the data, and clients have watches or have none.
  virtual void NoteClientRead() const {}
  virtual void SetWatched(bool /*is_watched*/) {}

  // Before the first Apply; the listener must outlive the last one. Called in the order of their
  // adding.
  virtual void AddListener(ApplyListener* listener) = 0;
};

}  // namespace holdfast::server
