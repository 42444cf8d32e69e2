// Implements `holdfastctl snapshot drill`: restores a backup as a temporary cluster of one member,
// and compares what that member serves with the backup. The member is a copy, so it knows no
// address of the source. It listens on loopback, with authentication on.
#include <fcntl.h>
#include <sys/wait.h>

#include <array>
#include <atomic>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>
#include <thread>
#include <vector>

#include <fmt/format.h>
#include <unistd.h>
#include <nlohmann/json.hpp>

#include "base/child.h"
#include "base/rng.h"
#include "base/steady.h"
#include "ctl/backup/snapshot_commands.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/moment.h"
#include "ctl/common/progress.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;

constexpr char kAnyLoopbackPort[] = "http://127.0.0.1:0";
constexpr std::string_view kReadyLine = "ready to serve client requests on ";
constexpr absl::Duration kDrillPoll = absl::Milliseconds(20);
constexpr absl::Duration kDrillCallTimeout = absl::Minutes(1);
constexpr int64_t kDrillPageKeys = 1000;

// Runs the server, beside a shell that waits for the end of descriptor 3. If holdfastctl is killed,
// that shell stops the server and removes the directory, which is $0.
constexpr char kRunWithCleanup[] =
    R"((trap "" TERM; read -r _ <&3; kill 0; rm -rf "$0") & exec "$@")";

// Set by a signal. The drill then ends in order, so that it leaves no data and no process behind.
std::atomic<bool> drill_is_interrupted = false;

absl::Status CheckNotInterrupted() {
  return drill_is_interrupted ? absl::CancelledError("it was interrupted") : absl::OkStatus();
}

// A child process that does not outlive this object.
class DrillProcess {
 public:
  DrillProcess() = default;
  DrillProcess(const DrillProcess&) = delete;
  DrillProcess& operator=(const DrillProcess&) = delete;
  ~DrillProcess() {
    if (group_ != 0) kill(-group_, SIGKILL);
    if (pid_ != 0 && kill(pid_, SIGKILL) == 0) waitpid(pid_, nullptr, 0);
  }

  // The child inherits no variable that could lead it to the real cluster.
  absl::Status Start(base::ChildOptions options) {
    for (const std::string& variable : base::Environment()) {
      if (!variable.starts_with("HOLDFAST_") && !variable.starts_with("ETCDCTL_") &&
          !variable.starts_with("ETCD_") && !variable.starts_with("NOTIFY_SOCKET="))
        options.environment.push_back(variable);
    }
    const auto pid = base::StartChild(options);
    pid_ = pid.value_or(0);
    if (options.new_process_group) group_ = pid_;
    return pid.status();
  }

  // Waits until `is_done` returns true or the process exits, which is an error unless its code is
  // 0.
  absl::Status Await(const std::function<bool()>& is_done) {
    while (!drill_is_interrupted && !is_done()) {
      if (int status = -1; waitpid(pid_, &status, WNOHANG) != 0) {
        pid_ = 0;
        return status == 0 ? absl::OkStatus() : absl::AbortedError(base::DescribeExit(status));
      }
      std::this_thread::sleep_for(absl::ToChronoMilliseconds(kDrillPoll));
    }
    return CheckNotInterrupted();
  }

 private:
  pid_t pid_ = 0;
  pid_t group_ = 0;
};

// A checksum of a set of keys that does not depend on their order.
struct KeysSum {
  uint64_t count = 0;
  uint64_t hash = 0;

  static KeysSum Of(const mvccpb::KeyValue& kv) {
    return {1, std::hash<std::string>()(kv.SerializeAsString())};
  }
  void Add(const KeysSum& other) {
    count += other.count;
    hash += other.hash;
  }
  bool operator==(const KeysSum&) const = default;
};

// Replays the `files` of a restore, independently of its merge. The full backup is read last, so
// that only the keys of the increments are held in memory.
absl::StatusOr<KeysSum> SumOfBackup(const std::vector<std::string>& files, int64_t revision) {
  KeysSum sum;
  std::map<std::string, KeysSum> changed;
  const auto replay = [&](const backup::v1::Frame& frame) {
    for (const auto& one : frame.revisions().revisions()) {
      if (one.revision() > revision) break;
      for (const mvccpb::Event& event : one.events()) {
        changed[event.kv().key()] =
            event.type() == mvccpb::Event::DELETE ? KeysSum() : KeysSum::Of(event.kv());
      }
    }
    for (const mvccpb::KeyValue& kv : frame.records().kvs()) {
      if (!changed.contains(kv.key())) sum.Add(KeysSum::Of(kv));
    }
    return CheckNotInterrupted();
  };
  for (size_t i = 1; i <= files.size(); ++i) {
    const auto info = ReadBackup(files[i % files.size()], replay);
    if (!info.ok()) return info.status();
  }
  for (const auto& [key, last] : changed) sum.Add(last);
  return sum;
}

// Reads a past revision, because keys and leases may expire as soon as the copy runs.
absl::StatusOr<KeysSum> SumOfCopy(Remote& copy, int64_t revision) {
  etcdserverpb::RangeRequest request;
  request.set_key(AllKeys());
  request.set_range_end(AllKeys());
  request.set_revision(revision);
  request.set_limit(kDrillPageKeys);
  request.set_holdfast_uncounted(true);
  ProgressLine progress("reading the copy", 0, ProgressLine::Unit::kKeys);
  for (KeysSum sum; !drill_is_interrupted;) {
    etcdserverpb::RangeResponse response;
    const absl::Status status = copy.Range(request, &response);
    if (absl::IsResourceExhausted(status) && request.limit() > 1) {
      request.set_limit(request.limit() / 2);
      continue;
    }
    if (!status.ok()) return status;
    for (const mvccpb::KeyValue& kv : response.kvs()) sum.Add(KeysSum::Of(kv));
    progress.Add(response.kvs_size());
    if (!response.more() || response.kvs().empty()) return sum;
    request.set_key(response.kvs().rbegin()->key() + '\0');
  }
  return CheckNotInterrupted();
}

class Drill {
 public:
  Drill(const DrillArgs& args, std::string dir, Io io)
      : args_(args), dir_(std::move(dir)), io_(io) {}

  ExitCode Run(RestoreArgs restore, bool prints_json) {
    absl::Status status = base::WriteSynced(
        password_file_, fmt::format("{:x}{:x}\n", base::RandomSeed(), base::RandomSeed()),
        base::DiskError);
    if (!status.ok()) return Complain(status, io_.err);
    restore.data_dir = dir_ + "/data";
    restore.initial_cluster = fmt::format("{}={}", restore.name, kAnyLoopbackPort);
    restore.initial_advertise_peer_urls = kAnyLoopbackPort;
    restore.root_password_file = password_file_;
    restore.copy = true;
    restore.revision_from_clock = false;
    restore.is_drill = true;
    std::ostringstream plan;
    const absl::Duration began = base::SteadyNow();
    const ExitCode code =
        SnapshotRestore({.endpoints = {}, .json = true}, restore, {io_.in, plan, io_.err}, &files_);
    if (code != kOk) return code;
    restore_time_ = base::SteadyNow() - began;
    status = Verify(nlohmann::ordered_json::parse(plan.str()), prints_json);
    if (status.ok() && !args_.command.empty()) status = RunCommand();
    return status.ok() ? kOk : Complain(About("the drill has failed", status), io_.err);
  }

 private:
  absl::Status StartCopy() {
    std::error_code ignored;
    std::string server = fs::read_symlink("/proc/self/exe", ignored).replace_filename("holdfastd");
    if (!fs::exists(server, ignored)) server = "holdfastd";
    if (!args_.server.empty()) server = args_.server;
    const std::string path = dir_ + "/log";
    const base::OwnedFd file(open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
    std::array<int, 2> ends = {-1, -1};
    if (pipe2(ends.data(), O_CLOEXEC) != 0) return absl::InternalError("cannot create a pipe");
    const base::OwnedFd watched(ends[0]);
    held_open_ = base::OwnedFd(ends[1]);
    absl::Status status = member_.Start(
        {.command = {"/bin/sh", "-c", kRunWithCleanup, dir_, server, "--data-dir", dir_ + "/data",
                     "--listen-client-urls", kAnyLoopbackPort, "--listen-peer-urls",
                     kAnyLoopbackPort, "--auto-compaction-retention=0"},
         .environment = {},
         .descriptors = {file.get(), file.get(), file.get(), watched.get()},
         .new_process_group = true});
    if (!status.ok()) return About("cannot start the server", status);
    std::optional<ProgressLine> progress("the copy is importing the backup");
    status = member_.Await([&] {
      std::ifstream log(path);
      for (std::string line; std::getline(log, line) && !log.eof();) {
        if (const size_t at = line.find(kReadyLine); at != std::string::npos)
          endpoint_ = line.substr(at + kReadyLine.size());
      }
      return !endpoint_.empty();
    });
    progress.reset();
    if (!endpoint_.empty() || drill_is_interrupted) return status;
    std::ifstream log(path);
    for (std::string line; std::getline(log, line);) io_.err << line << "\n";
    return absl::AbortedError(
        server +
        " has ended before it was ready. If it is missing, install it or pass --holdfastd");
  }

  absl::Status Verify(const nlohmann::ordered_json& plan, bool prints_json) {
    const auto number = [&](const char* name) { return plan.at(name).get<int64_t>(); };
    const auto expected = SumOfBackup(files_, number("revision"));
    if (!expected.ok()) return expected.status();
    const absl::Duration began = base::SteadyNow();
    if (absl::Status status = StartCopy(); !status.ok()) return status;
    const auto copy = Remote::Open({endpoint_}, kDrillCallTimeout, {},
                                   Credentials::PasswordFile("root", password_file_));
    if (!copy.ok()) return copy.status();
    const absl::Duration ready_at = base::SteadyNow();
    // The member has to elect itself, and to create its key for tokens.
    absl::Status status = member_.Await(
        [&] { return (*copy)->State().ok() || base::SteadyNow() - ready_at > kDrillCallTimeout; });
    if (!status.ok()) return About("holdfastd", status);
    restore_time_ += base::SteadyNow() - began;
    const auto found = SumOfCopy(**copy, number("first_revision"));
    if (!found.ok()) return found.status();
    if (*found != *expected) {
      return absl::DataLossError(fmt::format("the copy's {} keys differ from the backup's {}",
                                             found->count, expected->count));
    }
    nlohmann::ordered_json out = {{"keys", found->count},
                                  {"restore_ms", absl::ToInt64Milliseconds(restore_time_)}};
    for (const char* const name : {"revision", "backup_time_unix_ms", "users", "roles"})
      out[name] = number(name);
    io_.out << (prints_json
                    ? JsonLine(out)
                    : fmt::format("Restored revision {} from the backup of {} in {:.1f} s.\nAll {} "
                                  "keys of the copy match the backup.\n",
                                  number("revision"), TimeText(number("backup_time_unix_ms")),
                                  absl::ToDoubleSeconds(restore_time_), found->count))
            << std::flush;
    return status;
  }

  absl::Status RunCommand() {
    DrillProcess shell;
    absl::Status status = shell.Start(
        {.command = {"/bin/sh", "-ec", args_.command},
         .environment = {"HOLDFAST_ENDPOINTS=" + endpoint_, "ETCDCTL_ENDPOINTS=" + endpoint_,
                         "HOLDFAST_USER=root", "HOLDFAST_PASSWORD_FILE=" + password_file_},
         .descriptors = {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}});
    if (status.ok()) status = shell.Await([] { return false; });
    return status.ok() ? status : About("the command of --run", status);
  }

  const DrillArgs& args_;
  const std::string dir_;
  const std::string password_file_ = dir_ + "/password";
  Io io_;
  base::OwnedFd held_open_;  // See kRunWithCleanup.
  DrillProcess member_;
  std::vector<std::string> files_;
  std::string endpoint_;
  absl::Duration restore_time_;
};

}  // namespace

ExitCode SnapshotDrill(const Common& common, const RestoreArgs& restore, const DrillArgs& args,
                       Io io) {
  struct sigaction action = {};
  action.sa_handler = [](int) { drill_is_interrupted = true; };
  action.sa_flags = static_cast<int>(SA_RESETHAND);  // A second signal ends the process at once.
  for (const int number : {SIGINT, SIGTERM, SIGHUP}) sigaction(number, &action, nullptr);
  std::error_code error;
  std::string dir = fs::absolute(args.work_dir, error) / "holdfast-drill-XXXXXX";
  if (mkdtemp(dir.data()) == nullptr)
    return Complain(base::DiskError("create a directory in", args.work_dir, errno), io.err);
  const ExitCode code = Drill(args, dir, io).Run(restore, common.json);
  fs::remove_all(dir, error);
  return error ? Complain(base::DiskError("remove", dir, error.value()), io.err) : code;
}

}  // namespace holdfast::ctl
