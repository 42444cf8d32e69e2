// Checks that the operator's last word wins (G11), and runs the commands that a scenario spells
// out.
#include <algorithm>
#include <iomanip>
#include <sstream>

#include "tests/simulation/data_clients.h"
#include "tests/simulation/rollout_records.h"
#include "tests/simulation/steps.h"

namespace holdfast::simulation {
namespace {

const State kHaltedByOperator("the operator halts a rollout");

void CheckHalt(const Timeline& timeline, const Command& halt, const RolloutRecord& rollout) {
  kHaltedByOperator.Reach();
  const int64_t revision = timeline.RevisionAt(rollout.ended_at + kWatchLag);
  const bool stays = std::ranges::any_of(rollout.changes, [&](const auto& change) {
    const Version* const version = timeline.Find(change.first, revision);
    return version != nullptr && version->revision == rollout.committed_revision;
  });
  Judge<"G11/halted-change-stays">()
      .When(halt.rollout != rollout.id, "another-was-halted")
      .Expect(!stays || rollout.end != RolloutRecord::End::kCommitted,
              "`{}` exited with 0 at {}, but rollout {} is committed", halt.text,
              SecondsText(halt.ended), rollout.id);
}

// Checks that a rollout that was proposed before the command does not change its keys afterwards.
void CheckNotOverwritten(const World& world, const Timeline& timeline, const Command& command,
                         const RolloutRecord& rollout) {
  const bool has_gap = !timeline.HasEvents(rollout.id, rollout.ended_revision);
  for (const auto& [key, desired] : command.desired) {
    if (!rollout.changes.contains(key)) continue;
    const Version* const revert = timeline.Find(key, rollout.reverted_revision);
    const Version* const reverted = timeline.Find(key, rollout.reverted_revision - 1);
    const bool overwrites = reverted != nullptr && revert != reverted &&
                            reverted->revision > rollout.committed_revision;
    Judge<"G11/revert-overwrites-command">()
        .Unless(has_gap, kHistoryUnknown)
        .Expect(!overwrites, "the revert of rollout {} changed {} after `{}`", rollout.id, key,
                command.text);

    const Version* const commit = timeline.Find(key, rollout.committed_revision);
    const Version* const before = timeline.Find(key, rollout.committed_revision - 1);
    const bool is_later = commit != nullptr && commit != before && commit->value != desired &&
                          commit->seen_at >= command.ended + kWatchLag;
    // If the command has written the key, the revisions give the order even during a fault.
    const bool has_written =
        before != nullptr && before->seen_at > command.began && before->value == desired;
    Judge<"G11/commit-overwrites-command">()
        .Unless(has_gap, kHistoryUnknown)
        .Unless(is_later && !has_written && !world.IsHealthy(command.began, commit->seen_at),
                "a fault hides which came first")
        .Expect(!is_later, "`{}` exited with 0 at {}, and the earlier rollout {} then changed {}",
                command.text, SecondsText(command.ended), rollout.id, key);
  }
}

}  // namespace

void CheckCommands(const World& world) {
  for (const Command& command : world.seen.commands) {
    if (command.exit_code != 0 || command.desired.empty() || !command.waits) continue;
    CheckValuesDuring(world, Judge<"G11/state-is-not-as-asked">(), command.desired, command.began,
                      command.ended, "`" + command.text + "`");
  }
  for (const Store& store : world.cluster.stores()) {
    for (const auto& [id, rollout] : RolloutsIn(store.timeline)) {
      for (const Command& command : world.seen.commands) {
        if (command.exit_code != 0 || world.StoreDuring(command.began, command.ended) != &store)
          continue;
        if (command.intended_rollout == id) CheckHalt(store.timeline, command, rollout);
        if (command.waits && rollout.proposed_at < command.began &&
            rollout.ended_at > command.began)
          CheckNotOverwritten(world, store.timeline, command, rollout);
      }
    }
  }
}

void RunCommand(World& world, Dice /*dice*/, const StepOptions& options) {
  std::vector<std::string> words;
  std::istringstream line(options.Text("command"));
  for (std::string word; line >> std::quoted(word, '\'');) words.push_back(word);
  if (words.empty()) words.emplace_back();
  const CommandResult result = world.Run(words);
  const std::string printed = result.output + result.errors;
  if (result.exit_code == options.Number("exits") &&
      printed.find(options.Text("prints")) != std::string::npos)
    return;
  // The name has the exit code, so that shrinking does not end at another kind of failure.
  WriteLine(kViolationLine,
            fmt::format("command-exits-with-{}\t`{}` had to exit with {} and print '{}'. It exited "
                        "with {} at {}, and printed: {}",
                        result.exit_code, options.Text("command"), options.Text("exits"),
                        options.Text("prints"), result.exit_code, SecondsText(Now()), printed));
}

}  // namespace holdfast::simulation
