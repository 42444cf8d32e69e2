#include "server/peers/peer_snapshot_sender.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <utility>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/log.h"
#include "base/strings.h"
#include "server/peers/peer_snapshot_assembler.h"
#include "storage/file.h"

namespace holdfast::server {
namespace {

using raft::v1::SnapshotAnswer;
using raft::v1::SnapshotChunk;
using raft::v1::SnapshotMeta;

constexpr std::chrono::seconds kReportInterval(10);
constexpr std::chrono::milliseconds kRetryMin(100);
constexpr std::chrono::seconds kRetryMax(5);
// What any disk reads: a receiver that verifies what it has must answer within its bytes at this
// rate, and no transfer's time is less than this allows for.
constexpr double kVerifyBytesPerSecond = 64 << 20;
constexpr double kLeastBytesPerSecond = 4 << 20;
constexpr double kMebibyte = 1 << 20;

SteadyTime::duration TimeFor(uint64_t bytes, double bytes_per_second) {
  return std::chrono::duration_cast<SteadyTime::duration>(
      std::chrono::duration<double>(double(bytes) / bytes_per_second));
}

// Of all tries together: grows with the size, so that no state is too large to be sent.
SteadyTime::duration Budget(const PeerTransport::Options& options, uint64_t bytes) {
  double rate = kLeastBytesPerSecond;
  if (options.snapshot_bytes_per_second > 0) {
    rate = std::min(rate, double(options.snapshot_bytes_per_second) / 2);
  }
  return ToSteady(options.snapshot_timeout) + TimeFor(bytes, rate);
}

absl::Status ListFiles(const std::string& dir, SnapshotMeta* meta) {
  std::error_code error;
  std::vector<std::pair<std::string, uint64_t>> files;
  for (std::filesystem::directory_iterator it(dir, error), end; !error && it != end;
       it.increment(error)) {
    if (!it->is_regular_file()) {
      return absl::InvalidArgumentError(
          base::ToAbsl("a snapshot can contain only regular files, not " + it->path().string()));
    }
    files.emplace_back(it->path().filename().string(), it->file_size(error));
    if (error) break;
  }
  if (error) {
    return absl::InternalError(base::ToAbsl(
        fmt::format("cannot read the snapshot directory {}: {}", dir, error.message())));
  }
  std::sort(files.begin(), files.end());
  for (auto& [name, size] : files) {
    raft::v1::SnapshotFile* file = meta->add_files();
    file->set_name(std::move(name));
    file->set_size(size);
  }
  return absl::OkStatus();
}

absl::StatusOr<SnapshotMeta> MakeMeta(const PeerTransport::Options& options,
                                      const raft::Transport::SnapshotToSend& snapshot) {
  SnapshotMeta meta;
  meta.set_cluster_id(options.cluster_id);
  meta.set_from(options.self.value);
  meta.set_to(snapshot.to.value);
  meta.set_term(snapshot.term.value);
  meta.set_index(snapshot.mark.index.value);
  meta.set_index_term(snapshot.mark.term.value);
  meta.set_membership(snapshot.mark.membership);
  meta.set_snapshot_id(options.runtime->RandomNonZero());
  meta.set_level(options.program_level);
  meta.set_data_level(options.data_level());  // read after the checkpoint was taken
  if (absl::Status status = ListFiles(snapshot.dir, &meta); !status.ok()) return status;
  if (absl::Status status = CheckSnapshotMeta(meta); !status.ok()) return status;
  return meta;
}

// A broken connection, a damaged chunk and a full disk may pass; a refusal will not.
bool WorthAnotherTry(const absl::Status& status) {
  switch (status.code()) {
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kDeadlineExceeded:
    case absl::StatusCode::kDataLoss:
    case absl::StatusCode::kCancelled:
    case absl::StatusCode::kAborted:
    case absl::StatusCode::kResourceExhausted:
    case absl::StatusCode::kInternal:
    case absl::StatusCode::kUnknown:
      return true;
    default:
      return false;
  }
}

}  // namespace

void SnapshotSender::Send(raft::Transport::SnapshotToSend snapshot, Done done) {
  absl::Status refused;
  {
    std::lock_guard lock(mutex_);
    for (const Job& job : jobs_) {
      if (job.snapshot.to == snapshot.to) {
        refused = absl::AlreadyExistsError("a snapshot is already being sent to this member");
      }
    }
    if (jobs_.size() >= kMaxOutgoingSnapshots) {
      refused = absl::ResourceExhaustedError(
          base::ToAbsl(fmt::format("{} snapshots are being sent already", jobs_.size())));
    }
    if (stopping_) refused = absl::UnavailableError("this member is stopping");
    if (refused.ok()) {
      Job* const job = &jobs_.emplace_back();
      job->snapshot = std::move(snapshot);
      job->done = std::move(done);
      CHECK(threads_.TryPost([this, job] { Run(job); }) == base::Pool::PostResult::kAccepted);
      return;
    }
  }
  std::move(done)(refused);
}

void SnapshotSender::Run(Job* job) {
  const NodeId to = job->snapshot.to;
  const Index index = job->snapshot.mark.index;
  const SteadyTime start = SteadyNow(options_.runtime);
  LOG_INFO("sending a snapshot at index {} to member {:x}", index.value, to.value);
  const absl::Status status = SendWithRetries(job);
  if (status.ok()) {
    const std::chrono::duration<double> took = SteadyNow(options_.runtime) - start;
    LOG_INFO("member {:x} has installed the snapshot at index {}: {:.1f} MiB sent in {:.1f} s",
             to.value, index.value, double(job->sent) / kMebibyte, took.count());
  } else {
    LOG_WARN("stopped sending the snapshot at index {} to member {:x}: {}", index.value, to.value,
             base::Message(status));
  }
  Done done = std::move(job->done);
  {
    const std::lock_guard lock(mutex_);
    jobs_.remove_if([job](const Job& one) { return &one == job; });
  }
  std::move(done)(status);
}

absl::Status SnapshotSender::SendWithRetries(Job* job) {
  absl::StatusOr<SnapshotMeta> meta = MakeMeta(options_, job->snapshot);
  if (!meta.ok()) return meta.status();
  job->meta = *std::move(meta);
  job->bytes = SnapshotBytes(job->meta);
  SteadyTime progress = SteadyNow(options_.runtime);
  job->deadline = progress + Budget(options_, job->bytes);
  job->next_report = progress + kReportInterval;
  SteadyTime next_warning = progress;
  SteadyTime::duration pause = kRetryMin;
  while (true) {
    const uint64_t furthest = job->furthest;
    absl::Status status = Try(job);
    if (status.ok() || !WorthAnotherTry(status)) return status;
    const SteadyTime now = SteadyNow(options_.runtime);
    if (job->furthest > furthest) {
      progress = now;
      pause = kRetryMin;
    }
    if (absl::Status over = WaitUntil(job, now); !over.ok()) return over;
    if (now - progress >= ToSteady(options_.snapshot_retry_for) || now >= job->deadline) {
      return status;
    }
    if (now >= next_warning) {
      LOG_WARN(
          "snapshot to member {:x} was interrupted at {:.1f} of {:.1f} MiB and will resume: {}",
          job->snapshot.to.value, double(job->furthest) / kMebibyte, double(job->bytes) / kMebibyte,
          base::Message(status));
      next_warning = now + kReportInterval;
    }
    if (absl::Status over = WaitUntil(job, now + pause); !over.ok()) return over;
    pause = std::min<SteadyTime::duration>(2 * pause, kRetryMax);
  }
}

absl::Status SnapshotSender::Try(Job* job) {
  absl::Status status = absl::NotFoundError("this member is not in the membership");
  for (const std::string& url : world_.urls(job->snapshot.to)) {
    // Raft may hear of the member through a relay first. The snapshot would then open a second
    // connection, which does not take turns with the heartbeats (Peers N3).
    if (options_.snapshot_needs_stream && !world_.connected(job->snapshot.to)) {
      return absl::UnavailableError("there is no direct connection to the member yet");
    }
    const PeerCallRef call =
        messenger_->Call({url, job->snapshot.to}, {kSnapshotPath, kPeerRpcBytesMax},
                         absl::FromChrono(job->deadline - SteadyNow(options_.runtime)));
    status = TryOn(job, call);
    if (call->sent()) break;
  }
  return status;
}

absl::Status SnapshotSender::TryOn(Job* job, const PeerCallRef& call) {
  {
    std::lock_guard lock(mutex_);
    job->call = call;
    if (!job->over.ok()) call->Cancel(job->over);
  }
  uint64_t installed = 0;
  const absl::Status error = Push(job, call.get(), &installed);
  if (!error.ok()) call->Cancel(error);
  const absl::Status answer = call->Wait();
  job->stall_at.store(SteadyTime::max());
  if (!error.ok()) return error;
  if (answer.ok() && installed != job->snapshot.mark.index.value) {
    return absl::InternalError(
        base::ToAbsl(fmt::format("the receiver acknowledged index {}", installed)));
  }
  return answer;
}

absl::Status SnapshotSender::Push(Job* job, PeerCall* call, uint64_t* installed) {
  const SteadyTime::duration stall = ToSteady(options_.snapshot_stall_timeout);
  SnapshotChunk first;
  *first.mutable_meta() = job->meta;
  SnapshotAnswer answer;
  // The receiver may have to read what it has of an earlier life.
  job->stall_at.store(SteadyNow(options_.runtime) + stall +
                      TimeFor(job->bytes, kVerifyBytesPerSecond));
  if (!call->Write(first.SerializeAsString() + SendersStoreField(options_.store().incarnation)) ||
      !ReadMessage(call, &answer))
    return absl::OkStatus();
  // Asked of this very call: the program that greeted on the stream may have been replaced since.
  if (absl::Status old =
          CheckSupportsClusterVersion(job->snapshot.to, answer.level(), options_.data_level());
      !old.ok()) {
    return old;
  }
  if (answer.have_bytes() > job->bytes) {
    return absl::InvalidArgumentError(base::ToAbsl(
        fmt::format("the receiver reports {} of {} bytes", answer.have_bytes(), job->bytes)));
  }
  if (answer.have_bytes() > 0) {
    LOG_INFO("member {:x} has {:.1f} of {:.1f} MiB of this snapshot already",
             job->snapshot.to.value, double(answer.have_bytes()) / kMebibyte,
             double(job->bytes) / kMebibyte);
  }
  absl::Status error;
  if (!SendFiles(job, answer.have_bytes(), call, &error)) return error;
  job->stall_at.store(SteadyTime::max());  // installing takes what it takes
  call->Finish();
  while (ReadMessage(call, &answer)) *installed = answer.installed_index();
  return absl::OkStatus();
}

bool SnapshotSender::SendFiles(Job* job, uint64_t have_bytes, PeerCall* call, absl::Status* error) {
  uint64_t before = 0;
  for (int i = 0; i < job->meta.files_size(); ++i) {
    const uint64_t size = job->meta.files(i).size();
    const uint64_t skip = std::min(size, have_bytes - std::min(have_bytes, before));
    if (skip < size && !SendFile(job, i, skip, before, call, error)) return false;
    before += size;
  }
  return true;
}

bool SnapshotSender::SendFile(Job* job, int number, uint64_t skip, uint64_t before, PeerCall* call,
                              absl::Status* error) {
  const raft::v1::SnapshotFile& due = job->meta.files(number);
  const std::string path = job->snapshot.dir + "/" + due.name();
  auto file = storage::PosixFileSystem()->Open(path, storage::OpenMode::kExisting);
  if (!file.ok()) {
    *error = absl::FailedPreconditionError(file.status().message());
    return false;
  }
  const size_t chunk_bytes = rate_.ChunkBytes(options_.snapshot_chunk_bytes);
  SnapshotChunk chunk;
  for (uint64_t offset = skip; offset < due.size(); offset += chunk.data().size()) {
    absl::StatusOr<std::string> data =
        (*file)->ReadAt(offset, std::min<uint64_t>(chunk_bytes, due.size() - offset));
    if (!data.ok() || data->empty()) {
      // Of our own disk: another try would read the same.
      *error = absl::FailedPreconditionError(
          data.ok() ? base::ToAbsl(path + " shrank while it was being sent")
                    : data.status().message());
      return false;
    }
    chunk.set_file(static_cast<uint32_t>(number));
    chunk.set_offset(offset);
    chunk.set_crc32c(base::Crc32c(*data));
    chunk.set_data(*std::move(data));
    const SteadyTime moment = rate_.Reserve(chunk.data().size(), SteadyNow(options_.runtime));
    job->stall_at.store(SteadyTime::max());
    if (*error = WaitUntil(job, moment); !error->ok()) return false;
    const SteadyTime now = SteadyNow(options_.runtime);
    job->stall_at.store(now + ToSteady(options_.snapshot_stall_timeout));
    if (!call->WriteAndWait(chunk.SerializeAsString())) return false;
    const uint64_t at = before + offset + chunk.data().size();
    job->furthest = std::max(job->furthest, at);
    job->sent += chunk.data().size();
    options_.traffic->Add(job->snapshot.to, {.sent_bytes = chunk.data().size()});
    if (now >= job->next_report) Report(job, at, now);
  }
  return true;
}

void SnapshotSender::Report(Job* job, uint64_t at, SteadyTime now) const {
  LOG_INFO("snapshot at index {} to member {:x}: {:.1f} of {:.1f} MiB ({:.0f} %)",
           job->snapshot.mark.index.value, job->snapshot.to.value, double(at) / kMebibyte,
           double(job->bytes) / kMebibyte, 100.0 * double(at) / double(job->bytes));
  job->next_report = now + kReportInterval;
}

absl::Status SnapshotSender::WaitUntil(Job* job, SteadyTime moment) {
  std::unique_lock lock(mutex_);
  changed_.WaitFor(&lock, absl::FromChrono(moment - SteadyNow(options_.runtime)),
                   [job] { return !job->over.ok(); });
  return job->over;
}

void SnapshotSender::GiveUp(Job* job, absl::Status why) {
  if (!job->over.ok()) return;
  job->over = std::move(why);
  if (job->call != nullptr) job->call->Cancel(job->over);
  changed_.SignalAll();
}

void SnapshotSender::Tend(SteadyTime now) {
  // By (peer, term): asked without the lock, and told by it afterwards.
  std::vector<std::pair<NodeId, Term>> senseless;
  {
    std::lock_guard lock(mutex_);
    for (const Job& job : jobs_) senseless.emplace_back(job.snapshot.to, job.snapshot.term);
  }
  std::erase_if(senseless, [this](const auto& item) {
    return world_.leads_in(item.second) && !world_.urls(item.first).empty();
  });
  const std::lock_guard lock(mutex_);
  for (Job& job : jobs_) {
    if (std::count(senseless.begin(), senseless.end(),
                   std::pair(job.snapshot.to, job.snapshot.term)) > 0) {
      GiveUp(&job, absl::AbortedError("this member is no longer the leader in the snapshot's "
                                      "term, or the receiver is no longer a member"));
    }
    if (job.call != nullptr && now > job.stall_at.load()) {
      job.call->Cancel(absl::DeadlineExceededError(
          fmt::format("the receiver accepted no data for {}",
                      absl::FormatDuration(options_.snapshot_stall_timeout))));
    }
  }
}

void SnapshotSender::Stop() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    for (Job& job : jobs_) GiveUp(&job, absl::UnavailableError("this member is stopping"));
  }
  threads_.Stop();
}

}  // namespace holdfast::server
