#include "ctl/backup/backup_increment.h"

#include <map>
#include <utility>

#include "base/version.h"
#include "ctl/backup/snapshot_stream.h"

namespace holdfast::ctl {
namespace {

using backup::v1::Frame;

// A frame is closed once it has this size.
constexpr size_t kFrameBytes = size_t{256} << 10;
constexpr size_t kEventOverheadBytes = 5;  // Its tag and its length.
// An increment fails if no member sends its events for this long.
constexpr absl::Duration kEventsTimeout = absl::Seconds(30);

struct LeasesAndTimes {
  std::map<int64_t, int64_t> ttl_by_lease;
  backup::v1::End end;
};

absl::StatusOr<LeasesAndTimes> FetchLeasesAndTimes(Remote& remote,
                                                   const backup::v1::Header& header) {
  LeasesAndTimes fetched;
  const auto keep = [&](const Frame& frame) {
    if (frame.has_header()) {
      fetched = {};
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
  if (!status.ok()) return status;
  return fetched;
}

// Packs events into frames. A revision may continue in the next frame.
class EventWriter {
 public:
  explicit EventWriter(BackupWriter* writer) : writer_(*writer) {}

  absl::Status Add(WatchedRevision revision) {
    backup::v1::Revisions::Revision* out = nullptr;
    for (mvccpb::Event& event : revision.events) {
      if (bytes_ >= kFrameBytes) {
        if (absl::Status status = Flush(); !status.ok()) return status;
        out = nullptr;
      }
      if (out == nullptr) out = frame_.mutable_revisions()->add_revisions();
      out->set_revision(revision.revision);
      bytes_ += event.ByteSizeLong() + kEventOverheadBytes;
      *out->add_events() = std::move(event);
    }
    return absl::OkStatus();
  }

  absl::Status Flush() {
    bytes_ = 0;
    return writer_.Write(std::exchange(frame_, {}));
  }

 private:
  BackupWriter& writer_;
  Frame frame_;
  size_t bytes_ = 0;
};

absl::Status WriteEvents(Remote& remote, const backup::v1::Header& header, BackupWriter* writer) {
  if (header.after_revision() == header.revision()) return absl::OkStatus();
  EventWriter events(writer);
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
  header.set_format(protocol::IncrementFormat(auth.summary.has_value()));
  UpdatePeerUrls(remote, &header);
  auto rest = FetchLeasesAndTimes(remote, header);
  if (!rest.ok()) return rest.status();
  rest->end.set_after_epoch(previous.epoch());
  return WriteIncrement(remote, path, header, auth, *rest);
}

}  // namespace holdfast::ctl
