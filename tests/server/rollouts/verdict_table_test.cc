// Tests the table of verdicts on every combination of observations.
#include "server/rollouts/verdict_table.h"

#include <gtest/gtest.h>

#include <array>
#include <bit>
#include <cstdint>
#include <set>

namespace holdfast::server::testing {
namespace {

// Calls `check` with every value of a struct that has only bool fields. Returns how many rows match
// at least one.
template <class Observations, class Check>
size_t CountRowsOfAllInputs(Check check) {
  std::set<VerdictRow> rows;
  for (uint32_t bits = 0; bits < uint32_t{1} << sizeof(Observations); ++bits) {
    std::array<bool, sizeof(Observations)> fields = {};
    for (size_t i = 0; i < fields.size(); ++i) fields.at(i) = ((bits >> i) & 1) != 0;
    const auto seen = std::bit_cast<Observations>(fields);
    rows.insert(RowFor(seen));
    if (check(seen, VerdictOf(RowFor(seen)))) continue;
    ADD_FAILURE() << "the observations " << bits << " get row " << static_cast<int>(RowFor(seen));
    break;
  }
  return rows.size();
}

TEST(VerdictTable, EveryInputOnTrialGetsAVerdictThatItsObservationsAllow) {
  const auto is_allowed = [](const TrialObservations& seen, Verdict verdict) {
    if (seen.is_blamed) return verdict == Verdict::kFailed;
    const bool is_in_doubt = seen.lacks_comparison || seen.fails_anyway;
    const bool may_get_evidence = seen.is_silent || seen.is_on_trial || seen.is_quarantined ||
                                  seen.is_reloading || seen.expects_candidate || seen.is_busy ||
                                  seen.may_restart;
    const bool awaits_job = seen.job_is_ending || seen.awaits_run;
    const bool passes =
        seen.has_served && seen.has_read && !is_in_doubt && !seen.exits_early && !awaits_job;
    if (passes != (verdict == Verdict::kPassed)) return false;
    switch (verdict) {
      case Verdict::kFailed:  // Only for a reason that a second process cannot remove.
        return !is_in_doubt && (seen.exits_early || seen.has_one_machine_left ||
                                (seen.has_lost_process && !may_get_evidence && !seen.has_served));
      case Verdict::kWait:  // Only for something that is due.
        return seen.lacks_comparison || awaits_job || (may_get_evidence && !seen.has_served);
      case Verdict::kUnknown:  // No service is left out while it could still try the change.
        return !seen.lacks_comparison &&
               (seen.fails_anyway ||
                (!seen.exits_early && !awaits_job &&
                 (seen.has_served || seen.ends_too_soon ||
                  (!may_get_evidence && !seen.has_lost_process && !seen.has_one_machine_left))));
      case Verdict::kPassed:
        break;
    }
    return true;
  };
  EXPECT_EQ(CountRowsOfAllInputs<TrialObservations>(is_allowed), 19U);
}

TEST(VerdictTable, EveryInputAfterTheCommitGetsAVerdictThatItsObservationsAllow) {
  const auto is_allowed = [](const WatchObservations& seen, Verdict verdict) {
    if (seen.is_blamed || (seen.has_lost_process && !seen.is_running))
      return verdict == Verdict::kFailed;
    const bool has_failures = seen.fails_as_newcomer || seen.never_worked || seen.has_failed_starts;
    return verdict == (seen.is_running && seen.has_read && !has_failures ? Verdict::kPassed
                                                                         : Verdict::kUnknown);
  };
  EXPECT_EQ(CountRowsOfAllInputs<WatchObservations>(is_allowed), 8U);
}

}  // namespace
}  // namespace holdfast::server::testing
