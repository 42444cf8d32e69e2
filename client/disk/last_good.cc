#include "client/disk/last_good.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "base/check.h"
#include "base/strings.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cache_reader.h"
#include "client/disk/generation_file.h"
#include "client/disk/live_value_file.h"
#include "client/disk/slot_file.h"
#include "client/disk/stored_claim.h"
#include "client/disk/trial_file.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kClaimEvery = absl::Seconds(1);
// A writer that has had nothing to write for so long leaves its part to others: it may be cut off
// from a store that they can reach.
constexpr absl::Duration kWriterIdle = absl::Seconds(10);

// A generation may be removed by the writer between listing and reading.
constexpr int kListTries = 64;
// While something is on trial: the newest, the one whose probation ends next, the newest good one.
constexpr size_t kRoomOnTrial = 3;

// Where one prefix's files are, and what the files say beside their records.
struct Place {
  std::string dir;
  std::string stem;
  std::string PathOf(const GenerationName& name) const { return dir + "/" + FileNameOf(name); }
};

class LastGoodImpl : public LastGood {
 public:
  explicit LastGoodImpl(Options options)
      : options_(std::move(options)),
        place_{options_.dir, CacheStem(options_.prefix)},
        override_(OverridePath(options_.dir, options_.prefix), options_.prefix) {}

  ~LastGoodImpl() override {
    if (getpid() == pid_) FlushClaim();
  }

  absl::Status CheckWritable() override {
    absl::MutexLock lock(&trial_mutex_);
    return EnsureTrialFile();
  }

  absl::StatusOr<Loaded> Load(const Rejected& rejected) override;
  absl::Status WriteRecords(RecordScan records, const GenerationInfo& info, bool on_trial) override;
  bool writes() const override { return writes_; }
  void ReleaseLock() override;
  absl::Status NoteClaim(const GenerationInfo& info) override;
  absl::Status NoteTrial(const std::vector<Suspect>& changes,
                         const std::optional<protocol::RecordDigest>& set) override;
  absl::Status NoteDecision(const Decision& decision) override;
  absl::Status NoteRollout(const RolloutMark& mark) override {
    absl::MutexLock lock(&trial_mutex_);
    Trial trial = trial_;
    trial.rollout = mark;
    return SetTrial(std::move(trial));
  }
  void NoteSeen(const Decision& seen) override {
    absl::MutexLock lock(&trial_mutex_);
    seen_ = seen;
  }
  std::vector<DeadTrial> Crashes() override {
    std::vector<DeadTrial> all = ReadDeadTrials(place_.dir, place_.stem, /*tidy=*/true);
    absl::MutexLock lock(&trial_mutex_);
    for (DeadTrial& dead : all) {
      crashed_decisions_.insert(dead.trial.decision);
      if (dead.found_at.has_value()) continue;
      dead.found_at = options_.surroundings.wall().now;
      NoteFound(dead);
    }
    return all;
  }
  absl::Status NoteChange(const JournalChange& change) override {
    absl::Status status = journal_.Append(change);
    if (!status.ok() && !RemoveGenerations(place_.dir, place_.stem).ok()) journal_.Invalidate();
    return status;
  }
  absl::Status NoteOverrideOfAgent(const std::string& bytes) override {
    return bytes.empty() ? override_of_agent_.Remove() : override_of_agent_.Replace({bytes});
  }
  absl::StatusOr<std::string> ReadOverrideOfAgent() const override {
    const absl::StatusOr<RecordLog::Content> content = override_of_agent_.Read();
    if (!content.ok()) return content.status();
    return content->records.empty() ? "" : content->records.front();
  }
  absl::Status SaveLiveValue(const protocol::StoreId& store, const Entry& record) override {
    return LiveValueFile(place_.dir, place_.stem, record.key).Write(store, record);
  }
  std::vector<Entry> RecordsOf(const protocol::StoreId& store,
                               std::string_view key) const override {
    return CachedRecordsOf(place_.dir, options_.prefix, store, key);
  }
  absl::Status MarkGood(uint64_t revision) override;
  absl::Status ForgetSuspects() override;
  absl::Status RemoveAll() override;
  absl::StatusOr<std::optional<Override>> PollOverride() override {
    const base::ClockSample now = options_.surroundings.clock->Sample();
    if (absl::Nanoseconds(now.boot_ns - active_.boot_ns) >= kWriterIdle) ReleaseLock();
    return override_.Poll();
  }

 private:
  // A generation that this process wrote or loaded.
  struct Mine {
    TrialGeneration id;
    protocol::StoreId store = {};
    uint64_t revision = 0;
  };
  enum class Health { kSound, kDamaged, kNotOurs };

  // Of the prefix, whole, and sound. NotFound: it is gone.
  absl::StatusOr<GenerationContent> ReadOurs(const GenerationName& name) const;
  absl::Status Take(const Rejected& rejected, bool is_newest, Loaded* loaded);

  void FollowFork();
  void StartOverIfRemoved();
  absl::StatusOr<bool> BecomeWriter();  // false: another process is
  bool IsBehindNewestFile(const GenerationInfo& info) const;
  absl::StatusOr<Mine> WriteGenerationFile(RecordScan records, const GenerationInfo& info,
                                           bool on_trial);
  Health HealthOf(const GenerationName& name);
  std::set<uint64_t> ChooseKept(const std::vector<GenerationName>& sound) const;
  void Prune();

  absl::Status WriteClaim(const GenerationInfo& info);
  void FlushClaim();
  absl::Status Rename(const Mine& mine) const;

  absl::Status EnsureTrialFile() ABSL_EXCLUSIVE_LOCKS_REQUIRED(trial_mutex_);
  absl::Status SetTrial(Trial trial) ABSL_EXCLUSIVE_LOCKS_REQUIRED(trial_mutex_);
  void EndDecision(uint64_t good_revision);
  absl::Status PutOnTrial(const std::optional<TrialGeneration>& generation);

  const Options options_;
  const Place place_;
  OverrideFile override_;
  Journal journal_{place_.dir, place_.stem};
  const RecordLog override_of_agent_{fmt::format("{}/{}.agent", place_.dir, place_.stem)};
  pid_t pid_ = getpid();

  const std::string lock_path_ = fmt::format("{}/{}.lock", place_.dir, place_.stem);
  bool had_lock_file_ = false;
  Fd lock_;
  bool writes_ = false;
  base::ClockSample active_;  // when there was last something to write
  // The generation that the data is of; none: no longer any.
  std::optional<Mine> in_hand_;
  std::vector<Mine> unproven_;
  protocol::StoreId store_;  // of the data
  std::map<uint64_t, Health> health_;

  Fd claim_file_;
  uint64_t claim_sequence_ = 0;
  std::optional<base::ClockSample> claim_written_;
  std::optional<GenerationInfo> pending_claim_;

  absl::Mutex trial_mutex_;  // held for a few microseconds, except at the start
  std::unique_ptr<TrialFile> trial_file_ ABSL_GUARDED_BY(trial_mutex_);
  Trial trial_ ABSL_GUARDED_BY(trial_mutex_);
  Decision seen_ ABSL_GUARDED_BY(trial_mutex_);
  const DecisionFile decision_file_{place_.dir, place_.stem};
  Decision decision_ ABSL_GUARDED_BY(trial_mutex_);  // In probation in this process.
  std::set<uint64_t> crashed_decisions_ ABSL_GUARDED_BY(trial_mutex_);
};

// ------------------------------------------------------------------------------------ reading

absl::StatusOr<GenerationContent> LastGoodImpl::ReadOurs(const GenerationName& name) const {
  auto content = ReadGenerationContent(place_.PathOf(name), /*with_entries=*/true);
  if (absl::IsNotFound(content.status()) && !name.good) {
    // Its probation ended in between.
    GenerationName good = name;
    good.good = true;
    content = ReadGenerationContent(place_.PathOf(good), /*with_entries=*/true);
  }
  if (!content.ok()) return content.status();
  if (content->header.prefix != options_.prefix) {
    return absl::FailedPreconditionError(base::ToAbsl(
        fmt::format("it belongs to the prefix {}", base::Printable(content->header.prefix))));
  }
  if (content->header.number != name.number) {
    return absl::DataLossError(base::ToAbsl(fmt::format(
        "it is cache file {}, but its name has another number", content->header.number)));
  }
  return content;
}

absl::Status LastGoodImpl::Take(const Rejected& rejected, bool is_newest, Loaded* loaded) {
  const JournalPosition position = {loaded->digest, loaded->info.store, loaded->info.revision};
  absl::Status status = ApplyJournal(journal_, loaded);
  if (status.ok() && rejected) status = rejected(*loaded);
  if (!status.ok()) return status;
  const TrialGeneration id = {loaded->generation, loaded->digest};
  in_hand_ = Mine{.id = id, .store = loaded->info.store, .revision = loaded->info.revision};
  // What is appended behind a record that was cut off would never be read.
  if (is_newest) journal_.Trim(position).IgnoreError();
  pending_claim_.reset();
  claim_written_.reset();
  store_ = loaded->info.store;
  health_[id.number] = Health::kSound;
  if (loaded->good) return absl::OkStatus();
  if (const Decision decision = decision_file_.Read();
      decision.incarnation == store_.incarnation && decision.revision <= loaded->info.revision) {
    absl::MutexLock lock(&trial_mutex_);
    decision_ = decision;
  }
  unproven_.push_back(*in_hand_);
  // If this cannot be noted, a crash of this process goes unseen: served all the same, for data
  // of yesterday is better than none.
  PutOnTrial(id).IgnoreError();
  return absl::OkStatus();
}

absl::StatusOr<Loaded> LastGoodImpl::Load(const Rejected& rejected) {
  FollowFork();
  std::vector<std::string> passed_over;
  for (int i = 0; i < kListTries; ++i) {
    const auto files = ListCacheFiles(place_.dir, place_.stem);
    if (!files.ok()) return files.status();
    const CacheReader reader(place_.dir, files->generations, options_.surroundings,
                             options_.max_clock_slow);
    passed_over.clear();
    // A directory that is read while a file in it gets another name may show neither of the two.
    bool gone = files->generations.empty();
    for (const GenerationName& name : files->generations) {
      auto content = ReadOurs(name);
      absl::Status status = content.status();
      gone |= absl::IsNotFound(status);
      if (status.ok()) {
        Loaded loaded = reader.Describe(*std::move(content), name.good);
        loaded.passed_over = passed_over;
        status = Take(rejected, /*is_newest=*/passed_over.empty(), &loaded);
        if (status.ok()) return loaded;
      }
      passed_over.push_back(fmt::format("{}: {}", FileNameOf(name), base::Message(status)));
      if (options_.newest_only) break;
    }
    if (!gone) break;
  }
  std::string text = fmt::format("no usable disk cache of {} in {}",
                                 base::Printable(options_.prefix), options_.dir);
  for (const std::string& one : passed_over) text += "; " + one;
  return absl::NotFoundError(base::ToAbsl(text));
}

// ------------------------------------------------------------------------------------ writing

// A child that fork() made is a process of its own: the lock and the trial are its parent's.
void LastGoodImpl::FollowFork() {
  if (getpid() == pid_) return;
  pid_ = getpid();
  writes_ = false;
  lock_ = Fd();
  claim_file_ = Fd();
  in_hand_.reset();
  unproven_.clear();
  absl::MutexLock lock(&trial_mutex_);
  if (trial_file_ == nullptr || trial_file_->OfThisProcess()) return;
  trial_file_.reset();
  trial_ = {};
}

// A cleanup job may have removed the files or the whole directory, and with them the locks.
void LastGoodImpl::StartOverIfRemoved() {
  if (!had_lock_file_ || access(lock_path_.c_str(), F_OK) == 0 || errno != ENOENT) return;
  ReleaseLock();
  lock_ = Fd();
  health_.clear();
  unproven_.clear();
  MakeDirectories(place_.dir).IgnoreError();  // The write reports the error.
  const absl::MutexLock lock(&trial_mutex_);
  trial_file_.reset();
  SetTrial(std::exchange(trial_, {})).IgnoreError();
}

absl::StatusOr<bool> LastGoodImpl::BecomeWriter() {
  if (writes_) return true;
  if (!lock_.valid()) {
    auto fd = OpenFile(lock_path_, O_RDWR | O_CREAT);
    if (!fd.ok()) return fd.status();
    had_lock_file_ = true;
    lock_ = *std::move(fd);
  }
  if (flock(lock_.get(), LOCK_EX | LOCK_NB) != 0) return false;
  writes_ = true;
  // While another process wrote, generations came that are not what this one has in hand.
  const auto files = ListCacheFiles(place_.dir, place_.stem);
  if (in_hand_.has_value() && files.ok() && !files->generations.empty() &&
      files->generations.front().number != in_hand_->id.number) {
    in_hand_.reset();
  }
  return true;
}

// A freshness proof from after the file was written would include the file's revision. If there is
// one, the store has therefore lost that revision, and the file has to be replaced.
bool LastGoodImpl::IsBehindNewestFile(const GenerationInfo& info) const {
  const CacheFiles files = ListCacheFiles(place_.dir, place_.stem).value_or(CacheFiles());
  if (files.generations.empty() || info.claim.proof != Proof::kProven) return false;
  const auto newest = ReadGenerationHeader(place_.PathOf(files.generations.front()));
  return newest.ok() && newest->prefix == options_.prefix && newest->store == info.store &&
         newest->revision > std::max(info.revision, info.received_revision) &&
         WasWrittenAfter(newest->claim, info.claim, options_.surroundings);
}

absl::StatusOr<LastGoodImpl::Mine> LastGoodImpl::WriteGenerationFile(RecordScan records,
                                                                     const GenerationInfo& info,
                                                                     bool on_trial) {
  const auto files = ListCacheFiles(place_.dir, place_.stem);
  if (!files.ok()) return files.status();
  GenerationName name{.stem = place_.stem, .number = 1, .good = !on_trial};
  if (!files->generations.empty()) name.number = files->generations.front().number + 1;
  GenerationHeader header{.number = name.number,
                          .store = info.store,
                          .revision = info.revision,
                          .prefix = options_.prefix,
                          .held_before = info.held_before};
  header.claim = StoreClaim(info.claim, options_.surroundings);
  base::AtomicFileOptions file_options = LibraryFileOptions();
  file_options.before_step = options_.before_step;
  auto file = base::AtomicFile::Create(fmt::format("{}/{}.part", place_.dir, place_.stem),
                                       std::move(file_options));
  if (!file.ok()) return file.status();
  const auto content = WriteGeneration(header, records, *file);
  if (!content.ok()) return content.status();
  absl::Status status = file->Sync();
  if (!status.ok()) return status;
  const Mine mine{
      .id = {name.number, content->digest}, .store = info.store, .revision = info.revision};
  // Before it can be found: whoever finds it must also find that it is on trial.
  if (on_trial) status = PutOnTrial(mine.id);
  if (status.ok()) status = file->Commit(place_.PathOf(name));
  if (!status.ok()) return status;
  health_[name.number] = Health::kSound;
  return mine;
}

absl::Status LastGoodImpl::WriteRecords(RecordScan records, const GenerationInfo& info,
                                        bool on_trial) {
  FollowFork();
  pending_claim_.reset();
  StartOverIfRemoved();
  // What is served is no longer that generation, whatever comes of this.
  in_hand_.reset();
  PutOnTrial(std::nullopt).IgnoreError();
  store_ = info.store;
  active_ = options_.surroundings.clock->Sample();
  const auto writer = BecomeWriter();
  if (!writer.ok() || !*writer) return writer.status();
  if (IsBehindNewestFile(info)) {
    ReleaseLock();
    return absl::OkStatus();
  }
  auto mine = WriteGenerationFile(records, info, on_trial);
  if (!mine.ok()) return mine.status();
  in_hand_ = *mine;
  if (on_trial) unproven_.push_back(*mine);
  claim_written_.reset();
  journal_.Trim({mine->id.digest, info.store, info.revision})
      .IgnoreError();  // The next one tries again.
  Prune();
  return absl::OkStatus();
}

LastGoodImpl::Health LastGoodImpl::HealthOf(const GenerationName& name) {
  const auto known = health_.find(name.number);
  if (known != health_.end()) return known->second;
  const auto content = ReadGenerationContent(place_.PathOf(name), /*with_entries=*/false);
  Health health = Health::kSound;
  if (!content.ok()) {
    // Of a later version's, nothing is known but that it is not ours to remove.
    health = absl::IsUnimplemented(content.status()) ? Health::kNotOurs : Health::kDamaged;
  } else if (content->header.prefix != options_.prefix) {
    health = Health::kNotOurs;
  }
  health_[name.number] = health;
  return health;
}

// Which of the sound generations stay, newest first. Always the newest, and the newest good one.
// The room behind these goes first to the oldest one of this process that is on trial: where data
// changes all the time, the newest never live to see the end of their probation.
std::set<uint64_t> LastGoodImpl::ChooseKept(const std::vector<GenerationName>& sound) const {
  std::set<uint64_t> kept = {sound.front().number};
  const auto good = std::find_if(sound.begin(), sound.end(), [](const auto& n) { return n.good; });
  const uint64_t newest_good = good == sound.end() ? 0 : good->number;
  size_t room = static_cast<size_t>(options_.keep_generations);
  if (newest_good != sound.front().number) {
    room = std::max(room, kRoomOnTrial);
    if (newest_good != 0) kept.insert(newest_good);
    const auto next = std::find_if(sound.rbegin(), sound.rend(), [&](const GenerationName& name) {
      return name.number > newest_good &&
             std::any_of(unproven_.begin(), unproven_.end(),
                         [&](const Mine& mine) { return mine.id.number == name.number; });
    });
    if (next != sound.rend()) kept.insert(next->number);
  }
  for (const GenerationName& name : sound) {
    if (kept.size() < room) kept.insert(name.number);
  }
  return kept;
}

// Counts sound generations only, so that damaged ones push no good one out; a damaged one goes when
// it is older than all that are kept.
void LastGoodImpl::Prune() {
  const auto files = ListCacheFiles(place_.dir, place_.stem);
  if (!files.ok()) return;
  std::vector<GenerationName> sound;
  for (const GenerationName& name : files->generations) {
    if (HealthOf(name) == Health::kSound) sound.push_back(name);
  }
  if (sound.empty()) return;
  const std::set<uint64_t> kept = ChooseKept(sound);
  for (const GenerationName& name : files->generations) {
    const Health health = HealthOf(name);
    const bool goes = health == Health::kSound
                          ? !kept.contains(name.number)
                          : health == Health::kDamaged && name.number < *kept.begin();
    if (!goes || (options_.before_step && options_.before_step("remove") != 0)) continue;
    unlink(place_.PathOf(name).c_str());
    health_.erase(name.number);
    std::erase_if(unproven_, [&](const Mine& mine) { return mine.id.number == name.number; });
  }
}

absl::Status LastGoodImpl::WriteClaim(const GenerationInfo& info) {
  const std::string path = ClaimPath(place_.dir, place_.stem);
  if (!claim_file_.valid()) {
    auto fd = OpenFile(path, O_RDWR | O_CREAT | O_NOFOLLOW);
    if (!fd.ok()) return fd.status();
    const auto record = ReadSlots(fd->get(), kClaimSlotBytes);
    claim_sequence_ = record.has_value() ? record->sequence : 0;
    claim_file_ = *std::move(fd);
  }
  SideRecord side{.generation = in_hand_->id};
  side.claim = StoreClaim(info.claim, options_.surroundings);
  if (options_.before_step) {
    if (const int error = options_.before_step("claim"); error != 0) {
      return DiskError("write", path, error);
    }
  }
  absl::Status status =
      WriteSlot(claim_file_.get(), path, kClaimSlotBytes, claim_sequence_ + 1, EncodeSide(side));
  if (status.ok()) ++claim_sequence_;
  return status;
}

void LastGoodImpl::FlushClaim() {
  if (pending_claim_.has_value() && in_hand_.has_value()) {
    WriteClaim(*pending_claim_).IgnoreError();
  }
  pending_claim_.reset();
}

void LastGoodImpl::ReleaseLock() {
  if (!writes_ || getpid() != pid_) return;
  FlushClaim();
  claim_written_.reset();
  claim_file_ = Fd();  // its sequence goes on with others' records
  lock_ = Fd();
  writes_ = false;
}

absl::Status LastGoodImpl::NoteClaim(const GenerationInfo& info) {
  const auto fits = [&] {
    return in_hand_.has_value() && info.store == in_hand_->store &&
           info.revision == in_hand_->revision;
  };
  FollowFork();
  if (!fits()) return absl::OkStatus();
  const base::ClockSample now = options_.surroundings.clock->Sample();
  active_ = now;
  if (claim_written_.has_value() &&
      absl::Nanoseconds(now.boot_ns - claim_written_->boot_ns) < kClaimEvery) {
    pending_claim_ = info;
    return absl::OkStatus();
  }
  // In becoming the writer, it may turn out that what is in hand is no longer the newest.
  const auto writer = BecomeWriter();
  if (!writer.ok()) return writer.status();
  if (!*writer || !fits()) return absl::OkStatus();
  pending_claim_.reset();
  claim_written_ = now;
  return WriteClaim(info);
}

// ------------------------------------------------------------------------------------- trials

absl::Status LastGoodImpl::EnsureTrialFile() {
  if (trial_file_ != nullptr && trial_file_->OfThisProcess()) return absl::OkStatus();
  auto file = TrialFile::Create(place_.dir, place_.stem);
  if (!file.ok()) return file.status();
  trial_file_ = *std::move(file);
  return absl::OkStatus();
}

absl::Status LastGoodImpl::SetTrial(Trial trial) {
  const bool is_spared = !trial.empty() && !crashed_decisions_.contains(decision_.revision);
  trial.decision = is_spared ? decision_.revision : 0;
  if (trial == trial_) return absl::OkStatus();
  absl::Status status = EnsureTrialFile();
  if (status.ok()) status = trial_file_->Note(trial, seen_, options_.surroundings.wall().now);
  if (status.ok()) trial_ = std::move(trial);
  return status;
}

// In the place of the one before, which is no longer what is served: one crash goes back by one.
absl::Status LastGoodImpl::PutOnTrial(const std::optional<TrialGeneration>& generation) {
  absl::MutexLock lock(&trial_mutex_);
  Trial trial = trial_;
  trial.generation = generation;
  return SetTrial(std::move(trial));
}

absl::Status LastGoodImpl::NoteDecision(const Decision& decision) {
  absl::MutexLock lock(&trial_mutex_);
  decision_ = decision;
  // A process that catches up must not replace a later decision of another one.
  const Decision known = decision_file_.Read();
  const bool is_new =
      known.incarnation != decision.incarnation || known.revision < decision.revision;
  absl::Status status = is_new ? decision_file_.Write(decision) : absl::OkStatus();
  status.Update(SetTrial(trial_));
  return status;
}

void LastGoodImpl::EndDecision(uint64_t good_revision) {
  absl::MutexLock lock(&trial_mutex_);
  if (decision_.revision == 0 || decision_.revision > good_revision) return;
  decision_ = {};
  if (decision_file_.Read().revision <= good_revision) decision_file_.Remove();
  // The file then spares one more crash, until the next change of the trial rewrites it.
  SetTrial(trial_).IgnoreError();
}

absl::Status LastGoodImpl::NoteTrial(const std::vector<Suspect>& changes,
                                     const std::optional<protocol::RecordDigest>& set) {
  absl::MutexLock lock(&trial_mutex_);
  Trial trial{.changes = changes, .set = set};
  if (!trial.empty()) trial.generation = trial_.generation;
  trial.rollout = trial_.rollout;
  return SetTrial(std::move(trial));
}

absl::Status LastGoodImpl::Rename(const Mine& mine) const {
  GenerationName name{.stem = place_.stem, .number = mine.id.number};
  const std::string from = place_.PathOf(name);
  name.good = true;
  if (rename(from.c_str(), place_.PathOf(name).c_str()) == 0) return absl::OkStatus();
  // Pruned, or marked by another process.
  return errno == ENOENT ? absl::OkStatus() : DiskError("rename", from, errno);
}

absl::Status LastGoodImpl::MarkGood(uint64_t revision) {
  EndDecision(revision);
  std::vector<TrialGeneration> good;
  for (const Mine& mine : unproven_) {
    if (mine.store != store_ || mine.revision > revision) continue;
    if (absl::Status status = Rename(mine); !status.ok()) return status;
    good.push_back(mine.id);
  }
  if (good.empty()) return absl::OkStatus();
  const auto is_good = [&](const TrialGeneration& id) {
    return std::find(good.begin(), good.end(), id) != good.end();
  };
  std::erase_if(unproven_, [&](const Mine& mine) { return is_good(mine.id); });
  absl::Status status = SyncDirectory(place_.dir);
  absl::MutexLock lock(&trial_mutex_);
  Trial trial = trial_;
  if (trial.generation.has_value() && is_good(*trial.generation)) trial.generation.reset();
  if (absl::Status noted = SetTrial(std::move(trial)); !noted.ok()) return noted;
  return status;
}

absl::Status LastGoodImpl::ForgetSuspects() {
  // Without its record, an unproven file that a good one has replaced could be the next fallback.
  const CacheFiles files = ListCacheFiles(place_.dir, place_.stem).value_or(CacheFiles());
  bool is_replaced = false;
  for (const GenerationName& name : files.generations) {
    if (is_replaced && !name.good && HealthOf(name) == Health::kSound)
      unlink(place_.PathOf(name).c_str());
    is_replaced = is_replaced || name.good;
  }
  for (const DeadTrial& dead : ReadDeadTrials(place_.dir, place_.stem, /*tidy=*/true)) {
    if (unlink(dead.path.c_str()) != 0 && errno != ENOENT) {
      return DiskError("remove", dead.path, errno);
    }
  }
  return absl::OkStatus();
}

absl::Status LastGoodImpl::RemoveAll() {
  in_hand_.reset();
  unproven_.clear();
  health_.clear();
  if (absl::MutexLock lock(&trial_mutex_); trial_.empty()) trial_file_.reset();  // it names keys
  absl::Status status = ForgetSuspects();
  const absl::Status removed = RemoveGenerations(place_.dir, place_.stem);
  decision_file_.Remove();
  if (!removed.ok()) journal_.Invalidate();
  status.Update(removed.ok() ? journal_.Remove() : removed);
  return status;
}

}  // namespace

absl::StatusOr<std::unique_ptr<LastGood>> LastGood::Open(Options options) {
  CHECK(options.surroundings.clock != nullptr);
  CHECK(options.keep_generations >= 1);
  while (options.dir.size() > 1 && options.dir.back() == '/') options.dir.pop_back();
  if (options.dir.empty()) {
    return absl::InvalidArgumentError("the path of the disk cache directory is empty");
  }
  if (absl::Status status = MakeDirectories(options.dir); !status.ok()) return status;
  const auto files = ListCacheFiles(options.dir, CacheStem(options.prefix));
  if (!files.ok()) return files.status();
  auto last_good = std::make_unique<LastGoodImpl>(std::move(options));
  last_good->CheckWritable().IgnoreError();  // Reserves the space for a record.
  return last_good;
}

}  // namespace holdfast::internal
