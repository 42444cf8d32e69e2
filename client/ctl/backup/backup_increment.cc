#include "client/ctl/backup/backup_increment.h"

#include <map>
#include <utility>

#include "base/version.h"
#include "client/ctl/backup/snapshot_stream.h"

namespace holdfast::ctl {
namespace {

using backup::v1::Frame;

// A frame is closed once it has this size.
constexpr size_t kFrameBytes = size_t{256} << 10;
// A larger revision needs a format that spans frames, which earlier releases cannot read.
constexpr size_t kWholeRevisionBytesMax = base::kFrameBytesMax - 2 * kFrameBytes;
constexpr size_t kEventOverheadBytes = 5;  // Its tag and its length.
// An increment fails if no member sends its events for this long.
constexpr absl::Duration kEventsTimeout = absl::Seconds(30);

struct LeasesAndTimes {
  std::map<int64_t, int64_t> ttl_by_lease;
  backup::v1::End end;
};

// Members of 0.14.0 and before send no times, and must be asked for each lease.
absl::StatusOr<LeasesAndTimes> FetchEachLease(Remote& remote) {
  const auto ids = remote.Leases();
  if (!ids.ok()) return ids.status();
  LeasesAndTimes fetched;
  for (const int64_t id : *ids) {
    const auto lease = remote.TimeToLive(id);
    if (!lease.ok()) return lease.status();
    if (lease->ttl() > 0 && lease->grantedttl() > 0) fetched.ttl_by_lease[id] = lease->grantedttl();
  }
  return fetched;
}

absl::StatusOr<LeasesAndTimes> FetchLeasesAndTimes(Remote& remote,
                                                   const backup::v1::Header& header) {
  LeasesAndTimes fetched;
  const auto keep = [&](const Frame& frame) {
    if (frame.has_header()) {
      fetched = {};
      if (!frame.header().without_keys()) return absl::UnimplementedError("an earlier release");
      if (StoreOf(frame.header()) != StoreOf(header))
        return absl::UnavailableError("an endpoint belongs to another store");
    }
    for (const auto& lease : frame.leases().leases())
      fetched.ttl_by_lease[lease.id()] = lease.granted_ttl_s();
    for (const backup::v1::RevisionTime& time : frame.end().times()) {
      if (time.revision() <= header.revision()) *fetched.end.add_times() = time;
    }
    return absl::OkStatus();
  };
  const absl::Status status = TakeCurrentSnapshot(
      remote, {.times_after = header.after_revision()}, [&](SnapshotStream& stream) {
        return ReadBackup([&](char* out, size_t n) { return stream.Read(out, n); }, keep).status();
      });
  if (absl::IsUnimplemented(status)) return FetchEachLease(remote);
  if (!status.ok()) return status;
  return fetched;
}

// Packs events into frames.
class EventWriter {
 public:
  EventWriter(uint32_t format, BackupWriter* writer) : format_(format), writer_(*writer) {}

  // Returns Aborted if the revision needs a format that spans frames.
  absl::Status Add(WatchedRevision revision) {
    backup::v1::Revisions::Revision* out = nullptr;
    for (mvccpb::Event& event : revision.events) {
      const mvccpb::KeyValue& kv = event.kv();
      if ((kv.holdfast_expires() != 0 || !kv.holdfast_metadata().empty()) &&
          !protocol::BackupHasAttributes(format_)) {
        return absl::FailedPreconditionError(
            "keys have an expiry or metadata now, which the format of the last backup cannot hold");
      }
      if (bytes_ >= kFrameBytes && (out == nullptr || protocol::BackupSpansFrames(format_))) {
        if (absl::Status status = Flush(); !status.ok()) return status;
        out = nullptr;
      }
      if (out == nullptr) out = frame_.mutable_revisions()->add_revisions();
      out->set_revision(revision.revision);
      bytes_ += event.ByteSizeLong() + kEventOverheadBytes;
      if (bytes_ > kWholeRevisionBytesMax) return absl::AbortedError("a revision is too large");
      *out->add_events() = std::move(event);
    }
    return absl::OkStatus();
  }

  absl::Status Flush() {
    bytes_ = 0;
    return writer_.Write(std::exchange(frame_, {}));
  }

 private:
  const uint32_t format_;
  BackupWriter& writer_;
  Frame frame_;
  size_t bytes_ = 0;
};

absl::Status WriteEvents(Remote& remote, const backup::v1::Header& header, BackupWriter* writer) {
  if (header.after_revision() == header.revision()) return absl::OkStatus();
  EventWriter events(header.format(), writer);
  absl::Status status;
  const auto write = [&](WatchedRevision revision) {
    const int64_t number = revision.revision;
    if (number <= header.revision()) status = events.Add(std::move(revision));
    return status.ok() && number < header.revision();
  };
  status.Update(RevisionWatch(&remote).Run(header.after_revision() + 1, kEventsTimeout, write));
  return status.ok() ? events.Flush() : status;
}

absl::StatusOr<SavedBackup> WriteIncrement(Remote& remote, const std::string& path,
                                           const backup::v1::Header& header, const AuthPart& auth,
                                           const LeasesAndTimes& rest) {
  auto file = DurableFile::Create(path);
  if (!file.ok()) return file.status();
  BackupWriter writer(file->get(), header);
  for (const Frame& frame : auth.frames) {
    if (absl::Status status = writer.Write(frame); !status.ok()) return status;
  }
  absl::Status status = WriteEvents(remote, header, &writer);
  if (status.ok()) status = writer.WriteLeases(rest.ttl_by_lease);
  if (status.ok()) status = writer.Finish(rest.end);
  // The events came by calls of their own, so they count only if the history is still the same.
  if (status.ok())
    status = remote.CheckContinues({StoreOf(header), header.revision(), header.epoch()});
  if (!status.ok()) return status;
  auto info = ReadBackup((*file)->part_path());
  if (!info.ok()) return info.status();
  return SavedBackup{*std::move(file), *std::move(info)};
}

// If the members cannot be listed, the header keeps those of the previous file.
void UpdatePeerUrls(Remote& remote, backup::v1::Header* header) {
  etcdserverpb::MemberListResponse list;
  if (!remote.Call(&etcdserverpb::Cluster::Stub::MemberList, {}, &list).ok()) return;
  header->clear_peer_urls();
  for (const etcdserverpb::Member& member : list.members()) {
    header->mutable_peer_urls()->MergeFrom(member.peerurls());
  }
}

}  // namespace

absl::StatusOr<SavedBackup> SaveIncrement(Remote& remote, const std::string& path,
                                          const backup::v1::Header& previous,
                                          backup::v1::Header header, const AuthPart& auth) {
  header.set_after_revision(previous.revision());
  header.set_version(std::string("holdfastctl ") + base::Version());
  header.set_format(protocol::BackupFormatFor(auth.summary.has_value(),
                                              protocol::BackupHasAttributes(header.format())));
  UpdatePeerUrls(remote, &header);
  auto rest = FetchLeasesAndTimes(remote, header);
  if (!rest.ok()) return rest.status();
  rest->end.set_after_epoch(previous.epoch());
  auto saved = WriteIncrement(remote, path, header, auth, *rest);
  if (!absl::IsAborted(saved.status())) return saved;
  header.set_format(header.format() + protocol::kBackupFormatSpanning);
  return WriteIncrement(remote, path, header, auth, *rest);
}

}  // namespace holdfast::ctl
