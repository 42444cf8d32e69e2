#include "bench/suites/accounts.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <memory>
#include <set>
#include <utility>

#include "base/password.h"
#include "base/strings.h"
#include "bench/cluster/monotonic.h"
#include "bench/suites/accounts_checks.h"

namespace holdfast::bench {
namespace {

constexpr size_t kApiKeysPerRun = 1000;  // Also the number of login sessions.
constexpr size_t kAccountChangesPerRun =
    10;  // An even number, so that the account ends up enabled.
constexpr size_t kSignUpsPerRun = 200;
constexpr int64_t kChangePollNs = 50'000;
constexpr absl::Duration kChangesApart = absl::Milliseconds(20);
constexpr absl::Duration kAccountsTimeout = absl::Seconds(60);
constexpr absl::Duration kAccountsQuietLimit = absl::Seconds(5);
static_assert(kMinBenchAccounts >= kMaxAccountsRuns * kPasswordsPerRun);

double MillisecondsSince(int64_t begin_ns) { return double(MonotonicNs() - begin_ns) * 1e-6; }

// Measures a cluster with a given number of accounts, and a service that mirrors them.
class AccountsOfOneSize {
 public:
  AccountsOfOneSize(const Options& options, const std::atomic<bool>& cancelled,
                    const std::vector<Person>& people, size_t size)
      : options_(options), cancelled_(cancelled), people_(people), size_(size) {}

  absl::Status Measure(std::vector<Turn>& turns) {
    absl::Status status = Fill();
    if (status.ok()) status = OpenService();
    if (!status.ok()) return status;
    const CpuSample begin = TakeCpuSample(servers_.pids);
    const auto add = [&](Turn& turn, const char* what, absl::StatusOr<std::vector<Metric>> found) {
      turn.version = servers_.version;
      status.Update(cancelled_ ? absl::CancelledError("interrupted") : found.status());
      if (found.ok())
        turn.tables.push_back({fmt::format("{}: {}", size_, what), *std::move(found)});
    };
    for (size_t i = 0; status.ok() && i < turns.size(); ++i) {
      const auto unseen = std::span(people_).subspan(i * kPasswordsPerRun, kPasswordsPerRun);
      add(turns[i], "passwords", TimePasswords(*accounts_, unseen));
      add(turns[i], "keys and sessions", TimeKeysAndSessions(*accounts_, KeyHolders(i)));
    }
    // Changes come after all checks, which the writing of new cache files would disturb.
    for (size_t i = 0; status.ok() && i < turns.size(); ++i)
      add(turns[i], "a change", TimeChanges(people_[size_ * i / turns.size()]));
    for (size_t i = 0; status.ok() && i < turns.size(); ++i)
      add(turns[i], "sign-ups", TimeSignUps(i));
    AddMeasured({fmt::format("{}: once", size_),
                 {{"start_to_first_check", "ms", start_ms_},
                  {"others_cpu", "cores", OtherCores(begin, TakeCpuSample(servers_.pids))}}},
                turns[0]);
    return status;
  }

 private:
  absl::Status Fill() {
    Progress(Side::kHoldfast, fmt::format("{} accounts", size_));
    auto servers = OpenServers(options_, Side::kHoldfast, cancelled_);
    if (!servers.ok()) return servers.status();
    servers_ = *std::move(servers);
    auto writer = Client::Open({.endpoints = servers_.endpoints, .seed = options_.seed});
    if (!writer.ok()) return writer.status();
    writer_ = *std::move(writer);
    return StorePeople(*writer_, people_, size_);
  }

  absl::Status OpenService() {
    const int64_t begin_ns = MonotonicNs();
    auto service = Client::Open(
        {.endpoints = servers_.endpoints,
         .prefixes = {{kAccountsPrefix,
                       Policy::FailClosedAfter(absl::Hours(24)).StartupWait(kAccountsTimeout)},
                      {accounts::SigningPrefixOf(kAccountsPrefix),
                       Policy::FailStatic().StartupWait(kAccountsTimeout)}},
         .disk_dir = servers_.cluster->data_dir(0) + "-service"});  // Removed with the cluster.
    if (!service.ok()) return service.status();
    service_ = *std::move(service);
    auto opened = Accounts::Open(service_.get(), kAccountsPrefix);
    if (!opened.ok()) return opened.status();
    accounts_ = *std::move(opened);
    if (absl::Status in = AwaitCheckResult(people_[size_ - 1], absl::StatusCode::kOk); !in.ok())
      return in;
    start_ms_ = MillisecondsSince(begin_ns);
    std::vector<pid_t> pids = servers_.pids;
    pids.push_back(getpid());
    return SleepUntilQuiet(pids, kAccountsQuietLimit, cancelled_, kBrieflyQuiet).status();
  }

  // Picks people from across the set, and different ones in each run. It never picks the last
  // person, whose key was used for the start-up check.
  std::vector<const Person*> KeyHolders(size_t run) const {
    const size_t step = std::max<size_t>(options_.runs, size_ / kApiKeysPerRun);
    std::vector<const Person*> holders;
    for (size_t n = run; n + 1 < size_; n += step) holders.push_back(&people_[n]);
    // Shuffle by the random id, because neighbors in the mirror would share CPU cache lines.
    std::ranges::sort(holders, {}, [](const Person* person) { return person->record.id; });
    return holders;
  }

  absl::Status AwaitCheckResult(const Person& person, absl::StatusCode wanted) const {
    const int64_t give_up_ns = MonotonicNs() + absl::ToInt64Nanoseconds(kAccountsTimeout);
    while (!cancelled_) {
      const absl::Status result = accounts_->CheckApiKey(person.key.text).status();
      if (result.code() == wanted) return absl::OkStatus();
      if (MonotonicNs() > give_up_ns) {
        return absl::DeadlineExceededError(
            fmt::format("an API key check should return {} by now, but returns {}",
                        absl::StatusCodeToString(wanted), result.ToString()));
      }
      SleepUntilNs(MonotonicNs() + kChangePollNs);
    }
    return absl::CancelledError("interrupted");
  }

  absl::StatusOr<std::vector<Metric>> TimeChanges(const Person& person) {
    std::vector<std::vector<Metric>> changes;
    for (size_t i = 0; i < kAccountChangesPerRun; ++i) {
      const bool disabled = i % 2 == 0;
      const auto wanted = disabled ? absl::StatusCode::kUnauthenticated : absl::StatusCode::kOk;
      absl::Status status = SleepFor(kChangesApart, cancelled_);
      const int64_t sent_ns = MonotonicNs();
      if (status.ok()) status = SetDisabled(*writer_, person, disabled).status();
      const double acknowledged_ms = MillisecondsSince(sent_ns);
      if (status.ok()) status = AwaitCheckResult(person, wanted);
      if (!status.ok()) return status;
      changes.push_back({{"acknowledged_after", "ms", acknowledged_ms},
                         {"counts_after", "ms", MillisecondsSince(sent_ns)}});
    }
    const std::vector<Spread> spreads = SpreadOf(changes);
    return std::vector<Metric>{
        spreads[0].median, spreads[1].median, {"counts_after_max", "ms", spreads[1].max}};
  }

  // The lowest bcrypt cost keeps the hash from hiding the rest.
  absl::StatusOr<std::vector<Metric>> TimeSignUps(size_t run) const {
    std::vector<std::vector<Metric>> sign_ups;
    for (size_t i = 0; i < kSignUpsPerRun && !cancelled_; ++i) {
      const std::string name = fmt::format("person-{}-{}", size_ * i / kSignUpsPerRun, run);
      const int64_t begin_ns = MonotonicNs();
      absl::Status status = accounts_->AddUser(
          name, "correct horse", {.scopes = {"read"}, .fields = {{"email", name + "@example.com"}}},
          {.deadline = kAccountsTimeout, .cost = base::kBcryptCostMin});
      if (!status.ok()) return status;
      const int64_t added_ns = MonotonicNs();
      const double added_ms = MillisecondsSince(begin_ns);
      status = accounts::HashPassword(name, base::kBcryptCostMin).status();
      if (!status.ok()) return status;
      sign_ups.push_back(
          {{"sign_up", "ms", added_ms}, {"its_hash", "ms", MillisecondsSince(added_ns)}});
    }
    if (cancelled_) return absl::CancelledError("interrupted");
    const std::vector<Spread> spreads = SpreadOf(sign_ups);
    return std::vector<Metric>{spreads[0].median, spreads[1].median};
  }

  const Options& options_;
  const std::atomic<bool>& cancelled_;
  const std::vector<Person>& people_;
  const size_t size_;
  Servers servers_;
  std::unique_ptr<Client> writer_, service_;
  std::unique_ptr<Accounts> accounts_;
  double start_ms_ = 0;
};

}  // namespace

absl::StatusOr<BenchReport> AccountsBench(const Options& options,
                                          const std::atomic<bool>& cancelled) {
  const std::set<size_t> sizes(options.accounts.sizes.begin(), options.accounts.sizes.end());
  const auto people =
      MakePeople(*sizes.rbegin(), options.runs * kPasswordsPerRun, options.accounts.cost);
  if (!people.ok()) return people.status();
  std::vector<Turn> turns(options.runs);
  for (const size_t size : sizes) {
    const absl::Status status = AccountsOfOneSize(options, cancelled, *people, size).Measure(turns);
    if (absl::IsCancelled(status)) return status;
    if (!status.ok())
      turns[0].wrong.push_back(fmt::format("{} accounts: {}", size, base::Message(status)));
  }
  return ReportOf(options, ReadHardware(),
                  fmt::format("{} accounts, each with a password and an API key; bcrypt cost {}",
                              fmt::join(sizes, " and "), options.accounts.cost),
                  {{Side::kHoldfast, turns}});
}

}  // namespace holdfast::bench
