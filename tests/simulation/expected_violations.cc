#include "tests/simulation/expected_violations.h"

namespace holdfast::simulation {
namespace {

constexpr std::string_view kRevertedLater =
    "The same fault as under G9/harmful-change-stays, even if a revert follows.";

// Remove an entry together with its fault, and update docs/reference/guarantees.md.
const std::map<std::string_view, std::string_view> kExpectedViolations = {
    {"G9/harmful-change-is-committed/idle-parent",
     "A live value counts as a use, even in a process that serves nothing."},
    {"G9/harmful-change-is-committed/mirror-holds-updates", kRevertedLater},
    {"G9/harmful-change-is-committed/read-at-start", kRevertedLater},
    {"G9/harmful-change-is-committed/recycled-workers", "Young processes are left out of a trial."},
    {"G9/harmful-change-stays/deleted-live-key",
     "A trial passes although no process could start with its data."},
    {"G9/harmful-change-stays/exit-with-error",
     "An orderly exit with an error does not count as a failure."},
    {"G9/harmful-change-stays/few-failures",
     "After a commit without a trial, one crash or hang is no reason to revert."},
    {"G9/harmful-change-stays/idle-parent",
     "Without probation, workers that crash before their first check-in cause no revert."},
    {"G9/harmful-change-stays/mirror-holds-updates",
     "Others pass a change while a service hangs or rejects updates."},
    {"G9/harmful-change-stays/read-at-start",
     "A service that reads only at its start passes without trying the change."},
    {"G9/harmful-change-stays/recycled-workers", "The failures of young processes do not count."},
    {"G9/trial-harms-too-many/exit-with-error",
     "The exits of restarted processes are not counted."},
    {"G9/trial-harms-too-many/member-restarts",
     "A member that restarts forgets the failures of a trial."},
    {"G9/trial-harms-too-many/names-without-digits",
     "Each name counts as a service, and all try the change at once."},
    {"G10/harmless-change-fails/adds-forgotten-file",
     "A change is refused because a part of it has failed alone."},
    {"G10/harmless-change-fails/after-broken-check",
     "A rejection is remembered, although it has harmed nobody."},
    {"G10/harmless-change-fails/after-hang",
     "A change is halted while its readers still hang on an earlier one."},
    {"G10/harmless-change-fails/failing-job", "A job's own failures count against a change."},
    {"G10/harmless-change-fails/machine-lost-in-trial",
     "The silence of a service's only machine counts against the change."},
    {"G10/harmless-change-fails/machine-lost-in-watch",
     "Each process of a lost machine counts as a failure."},
    {"G10/harmless-change-fails/no-reader", "A change that no mirror can try is halted."},
    {"G10/harmless-change-fails/recycled-workers", "No process lives for a whole step."},
    {"G10/harmless-change-fails/repeated-restarts",
     "Three orderly restarts during a trial count against the change."},
    {"G10/harmless-change-fails/repeats-stopped-change",
     "A harmless change that was stopped is then refused as failed."},
    {"G10/harmless-change-fails/slow-check", "One timeout of a validator counts as a rejection."},
    {"G10/harmless-change-fails/stored-data-harms",
     "A service that is already failing cannot pass a change, even its fix."},
    {"G11/halted-change-returns", "A person's halt is not remembered."},
};

}  // namespace

const std::map<std::string_view, std::string_view>& ExpectedViolations() {
  return kExpectedViolations;
}

}  // namespace holdfast::simulation
