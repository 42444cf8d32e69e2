// Implements the holdfastctl commands for staged rollouts: rule, rollout, canary, and writes with
// --staged (docs/run/rollouts.md).
//
// A rule makes a prefix staged. A change to such a prefix is stored as a proposal. Its rollout
// serves it to a growing number of mirrors (the copies of the prefix in clients), and then commits
// it for all readers. In each function, `common` has holdfastctl's global options, such as the
// endpoints, the login and the output format. Results go to io.out, and errors to io.err.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "ctl/common/commands.h"
#include "ctl/rollouts/schema_options.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::ctl {

class ChangesRemote;

// The options of these commands. Each command uses only some of the fields.
struct RolloutArgs {
  std::string prefix;
  // The options that `rule set` was given. `rule` has those for which it can tell that.
  v1::Rule rule;
  std::optional<uint32_t> tolerate;
  std::optional<bool> proposes_plain_writes;
  std::optional<std::vector<std::string>> services;  // Empty for all.
  v1::PrefixLimits limits;                           // The limits to change, without their prefix.
  // If this is not 0, the rate in bytes is this share of the one that the members' disks allow.
  double byte_rate_percent = 0;
  SchemaOptions schema;
  bool accepts_misfits = false;  // Set the schema although stored values do not fit.
  // The parts that `rule remove` removes. If none is named, it removes the first.
  bool removes_steps = false;
  bool removes_limits = false;
  bool removes_schema = false;
  v1::SteerRequest::Action action = v1::SteerRequest::NO_ACTION;
  // If this is not 0, the command applies only to the rollout with this id.
  int64_t id = 0;
  int32_t past = 0;  // How many earlier rollouts to list.
  int32_t step = 0;  // If not 0, act only if the rollout is at this step.
  // Show the progress of the newest rollout until it is committed or has failed.
  bool wait = false;
  // Like `wait`, but also waits for the time after the commit in which it may be reverted.
  bool waits_for_watch = false;
  bool dry_run = false;       // Only print what the action would do.
  bool yes = false;           // Do not ask for confirmation.
  bool show_secrets = false;  // Print values even without a terminal.

  // The options of `canary`: a shell command that exits with 0 if a change is good, its time limit,
  // and labels by which the steps of a rule can select this canary.
  std::string check;
  absl::Duration check_time = absl::Seconds(30);
  std::map<std::string, std::string> labels;
};

// Added to --timeout for each call of these commands, because a member may query the others, or
// write twice, before it responds.
inline constexpr absl::Duration kRolloutCallSlack = absl::Seconds(10);

// These run `rule set`, `rule remove` and `rule list`. The first waits until a limited prefix has
// been counted. Removing the steps drops the changes that are not committed.
ExitCode SetRule(const Common& common, const RolloutArgs& args, Io io);
ExitCode RemoveRule(const Common& common, const RolloutArgs& args, Io io);
ExitCode ListRules(const Common& common, const RolloutArgs& args, Io io);

// Proposes `changes` as a rollout. Unless `common.staging.no_wait` is set, shows the progress until
// the rollout is past the state `through`.
// With `keeps_halts`, a change that a person has halted is not tried again. `after_commit` gets a
// revision at which the rollout is committed, and replaces the handling of --wait-served.
ExitCode ProposeChanges(const Common& common, const std::vector<Op>& changes, Io io,
                        bool keeps_halts = false, v1::Rollout::State through = v1::Rollout::TRYING,
                        const std::function<ExitCode(uint64_t revision)>& after_commit = nullptr);
// Shows the progress of this rollout on io.err until its watch has ended.
absl::Status AwaitEndOfWatch(ChangesRemote& remote, int64_t id, Io io);
// Runs `rollout status`, for all staged prefixes if args.prefix is empty.
ExitCode ShowRollouts(const Common& common, const RolloutArgs& args, Io io);
// Runs `rollout halt`, `next`, `confirm` or `push`, according to args.action.
ExitCode SteerRollout(const Common& common, const RolloutArgs& args, Io io);
// Stops the earlier rollouts that would change the keys of `writes` again. Call it after a push (an
// emergency write) or a rollback, with a `revision` at which those keys had the intended values.
// Gets in `writes` are ignored. Returns kMaybeCommitted (exit code 4) if an earlier rollout may
// still change the keys.
ExitCode OverruleRollouts(const Common& common, const std::vector<Op>& writes, uint64_t revision,
                          Io io);

// Acts as a canary, a mirror that tries every proposed change first, and checks each change with
// the shell command args.check. Runs until SIGINT or SIGTERM.
ExitCode RunCanary(const Common& common, const RolloutArgs& args, Io io);

// Prints an error that ChangesRemote returned, and returns the exit code for it.
ExitCode ReportRolloutError(const absl::Status& status, Io io);

}  // namespace holdfast::ctl
