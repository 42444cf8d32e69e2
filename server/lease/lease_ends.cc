#include "server/lease/lease_ends.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "base/log.h"
#include "etcd/rpc.pb.h"
#include "server/apply/apply_auth.h"
#include "server/apply/deletion_memory.h"
#include "server/apply/lease_record.h"
#include "server/apply/state_machine.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using command::v1::Command;

// The store holds up to three write buffers, and the ends of leases may follow each other closely.
constexpr size_t kLeaseEndsInMemory = 3;
// Other writes wait for one batch at most, which then has a few thousand keys.
constexpr size_t kLeaseBatchBytesMax = size_t{256} << 10;

// Reads leases from one view of the store.
class LeaseReader {
 public:
  explicit LeaseReader(const KvStateMachine& machine) : pinned_(machine.Pin()) {}

  const storage::MvccStore::View& view() const { return *pinned_.view; }

  absl::Status CheckMayRevoke(const Command& revoke) const {
    const auto& [store, view, auth] = pinned_;
    const CallerPermissions permissions = PermissionsOfSigner(revoke, *auth);
    if (absl::Status signer = CheckSigner(revoke, permissions); !signer.ok()) return signer;
    return permissions.CheckLease(AccessMode::kWrite, revoke.lease_revoke().id(), *view);
  }

  // Returns ErrLeaseNotFound also if the lease was granted after `as_of`.
  absl::StatusOr<LeaseRecord> Find(int64_t id, Index as_of) const {
    const auto found = view().GetMeta(LeaseMetaKey(id));
    if (!found.ok()) return found.status();
    const std::optional<std::string>& bytes = *found;
    LeaseRecord record;
    if (!bytes.has_value() || !DecodeLeaseRecord(*bytes, &record) || record.granted > as_of.value)
      return ErrLeaseNotFound();
    return record;
  }

  // Returns the memory that the end of the lease takes, but stops counting beyond `enough`. Errors
  // are ignored here, because the deletion itself will run into them again.
  size_t MemoryOf(int64_t id, size_t enough) const {
    size_t bytes = 0;
    const auto add = [&](std::string_view key) {
      bytes += MemoryOfKey(key);
      return bytes <= enough;
    };
    view().ScanLeaseKeys(id, add).IgnoreError();
    return bytes;
  }

  // Returns a transaction that deletes the first keys of the lease. It spares a key that has been
  // written since this view, because that one may no longer belong to the lease.
  absl::StatusOr<etcdserverpb::TxnRequest> FirstBatchOf(int64_t id, size_t memory_max,
                                                        size_t bytes_max) const {
    constexpr size_t kEncodingBytes = 48;
    etcdserverpb::TxnRequest batch;
    size_t memory = 0;
    size_t bytes = 0;
    const absl::Status scanned = view().ScanLeaseKeys(id, [&](std::string_view key) {
      memory += MemoryOfKey(key);
      bytes += 2 * key.size() + kEncodingBytes;
      if (batch.success_size() > 0 && (memory > memory_max || bytes > bytes_max)) return false;
      etcdserverpb::TxnRequest* const one = batch.add_success()->mutable_request_txn();
      etcdserverpb::Compare* const unchanged = one->add_compare();
      unchanged->set_key(std::string(key));
      unchanged->set_target(etcdserverpb::Compare::MOD);
      unchanged->set_result(etcdserverpb::Compare::LESS);
      unchanged->set_mod_revision(view().applied().revision + 1);
      one->add_success()->mutable_request_delete_range()->set_key(std::string(key));
      return true;
    });
    if (!scanned.ok()) return scanned;
    return batch;
  }

 private:
  static size_t MemoryOfKey(std::string_view key) { return DeletionMemory(key.size(), 0); }

  const KvStateMachine::Pinned pinned_;
};

Command FinalCheckpointOf(int64_t id, Term term, Index as_of) {
  Command command;
  command.mutable_lease_checkpoint()->set_term(term.value);
  command.mutable_lease_checkpoint()->set_as_of(as_of.value);
  command.mutable_lease_checkpoint()->add_leases()->set_id(id);  // It has 0 ms left.
  return command;
}

// Runs `job` with `done` on the pool, or gives `done` the pool's error.
template <class Job>
void PostOrFail(ScanPool& pool, RequestPipeline::Done done, Job job) {
  const auto shared = std::make_shared<RequestPipeline::Done>(std::move(done));
  const absl::Status posted =
      pool.Post([shared, job = std::move(job)]() mutable { job(std::move(*shared)); });
  if (!posted.ok()) std::exchange(*shared, nullptr)({posted, nullptr});
}

}  // namespace

LeaseEnds::LeaseEnds(const MemberContext& member, const Options& options)
    : member_(member),
      entry_memory_(options.write_memory == SIZE_MAX ? SIZE_MAX
                                                     : options.write_memory / kLeaseEndsInMemory),
      batch_bytes_(std::min(kLeaseBatchBytesMax, options.max_request_bytes / 2)) {}

void LeaseEnds::Stop() {
  waits_.Stop();
  measuring_.Stop();
  large_.Stop();
}

void LeaseEnds::Propose(Command command, RequestPipeline::Done done) {
  if (entry_memory_ == SIZE_MAX)
    return member_.pipeline->Propose(std::move(command), std::move(done));
  PostOrFail(measuring_, std::move(done),
             [this, command = std::move(command)](RequestPipeline::Done then) mutable {
               command.has_lease_revoke() ? Revoke(std::move(command), std::move(then))
                                          : Expire(std::move(command), std::move(then));
             });
}

void LeaseEnds::Revoke(Command command, RequestPipeline::Done done) {
  const int64_t id = command.lease_revoke().id();
  if (LeaseReader(*member_.machine).MemoryOf(id, entry_memory_) <= entry_memory_)
    return member_.pipeline->Propose(std::move(command), std::move(done));
  PostOrFail(large_, std::move(done),
             [this, command = std::move(command)](RequestPipeline::Done then) {
               std::move(then)(RevokeLarge(command));
             });
}

ApplyResult LeaseEnds::RevokeLarge(const Command& command) {
  const int64_t id = command.lease_revoke().id();
  absl::Status status = waits_.CatchUp(*member_.pipeline);
  Index as_of;
  if (status.ok()) {
    // The batches are the member's own commands, so nothing else checks the permission for them.
    const LeaseReader reader(*member_.machine);
    as_of = reader.view().applied().index;
    status = reader.CheckMayRevoke(command);
    if (status.ok()) status = reader.Find(id, as_of).status();
  }
  if (!status.ok()) return {status, nullptr};

  // A renewal that was already in flight can replace the final checkpoint.
  // The lease must not then live on without the keys that are gone.
  constexpr int kCheckpointsMax = 100;
  status = ErrTimeoutDueToLeaderFail();
  for (int i = 0; i < kCheckpointsMax && status == ErrTimeoutDueToLeaderFail(); ++i)
    status = Shrink(id, member_.node->status().term, as_of, command.note());
  if (status.ok()) status = waits_.Propose(*member_.pipeline, command);
  // The leader ends a lease with a final checkpoint too, and may have been faster. For that reason,
  // the outcome is unknown after any other error.
  if (!status.ok() && status != ErrLeaseNotFound()) return {ErrTimeout(), nullptr};
  auto response = std::make_unique<etcdserverpb::LeaseRevokeResponse>();
  response->mutable_header()->set_revision(member_.machine->applied_state().revision);
  return {absl::OkStatus(), std::move(response)};
}

void LeaseEnds::Expire(Command command, RequestPipeline::Done done) {
  google::protobuf::RepeatedField<int64_t> ids;
  ids.Swap(command.mutable_lease_expiry()->mutable_ids());
  {
    const LeaseReader reader(*member_.machine);
    size_t room = entry_memory_;
    for (const int64_t id : ids) {
      if (const std::lock_guard lock(mutex_); shrinking_.contains(id)) continue;
      const size_t memory = reader.MemoryOf(id, entry_memory_);
      if (memory > entry_memory_) {
        ShrinkExpired(id, command);
        continue;
      }
      if (memory > room) break;
      room -= memory;
      command.mutable_lease_expiry()->add_ids(id);
    }
  }
  const int taken = command.lease_expiry().ids_size();
  if (taken == 0) return std::move(done)({ErrTooManyRequests(), nullptr});
  member_.pipeline->Propose(
      std::move(command),
      [is_whole = taken == ids.size(), done = std::move(done)](ApplyResult result) mutable {
        if (!is_whole) result.status.Update(ErrTooManyRequests());
        std::move(done)(std::move(result));
      });
}

void LeaseEnds::ShrinkExpired(int64_t id, const Command& expiry) {
  const std::lock_guard lock(mutex_);
  const absl::Status posted =
      large_.Post([this, id, term = Term(expiry.lease_expiry().term()),
                   as_of = Index(expiry.lease_expiry().as_of()), note = expiry.note()] {
        // After an error too, the lessor proposes the expiry again.
        Shrink(id, term, as_of, note).IgnoreError();
        const std::lock_guard relock(mutex_);
        shrinking_.erase(id);
      });
  if (posted.ok()) shrinking_.insert(id);
}

absl::Status LeaseEnds::Shrink(int64_t id, Term term, Index as_of, const std::string& note) {
  for (bool is_first = true;; is_first = false) {
    Command command;
    {
      const LeaseReader reader(*member_.machine);
      const absl::StatusOr<LeaseRecord> record = reader.Find(id, as_of);
      if (!record.ok()) return record.status();
      if (reader.MemoryOf(id, entry_memory_) <= entry_memory_) return absl::OkStatus();
      if (record->remaining_ms == 0) {
        auto batch = reader.FirstBatchOf(id, entry_memory_, batch_bytes_);
        member_.StopIfDamaged(batch.status());
        if (!batch.ok()) return batch.status();
        *command.mutable_txn() = *std::move(batch);
        command.set_by_member(true);
        command.set_note(note);
      } else if (is_first) {
        LOG_INFO("lease {:x} has too many keys for the memory limit, so it ends in batches", id);
        command = FinalCheckpointOf(id, term, as_of);
      } else {
        return ErrTimeoutDueToLeaderFail();  // The checkpoint has reached the log in another term.
      }
    }
    absl::Status status = waits_.Propose(*member_.pipeline, std::move(command));
    // A key can be too long to be named twice in a request. Such a lease has to end all the same.
    if (status == ErrRequestTooLarge()) return absl::OkStatus();
    if (!status.ok()) return status;
  }
}

}  // namespace holdfast::server
