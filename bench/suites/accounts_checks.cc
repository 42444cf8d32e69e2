#include "bench/suites/accounts_checks.h"

#include <fmt/format.h>

#include <atomic>
#include <functional>
#include <string>
#include <thread>
#include <utility>

#include "bench/cluster/monotonic.h"
#include "bench/suites/bare_crypto.h"

namespace holdfast::bench {
namespace {

constexpr size_t kRememberedChecks = 10'000;
constexpr size_t kRepeats = 3;  // Checks of each key and session after the first.

class CheckTimer {
 public:
  using Check = std::function<bool(size_t number)>;

  // Runs each check for the numbers [0, count) in alternating slices, and returns its wall-clock
  // microseconds per call. The check that goes first rotates.
  std::vector<double> TimeInterleaved(size_t count, const std::vector<Check>& checks,
                                      size_t threads = 1) {
    std::vector<double> us(checks.size());
    for (size_t slice = 0; slice < kCheckSlices; ++slice) {
      for (size_t i = 0; i < checks.size(); ++i) {
        const size_t which = (slice + i) % checks.size();
        const int64_t begin_ns = MonotonicNs();
        Run(checks[which], count * slice / kCheckSlices, count * (slice + 1) / kCheckSlices,
            threads);
        us[which] += double(MonotonicNs() - begin_ns) * 1e-3 / double(count);
      }
    }
    return us;
  }

  absl::StatusOr<std::vector<Metric>> IfAllPassed(std::vector<Metric> metrics) const {
    if (failed_ == 0) return metrics;
    return absl::InternalError(fmt::format("{} checks failed that should pass", failed_.load()));
  }

 private:
  void Run(const Check& check, size_t first, size_t end, size_t threads) {
    const auto share = [&](size_t thread) {
      for (size_t n = first + thread; n < end; n += threads) {
        if (!check(n)) ++failed_;
      }
    };
    std::vector<std::jthread> others;
    for (size_t thread = 1; thread < threads; ++thread) others.emplace_back(share, thread);
    share(0);
  }

  std::atomic<size_t> failed_{0};
};

}  // namespace

absl::StatusOr<std::vector<Metric>> TimePasswords(const Accounts& accounts,
                                                  std::span<const Person> people) {
  CheckTimer timer;
  std::vector<Metric> metrics;
  for (const size_t threads : {1, 2}) {
    const std::span<const Person> these = people.first(kCheckSlices * threads);
    people = people.subspan(these.size());
    const auto ours = [&](size_t n) {
      const Person& person = these[n % these.size()];
      return accounts.CheckPassword(person.name, person.password).ok();
    };
    const auto bare = [&](size_t n) {
      return BarePasswordCheck(these[n].password, these[n].record.hash);
    };
    const auto first = timer.TimeInterleaved(these.size(), {ours, bare}, threads);
    const auto again = timer.TimeInterleaved(kRememberedChecks, {ours}, threads);
    const std::string by = threads == 1 ? "_1_thread" : "_2_threads";
    metrics.push_back({"first" + by, "op/s", 1e6 / first[0]});
    metrics.push_back({"libcrypt" + by, "op/s", 1e6 / first[1]});
    metrics.push_back({"remembered" + by, "op/s", 1e6 / again[0]});
  }
  return timer.IfAllPassed(std::move(metrics));
}

absl::StatusOr<std::vector<Metric>> TimeKeysAndSessions(const Accounts& accounts,
                                                        const std::vector<const Person*>& people) {
  CheckTimer timer;
  BareOpenSsl bare;
  const size_t count = people.size();
  std::vector<std::string> keys(count), sessions(count);
  for (size_t n = 0; n < count; ++n) keys[n] = people[n]->key.text;
  const auto by_key = [&](size_t n) { return accounts.CheckApiKey(keys[n % count]).ok(); };
  const auto hash = [&](size_t n) {
    return bare.Sha256(std::string_view(keys[n]).substr(keys[n].find('.') + 1));
  };
  const auto key = timer.TimeInterleaved(count, {by_key, hash});
  const auto key_again = timer.TimeInterleaved(count * kRepeats, {by_key});

  std::vector<Identity> who(count);
  for (size_t n = 0; n < count; ++n) who[n] = accounts.CheckApiKey(keys[n]).value_or(Identity());
  const auto sample = accounts.IssueSession(who[0], absl::Hours(2));
  if (!sample.ok()) return sample.status();
  const std::string claims = sample->substr(0, sample->rfind('.'));  // The signed part.
  const auto issue = [&](size_t n) {
    sessions[n] = accounts.IssueSession(who[n], absl::Hours(1)).value_or("");
    return !sessions[n].empty();
  };
  const auto by_session = [&](size_t n) { return accounts.CheckSession(sessions[n % count]).ok(); };
  const auto issued =
      timer.TimeInterleaved(count, {issue, [&](size_t) { return bare.Sign(claims); }});
  const auto shown =
      timer.TimeInterleaved(count, {by_session, [&](size_t) { return bare.Verify(claims); }});
  const auto shown_again = timer.TimeInterleaved(count * kRepeats, {by_session});
  return timer.IfAllPassed({{"key_first", "us", key[0]},
                            {"key_again", "us", key_again[0]},
                            {"openssl_sha256", "us", key[1]},
                            {"session_issue", "us", issued[0]},
                            {"openssl_sign", "us", issued[1]},
                            {"session_first", "us", shown[0]},
                            {"openssl_verify", "us", shown[1]},
                            {"session_remembered", "us", shown_again[0]}});
}

}  // namespace holdfast::bench
