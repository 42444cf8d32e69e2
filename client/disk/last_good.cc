#include "client/disk/last_good.h"

#include <unistd.h>

#include <algorithm>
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
#include "client/disk/probation_record.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

// A generation may be removed by a writer between listing and reading.
constexpr int kListTries = 64;

class LastGoodImpl : public LastGood {
 public:
  explicit LastGoodImpl(Options options) : options_(std::move(options)) {}

  absl::StatusOr<Loaded> Load(const Rejected& rejected) override;
  absl::Status WriteRecords(RecordScan records, const GenerationInfo& info, bool on_trial,
                            const WriteHints& hints) override {
    return writer_.Write(records, info, on_trial, hints);
  }
  absl::Status NoteClaim(const GenerationInfo& info) override { return writer_.NoteClaim(info); }
  absl::Status MarkGood(uint64_t revision) override { return writer_.MarkGood(revision); }

  absl::Status CheckWritable() override { return probation_.CheckWritable(); }
  absl::Status NoteTrial(const std::vector<Suspect>& changes,
                         const std::optional<protocol::RecordDigest>& set) override {
    return probation_.NoteTrial(changes, set);
  }
  absl::Status NoteDecision(const Decision& decision) override {
    return probation_.NoteDecision(decision);
  }
  absl::Status NoteRollout(const RolloutMark& mark) override {
    return probation_.NoteRollout(mark);
  }
  void NoteSeen(const Decision& seen) override { probation_.NoteSeen(seen); }
  std::vector<DeadTrial> Crashes() override { return probation_.Crashes(); }
  absl::Status ForgetSuspects() override {
    // Without its record, an unproven file that a good one has replaced could be the next fallback.
    writer_.RemoveReplacedFiles();
    return probation_.ForgetCrashes();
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
    CacheReader reader;
    std::vector<std::string> passed_over = {};
    bool has_passed_good = false;
    bool is_file_gone = false;
  };

  absl::Duration Uptime() const {
    return absl::Nanoseconds(options_.surroundings.clock->Sample().boot_ns);
  }
  // Of the prefix, whole, and sound. NotFound: it is gone.
  absl::StatusOr<CachedData> ReadOurs(const GenerationName& name, uint32_t last_step) const;
  void PassOver(const GenerationName& name, uint32_t step, const absl::Status& why, Search& search);
  std::optional<Loaded> LoadFrom(const GenerationName& name, const Rejected& rejected,
                                 Search& search);
  absl::Status Take(const Rejected& rejected, Loaded* loaded, Search& search);

  const Options options_;
  const CachePlace place_{options_.dir, CacheStem(options_.prefix)};
  const std::string top_dir_ = options_.parent_dir.empty() ? options_.dir : options_.parent_dir;
  OverrideFile override_{OverridePath(top_dir_, options_.prefix), options_.prefix};
  const TimeFile time_{place_.PathOf("time"), options_.surroundings.boot_id,
                       options_.surroundings.time_namespace};
  Journal journal_{place_.dir, place_.stem};
  const RecordLog override_of_agent_{place_.PathOf("agent")};
  ProbationRecord probation_{place_, options_.surroundings.wall};
  CacheWriter writer_{&options_, &probation_, &journal_};
};

absl::StatusOr<CachedData> LastGoodImpl::ReadOurs(const GenerationName& name,
                                                  uint32_t last_step) const {
  auto data = ReadCachedData(place_.PathOf(name), last_step);
  if (absl::IsNotFound(data.status()) && !name.good) {
    // Its probation ended in between.
    GenerationName good = name;
    good.good = true;
    data = ReadCachedData(place_.PathOf(good), last_step);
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

absl::Status LastGoodImpl::Take(const Rejected& rejected, Loaded* loaded, Search& search) {
  absl::Status status = ApplyJournal(journal_, loaded);
  // A file is removed before its change log and its journal, which may thus have seemed empty.
  const auto exists = [&](bool good) {
    const GenerationName name = {.stem = place_.stem, .number = loaded->generation, .good = good};
    return access(place_.PathOf(name).c_str(), F_OK) == 0 || errno != ENOENT;
  };
  if (!exists(false) && !exists(true)) {
    search.is_file_gone = true;
    return absl::NotFoundError("it was removed while it was being read");
  }
  if (status.ok() && rejected) status = rejected(*loaded);
  if (!status.ok()) return status;
  journal_.DropTornTail().IgnoreError();
  writer_.NoteLoaded(*loaded);
  if (loaded->good) return absl::OkStatus();
  probation_.ResumeDecision(loaded->info);
  // If this cannot be noted, a crash of this process goes unseen: served all the same, for data
  // of yesterday is better than none.
  probation_.NoteCached(TrialGeneration{loaded->generation, loaded->digest}).IgnoreError();
  return absl::OkStatus();
}

void LastGoodImpl::PassOver(const GenerationName& name, uint32_t step, const absl::Status& why,
                            Search& search) {
  if (search.passed_over.empty()) writer_.NoteSkipped(name.number);
  const std::string at = step == 0 ? "" : fmt::format(" at step {}", step);
  search.passed_over.push_back(fmt::format("{}{}: {}", FileNameOf(name), at, base::Message(why)));
}

// Tries the newest step of one cache file, and then those that it falls back to.
std::optional<Loaded> LastGoodImpl::LoadFrom(const GenerationName& name, const Rejected& rejected,
                                             Search& search) {
  std::vector<uint32_t> steps = {ChangeLog::kAllSteps};
  for (size_t i = 0; i < steps.size(); ++i) {
    absl::StatusOr<CachedData> data = ReadOurs(name, steps[i]);
    if (!data.ok()) {
      search.is_file_gone |= absl::IsNotFound(data.status());
      PassOver(name, 0, data.status(), search);
      break;
    }
    if (i == 0 && !data->log->health().ok()) {
      PassOver(name, data->log->newest().id.step + 1, data->log->health(), search);
      if (options_.newest_only) break;
    }
    if (i == 0) std::ranges::copy(data->FallbackSteps(), std::back_inserter(steps));
    Loaded loaded = search.reader.Describe(*std::move(data), name.good);
    // A step cannot be removed like a file, once good data has replaced it and its crash is
    // forgotten.
    if (search.has_passed_good && !loaded.good && steps.size() > 1) continue;
    loaded.passed_over = search.passed_over;
    const absl::Status status = Take(rejected, &loaded, search);
    if (status.ok()) return loaded;
    PassOver(name, loaded.step, status, search);
    search.has_passed_good |= loaded.good;
    if (options_.newest_only) break;
  }
  return std::nullopt;
}

absl::StatusOr<Loaded> LastGoodImpl::Load(const Rejected& rejected) {
  writer_.FollowFork();
  std::vector<std::string> passed_over;
  for (int i = 0; i < kListTries; ++i) {
    const auto files = ListCacheFiles(place_.dir, place_.stem);
    if (!files.ok()) return files.status();
    Search search = {
        {place_.dir, files->generations, options_.surroundings, options_.max_clock_slow}};
    writer_.NoteSkipped(0);
    for (const GenerationName& name : files->generations) {
      if (std::optional<Loaded> loaded = LoadFrom(name, rejected, search))
        return *std::move(loaded);
      // A newer file may have replaced the one that is gone.
      if (options_.newest_only || (search.is_file_gone && i + 1 < kListTries)) break;
    }
    passed_over = std::move(search.passed_over);
    // A directory that is read while a file in it gets another name may show neither of the two.
    if (!search.is_file_gone && !files->generations.empty()) break;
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
  writer_.Forget();
  probation_.RemoveFiles();
  absl::Status status = probation_.ForgetCrashes();
  const absl::Status removed = RemoveGenerations(place_.dir, place_.stem);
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
