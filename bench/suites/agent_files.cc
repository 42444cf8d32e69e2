// The part "files" of `holdfast-bench agent`. It measures how long a put takes to reach nginx
// through the agent's files, compared with a manual edit and reload.
#include <fmt/format.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iterator>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "bench/cluster/monotonic.h"
#include "bench/cluster/server_process.h"
#include "bench/harness/file_tree.h"
#include "bench/harness/metrics_page.h"
#include "bench/harness/run_program.h"
#include "bench/suites/agent.h"
#include "holdfast/client.h"

namespace holdfast::bench {
namespace {

constexpr double kServedGoalMs = 1000;
constexpr int kNginxChanges = 5;
constexpr int64_t kNginxTimeoutNs = 30'000'000'000;
constexpr absl::Duration kNginxPoll = absl::Milliseconds(1);
constexpr absl::Duration kFilesSettleLimit = absl::Seconds(30);

std::string FilesTitle(uint32_t files) { return fmt::format("nginx, {} files", files); }

std::optional<std::string> FindNginx() {
  constexpr const char* kOutsideUsersPath = "/usr/sbin/nginx";
  if (std::optional<std::string> found = FindInSearchPath("PATH", "nginx")) return found;
  if (access(kOutsideUsersPath, X_OK) == 0) return kOutsideUsersPath;
  return std::nullopt;
}

// Waits for `done`, and returns the milliseconds since `begin_ns`.
absl::StatusOr<double> TimeUntil(const AgentBenchEnv& env, int64_t begin_ns, const char* what,
                                 const std::function<bool()>& done) {
  while (!done()) {
    if (MonotonicNs() - begin_ns > kNginxTimeoutNs) {
      return absl::DeadlineExceededError(fmt::format("timed out after 30s waiting until {}", what));
    }
    if (absl::Status status = SleepFor(kNginxPoll, env.cancelled); !status.ok()) return status;
  }
  return static_cast<double>(MonotonicNs() - begin_ns) * 1e-6;
}

// An nginx that responds to each request with the number of its configuration, and writes only to
// `home`.
class NumberedNginx {
 public:
  NumberedNginx(std::string program, std::string home, int port)
      : program_(std::move(program)), home_(std::move(home)), port_(port) {}
  ~NumberedNginx() {
    if (pid_ == 0) return;
    kill(pid_, SIGTERM);  // SIGKILL would leave its worker running.
    TEMP_FAILURE_RETRY(waitpid(pid_, nullptr, 0));
  }
  NumberedNginx(const NumberedNginx&) = delete;
  NumberedNginx& operator=(const NumberedNginx&) = delete;

  std::string Configuration(int number) const {
    std::string paths;
    for (const char* const kind : {"client_body", "proxy", "fastcgi", "uwsgi", "scgi"}) {
      paths += fmt::format("{}_temp_path .; ", kind);
    }
    return fmt::format(
        "daemon off; pid nginx.pid; error_log stderr; events {{}} http {{ access_log off; {}"
        "server {{ listen 127.0.0.1:{}; return 200 number-{}; }} }}\n",
        paths, port_, number);
  }

  std::vector<std::string> Command(const std::string& directory,
                                   std::vector<std::string> args) const {
    args.insert(args.begin(), {program_, "-p", home_, "-c", directory + "/nginx.conf"});
    return args;
  }

  absl::Status Start(const std::string& directory) {
    const std::vector<std::string> command = Command(directory, {});
    const auto pid = StartServer(program_, {command.begin() + 1, command.end()}, home_ + ".log");
    pid_ = pid.value_or(0);
    return pid.status();
  }

  bool Serves(int number) const {
    const auto page = HttpGet(fmt::format("127.0.0.1:{}", port_), "/", absl::Seconds(1));
    return page.ok() && page->ends_with(fmt::format("number-{}", number));
  }

 private:
  const std::string program_;
  const std::string home_;
  const int port_;
  pid_t pid_ = 0;
};

class NginxChanges {
 public:
  NginxChanges(const AgentBenchEnv& env, const std::string& nginx, uint32_t files, int port)
      : env_(env),
        files_(files),
        prefix_(fmt::format("/nginx-{}/", files)),
        base_(PathInClusterDir(env.servers, fmt::format("nginx-{}", files))),
        directory_(base_ + "/live"),
        nginx_(nginx, base_ + "/home", port) {}

  absl::Status Measure(Turn& turn) {
    std::vector<std::vector<Metric>> rounds;
    absl::Status status = Start();
    while (status.ok() && std::ssize(rounds) < kNginxChanges)
      status = ChangeByPut(rounds.emplace_back());
    if (status.ok()) status = Settle();  // A killed agent would leave its reload marker.
    agent_.reset();
    for (std::vector<Metric>& round : rounds) {
      if (status.ok()) status = ChangeByHand(round);
    }
    if (!status.ok()) return status;
    Table table = {.title = FilesTitle(files_), .metrics = {}};
    for (const Spread& spread : SpreadOf(rounds)) {
      table.metrics.push_back(spread.median);
      if (spread.median.name != "served") continue;
      table.metrics.push_back({"served_max", "ms", spread.max, Better::kLower});
    }
    turn.tables.push_back(std::move(table));
    return absl::OkStatus();
  }

 private:
  absl::Status Start() {
    const std::string source = base_ + "/source";
    std::error_code ignored;  // An error here makes nginx fail.
    std::filesystem::create_directories(base_ + "/home", ignored);
    absl::Status status = WriteFileTree(source, files_ - 1, 1, 'a');
    status.Update(WriteWholeFile(source + "/nginx.conf", nginx_.Configuration(number_)));
    if (!status.ok()) return status;
    const auto apply = ApplyCommand(env_.options, env_.servers, prefix_, source, files_);
    if (const auto ms = TimeProgram(env_.servers, apply); !ms.ok()) return ms.status();
    auto client = Client::Open({.endpoints = {env_.member()}});
    if (!client.ok()) return client.status();
    client_ = *std::move(client);
    const nlohmann::json files = {{"directory", directory_},
                                  {"check", nginx_.Command("{}", {"-t", "-q"})},
                                  {"reload", nginx_.Command("{}", {"-s", "reload"})}};
    auto agent = AgentProcess::Start({.program = env_.options.agent.program,
                                      .endpoints = {env_.member()},
                                      .prefix = prefix_,
                                      .files = files.dump()},
                                     *env_.servers.cluster, env_.cancelled);
    if (!agent.ok()) return agent.status();
    agent_ = *std::move(agent);
    status = TimeUntilOnDisk(MonotonicNs()).status();
    if (status.ok()) status = nginx_.Start(directory_);
    return status.ok() ? TimeUntilServed(MonotonicNs()).status() : status;
  }

  absl::Status ChangeByPut(std::vector<Metric>& round) {
    if (absl::Status status = Settle(); !status.ok()) return status;
    const int64_t begin_ns = MonotonicNs();
    const auto put = client_->Put(prefix_ + "nginx.conf", nginx_.Configuration(++number_));
    if (!put.ok()) return put.status();
    const auto on_disk = TimeUntilOnDisk(begin_ns);
    const auto served = on_disk.ok() ? TimeUntilServed(begin_ns) : on_disk;
    if (!served.ok()) return served.status();
    round = {{"on_disk", "ms", *on_disk, Better::kLower},
             {"served", "ms", *served, Better::kLower}};
    return absl::OkStatus();
  }

  absl::Status ChangeByHand(std::vector<Metric>& round) {
    absl::Status status = Settle();
    const int64_t begin_ns = MonotonicNs();
    status.Update(WriteWholeFile(directory_ + "/nginx.conf", nginx_.Configuration(++number_)));
    for (const auto& args : {std::vector<std::string>{"-t", "-q"}, {"-s", "reload"}}) {
      if (status.ok())
        status = TimeProgram(env_.servers, nginx_.Command(directory_, args)).status();
    }
    const auto served = status.ok() ? TimeUntilServed(begin_ns) : status;
    if (!served.ok()) return served.status();
    const double ratio = round.back().value / *served;
    round.push_back({"by_hand", "ms", *served, Better::kLower});
    round.push_back({"ratio", "x", ratio, Better::kLower});
    return absl::OkStatus();
  }

  // Waits until the agent has reloaded nginx and removed its old files, and nginx has stopped its
  // old worker.
  absl::Status Settle() const {
    const auto reloaded = TimeUntil(env_, MonotonicNs(), "the agent has reloaded nginx", [this] {
      return access((directory_ + "/..reload").c_str(), F_OK) != 0;
    });
    if (!reloaded.ok()) return reloaded.status();
    const std::vector<pid_t> busy = agent_ ? std::vector{agent_->pid()} : env_.servers.pids;
    return SleepUntilQuiet(busy, kFilesSettleLimit, env_.cancelled, kBrieflyQuiet).status();
  }

  absl::StatusOr<double> TimeUntilOnDisk(int64_t begin_ns) const {
    return TimeUntil(env_, begin_ns, "the agent has written the files", [this] {
      std::ifstream file(directory_ + "/nginx.conf");
      return std::string(std::istreambuf_iterator<char>(file), {}) == nginx_.Configuration(number_);
    });
  }

  absl::StatusOr<double> TimeUntilServed(int64_t begin_ns) const {
    return TimeUntil(env_, begin_ns, "nginx serves the change",
                     [this] { return nginx_.Serves(number_); });
  }

  const AgentBenchEnv& env_;
  const uint32_t files_;
  const std::string prefix_;
  const std::string base_;
  const std::string directory_;
  NumberedNginx nginx_;
  std::unique_ptr<Client> client_;
  std::unique_ptr<AgentProcess> agent_;
  int number_ = 0;
};

}  // namespace

absl::Status MeasureAgentFiles(const AgentBenchEnv& env, Turn& turn) {
  const std::optional<std::string> nginx = FindNginx();
  if (!nginx) turn.notes.emplace_back("the part 'files' was skipped: it needs nginx");
  if (!nginx || !HasHoldfastctl(env.options, "files", turn)) return absl::OkStatus();
  for (const uint32_t files : env.options.agent.files) {
    Progress(Side::kHoldfast, FilesTitle(files));
    const absl::StatusOr<int> port = env.servers.cluster->ReservePort();
    if (!port.ok()) return port.status();
    absl::Status status = NginxChanges(env, *nginx, files, *port).Measure(turn);
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

void AddAgentFilesGoals(const Options& options, std::vector<SuiteGoal>& goals) {
  for (const uint32_t files : options.agent.files) {
    goals.push_back({.table = FilesTitle(files),
                     .metric = "served_max",
                     .bound = kServedGoalMs,
                     .at_least = false});
  }
}

}  // namespace holdfast::bench
