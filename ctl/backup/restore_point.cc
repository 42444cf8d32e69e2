#include "ctl/backup/restore_point.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <nlohmann/json.hpp>

#include "ctl/backup/backup_directory.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/moment.h"

namespace holdfast::ctl {
namespace {

bool CanRestore(const Generation& one, const RestorePoint& point) {
  return (point.generation == 0 || point.generation == one.number) &&
         (point.unix_ms == 0 || point.unix_ms >= one.files.front().unix_ms()) &&
         (point.revision == 0 || (point.revision >= one.files.front().revision &&
                                  point.revision <= one.files.back().revision));
}

// Clocks that differ by less only make the choice of a revision that much less exact.
constexpr int64_t kClockDifferenceMsMax = 5000;

// Takes times in the order of the history, and finds out whether a wrong clock makes the place of
// one time in it uncertain. That is so if the last time up to it is behind an earlier one.
class TimeOrder {
 public:
  explicit TimeOrder(int64_t wanted_ms) : wanted_ms_(wanted_ms) {}

  void Add(int64_t revision, int64_t unix_ms) {
    latest_ = std::max(latest_, {unix_ms, revision});
    if (unix_ms == 0 || unix_ms > wanted_ms_) return;
    ahead_ = latest_;
    last_ = {unix_ms, revision};
  }

  absl::Status Check(std::string_view option) const {
    if (ahead_.first - last_.first <= kClockDifferenceMsMax) return absl::OkStatus();
    return absl::FailedPreconditionError(fmt::format(
        "--at is ambiguous, probably because a clock was wrong: the backups have revision {} at "
        "{}, and after that revision {} at {}. Choose with {}",
        ahead_.second, TimeText(ahead_.first), last_.second, TimeText(last_.first), option));
  }

 private:
  using TimeAndRevision = std::pair<int64_t, int64_t>;
  const int64_t wanted_ms_;
  TimeAndRevision latest_, ahead_, last_;
};

absl::Status CheckTimesOfFiles(const std::vector<Generation>& all, const RestorePoint& point) {
  if (point.unix_ms == 0 || point.generation != 0) return absl::OkStatus();
  TimeOrder order(point.unix_ms);
  for (const Generation& one : all) {
    for (const BackupFile& file : one.files) order.Add(file.revision, file.unix_ms());
  }
  return order.Check("--generation or --revision");
}

// Returns the last revision that is known to have been written by `unix_ms`.
absl::StatusOr<int64_t> RevisionWrittenBy(const Generation& generation, int64_t unix_ms,
                                          std::ostream& err) {
  int64_t revision = generation.files.front().revision;
  TimeOrder order(unix_ms);
  order.Add(revision, generation.files.front().unix_ms());
  bool is_found = false;
  for (size_t i = 1; i < generation.files.size(); ++i) {
    const auto info = VerifyBackup(generation, i);
    if (!info.ok() && is_found) break;
    if (!info.ok()) return info.status();
    // The times of revisions count first, because they are those that `history` shows.
    for (const backup::v1::RevisionTime& time : info->end.times()) {
      order.Add(time.revision(), time.unix_ms());
      is_found |= time.unix_ms() > unix_ms;
      if (!is_found) revision = time.revision();
    }
    const BackupFile& file = generation.files[i];
    order.Add(file.revision, file.unix_ms());
    if (!is_found && revision < file.revision && file.unix_ms() > unix_ms) {
      err << fmt::format(
          "holdfastctl: WARNING: the backup lacks the times of revisions {} to {}, so none of them "
          "is restored. Use --revision to choose one\n",
          revision + 1, file.revision);
      is_found = true;
    }
    if (!is_found) revision = file.revision;
  }
  if (absl::Status status = order.Check("--revision"); !status.ok()) return status;
  return revision;
}

// Checks a restore that ends with the last file of `chosen` for lack of a later one.
absl::Status CheckNothingIsMissed(const std::vector<Generation>& all,
                                  const std::vector<StrayBackup>& strays, const Generation& chosen,
                                  int64_t unix_ms) {
  const BackupFile& last = chosen.files.back();
  if (unix_ms != 0 && unix_ms <= last.unix_ms()) return absl::OkStatus();
  const auto refuse = [&](const std::string& why) {
    return absl::FailedPreconditionError(
        fmt::format("{}. Nothing was restored. To restore revision {}, which was backed up at {}, "
                    "pass --generation {}",
                    why, last.revision, TimeText(last.unix_ms()), chosen.number));
  };
  for (const StrayBackup& stray : strays) {
    if (MayBeNewer(stray.file, last))
      return refuse(stray.file.path + " is newer, but cannot be used");
  }
  for (const Generation& other : all) {
    const BackupFile& first = other.files.front();
    if (&other < &chosen && unix_ms == 0 && MayBeNewer(other.files.back(), last)) {
      return refuse(
          fmt::format("generation {} has a later time, so it may be the newer one", other.number));
    }
    if (&other == &chosen + 1 && other.store() == chosen.store() &&
        first.revision > last.revision) {
      return refuse(fmt::format("the backups have a gap until {}", TimeText(first.unix_ms())));
    }
  }
  return absl::OkStatus();
}

// Returns whether `next` begins with exactly the data that `one` ends with.
bool Adjoins(const Generation& one, const Generation& next) {
  const BackupFile& last = one.files.back();
  const BackupFile& first = next.files.front();
  return last.revision == first.revision && last.header.epoch() == first.header.epoch();
}

// Two generations can have one revision with different data after the disks were reverted. The
// directory can also have a cluster that had lost all its disks and started empty.
absl::Status CheckIsOneHistory(const std::vector<Generation>& all, const Generation& chosen,
                               const RestorePoint& point) {
  for (const Generation& other : all) {
    const bool is_unrelated = AreUnrelated(other.store(), chosen.store());
    const bool has_same_revision = point.revision != 0 && &other < &chosen &&
                                   CanRestore(other, point) &&
                                   !(other.store() == chosen.store() && Adjoins(other, chosen));
    if (!is_unrelated && !has_same_revision) continue;
    return absl::FailedPreconditionError(fmt::format(
        "the generations {} and {} {}. Nothing was restored: see `holdfastctl backup list`, and "
        "choose with --generation",
        std::min(other.number, chosen.number), std::max(other.number, chosen.number),
        is_unrelated ? "are of unrelated stores, and the later one may have started empty"
                     : fmt::format("both contain a revision {}, possibly from different histories",
                                   point.revision)));
  }
  return absl::OkStatus();
}

// An earlier generation reaches a later revision if the members were reverted to disk snapshots.
void WarnOfRevertedDisks(const std::vector<Generation>& all, const Generation& chosen,
                         std::ostream& err) {
  for (auto i = static_cast<size_t>(&chosen - all.data()); i-- > 0;) {
    const BackupFile& last = all[i].files.back();
    if (last.revision <= chosen.files.back().revision) continue;
    err << fmt::format(
        "holdfastctl: WARNING: restoring generation {}, which ends at revision {}, although "
        "generation {} reaches revision {} of another history. The cluster may have lost its "
        "data in between. Use --generation to choose\n",
        chosen.number, chosen.files.back().revision, all[i].number, last.revision);
    return;
  }
}

void WarnOfLaterTime(const std::vector<Generation>& all, const Generation& chosen, int64_t unix_ms,
                     std::ostream& err) {
  const BackupFile& last = chosen.files.back();
  if (unix_ms <= last.unix_ms()) return;
  if (&chosen != &all.back()) {
    const Generation& next = *(&chosen + 1);
    if (next.store() == chosen.store() && Adjoins(chosen, next) &&
        unix_ms <= next.files.front().unix_ms())
      return;
  }
  err << fmt::format(
      "holdfastctl: WARNING: generation {} ends with the backup of {}, so anything that was "
      "written between then and {} is not restored\n",
      chosen.number, TimeText(last.unix_ms()), TimeText(unix_ms));
}

// A forced recovery keeps the cluster id, and continues from its survivor's last revision. No file
// records which that was, so only an unchanged epoch shows that nothing was lost.
void WarnOfForcedRecovery(const std::vector<Generation>& all, const Generation& chosen,
                          std::ostream& err) {
  if (&chosen == &all.front()) return;
  const Generation& before = *(&chosen - 1);
  const BackupFile& last = before.files.back();
  if (before.store().cluster_id != chosen.store().cluster_id || !before.store().known() ||
      before.store() == chosen.store() || (last.header.epoch() != 0 && Adjoins(before, chosen)))
    return;
  err << fmt::format(
      "holdfastctl: WARNING: generation {} begins after a forced recovery or its undoing, and "
      "lacks any writes that were lost in that step. Only if you want the data from before it, up "
      "to revision {} of {}, pass --generation {}\n",
      chosen.number, last.revision, TimeText(last.unix_ms()), before.number);
}

RestoreChain ChainTo(const Generation& generation, int64_t revision, int64_t unix_ms) {
  RestoreChain chain = {.paths = {}, .revision = revision};
  int64_t users_at = 0;
  for (const BackupFile& file : generation.files) {
    const bool is_later = file.revision > revision || (unix_ms != 0 && file.unix_ms() > unix_ms);
    if (file.after >= revision && is_later) {
      if (unix_ms != 0) chain.following_path = file.path;
      break;
    }
    if (file.users_alone() && std::exchange(users_at, file.revision) == file.revision) {
      chain.paths.pop_back();  // This file replaces the one before.
    }
    chain.paths.push_back(file.path);
  }
  return chain;
}

}  // namespace

absl::StatusOr<RestoreChain> ChooseChain(const std::string& dir, const RestorePoint& point,
                                         std::ostream& err) {
  std::vector<StrayBackup> strays;
  const auto all = ListBackups(dir, &strays);
  if (!all.ok()) return all.status();
  for (const StrayBackup& stray : strays) err << "holdfastctl: skipped: " << stray.message << "\n";
  if (all->empty()) return absl::NotFoundError(dir + " contains no backup");
  if (absl::Status status = CheckTimesOfFiles(*all, point); !status.ok()) return status;
  const auto chosen = std::find_if(all->rbegin(), all->rend(),
                                   [&](const Generation& one) { return CanRestore(one, point); });
  if (chosen == all->rend()) {
    return absl::NotFoundError(fmt::format(
        "no backup in {}{} contains {}: `holdfastctl backup list` shows the available revisions "
        "and times",
        point.generation != 0 ? fmt::format("generation {} of ", point.generation) : "", dir,
        point.revision != 0  ? fmt::format("revision {}", point.revision)
        : point.unix_ms != 0 ? "the data of " + TimeText(point.unix_ms)
                             : "any data"));
  }
  if (point.generation == 0) {
    if (absl::Status status = CheckIsOneHistory(*all, *chosen, point); !status.ok()) return status;
  }
  const int64_t last = chosen->files.back().revision;
  absl::StatusOr<int64_t> revision = point.revision != 0 ? point.revision : last;
  if (point.unix_ms != 0) revision = RevisionWrittenBy(*chosen, point.unix_ms, err);
  if (!revision.ok()) return revision.status();
  if (point.generation == 0 && point.revision == 0 && *revision == last) {
    if (absl::Status status = CheckNothingIsMissed(*all, strays, *chosen, point.unix_ms);
        !status.ok())
      return status;
  }
  if (point.generation == 0 && point.revision == 0) {
    WarnOfRevertedDisks(*all, *chosen, err);
    WarnOfForcedRecovery(*all, *chosen, err);
  }
  if (*revision == last) WarnOfLaterTime(*all, *chosen, point.unix_ms, err);
  return ChainTo(*chosen, *revision, point.unix_ms);
}

ExitCode ListRestoreFiles(const Common& common, const std::string& dir, const RestorePoint& point,
                          Io io) {
  auto chain = ChooseChain(dir, point, io.err);
  if (!chain.ok()) return Complain(chain.status(), io.err);
  if (!chain->following_path.empty()) chain->paths.push_back(chain->following_path);
  const nlohmann::ordered_json out = {{"revision", chain->revision}, {"paths", chain->paths}};
  io.out << (common.json ? JsonLine(out) : fmt::format("{}\n", fmt::join(chain->paths, "\n")));
  return kOk;
}

}  // namespace holdfast::ctl
