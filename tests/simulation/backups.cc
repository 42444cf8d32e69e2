// A backup job whose files are copied off its machine, and restores of what it has saved (G20).
#include <filesystem>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/lone_member.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

namespace fs = std::filesystem;

constexpr char kLedger[] = "/ledger/";
constexpr int kBackupsBeforeMishap = 7;
constexpr int kBackupsAfterMishap = 2;
// A few long keys are cheaper than the hundreds of thousands that real stores delete at once.
constexpr int kLongKeys = 200;
constexpr size_t kLongKeyBytes = 100'000;

class BackupJob {
 public:
  BackupJob(World& world, Dice dice, const StepOptions& options)
      : world_(world),
        dice_(dice),
        keep_("--keep=" + options.Text("keep")),
        mishap_(options.Text("mishap")) {}

  void Run() {
    for (int i = 0; i < kBackupsBeforeMishap; ++i) WriteAndBackUp();
    if (saved_.empty()) return;
    CheckEarlierRevision();
    if (mishap_ == "rebuilt-machine") fs::remove_all(local_);
    if (mishap_ == "large-delete") DeleteMuch();
    for (int i = 0; i < kBackupsAfterMishap; ++i) WriteAndBackUp();
    if (mishap_ == "empty-store") return BackUpEmptyStore();
    const std::vector<fs::path> increments = FilesOf(offsite_, "-inc-");
    if (mishap_ == "lost-increment" && increments.size() > 1) fs::remove(increments.rbegin()[1]);
    CheckNewest();
  }

 private:
  // Returns the files of that kind, oldest first.
  static std::vector<fs::path> FilesOf(const std::string& directory, const std::string& kind) {
    std::vector<fs::path> files;
    for (const auto& entry : fs::directory_iterator(directory)) {
      if (entry.path().filename().string().find(kind) != std::string::npos) files.push_back(entry);
    }
    std::ranges::sort(files);
    return files;
  }

  void WriteAndBackUp() {
    etcdserverpb::PutRequest put;
    put.set_key(fmt::format("{}k{}", kLedger, dice_.Below(3)));
    put.set_value(world_.NewValue("entry"));
    const int64_t revision =
        PutAndRecord(world_, PickMember(world_, endpoints_, dice_), put).revision;
    Sleep(dice_.Seconds(0, 3));
    const Moment began = Now();
    const CommandResult result = world_.Run({"backup", local_, keep_, "--increments=2"});
    Judge<"G20/backup-fails">()
        .Unless(!world_.IsHealthy(began, Now()), kDuringFault)
        .When(has_deleted_much_, "after-large-delete")
        .Expect(result.ok(), "{}", result.errors);
    if (!result.ok()) return;
    if (result.errors.find("cannot be restored") != std::string::npos)
      gap_through_ = world_.cluster.store().timeline.last();
    if (revision != 0) saved_.push_back(revision);
    fs::copy(local_, offsite_, fs::copy_options::recursive | fs::copy_options::skip_existing);
  }

  void DeleteMuch() {
    etcdserverpb::PutRequest put;
    for (int i = 0; i < kLongKeys; ++i) {
      put.set_key(fmt::format("/long/{}", i) + std::string(kLongKeyBytes, '.'));
      if (!endpoints_.front().client->Put(put).ok()) break;
    }
    world_.Run({"del", "--prefix", "/long/"});
    has_deleted_much_ = true;
  }

  // Returns the restored ledger, or nullopt if the restore has failed.
  std::optional<Values> Restore(const std::string& directory, std::vector<std::string> arguments) {
    LoneMember copy(world_);
    arguments.emplace_back("--copy");
    if (!copy.Restore(directory, arguments).ok()) return std::nullopt;
    copy.Start();
    return copy.Read(kLedger);
  }

  void CheckRevision(const Case& check, int64_t revision) {
    const std::optional<Values> restored =
        Restore(local_, {fmt::format("--revision={}", revision)});
    check.Unless(!timeline_.Knows(revision), kHistoryUnknown)
        .Unless(!restored.has_value() && revision <= gap_through_, "the job has reported a gap")
        .Expect(restored == timeline_.ValuesAt(kLedger, revision), "revision {} {}", revision,
                restored.has_value() ? "has other data" : "is refused");
  }

  void CheckEarlierRevision() {
    const std::string oldest = FilesOf(local_, "-full-").at(0);
    const int64_t first = std::stoll(oldest.substr(oldest.rfind('-') + 1));
    const uint64_t count = std::max<int64_t>(saved_.back() - first, 0) + 1;
    CheckRevision(Judge<"G20/revision-cannot-be-restored">(),
                  first + static_cast<int64_t>(dice_.Below(count)));
  }

  // A restore may refuse a damaged directory, but must not succeed with old data.
  void CheckNewest() {
    const std::optional<Values> restored = Restore(offsite_, {});
    bool is_newest = false;
    for (int64_t revision = saved_.back(); revision <= timeline_.last(); ++revision)
      is_newest = is_newest || restored == timeline_.ValuesAt(kLedger, revision);
    const bool is_damaged = mishap_ == "lost-increment";
    Judge<"G20/restore-lacks-newest-data">()
        .Unless(!timeline_.Knows(saved_.back()), kHistoryUnknown)
        .When(is_damaged, "incomplete-or-mixed-copy")
        .Expect(is_newest || (is_damaged && !restored.has_value()), "revision {} was backed up",
                saved_.back());
  }

  // The job reaches a member that has lost its disk and begun a new cluster.
  void BackUpEmptyStore() {
    const fs::path newest = FilesOf(local_, "-full-").back();
    LoneMember empty(world_);
    empty.Start();
    for (int i = 0; i < kBackupsBeforeMishap; ++i) {
      empty.Run({"put", "/heartbeat", world_.NewValue("beat")});
      empty.Run({"backup", local_, keep_, "--increments=2"});
    }
    Judge<"G20/other-store-displaces-backups">().Expect(fs::exists(newest), "{} was deleted",
                                                        newest.string());
  }

  World& world_;
  Dice dice_;
  const std::string keep_;
  const std::string mishap_;
  const Timeline& timeline_ = world_.cluster.store().timeline;
  const std::vector<Endpoint> endpoints_ = OpenEndpoints(world_, world_.RootUser());
  const std::string local_ = "operator/" + world_.NewValue("backups");
  const std::string offsite_ = local_ + "-offsite";
  std::vector<int64_t> saved_;  // The revisions that were acknowledged before a successful backup.
  int64_t gap_through_ = 0;
  bool has_deleted_much_ = false;
};

}  // namespace

void RunBackupJob(World& world, Dice dice, const StepOptions& options) {
  // The manual says to stop the job before a recovery.
  const OperatorLock lock(world.recovering);
  BackupJob(world, dice, options).Run();
}

}  // namespace holdfast::simulation
