#include "client/disk/last_good.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <iterator>
#include <set>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "base/strings.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cache_reader.h"
#include "client/disk/cache_writer.h"
#include "client/disk/cluster_caches.h"
#include "client/disk/generation_file.h"
#include "client/disk/live_value_file.h"
#include "client/disk/old_cache.h"
#include "client/disk/probation_record.h"
#include "client/disk/record_log.h"
#include "client/disk/revision_floor.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

// A generation may be removed by a writer between listing and reading.
constexpr int kListTries = 64;

class LastGoodImpl : public LastGood {
 public:
  explicit LastGoodImpl(Options options) : options_(std::move(options)) {}

  absl::StatusOr<Loaded> Load(const Rejected& rejected) override;
  absl::Status WriteRecords(CacheUpdate update, Urgency urgency) override {
    return writer_.Write(std::move(update), urgency);
  }
  void SyncLoaded() override { writer_.SyncLoaded(); }
  absl::Status NoteClaim(const GenerationInfo& info) override { return writer_.NoteClaim(info); }
  absl::Status MarkGood(uint64_t revision) override { return writer_.MarkGood(revision); }

  absl::Status CheckWritable() override { return probation_.CheckWritable(); }
  absl::Status NoteTrial(const std::vector<Suspect>& changes,
                         const std::optional<protocol::RecordDigest>& set) override {
    return probation_.NoteTrial(changes, set);
  }
  absl::Status NoteRollout(const RolloutMark& mark) override {
    return probation_.NoteRollout(mark);
  }
  void NoteHang(bool is_hanging) override { probation_.NoteHang(is_hanging); }
  void NoteSeen(const StorePosition& seen) override { probation_.NoteSeen(seen); }
  std::vector<DeadTrial> Crashes() override { return probation_.Crashes(); }
  absl::Status ForgetSuspects() override {
    // Without its record, an unproven file that a good one has replaced could be the next fallback.
    writer_.RemoveReplacedFiles();
    return probation_.ForgetCrashes();
  }

  absl::Status NoteChange(CacheUpdate update) override {
    return writer_.NoteChange(std::move(update));
  }
  absl::Status NoteOverrideOfAgent(const std::string& bytes) override {
    return bytes.empty() ? override_of_agent_.Remove() : override_of_agent_.Replace({bytes});
  }
  absl::StatusOr<std::string> ReadOverrideOfAgent() const override {
    const absl::StatusOr<RecordLog::Content> content = override_of_agent_.Read();
    if (!content.ok()) return content.status();
    return content->records.empty() ? "" : content->records.front();
  }
  absl::Status SaveLostRevocations(const std::string& bytes) override {
    if (bytes == ReadLostRevocations()) return absl::OkStatus();
    const absl::Status status =
        bytes.empty() ? lost_revocations_.Remove() : lost_revocations_.Replace({bytes});
    // Another process is writing the same file.
    return absl::IsAborted(status) || absl::IsFailedPrecondition(status) ? absl::OkStatus()
                                                                         : status;
  }
  std::string ReadLostRevocations() const override {
    const RecordLog::Content content = lost_revocations_.Read().value_or(RecordLog::Content());
    return content.records.empty() ? "" : content.records.front();
  }
  absl::Status SaveLiveValue(const protocol::StoreId& store, const Entry& record) override {
    return LiveValueFile(place_.dir, place_.stem, record.key).Write(store, record);
  }
  std::vector<Entry> RecordsOf(const protocol::StoreId& store,
                               std::string_view key) const override {
    return CachedRecordsOf(place_.dir, options_.prefix, store, key);
  }
  void SaveTime(absl::Time at_boot) override {
    const absl::Duration uptime = Uptime();
    time_.Write(at_boot + uptime, uptime);
  }
  std::optional<CarriedTime> ReadTime() const override { return time_.Read(Uptime()); }
  absl::Status RemoveAll() override;
  absl::StatusOr<std::optional<Override>> PollOverride() override { return override_.Poll(); }
  absl::Status EndOverride(const Override& ended) override;

 private:
  // The state of one pass over the cache files.
  struct Search {
    const CacheFiles& files;
    CacheReader reader;
    // If true, only the newest data will do. It is in the log `newest_number`, or a later one.
    bool is_strict = false;
    uint64_t newest_number = 0;
    uint64_t end_number = kAllLogs;  // The logs from this one on have been tried.
    std::vector<std::string> passed_over = {};
    bool has_passed_good = false;
    bool is_file_gone = false;
    bool is_over = false;
  };

  absl::Duration Uptime() const {
    return absl::Nanoseconds(options_.surroundings.clock->Sample().boot_ns);
  }
  // Of the prefix, whole, and sound. NotFound: it is gone.
  absl::StatusOr<CachedData> ReadOurs(const GenerationName& name, uint32_t last_step,
                                      uint64_t end_number) const;
  bool TakeOverOldFormat();
  void PassOver(const GenerationName& name, uint32_t step, const absl::Status& why, Search& search);
  std::optional<Loaded> LoadFrom(const GenerationName& name, const Rejected& rejected,
                                 Search& search);
  bool Exists(GenerationName name) const;
  absl::Status Take(const Rejected& rejected, Loaded* loaded);

  const Options options_;
  const CachePlace place_{options_.dir, CacheStem(options_.prefix)};
  const std::string top_dir_ = options_.parent_dir.empty() ? options_.dir : options_.parent_dir;
  OverrideFile override_{OverridePath(top_dir_, options_.prefix), options_.prefix};
  const TimeFile time_{place_.PathOf("time"), options_.surroundings.boot_id,
                       options_.surroundings.time_namespace};
  const RecordLog override_of_agent_{place_.PathOf("agent")};
  const RecordLog lost_revocations_{place_.PathOf("regained")};
  ProbationRecord probation_{place_, options_.surroundings.wall};
  CacheWriter writer_{&options_, &probation_};
};

absl::StatusOr<CachedData> LastGoodImpl::ReadOurs(const GenerationName& name, uint32_t last_step,
                                                  uint64_t end_number) const {
  auto data = ReadCachedData(place_.dir, name, last_step, end_number);
  if (absl::IsNotFound(data.status()) && !name.good) {
    // Its probation ended in between.
    GenerationName good = name;
    good.good = true;
    data = ReadCachedData(place_.dir, good, last_step, end_number);
  }
  if (!data.ok()) return data.status();
  const GenerationHeader& header = data->content.header;
  if (header.prefix != options_.prefix) {
    return absl::FailedPreconditionError(
        base::ToAbsl(fmt::format("it belongs to the prefix {}", base::Printable(header.prefix))));
  }
  if (header.number != name.number) {
    return absl::DataLossError(base::ToAbsl(
        fmt::format("it is cache file {}, but its name has another number", header.number)));
  }
  return data;
}

// Returns true if an earlier release has left the newest data, and that could not be copied.
bool LastGoodImpl::TakeOverOldFormat() {
  const CacheFiles files = ListCacheFiles(place_.dir, place_.stem).value_or(CacheFiles());
  const auto name = std::ranges::find(files.generations, true, &GenerationName::has_old_format);
  if (name == files.generations.end()) return false;
  const absl::StatusOr<CachedData> old = ReadOurs(*name, kAllSteps, kAllLogs);
  if (!old.ok() || !old->health.ok()) return false;
  const std::optional<CachedState> own = writer_.Newest();
  // Without a file, the logs are those of a process that is copying it, or has failed to.
  const bool lacks_file =
      own.has_value() && files.NewestNumber() == 0 && own->id.digest == old->state.id.digest;
  if (own.has_value() && !lacks_file && !IsNewer(old->state, *own)) return false;
  return !writer_.TakeOver(*old).ok();
}

bool LastGoodImpl::Exists(GenerationName name) const {
  return std::ranges::any_of(std::array{false, true}, [&](bool good) {
    name.good = good;
    return access(place_.PathOf(name).c_str(), F_OK) == 0 || errno != ENOENT;
  });
}

absl::Status LastGoodImpl::Take(const Rejected& rejected, Loaded* loaded) {
  if (absl::Status status = rejected ? rejected(*loaded) : absl::OkStatus(); !status.ok())
    return status;
  writer_.NoteLoaded(*loaded);
  if (loaded->good) return absl::OkStatus();
  // If this cannot be noted, a crash of this process goes unseen: served all the same, for data
  // of yesterday is better than none.
  probation_.NoteCached(TrialGeneration{loaded->generation, loaded->digest}).IgnoreError();
  return absl::OkStatus();
}

void LastGoodImpl::PassOver(const GenerationName& name, uint32_t step, const absl::Status& why,
                            Search& search) {
  if (search.passed_over.empty() && !name.has_old_format) writer_.NoteSkipped(name.number);
  const std::string at = step == 0 ? "" : fmt::format(" at step {}", step);
  search.passed_over.push_back(fmt::format("{}{}: {}", FileNameOf(name), at, base::Message(why)));
}

// Tries the newest step of one cache file, and then those that it falls back to.
std::optional<Loaded> LastGoodImpl::LoadFrom(const GenerationName& name, const Rejected& rejected,
                                             Search& search) {
  std::vector<uint32_t> steps = {kAllSteps};
  for (size_t i = 0; i < steps.size() && !search.is_over; ++i) {
    absl::StatusOr<CachedData> data = ReadOurs(name, steps[i], search.end_number);
    // A file is removed before its log, which may thus have seemed empty.
    if (data.ok() && !Exists(name)) data = absl::NotFoundError("it was removed meanwhile");
    if (!data.ok()) {
      search.is_file_gone |= absl::IsNotFound(data.status());
      PassOver(name, 0, data.status(), search);
      // The logs may lead from an older file to the same data.
      search.is_over = search.is_strict && name.has_old_format;
      return std::nullopt;
    }
    search.is_over = search.is_strict = search.is_strict || data->state.may_revoke;
    const bool is_newest =
        (name.has_old_format ? 0 : data->state.id.number) >= search.newest_number;
    if (search.is_strict && (!is_newest || IsBelowFloor(search.files, data->state)))
      data->health.Update(absl::DataLossError("it lacks changes that were served"));
    if (i == 0 && !data->health.ok()) {
      PassOver(name, data->steps + 1, data->health, search);
      if (search.is_strict) break;
    }
    if (i == 0) std::ranges::copy(FallbackSteps(*data), std::back_inserter(steps));
    const uint32_t step = data->steps;
    Loaded loaded = search.reader.Describe(*std::move(data), name);
    // A step cannot be removed like a file, once good data has replaced it and its crash is
    // forgotten.
    if (search.has_passed_good && !loaded.good && steps.size() > 1) continue;
    loaded.passed_over = search.passed_over;
    const absl::Status status = Take(rejected, &loaded);
    if (status.ok()) return loaded;
    PassOver(name, step, status, search);
    search.has_passed_good |= loaded.good;
  }
  if (!name.has_old_format) search.end_number = name.number;
  return std::nullopt;
}

absl::StatusOr<Loaded> LastGoodImpl::Load(const Rejected& rejected) {
  writer_.FollowFork();
  const bool is_old_format_newest = TakeOverOldFormat();
  std::vector<std::string> passed_over;
  for (int i = 0; i < kListTries; ++i) {
    const CachedState newest = writer_.Newest().value_or(CachedState());
    auto files = ListCacheFiles(place_.dir, place_.stem);
    if (!files.ok()) return files.status();
    const uint64_t newest_file = files->NewestNumber();
    Search search = {
        .files = *files,
        .reader = {place_.dir, files->generations, options_.surroundings, options_.max_clock_slow},
        .is_strict = options_.newest_only || newest.may_revoke || !files->floors.empty(),
        .newest_number = is_old_format_newest ? 0 : std::max(newest.id.number, newest_file)};
    if (is_old_format_newest)
      std::ranges::stable_partition(files->generations, &GenerationName::has_old_format);
    writer_.NoteSkipped(0);
    for (const GenerationName& name : files->generations) {
      if (std::optional<Loaded> loaded = LoadFrom(name, rejected, search))
        return *std::move(loaded);
      // A newer file may have replaced the one that is gone.
      if (search.is_over || (search.is_file_gone && i + 1 < kListTries)) break;
    }
    passed_over = std::move(search.passed_over);
    // A directory that is read while a file in it gets another name may show neither of the two.
    if (!search.is_file_gone && !files->generations.empty() &&
        ListCacheFiles(place_.dir, place_.stem).value_or(*files).NewestNumber() <= newest_file) {
      break;
    }
  }
  std::string text = fmt::format("no usable disk cache of {} in {}",
                                 base::Printable(options_.prefix), options_.dir);
  for (const std::string& one : passed_over) text += "; " + one;
  return absl::NotFoundError(base::ToAbsl(text));
}

absl::Status LastGoodImpl::EndOverride(const Override& ended) {
  std::set<uint64_t> families;
  for (const ClusterCache& cache : ClusterCachesIn(top_dir_, options_.prefix))
    families.insert(cache.incarnation >> protocol::kFamilyShift);
  return families.size() > 1 ? absl::OkStatus() : override_.Remove(ended);
}

absl::Status LastGoodImpl::RemoveAll() {
  probation_.RemoveFileIfEmpty();
  absl::Status status = probation_.ForgetCrashes();
  status.Update(lost_revocations_.Remove());
  status.Update(writer_.RemoveAll());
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
