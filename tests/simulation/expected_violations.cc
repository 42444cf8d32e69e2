#include "tests/simulation/expected_violations.h"

namespace holdfast::simulation {
namespace {

constexpr std::string_view kRevertedLater =
    "The same fault as under G9/harmful-change-stays, even if a revert follows.";

// Remove an entry together with its fault, and update docs/reference/guarantees.md.
const std::map<std::string_view, std::string_view> kExpectedViolations = {
    {"G9/harmful-change-is-committed/mirror-holds-updates", kRevertedLater},
    {"G9/harmful-change-is-committed/read-at-start", kRevertedLater},
    {"G9/harmful-change-stays/few-failures",
     "After a commit without a trial, one crash or hang is no reason to revert."},
    {"G9/harmful-change-stays/mirror-holds-updates",
     "Others pass a change while a service hangs or rejects updates."},
    {"G9/harmful-change-stays/read-at-start",
     "A service that reads only at its start passes without trying the change."},
    {"G10/harmless-change-fails/after-hang",
     "A change is halted while its readers hang on an earlier one for over 75 seconds."},
    {"G10/harmless-change-fails/after-three-harmful-changes",
     "The pause for a broken generator also refuses its first harmless change."},
    {"G10/harmless-change-fails/failing-job", "A job's own failures count against a change."},
    {"G10/harmless-change-fails/no-reader", "A change that no mirror can try is halted."},
    {"G10/harmless-change-fails/repeated-restarts",
     "Three orderly restarts during a trial count against the change."},
    {"G10/harmless-change-fails/repeats-stopped-change",
     "A harmless change that was stopped is then refused as failed."},
    {"G10/harmless-change-fails/stored-data-harms",
     "A service that is already failing cannot pass a change, even its fix."},
};

}  // namespace

const std::map<std::string_view, std::string_view>& ExpectedViolations() {
  return kExpectedViolations;
}

}  // namespace holdfast::simulation
