// Implements `holdfastctl canary`, a mirror whose validator writes the data into a directory and
// runs a command on it (Rollout S10).
#include <sys/stat.h>

#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <limits>
#include <memory>
#include <mutex>
#include <system_error>
#include <vector>

#include <fmt/format.h>

#include "base/file.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/fixed_endpoints.h"
#include "ctl/common/shell_line.h"
#include "ctl/rollouts/rollout_commands.h"
#include "ctl/writes/changes_remote.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "protocol/file_check.h"
#include "protocol/key_files.h"
#include "protocol/labels.h"
#include "protocol/reasons.h"

namespace holdfast::ctl {
namespace {

// Extra time for writing the files, so that the check's own timeout expires before the validator's.
constexpr absl::Duration kCanaryFilesBudget = absl::Minutes(1);
constexpr size_t kCanaryReasonBytesMax = 400;

class CanaryLog final : public Observer {
 public:
  explicit CanaryLog(Io io) : io_(io) {}

  void PrintLine(const std::string& line) {
    const std::lock_guard lock(mutex_);
    io_.out << line << "\n" << std::flush;
  }
  void OnState(const StateChange& change) override {
    if (change.why.ok() && change.to != Link::kLive) return;
    PrintLine(
        fmt::format("The mirror is {}{}{}", ToString(change.to), change.why.ok() ? "" : ": ",
                    base::EscapeForMessage(base::Message(change.why), kCanaryReasonBytesMax)));
  }
  void OnTrial(const TrialChange& trial) override {
    if (trial.serving) PrintLine(fmt::format("Rollout {}: the check has passed", trial.rollout));
    if (trial.why.ok()) return;
    PrintLine(fmt::format("Rollout {}: rejected: {}", trial.rollout, base::Message(trial.why)));
  }

 private:
  std::mutex mutex_;
  const Io io_;
};

absl::Status RunCheckCommand(const std::string& directory, const RolloutArgs& args) {
  // The only text that is substituted into the shell command is a path that needs no quotes.
  const absl::Status status = key_files::RunOnFiles(
      {"the check", {"/bin/sh", "-c", args.check}, directory, args.prefix, args.check_time});
  return status.ok() ? status : absl::FailedPreconditionError(status.message());
}

std::string TemporaryDirectoryPattern() {
  const char* const variable = std::getenv("TMPDIR");
  const std::string_view parent = variable != nullptr ? variable : "";
  const bool plain = parent.starts_with('/') && ShellWord(parent) == parent;
  return fmt::format("{}/holdfast-canary-XXXXXX", plain ? parent : "/tmp");
}

absl::Status CheckRecords(const RolloutArgs& args, const MirrorSnapshot& records) {
  std::vector<key_files::KeyFile> files;
  records.Scan("", [&files](const EntryView& record) {
    files.push_back({record.key, record.value});
    return true;
  });
  std::string directory = TemporaryDirectoryPattern();
  if (mkdtemp(directory.data()) == nullptr) return base::DiskError("create", directory, errno);
  absl::Status status =
      key_files::WriteKeyFiles(directory, args.prefix, files, {S_IRUSR | S_IWUSR});
  if (status.ok()) status = RunCheckCommand(directory, args);
  std::error_code ignored;
  std::filesystem::remove_all(directory, ignored);
  return status;
}

absl::Status CheckChange(const RolloutArgs& args, const MirrorSnapshot& before,
                         const MirrorSnapshot& after) {
  absl::Status status = CheckRecords(args, after);
  // A required check asks the mirrors on trial, so a second run would meet the change again.
  const bool is_required = args.labels.contains(std::string(protocol::kCheckLabel));
  if (status.ok() || is_required || CheckRecords(args, before).ok()) return status;
  return absl::FailedPreconditionError(
      fmt::format("{}{}", PhraseOf(protocol::Reason::kCheckFailsAnyway), base::Message(status)));
}

// Warns if the prefix is not staged, so that a canary on a mistyped prefix does not appear to
// protect anything.
void WarnIfNotStaged(const Common& common, const std::string& prefix, CanaryLog* log) {
  auto remote = ChangesRemote::Open(common, common.timeout);
  if (!remote.ok()) return;
  v1::RolloutStatusRequest request;
  request.set_prefix(prefix);
  const auto status = remote->Read(&v1::Rollouts::Stub::Status, request);
  if (!status.ok() || !status->prefixes().empty()) return;
  log->PrintLine(
      fmt::format("Warning: {} is not staged, so no change is checked until it has a rule.",
                  base::EscapeForMessage(prefix)));
}

}  // namespace

ExitCode RunCanary(const Common& common, const RolloutArgs& args, Io io) {
  // The signals are blocked before any thread starts, so that only sigwait receives them.
  sigset_t stop_signals;
  sigemptyset(&stop_signals);
  sigaddset(&stop_signals, SIGINT);
  sigaddset(&stop_signals, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &stop_signals, nullptr);

  const auto log = std::make_shared<CanaryLog>(io);
  const auto mirror = std::make_shared<std::atomic<Mirror*>>(nullptr);
  // Only trials are validated. A canary that rejected committed data could not try the change that
  // fixes it.
  const Validator check_trials = [args, mirror](const MirrorSnapshot& before,
                                                const MirrorSnapshot& after) {
    // A trial cannot begin before a member has chosen this mirror, long after its first load.
    const Mirror* const own = mirror->load();
    return own != nullptr && own->status().trial != 0 ? CheckChange(args, before, after)
                                                      : absl::OkStatus();
  };
  ClientOptions options = {.endpoints = common.endpoints,
                           .name = "holdfastctl canary",
                           .observer = log,
                           .tls = common.tls,
                           .credentials = common.credentials,
                           .labels = args.labels};
  options.labels.try_emplace(std::string(protocol::kCanaryLabel), protocol::kCanaryValue);
  options.prefixes = {
      {args.prefix, Policy::FailStatic()
                        .MemoryOnly()
                        .HoldIfDeletes(1)
                        .HoldIfGrows(std::numeric_limits<double>::infinity())
                        .StartupWait(common.timeout)
                        .Validate(check_trials, 2 * args.check_time + kCanaryFilesBudget)}};
  const auto client = internal::OpenWithFixedEndpoints(std::move(options));
  if (absl::IsDataLoss(client.status())) {
    io.err << "holdfastctl: " << base::Message(client.status()) << "\n";
    return kUnavailable;
  }
  if (!client.ok()) return Complain(client.status(), io.err);
  *mirror = (*client)->mirror(args.prefix);
  WarnIfNotStaged(common, args.prefix, log.get());
  const Result<MirrorSnapshot> committed = mirror->load()->Snapshot();
  const absl::Status now =
      committed.ok() ? CheckRecords(args, committed->value) : committed.status();
  log->PrintLine(
      now.ok() ? "The committed data passes the check. Waiting for changes."
               : fmt::format("Warning: the committed data does not pass: {}", base::Message(now)));
  int signal_number = 0;
  sigwait(&stop_signals, &signal_number);
  return kOk;
}

}  // namespace holdfast::ctl
