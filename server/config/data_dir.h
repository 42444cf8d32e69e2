// The directory that is a member: its lock, its identity, and where the others put their files.
//
//   DIR/LOCK         flock()ed by the running member; holds its process id
//   DIR/member.json  {format, cluster_id, member_id, disk_id, name, created, bootstrap}: whose
//                    directory this is, and the membership it began with; in format 3 also
//                    {level, joined_at}; in either, if they apply, {store, replaces, given_up,
//                    restored_from}, which earlier releases ignore
//   DIR/tentative.json  the same, in place of member.json, until the member may take part in a new
//                    cluster (server/start/founding.h); a start discards such a directory
//   DIR/log/         the Raft log          (storage/log/segmented_log)
//   DIR/db/          the state machine     (server/apply/state_machine)
//   DIR/snap/        snapshots on their way in
//   DIR/peer_disks   whom this member has met (server/peers/peer_disks)
//   DIR/peer_urls    where the others were last (server/peers/known_peers)
//   DIR/last_backup  when a backup last succeeded (server/maintenance/maintenance_service)
//   DIR/fixtures/    the certificate of --auto-tls, which may be there before the member is
//
// member.json is written last, by rename, and synced with everything before it: a directory that
// has it is complete, one that lacks it has never been a member, and Open() makes it anew. So a
// crash at any point of the creation is repaired by starting again; a directory that lost a part
// later is refused, because a member that forgot its vote or its log can break the whole cluster.
//
// Threads: Open and the destructor from one thread; the rest from any.
// Errors, all with a text that says what to do: FailedPrecondition (in use; of another member; not
// ours), DataLoss (a part is missing, with a storage::Damage; or unreadable), PermissionDenied,
// NotFound (the parent), ResourceExhausted (disk full), Internal (other errors of the file system).
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/file_error.h"
#include "base/ids.h"
#include "base/runtime.h"
#include "protocol/store_id.h"

namespace holdfast::server {

using base::ExplainFileError;

// The store that a restored cluster replaces. It is not known if the cluster replaces none.
struct Predecessor {
  protocol::StoreId store = {};
  std::vector<std::string> given_up = {};  // The peer URLs at which its members are to be notified.
  bool revision_from_clock = false;  // As in the restore's plan. It may be set without a store.
  // Instead of `store`: the source of a copy that its clients may follow (protocol/store_origin.h).
  protocol::StoreId restored_from = {};
  friend bool operator==(const Predecessor&, const Predecessor&) = default;
};

// Returns an error if `dir` has lost its member.json, as when it was deleted under a running
// member.
absl::Status CheckDataDirIsPresent(const std::string& dir);

class DataDir {
 public:
  // 1, of release 0.1, had neither disk_id nor bootstrap; it is taken up, and written anew as 2.
  static constexpr int kFormat = 2;
  // Of a member whose level is above 0, and of no other (Auth G2, G3): a program that knows nothing
  // of levels refuses it, instead of serving the data without any checks.
  static constexpr int kFormatWithLevel = 3;
  // With less, RocksDB may fail while it opens, in ways that end the process without a word.
  static constexpr uint64_t kFreeBytesMin = uint64_t{16} << 20;

  struct Owner {
    uint64_t cluster_id = 0;
    NodeId member_id;
    std::string name;  // for people; a member may change it
    // raft::Membership::Encode of the first membership, which is needed until the log has one of
    // its own. Empty: not known (format 1).
    std::string bootstrap = {};
    // What a program has to know to run this member (server/apply/cluster_version.h).
    uint32_t level = 0;
    // What was committed when it joined a cluster that may have had users; else 0.
    Index joined_at = {};
    protocol::StoreId joined = {};  // The store that it joined; not known for a founding member.
    Predecessor predecessor = {};
    friend bool operator==(const Owner&, const Owner&) = default;
  };
  // What member.json in `path` says; nullopt: there is no member. Changes nothing, takes no lock.
  static absl::StatusOr<std::optional<Owner>> ReadOwner(const std::string& path);

  // Creates the directory (not its parents) for `owner`, or takes up an existing one, which must be
  // the same member's; and holds its lock until destroyed. The lock also ends with the process,
  // however it ends. `tentative` applies only to a directory that is created.
  static absl::StatusOr<std::unique_ptr<DataDir>> Open(base::Runtime* runtime,
                                                       const std::string& path, const Owner& owner,
                                                       bool tentative = false);
  // Empties the directory if it is tentative, so that the flags decide again who the member is.
  static absl::Status DiscardIfTentative(const std::string& path);
  // Only locks the directory (which is created if need be), for one who repairs it; nothing but the
  // destructor may be called. Same errors.
  static absl::StatusOr<std::unique_ptr<DataDir>> Hold(const std::string& path);
  // The same, but a directory that holds somebody else's files is refused and stays as it was.
  static absl::StatusOr<std::unique_ptr<DataDir>> HoldIfOurs(const std::string& path);
  ~DataDir();
  // False if there is no such directory, or nothing in it but what a creation cut short leaves, or
  // if it is tentative.
  static bool IsInUse(const std::string& path);
  // ResourceExhausted: the file system of `path` has less left.
  static absl::Status CheckFreeSpace(const std::string& path, uint64_t bytes_min);

  // For repair.h, which keeps these beside the member's own. Open leaves them alone.
  static constexpr std::string_view kRepairFile = "repair.json";
  static constexpr std::string_view kAsidePrefix = "damaged-";
  static constexpr std::string_view kFixtures = "fixtures";
  // What is not to be moved aside with a damaged member's data.
  static bool StaysInPlace(std::string_view name);
  // Replaces `name` in `path` atomically and durably.
  static absl::Status WriteFile(const std::string& path, std::string_view name,
                                std::string_view text);
  static absl::Status SyncDirectory(const std::string& path);
  // Durably, and for this user alone, unless it is there.
  static absl::Status MakeDirectory(const std::string& path);

  std::string log_dir() const { return path_ + "/log"; }
  std::string db_dir() const { return path_ + "/db"; }
  std::string snapshot_dir() const { return path_ + "/snap"; }
  const std::string& path() const { return path_; }
  std::string freshness_record_path() const { return path_ + "/freshness"; }
  std::string peer_disks_path() const { return path_ + "/peer_disks"; }
  // Drawn when the directory was made, and never changed: tells a member that comes back from one
  // that comes back without its data.
  uint64_t disk_id() const { return disk_id_; }
  // True if this Open made the member.
  bool created() const { return created_; }
  // While it is, the member must not vote or store an entry.
  bool is_tentative() const { return is_tentative_.load(); }
  // Ends that. Atomic, and durable when it returns OK.
  absl::Status Confirm();

  // As in Owner. The level is never below that of the store, nor of a checkpoint of it.
  uint32_t level() const { return level_.load(); }
  Index joined_at() const { return owner_.joined_at; }
  // Atomic, and durable when it returns OK. Nothing is written unless `level` is above level().
  absl::Status RaiseLevel(uint32_t level);

 private:
  DataDir(std::string path, int lock_fd) : path_(std::move(path)), lock_fd_(lock_fd) {}
  absl::Status TakeUp(base::Runtime* runtime, const Owner& owner);
  absl::Status Create(base::Runtime* runtime, const Owner& owner);
  absl::Status WriteMember(uint32_t level);

  const std::string path_;
  const int lock_fd_;
  uint64_t disk_id_ = 0;
  bool created_ = false;
  Owner owner_;  // as of Open
  std::string created_at_;
  std::mutex writing_;  // Held while member.json changes.
  std::atomic<bool> is_tentative_{false};
  std::atomic<uint32_t> level_{0};
};

}  // namespace holdfast::server
