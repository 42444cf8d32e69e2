#include "bench/drills/june_12_agent.h"

#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>
#include <optional>
#include <string_view>
#include <system_error>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "bench/drills/auth_store.h"
#include "bench/drills/service_scripts.h"
#include "bench/drills/standard.h"
#include "bench/harness/run_program.h"

namespace holdfast::bench {
namespace {

constexpr double kScriptReads = 10;  // Per second.
constexpr double kLibraryReads = 2;
constexpr double kEtcdctlReads = 2;  // Each read starts a process.
// Debian's Python packages are installed for this interpreter, whichever one comes first in $PATH.
constexpr char kDebianPython[] = "/usr/bin/python3";
constexpr char kDebianEtcd3[] = "/usr/lib/python3/dist-packages/etcd3";

bool PathExists(const std::string& path) {
  std::error_code ignored;
  return std::filesystem::exists(path, ignored);
}

absl::StatusOr<AgentReadResult> ParseEtcdctlFields(const std::string& printed) {
  constexpr std::string_view kField = "\"ModRevision\" : ";
  const size_t at = printed.find(kField);
  if (at == std::string::npos) return absl::UnknownError("etcdctl showed no key: " + printed);
  return AgentReadResult{.mod_revision = std::strtoull(&printed[at + kField.size()], nullptr, 10)};
}

absl::StatusOr<AgentReadResult> AgentReadResultOf(uint64_t mod_revision, const Freshness& fresh) {
  const bool proven = fresh.proof() == Proof::kProven;
  return AgentReadResult{mod_revision, proven ? fresh.MaxAge() : absl::InfiniteDuration()};
}

absl::StatusOr<AgentReadResult> GetThroughAgent(Client& client, const ReadOptions& options) {
  const auto read = client.Get(kConfigKey, options);
  if (!read.ok()) return read.status();
  return AgentReadResultOf(read->value.value_or(Entry()).mod_revision, read->fresh);
}

absl::StatusOr<AgentReadResult> ScanThroughAgent(Client& client) {
  const auto read = client.Scan(kConfigKey);
  if (!read.ok()) return read.status();
  return AgentReadResultOf(read->value.empty() ? 0 : read->value.front().mod_revision, read->fresh);
}

absl::StatusOr<AgentReadResult> TxnThroughAgent(Client& client) {
  const auto result = client.Commit(Txn().Then({Op::Get(kConfigKey)}));
  if (!result.ok()) return result.status();
  const std::vector<Entry>& entries = result->results.front().range.entries;
  return AgentReadResultOf(entries.empty() ? 0 : entries.front().mod_revision, result->fresh);
}

}  // namespace

absl::StatusOr<AgentReadResult> ParseAgentReadResult(const std::string& line) {
  const absl::string_view text = absl::StripAsciiWhitespace(line);
  const std::vector<std::string> fields = absl::StrSplit(text, ' ');
  AgentReadResult result;
  if (fields.size() != 5 || fields[0] != "ok" ||
      !absl::SimpleAtoi(fields[1], &result.mod_revision)) {
    return absl::UnknownError(text);
  }
  uint64_t age_ms = 0;
  if (fields[3] == "proven" && absl::SimpleAtoi(fields[2], &age_ms)) {
    result.age = absl::Milliseconds(age_ms);
  }
  result.linearizable = fields[4] == "linearizable";
  return result;
}

absl::StatusOr<std::unique_ptr<AgentReaders>> AgentReaders::Start(
    DrillRun& run, DrillStore& store, const DrillOracle::History* history) {
  auto agent = AgentProcess::Start({.program = run.options().agent.program,
                                    .endpoints = store.direct(),
                                    .prefix = kConfigPrefix},
                                   store.cluster(), run.cancelled());
  if (!agent.ok()) return agent.status();
  std::unique_ptr<AgentReaders> readers(new AgentReaders(run, store, history));
  readers->agent_ = *std::move(agent);
  for (const auto start : {&AgentReaders::StartNode, &AgentReaders::StartGo,
                           &AgentReaders::StartPython, &AgentReaders::StartLibrary}) {
    if (absl::Status status = (readers.get()->*start)(); !status.ok()) return status;
  }
  return readers;
}

absl::Status AgentReaders::StartNode() {
  const std::optional<std::string> node = FindInSearchPath("PATH", "node");
  std::optional<std::string> etcd3 = BinaryBesideOwn("../tools/node/node_modules/etcd3");
  if (!PathExists(*etcd3)) etcd3 = FindInSearchPath("NODE_PATH", "etcd3");
  if (!node || !etcd3) {
    run_.Note(
        "the row of Node is skipped: it needs node, and npm's etcd3 in $NODE_PATH or from `./dev "
        "setup`");
    return absl::OkStatus();
  }
  absl::Status status = StartScript("Node", *node, {"-e", kNodeConfigReader, *etcd3});
  if (status.ok()) node_ = &scripts_.back();
  return status;
}

absl::Status AgentReaders::StartGo() {
  if (!FindInSearchPath("PATH", "etcdctl")) {
    run_.Note("the row of Go is skipped: it needs etcdctl, from the package etcd-client");
    return absl::OkStatus();
  }
  return Add("Go", "etcdctl", /*reports_age=*/false, kEtcdctlReads,
             [endpoint = agent_->endpoint(),
              output = store_.Directory("etcdctl.out")]() -> absl::StatusOr<AgentReadResult> {
               const auto printed =
                   RunEtcdctl({"--endpoints", endpoint, "get", kConfigKey, "-w", "fields"}, output);
               if (!printed.ok()) return printed.status();
               return ParseEtcdctlFields(*printed);
             });
}

absl::Status AgentReaders::StartPython() {
  if (!PathExists(kDebianPython) || !PathExists(kDebianEtcd3)) {
    run_.Note("the row of Python is skipped: it needs the package python3-etcd3");
    return absl::OkStatus();
  }
  return StartScript("Python", kDebianPython, {"-I", "-c", kPythonConfigReader});
}

absl::Status AgentReaders::StartLibrary() {
  ClientOptions options = {.endpoints = {agent_->endpoint()}, .handle_termination = false};
  auto plain_client = Client::Open(options);
  options.prefixes = {{kConfigPrefix, Policy::FailStatic().MemoryOnly()}};
  options.observer = std::make_shared<Observer>();  // Otherwise it logs into the report.
  auto mirror_client = Client::Open(options);
  if (!plain_client.ok() || !mirror_client.ok())
    return plain_client.ok() ? mirror_client.status() : plain_client.status();
  plain_client_ = *std::move(plain_client);
  mirror_client_ = *std::move(mirror_client);
  const auto get = [](Client* client, const ReadOptions& how) -> Read {
    return [client, how] { return GetThroughAgent(*client, how); };
  };
  const absl::Duration bound = absl::Hours(24);
  const std::pair<const char*, Read> kinds[] = {
      {"linearizable", get(plain_client_.get(), ReadOptions::Linearizable())},
      {"or-stale", get(plain_client_.get(), ReadOptions::Linearizable().OrStale(bound))},
      {"bounded", get(plain_client_.get(), ReadOptions::Bounded(bound))},
      {"at-least", get(plain_client_.get(), ReadOptions::AtLeast({.revision = 1}))},
      {"mirror", get(mirror_client_.get(), ReadOptions::Local())},
      {"scan", [this] { return ScanThroughAgent(*plain_client_); }},
      {"transaction", [this] { return TxnThroughAgent(*plain_client_); }}};
  for (const auto& [kind, read] : kinds) {
    absl::Status status = Add(fmt::format("the library's {} read", kind), "libholdfast",
                              /*reports_age=*/true, kLibraryReads, read);
    if (!status.ok()) return status;
    services_.back().is_library = true;
  }
  return absl::OkStatus();
}

absl::Status AgentReaders::StartScript(const std::string& language, const std::string& program,
                                       std::vector<std::string> args) {
  LineProcess& script = scripts_.emplace_back(fmt::format("the service in {}", language),
                                              store_.Directory(language + ".log"));
  args.push_back(std::to_string(agent_->port()));
  // gRPC would otherwise send even loopback traffic through the user's proxy.
  absl::Status status = script.Start(program, std::move(args), {"no_grpc_proxy=127.0.0.1"});
  if (!status.ok()) return status;
  return Add(language, "etcd3", /*reports_age=*/true, kScriptReads,
             [&script]() -> absl::StatusOr<AgentReadResult> {
               const auto line = script.Exchange(fmt::format("{}\n", kConfigKey));
               if (!line.ok()) return line.status();
               return ParseAgentReadResult(*line);
             });
}

absl::Status AgentReaders::Add(const std::string& language, const std::string& client,
                               bool reports_age, double per_second, Read read) {
  // The first read waits for the interpreter to start, so it is not counted in any phase.
  if (const auto first = read(); !first.ok()) {
    return absl::UnavailableError(fmt::format("{} cannot read through the agent: {}", language,
                                              base::Message(first.status())));
  }
  Service& service = services_.emplace_back();
  service.client = fmt::format("{} ({})", language, client);
  service.reports_age = reports_age;
  Track* const track = service.track = run_.timeline().AddTrack(language + " through the agent");
  DrillOracle::Reader* const oracle_reader = service.oracle.AddReader(history_, track->name());
  service.caller = std::make_unique<Caller>(
      per_second, track,
      [read = std::move(read), &service, oracle_reader](int64_t due_ns) {
        const int64_t sent_ns = BootNs();
        const absl::StatusOr<AgentReadResult> result = read();
        if (!result.ok()) return result.status();
        service.track->AddAge(due_ns, result->age);
        // A linearizable read makes the stronger promise: an age of 0 at the time of the request.
        const absl::Duration age = result->linearizable ? absl::ZeroDuration() : result->age;
        oracle_reader->Read(result->mod_revision, sent_ns, age, Proof::kProven);
        service.reported_ages.push_back({sent_ns, BootNs(), age});
        return absl::OkStatus();
      },
      ServedOrFailed);
  return absl::OkStatus();
}

void AgentReaders::Stop() {
  for (const Service& service : services_) service.caller->Stop();
  if (node_ == nullptr) return;
  const auto writes = std::exchange(node_, nullptr)->Exchange("\n");
  if (writes.ok()) {
    run_.Note(fmt::format("the Node service also wrote a status key through the agent: {}",
                          base::Trim(*writes)));
  }
}

std::vector<const Track*> AgentReaders::tracks() const {
  std::vector<const Track*> tracks;
  tracks.reserve(services_.size());
  for (const Service& service : services_) {
    if (!service.is_library) tracks.push_back(service.track);
  }
  return tracks;
}

// There are no writes during the outage, so the oracle would accept any age in that period.
void AgentReaders::ExpectAgesToGrow(const Service& service, int64_t fault_ns,
                                    int64_t back_ns) const {
  uint64_t responses = 0, wrong = 0;
  for (const ReportedAge& reported : service.reported_ages) {
    if (reported.sent_ns < fault_ns || reported.received_ns >= back_ns) continue;
    ++responses;
    if (reported.age == absl::InfiniteDuration() ||
        reported.age < absl::Nanoseconds(reported.sent_ns - fault_ns)) {
      ++wrong;
    }
  }
  run_.AddGoal(service.track->name() + ": ages missing or shorter than the outage", wrong == 0,
               fmt::format("{} of {}", wrong, responses), "0");
}

void AgentReaders::Report(int64_t fault_ns, int64_t back_ns) const {
  bool all_served = true;
  for (const Service& service : services_) {
    const std::string& name = service.track->name();
    const CallTally reads = CallTally::Of(*service.caller);
    reads.ExpectAllServed(run_, name + ": served in every phase");
    all_served = all_served && reads.served == reads.calls;
    const DrillOracle::Verdict verdict = service.oracle.Check();
    if (service.reports_age) {
      run_.AddGoal(name + ": ages too small", verdict.claims > 0 && verdict.violations == 0,
                   fmt::format("{} of {} ages", verdict.violations, verdict.claims), "0");
      ExpectAgesToGrow(service, fault_ns, back_ns);
    }
    run_.AddGoal(name + ": reads that went back in revision", verdict.backwards == 0,
                 fmt::format("{}", verdict.backwards), "0");
    for (const std::string& example : verdict.examples) run_.Note("VIOLATION: " + example);
    if (service.reports_age && verdict.unproven > 0) {
      run_.Note(fmt::format("{}: {} responses had no proven age", name, verdict.unproven));
    }
  }
  if (!all_served) run_.Note("the agent's log ends with: " + agent_->LastLogLine());
}

void AgentReaders::AddTable() const {
  if (tracks().empty()) return;
  const std::vector<Phase> phases = run_.timeline().phases();
  DrillTable table = {.title = "config reads served to unmodified etcd clients through the agent",
                      .columns = {"client"}};
  for (const Phase& phase : phases) table.columns.push_back(phase.name);
  table.columns.insert(table.columns.end(), {"longest wait", "highest age"});
  for (const Service& service : services_) {
    if (service.is_library) continue;
    std::vector<std::string> row = {service.client};
    for (const Phase& phase : phases) {
      const Track::Totals totals = service.track->Between(phase.from_ns, phase.to_ns);
      row.push_back(ShareText(totals.ServedPercent(), totals.offered()));
    }
    row.push_back(
        SecondsText(LongestSeconds(service.caller->Between(0, INT64_MAX), CallOutcome::kServed)));
    row.push_back(service.reports_age ? SecondsText(service.track->All().age_s_max)
                                      : "not reported");
    table.rows.push_back(std::move(row));
  }
  run_.AddTable(std::move(table));
}

}  // namespace holdfast::bench
