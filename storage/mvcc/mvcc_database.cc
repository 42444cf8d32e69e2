#include "storage/mvcc/mvcc_database.h"

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <filesystem>
#include <limits>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <rocksdb/convenience.h>
#include <rocksdb/experimental.h>
#include <rocksdb/perf_level.h>
#include <rocksdb/sst_file_manager.h>
#include <rocksdb/utilities/checkpoint.h>

#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "storage/damage.h"
#include "storage/mvcc/compaction_space.h"
#include "storage/mvcc/history_reader.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_env.h"
#include "storage/mvcc/mvcc_notes.h"
#include "storage/mvcc/mvcc_options.h"
#include "storage/mvcc/mvcc_rewrite.h"
#include "storage/mvcc/rocksdb_open.h"

namespace holdfast::storage::mvcc {
namespace {

namespace fs = std::filesystem;

constexpr size_t kWriteBufferBytesMin = size_t{64} << 10;
constexpr int kCheckpointOpenFilesMax = 16;

// RocksDB's messages into nowhere: a checkpoint must not gain a log file by being looked at.
class SilentLogger : public rocksdb::Logger {
 public:
  using rocksdb::Logger::Logv;
  void Logv(const char* /*format*/, va_list /*args*/) override {}
};

absl::Status CheckOptions(const MvccStore::Options& options) {
  if (options.dir.empty()) {
    return absl::InvalidArgumentError("the MVCC store needs a directory: set dir");
  }
  if (options.write_buffer_bytes < kWriteBufferBytesMin) {
    return absl::InvalidArgumentError(
        fmt::format("write_buffer_bytes = {} is below the minimum of {}: raise it",
                    options.write_buffer_bytes, kWriteBufferBytesMin));
  }
  return absl::OkStatus();
}

// The disk, or a file that is gone: bytes that were written and do not come back.
bool IsFailedRead(const rocksdb::Status& status) {
  if (status.IsPathNotFound()) return true;
  const std::string text = status.ToString();
  return status.IsIOError() && text.find(std::strerror(EIO)) != std::string::npos &&
         (text.find("While pread") != std::string::npos ||
          text.find("While read") != std::string::npos);
}

uint64_t NumberBehind(std::string_view text, std::string_view word) {
  const size_t at = text.find(word);
  uint64_t number = 0;
  if (at == std::string_view::npos) return number;
  const std::string_view digits = text.substr(at + word.size());
  std::from_chars(digits.data(), digits.data() + digits.size(), number);
  return number;
}

// RocksDB tells the place in its text alone: "... in /dir/000012.sst offset 0 size 3993".
Damage DamageIn(std::string_view text) {
  Damage damage = {.part = Damage::Part::kData, .what = std::string(text)};
  for (const std::string_view sign : {".sst", "MANIFEST-", "CURRENT"}) {
    const size_t at = text.find(sign);
    if (at == std::string_view::npos) continue;
    const size_t space = text.find_last_of(" \"'", at);
    const size_t begin = space == std::string_view::npos ? 0 : space + 1;
    const size_t end = std::min(text.find_first_of(" :;,\"'", at), text.size());
    damage.file = text.substr(begin, end - begin);
    const std::string_view rest = text.substr(end);
    if (const uint64_t size = NumberBehind(rest, " size "); size > 0) {
      damage.first_byte = NumberBehind(rest, " offset ");
      damage.last_byte = damage.first_byte + size - 1;
    }
    break;
  }
  return damage;
}

// RocksDB takes a directory without CURRENT for a new one and would build over what is there.
absl::Status CheckNotHeadless(const std::string& dir) {
  std::error_code error;
  if (fs::exists(fs::path(dir) / "CURRENT", error)) return absl::OkStatus();
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    if (it->path().extension() == ".sst") {
      return DamagedData(dir, "it holds data files but no CURRENT file");
    }
  }
  if (error) {
    return absl::FailedPreconditionError(
        fmt::format("cannot list {}: {}: check its permissions", dir, error.message()));
  }
  return absl::OkStatus();
}

absl::Status NewerFormat(const std::string& dir) {
  return absl::FailedPreconditionError(fmt::format(
      "{} was written by a newer format than this program knows: start the newer version", dir));
}

absl::Status CheckFamilies(const rocksdb::DBOptions& options, const std::string& dir) {
  std::error_code error;
  if (!fs::exists(fs::path(dir) / "CURRENT", error)) return absl::OkStatus();
  std::vector<std::string> names;
  const rocksdb::Status status = rocksdb::DB::ListColumnFamilies(options, dir, &names);
  if (!status.ok()) return ToStatus(status, fmt::format("cannot read {}", dir));
  for (const std::string& name : names) {
    if (name != kCurrentFamily && name != kHistoryFamily &&
        name != rocksdb::kDefaultColumnFamilyName) {
      return NewerFormat(dir);
    }
  }
  return absl::OkStatus();
}

// RocksDB has no code of its own for a held lock, only these two texts (same process, other one).
bool IsLockHeld(const rocksdb::Status& status) {
  const std::string text = status.ToString();
  return status.IsIOError() && (text.find("lock hold by current process") != std::string::npos ||
                                text.find("While lock file") != std::string::npos);
}

absl::Status ReadApplied(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* meta, bool* found,
                         AppliedState* applied) {
  rocksdb::PinnableSlice bytes;
  const rocksdb::Status status =
      db->Get(rocksdb::ReadOptions(), meta, rocksdb::Slice(kAppliedKey), &bytes);
  *found = status.ok();
  if (status.IsNotFound()) {
    *applied = AppliedState{};
    return absl::OkStatus();
  }
  if (!status.ok()) return ToStatus(status, "cannot read the applied state");
  if (!DecodeAppliedState(bytes.ToStringView(), applied)) {
    return DamagedData(db->GetName(), "the applied state is not in a form this program ever wrote");
  }
  return absl::OkStatus();
}

absl::Status ReadEnd(rocksdb::DB* db, rocksdb::ColumnFamilyHandle* meta, HistoryEnd* end) {
  *end = {};
  rocksdb::PinnableSlice bytes;
  const rocksdb::Status status =
      db->Get(rocksdb::ReadOptions(), meta, rocksdb::Slice(kHistoryEndKey), &bytes);
  if (status.IsNotFound()) return absl::OkStatus();
  if (!status.ok()) return ToStatus(status, "cannot read the end of the history");
  const std::optional<HistoryEnd> found = DecodeHistoryEnd(bytes.ToStringView());
  if (!found.has_value()) {
    return DamagedData(db->GetName(), "the history's end is not in a form this program ever wrote");
  }
  *end = *found;
  return absl::OkStatus();
}

}  // namespace

absl::Status DamagedData(const std::string& dir, std::string_view what) {
  return DamageError({.part = Damage::Part::kData, .file = dir, .what = std::string(what)});
}

absl::Status ToStatus(const rocksdb::Status& status, std::string_view what) {
  if (status.ok()) return absl::OkStatus();
  const std::string text = fmt::format("{}: {}", what, status.ToString());
  if (status.IsCorruption() || IsFailedRead(status)) {
    return Annotate(DamageError(DamageIn(status.ToString())), what);
  }
  if (status.IsNoSpace()) {
    return absl::ResourceExhaustedError(text + ": free space on the disk, then restart");
  }
  return absl::InternalError(text);
}

void ReclaimHorizon::AddView(int64_t compact_revision) {
  absl::MutexLock lock(&mu_);
  ++views_[compact_revision];
}

void ReclaimHorizon::RemoveView(int64_t compact_revision) {
  absl::MutexLock lock(&mu_);
  const auto it = views_.find(compact_revision);
  CHECK(it != views_.end());
  if (--it->second == 0) views_.erase(it);
}

void ReclaimHorizon::RaiseFlushed(int64_t compact_revision) {
  absl::MutexLock lock(&mu_);
  flushed_ = std::max(flushed_, compact_revision);
}

int64_t ReclaimHorizon::Current() const {
  absl::MutexLock lock(&mu_);
  return views_.empty() ? flushed_ : std::min(flushed_, views_.begin()->first);
}

bool ReclaimHorizon::HasViews() const {
  absl::MutexLock lock(&mu_);
  return !views_.empty();
}

void BackgroundErrors::Report(const absl::Status& status) {
  absl::MutexLock lock(&mu_);
  first_.Update(status);
  failed_.store(true, std::memory_order_release);
}

absl::Status BackgroundErrors::Check() const {
  if (!failed_.load(std::memory_order_acquire)) return absl::OkStatus();
  absl::MutexLock lock(&mu_);
  return first_;
}

absl::StatusOr<std::unique_ptr<Database>> Database::Open(const MvccStore::Options& options,
                                                         AppliedState* applied) {
  if (absl::Status status = CheckOptions(options); !status.ok()) return status;
  std::unique_ptr<Database> database(new Database);
  database->records_ = std::make_unique<RecordCache>(options.record_cache_bytes);
  if (absl::Status status = database->OpenFiles(options); !status.ok()) return status;
  if (absl::Status status = database->CheckContents(applied); !status.ok()) return status;
  if (absl::Status status = database->RecoverSegments(*applied); !status.ok()) return status;
  database->horizon_->RaiseFlushed(applied->compact_revision);
  return database;
}

absl::Status Database::OpenFiles(const MvccStore::Options& options) {
  dir_ = options.dir;
  std::error_code error;
  fs::create_directories(dir_, error);
  if (error) {
    return absl::FailedPreconditionError(
        fmt::format("cannot create {}: {}: check its parent's permissions", dir_, error.message()));
  }
  // A new directory survives a power cut only once its parent is synced.
  const std::string parent = (fs::path(dir_) / "..").lexically_normal().string();
  if (absl::Status status = PosixFileSystem()->SyncDir(parent); !status.ok()) return status;
  RocksOptions rocks = MakeRocksOptions(options, horizon_, errors_);
  segment_options_ = options.segments;
  room_for_deleted_ = options.room_for_deleted;
  FileSystem* const files = segment_options_.fs;
  segments_ = std::make_unique<HistoryFiles>(files != nullptr ? files : PosixFileSystem(), dir_);
  env_ = NewStoreEnv(segments_.get());
  rocks.db.env = env_.get();
  rocks.db.listeners.push_back(level0_);
  LimitCompactionsToFreeSpace(rocks.db, dir_);
  if (absl::Status status = CheckNotHeadless(dir_); !status.ok()) return status;
  if (absl::Status status = CheckFamilies(rocks.db, dir_); !status.ok()) return status;

  const std::vector<rocksdb::ColumnFamilyDescriptor> families = {
      {rocksdb::kDefaultColumnFamilyName, rocks.meta},
      {kCurrentFamily, rocks.current},
      {kHistoryFamily, rocks.history}};
  std::vector<rocksdb::ColumnFamilyHandle*> handles;
  const rocksdb::Status status = OpenInto(
      &db_, [&](auto* db) { return rocksdb::DB::Open(rocks.db, dir_, families, &handles, db); });
  if (IsLockHeld(status)) {
    return absl::FailedPreconditionError(fmt::format(
        "{} is in use by another process: stop it, or give this one another directory ({})", dir_,
        status.ToString()));
  }
  if (!status.ok()) return ToStatus(status, fmt::format("cannot open {}", dir_));
  meta_ = handles[0];
  current_ = handles[1];
  history_ = handles[2];
  level0_->Attach(db_.get(), handles);
  if (const rocksdb::LevelMetaData level0 = Level0();
      std::ssize(level0.files) >= rocks.current.level0_file_num_compaction_trigger) {
    leftover_file_ = level0.files.back().file_number;
    leftover_bytes_ = level0.size;
  }
  return absl::OkStatus();
}

absl::Status Database::WriteFormat() {
  rocksdb::WriteBatch batch;
  batch.Put(meta_, rocksdb::Slice(kFormatKey), EncodeFormat(kFormatVersion));
  if (absl::Status written = Write(&batch); !written.ok()) return written;
  return Flush();
}

// A store is new if it has no format record; then it gets one, durably, before any data.
absl::Status Database::CheckContents(AppliedState* applied) {
  bool found = false;
  if (absl::Status status = ReadApplied(db_.get(), meta_, &found, applied); !status.ok()) {
    return status;
  }
  rocksdb::PinnableSlice format;
  rocksdb::Status status =
      db_->Get(rocksdb::ReadOptions(), meta_, rocksdb::Slice(kFormatKey), &format);
  if (status.IsNotFound() && !found) {
    return WriteFormat();
  }
  if (!status.ok() && !status.IsNotFound()) {
    return ToStatus(status, fmt::format("cannot read the format of {}", dir_));
  }
  if (!status.ok() || format.size() != 4) {
    return DamagedData(dir_, "it has no valid format record");
  }
  const uint32_t version = base::ReadBigEndian32(format.ToStringView());
  if (version > kAttributesFormatVersion) return NewerFormat(dir_);
  if (version < kFormatVersion) {
    // An older store is a valid newer one without leases. Said before anything new is written, so
    // that the older program refuses what it would not keep up.
    LOG_INFO("{}: upgrading format {} to {}", dir_, version, kFormatVersion);
    if (absl::Status raised = WriteFormat(); !raised.ok()) return raised;
  }

  if (version == kAttributesFormatVersion) {
    std::string expiry;
    status = db_->Get(rocksdb::ReadOptions(), meta_, rocksdb::Slice(kExpiryStateKey), &expiry);
    if (!status.ok() && !status.IsNotFound()) return ToStatus(status, "cannot read the store");
    if (!DecodeExpiryState(expiry, &expiry_at_open_)) {
      return DamagedData(dir_, "it has no valid record of its expiring keys");
    }
  }

  std::string dropped;
  status = db_->Get(rocksdb::ReadOptions(), meta_, rocksdb::Slice(kDroppedKey), &dropped);
  if (!status.ok() && !status.IsNotFound()) return ToStatus(status, "cannot read the store");
  if (dropped.size() == sizeof(uint64_t)) {
    NoteDropped(static_cast<int64_t>(base::ReadBigEndian64(dropped)));
  }

  // Cheap, and it would catch data that reached the disk without its applied index.
  const std::unique_ptr<rocksdb::Iterator> newest = NewIterator(ColumnFamily::kHistory);
  newest->SeekToLast();
  if (!newest->status().ok()) return ToStatus(newest->status(), "cannot read the history");
  ModRevision mod;
  if (newest->Valid() &&
      (!DecodeHistoryKey(newest->key().ToStringView(), &mod) || mod.main > applied->revision)) {
    return DamagedData(
        dir_, fmt::format("it holds history beyond its applied revision {}", applied->revision));
  }
  return absl::OkStatus();
}

absl::Status Database::RecoverSegments(const AppliedState& applied) {
  const absl::Status status = ReadEnd(db_.get(), meta_, &history_end_at_open_);
  return status.ok() ? segments_->Recover(history_end_at_open_, applied.compact_revision) : status;
}

rocksdb::ColumnFamilyHandle* Database::handle(ColumnFamily family) const {
  if (family == ColumnFamily::kCurrent) return current_;
  return family == ColumnFamily::kHistory ? history_ : meta_;
}

std::unique_ptr<rocksdb::Iterator> Database::NewIterator(ColumnFamily family,
                                                         rocksdb::ReadOptions options) const {
  // When it looks for range deletes, RocksDB 7.8 loses the error of a table's first block.
  options.ignore_range_deletions = true;
  return std::unique_ptr<rocksdb::Iterator>(db_->NewIterator(options, handle(family)));
}

absl::Status Database::Fail(const absl::Status& status) {
  errors_->Report(status);
  return failure();
}

Database::~Database() {
  if (db_ == nullptr) return;
  for (rocksdb::ColumnFamilyHandle* handle : {current_, history_, meta_}) {
    const rocksdb::Status status = db_->DestroyColumnFamilyHandle(handle);
    if (!status.ok()) LOG_WARN("closing {}: {}", dir_, status.ToString());
  }
  const rocksdb::Status status = db_->Close();
  if (!status.ok()) LOG_WARN("closing {}: {}", dir_, status.ToString());
}

absl::Status Database::Write(rocksdb::WriteBatch* batch) {
  if (absl::Status status = errors_->Check(); !status.ok()) return status;
  level0_->DelayWrite(batch->GetDataSize());
  // Of the calling thread: else it counts each comparison of two keys in a context that nobody
  // reads.
  rocksdb::SetPerfLevel(rocksdb::PerfLevel::kDisable);
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  return ToStatus(db_->Write(options, batch), "cannot write to the MVCC store");
}

absl::Status Database::Flush() {
  rocksdb::Status status = db_->Flush(rocksdb::FlushOptions(), {meta_, current_, history_});
  if (status.ok()) status = level0_->MergeSmallFiles();
  if (!status.ok()) return ToStatus(status, "cannot flush the MVCC store");
  return errors_->Check();
}

absl::Status Database::Checkpoint(const std::string& dir, AppliedState* applied) {
  std::error_code error;
  const std::string target = fs::absolute(dir, error).lexically_normal().string();
  if (error || fs::exists(target, error) || error) {
    return absl::FailedPreconditionError(
        fmt::format("cannot make a checkpoint at {}: it must not exist yet{}{}", dir,
                    error ? ": " : "", error ? error.message() : ""));
  }
  // Without a WAL the memtables must be flushed, and not by CreateCheckpoint (mvcc_rewrite.h): it
  // does so where the log is larger than this.
  constexpr uint64_t kNever = std::numeric_limits<uint64_t>::max();
  if (absl::Status flushed = Flush(); !flushed.ok()) return flushed;
  rocksdb::Checkpoint* raw = nullptr;
  rocksdb::Status status = rocksdb::Checkpoint::Create(db_.get(), &raw);
  const std::unique_ptr<rocksdb::Checkpoint> checkpoint(raw);
  if (status.ok()) status = checkpoint->CreateCheckpoint(target, kNever);
  if (!status.ok()) return ToStatus(status, fmt::format("cannot make a checkpoint at {}", dir));
  if (absl::Status background = errors_->Check(); !background.ok()) return background;

  // Folds may have run beside it, so only the copy itself knows what it holds.
  rocksdb::DBOptions options;
  options.info_log = std::make_shared<SilentLogger>();
  options.max_open_files = kCheckpointOpenFilesMax;
  options.skip_stats_update_on_db_open = true;
  std::vector<rocksdb::ColumnFamilyHandle*> handles;
  std::unique_ptr<rocksdb::DB> copy;
  status = OpenInto(&copy, [&](auto* db) {
    return rocksdb::DB::OpenForReadOnly(
        options, target,
        {{rocksdb::kDefaultColumnFamilyName, rocksdb::ColumnFamilyOptions()},
         {kCurrentFamily, rocksdb::ColumnFamilyOptions()},
         {kHistoryFamily, rocksdb::ColumnFamilyOptions()}},
        &handles, db);
  });
  if (!status.ok()) return ToStatus(status, fmt::format("cannot read the checkpoint {}", dir));
  // A copy is what other members begin with: rot must not go along. The files are links to our own,
  // so what is wrong with them is wrong with us.
  absl::Status result =
      ToStatus(copy->VerifyChecksum(), fmt::format("the checkpoint {} is damaged", dir));
  bool found = false;
  if (result.ok()) result = ReadApplied(copy.get(), handles[0], &found, applied);
  HistoryEnd end;
  if (result.ok()) result = ReadEnd(copy.get(), handles[0], &end);
  for (rocksdb::ColumnFamilyHandle* handle : handles) {
    result.Update(ToStatus(copy->DestroyColumnFamilyHandle(handle), "cannot close the checkpoint"));
  }
  if (!result.ok() || end.first_revision == 0) return result;
  return CopySegments(target, end, applied->compact_revision);
}

absl::Status Database::CopySegments(const std::string& dir, const HistoryEnd& end,
                                    int64_t compact_revision) {
  absl::Status status;
  for (const HistoryBlock& entries : segments_->NeededRanges(end, compact_revision)) {
    if (status.ok()) status = VerifyEntries(*segments_, entries);
  }
  if (status.ok()) status = segments_->CopyTo(dir, end, compact_revision);
  return status.ok() ? status
                     : Annotate(status, fmt::format("cannot make a checkpoint at {}", dir));
}

void Database::ReclaimHistory() {
  const int64_t horizon = horizon_->Current();
  int64_t before = reclaimed_revision_.load();
  if (horizon <= before || !reclaimed_revision_.compare_exchange_strong(before, horizon)) return;
  const HistoryKey first = EncodeHistoryKey({0, 0});
  const HistoryKey last = EncodeHistoryKey({horizon - 1, UINT32_MAX});
  const rocksdb::Slice begin(AsView(first));
  const rocksdb::Slice end(AsView(last));
  rocksdb::Status status = rocksdb::DeleteFilesInRange(db_.get(), history_, &begin, &end);
  if (status.ok()) {
    status = rocksdb::experimental::SuggestCompactRange(db_.get(), history_, &begin, &end);
  }
  if (status.ok()) {
    const std::string newest = EncodeNotesKey(horizon - 1);
    const std::string oldest = EncodeNotesKey(0);
    const rocksdb::Slice notes_begin(newest);
    const rocksdb::Slice notes_end(oldest);
    status = rocksdb::DeleteFilesInRange(db_.get(), meta_, &notes_begin, &notes_end);
  }
  // Only space is lost: the range delete of the compaction itself has been committed.
  if (!status.ok()) LOG_WARN("cannot free compacted history in {}: {}", dir_, status.ToString());
}

absl::Status Database::RewriteFiles(std::atomic<bool>* stop) {
  // Whoever asks for this needs the room now: no trash meanwhile.
  const std::shared_ptr<rocksdb::SstFileManager> files = db_->GetDBOptions().sst_file_manager;
  const int64_t trash_rate = files->GetDeleteRateBytesPerSecond();
  files->SetDeleteRateBytesPerSecond(0);
  // Of the history only files that hold what is compacted; behind it, it is as small as it gets.
  const HistoryKey last = EncodeHistoryKey({horizon_->Current(), UINT32_MAX});
  const rocksdb::Slice end(AsView(last));
  rocksdb::Status status = FileRewriter(db_.get(), history_, stop).Run(&end, true);
  if (status.ok()) status = FileRewriter(db_.get(), current_, stop).Run(nullptr, true);
  if (status.ok()) status = FileRewriter(db_.get(), meta_, stop).Run(nullptr, true);
  files->SetDeleteRateBytesPerSecond(trash_rate);
  if (!status.ok()) return ToStatus(status, "cannot rewrite the files of the MVCC store");
  return errors_->Check();
}

uint64_t Database::HistoryBytes(int64_t from_revision) const {
  const HistoryKey first = EncodeHistoryKey({from_revision, 0});
  const HistoryKey end = EncodeHistoryKey({INT64_MAX, 0});
  return ApproximateBytes(ColumnFamily::kHistory, AsView(first), AsView(end));
}

uint64_t Database::MetaBytes(int64_t from_revision) const {
  // The notes follow the leases' keys, the newest first.
  return ApproximateBytes(ColumnFamily::kMeta, {&kUserMetaPrefix, 1},
                          EncodeNotesKey(from_revision));
}

uint64_t Database::ApproximateBytes(ColumnFamily family, std::string_view begin,
                                    std::string_view end) const {
  const rocksdb::Range range{rocksdb::Slice(begin), rocksdb::Slice(end)};
  rocksdb::SizeApproximationOptions options;
  options.include_memtables = true;
  uint64_t bytes = 0;
  // It fails for options that ask for nothing, and for no other reason.
  CHECK(db_->GetApproximateSizes(options, handle(family), &range, 1, &bytes).ok());
  return bytes;
}

rocksdb::LevelMetaData Database::Level0() const {
  rocksdb::ColumnFamilyMetaData family;
  db_->GetColumnFamilyMetaData(current_, &family);
  return family.levels.front();
}

uint64_t Database::LeftoverBytes() const {
  const auto is_leftover = [this](const auto& file) { return file.file_number == leftover_file_; };
  if (leftover_bytes_ != 0 && std::ranges::none_of(Level0().files, is_leftover))
    leftover_bytes_ = 0;
  return leftover_bytes_;
}

uint64_t Database::SumProperty(const std::string& name) const {
  uint64_t sum = 0;
  for (rocksdb::ColumnFamilyHandle* family : {meta_, current_, history_}) {
    uint64_t value = 0;
    if (db_->GetIntProperty(family, name, &value)) sum += value;
  }
  return sum;
}

}  // namespace holdfast::storage::mvcc
