#include "server/maintenance/snapshot_export.h"

#include <algorithm>
#include <cstdlib>
#include <map>
#include <optional>
#include <queue>
#include <tuple>
#include <utility>

#include "base/check.h"
#include "base/frames.h"
#include "holdfast/backup.pb.h"
#include "protocol/backup_rules.h"
#include "server/apply/epochs.h"
#include "server/apply/lease_record.h"
#include "server/apply/revision_metadata.h"
#include "server/rights/auth_backup.h"

namespace holdfast::server {
namespace {

using backup::v1::Frame;

// Leases of one frame; some 20 bytes each.
constexpr int kLeasesPerFrame = 8192;

// Each scan has to find its place in the tables again.
constexpr int kFramesPerScan = 4;
// Adds the times of the revisions after `after`. If there are too many, it keeps halving the run
// of revisions that spans the longest time, so that only those inside bursts are left out.
absl::Status AddRevisionTimes(const storage::MvccStore::View& view, int64_t after,
                              backup::v1::End* end) {
  if (after >= view.applied().revision) return absl::OkStatus();
  absl::Status status;
  std::map<int64_t, int64_t> times;
  const auto time_of = [&](int64_t revision) {
    const auto [entry, is_new] = times.try_emplace(revision, 0);
    if (!is_new) return entry->second;
    const auto note = RevisionMetadataAt(view, revision);
    status.Update(note.status());
    if (note.ok() && note->has_value()) entry->second = (*note)->at_ms();
    return entry->second;
  };
  std::priority_queue<std::tuple<int64_t, int64_t, int64_t>> runs;
  const auto add_run = [&](int64_t first, int64_t last) {
    const int64_t span = std::abs(time_of(last) - time_of(first));
    if (last - first > 1) runs.emplace(span, first, last);
  };
  add_run(after + 1, view.applied().revision);
  while (status.ok() && !runs.empty() && times.size() < kRevisionTimesMax) {
    const auto [span, first, last] = runs.top();
    runs.pop();
    const int64_t middle = first + (last - first) / 2;
    add_run(first, middle);
    add_run(middle, last);
  }
  for (const auto& [revision, unix_ms] : times) {
    if (unix_ms == 0) continue;
    backup::v1::RevisionTime& time = *end->add_times();
    time.set_revision(revision);
    time.set_unix_ms(unix_ms);
  }
  return status;
}

class SnapshotExportImpl : public SnapshotExport {
 public:
  SnapshotExportImpl(std::shared_ptr<storage::MvccStore> store,
                     std::unique_ptr<storage::MvccStore::View> view, const Origin& origin)
      : store_(std::move(store)),
        view_(std::move(view)),
        origin_(origin),
        guess_(store_->in_use_bytes()),
        writer_([this](std::string_view bytes) {
          ready_.append(bytes);
          return absl::OkStatus();
        }) {}

  ~SnapshotExportImpl() override { view_.reset(); }

  absl::StatusOr<std::string> Next(size_t max_bytes) override;
  bool done() const override { return step_ == Step::kDone && ready_.size() == taken_; }
  int64_t revision() const override { return view_->applied().revision; }
  bool is_behind() const override { return store_->applied().revision > revision(); }
  uint64_t remaining_bytes_estimate() const override {
    if (done()) return 0;
    return guess_ > handed_out_ ? guess_ - handed_out_ : 1;
  }

 private:
  enum class Step { kHeader, kAuth, kRecords, kLeases, kEnd, kDone };

  // Adds at least one frame to ready_, or comes to kDone.
  absl::Status MakeFrame();
  absl::Status AddHeader();
  absl::Status AddRecords();
  absl::Status AddLeases();
  absl::Status AddAuth();
  absl::Status AddEnd();
  absl::Status Add(const Frame& frame);

  const std::shared_ptr<storage::MvccStore> store_;
  std::unique_ptr<storage::MvccStore::View> view_;  // of store_: goes first
  const Origin origin_;
  const uint64_t guess_;
  Step step_ = Step::kHeader;
  std::string next_key_;    // the first record that is still to come
  std::string next_lease_;  // likewise, as a key of the meta records
  std::unique_ptr<AuthExport> auth_;
  backup::v1::End counts_;
  std::string ready_;
  size_t taken_ = 0;  // of ready_
  uint64_t handed_out_ = 0;
  base::FrameWriter writer_;
};

absl::StatusOr<std::string> SnapshotExportImpl::Next(size_t max_bytes) {
  CHECK(max_bytes > 0);
  while (ready_.size() - taken_ < max_bytes && step_ != Step::kDone) {
    if (absl::Status status = MakeFrame(); !status.ok()) return status;
  }
  std::string piece = ready_.substr(taken_, max_bytes);
  taken_ += piece.size();
  handed_out_ += piece.size();
  // Moving what is left is worth it only once it is the smaller part.
  if (taken_ >= ready_.size() - taken_) {
    ready_.erase(0, taken_);
    taken_ = 0;
  }
  return piece;
}

absl::Status SnapshotExportImpl::MakeFrame() {
  switch (step_) {
    case Step::kHeader:
      return AddHeader();
    case Step::kRecords:
      return AddRecords();
    case Step::kLeases:
      return AddLeases();
    case Step::kAuth:
      return AddAuth();
    case Step::kEnd:
      return AddEnd();
    case Step::kDone:
      break;
  }
  return absl::OkStatus();
}

absl::Status SnapshotExportImpl::AddHeader() {
  const absl::StatusOr<uint64_t> epoch = EpochAt(*view_, view_->applied().revision);
  if (!epoch.ok()) return epoch.status();
  Frame frame;
  backup::v1::Header& header = *frame.mutable_header();
  header.set_format(protocol::FullBackupFormat(/*has_auth=*/false));
  header.set_cluster_id(origin_.store.cluster_id);
  header.set_incarnation(origin_.store.incarnation);
  header.set_since_ms(origin_.store.since_ms);
  header.mutable_peer_urls()->Assign(origin_.peer_urls.begin(), origin_.peer_urls.end());
  header.mutable_given_up()->Assign(origin_.given_up.begin(), origin_.given_up.end());
  header.set_revision(view_->applied().revision);
  header.set_epoch(*epoch);
  header.set_compact_revision(view_->applied().compact_revision);
  header.set_version(origin_.version);
  header.set_wall_time_unix_ms(origin_.wall_time_unix_ms);
  step_ = Step::kRecords;
  if (origin_.times_after != 0) {
    header.set_without_keys(true);
    step_ = Step::kLeases;
    if (absl::Status status = AddRevisionTimes(*view_, origin_.times_after, &counts_); !status.ok())
      return status;
  } else if (origin_.auth != nullptr &&
             (!origin_.auth->never_modified() || !origin_.auth->revoked->empty())) {
    auth_ = std::make_unique<AuthExport>(origin_.auth);
    header.set_format(protocol::FullBackupFormat(/*has_auth=*/true));
    if (origin_.auth_only) header.set_after_revision(header.revision());
    step_ = Step::kAuth;
  }
  return Add(frame);
}

absl::Status SnapshotExportImpl::AddRecords() {
  Frame frame;
  size_t bytes = 0;
  int frames = 0;
  bool more = false;
  absl::Status status;
  const auto end_frame = [&] {
    counts_.set_records(counts_.records() + static_cast<uint64_t>(frame.records().kvs_size()));
    if (!frame.records().kvs().empty()) status.Update(Add(frame));
    frame.mutable_records()->Clear();
    bytes = 0;
  };
  const absl::Status scanned =
      view_->ScanRecords(std::string(next_key_), [&](const storage::KeyValueView& record) {
        if (bytes >= kExportFrameBytes) {
          end_frame();
          more = ++frames == kFramesPerScan;
          next_key_.assign(record.key);
          if (more) return false;
        }
        mvccpb::KeyValue& kv = *frame.mutable_records()->add_kvs();
        kv.mutable_key()->assign(record.key);
        kv.mutable_value()->assign(record.value);
        kv.set_create_revision(record.create_revision);
        kv.set_mod_revision(record.mod_revision);
        kv.set_version(record.version);
        kv.set_lease(record.lease);
        kv.set_holdfast_expires(record.expires);
        if (!record.metadata.empty()) kv.set_holdfast_metadata(std::string(record.metadata));
        bytes += record.key.size() + record.metadata.size() + record.value.size();
        return true;
      });
  if (!scanned.ok()) return scanned;
  if (!more) step_ = Step::kLeases;
  end_frame();
  return status;
}

absl::Status SnapshotExportImpl::AddLeases() {
  Frame frame;
  absl::Status bad;
  bool more = false;
  if (next_lease_.empty()) next_lease_ = kMetaLeasePrefix;
  const absl::Status scanned = view_->ScanMeta(
      kMetaLeasePrefix, next_lease_, [&](std::string_view key, std::string_view value) {
        if (frame.leases().leases_size() >= kLeasesPerFrame) {
          more = true;
          next_lease_.assign(key);
          return false;
        }
        int64_t id = 0;
        LeaseRecord record;
        if (!ParseLeaseMetaKey(key, &id) || !DecodeLeaseRecord(value, &record)) {
          bad = absl::DataLossError("the record of a lease is not in a form this program wrote");
          return false;
        }
        backup::v1::Leases::Lease& lease = *frame.mutable_leases()->add_leases();
        lease.set_id(id);
        lease.set_granted_ttl_s(record.ttl_s);
        return true;
      });
  if (!scanned.ok()) return scanned;
  if (!bad.ok()) return bad;
  if (!more) step_ = Step::kEnd;
  counts_.set_leases(counts_.leases() + static_cast<uint64_t>(frame.leases().leases_size()));
  return frame.has_leases() ? Add(frame) : absl::OkStatus();
}

absl::Status SnapshotExportImpl::AddAuth() {
  Frame frame;
  for (size_t bytes = 0; bytes < kExportFrameBytes;) {
    auto item = auth_->Next();
    if (!item.has_value()) {
      step_ = origin_.auth_only ? Step::kEnd : Step::kRecords;
      break;
    }
    bytes += item->ByteSizeLong();
    *frame.mutable_auth()->add_items() = *std::move(item);
    counts_.set_auth_items(counts_.auth_items() + 1);
  }
  return frame.has_auth() ? Add(frame) : absl::OkStatus();
}

absl::Status SnapshotExportImpl::AddEnd() {
  Frame frame;
  *frame.mutable_end() = counts_;
  step_ = Step::kDone;
  if (absl::Status status = Add(frame); !status.ok()) return status;
  const uint64_t padding = protocol::BackupPadding(writer_.bytes());
  if (padding == protocol::kNoPadding) return absl::OkStatus();
  frame.set_padding(std::string(padding, '\0'));
  return Add(frame);
}

absl::Status SnapshotExportImpl::Add(const Frame& frame) {
  return writer_.Write(frame.SerializeAsString());
}

}  // namespace

std::unique_ptr<SnapshotExport> SnapshotExport::Create(
    std::shared_ptr<storage::MvccStore> store, std::unique_ptr<storage::MvccStore::View> view,
    const Origin& origin) {
  return std::make_unique<SnapshotExportImpl>(std::move(store), std::move(view), origin);
}

}  // namespace holdfast::server
