// holdfastctl rule, rollout, canary, and writes with --staged (docs/run/rollouts.md).
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "client/ctl/commands.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::ctl {

// Which fields count depends on the command.
struct RolloutArgs {
  std::string prefix;
  v1::Rule rule;  // without its prefix
  v1::SteerRequest::Action action = v1::SteerRequest::NO_ACTION;
  int64_t id = 0;
  int32_t past = 0;
  int32_t step = 0;
  bool wait = false;
  bool waits_for_watch = false;

  std::string check;
  absl::Duration check_time = absl::Seconds(30);
  std::map<std::string, std::string> labels;
};

// Beyond --timeout: a member may ask the others, or write twice, before it responds.
inline constexpr absl::Duration kRolloutCallSlack = absl::Seconds(10);

ExitCode SetRule(const Common& common, const RolloutArgs& args, Io io);
ExitCode RemoveRule(const Common& common, const RolloutArgs& args, Io io);
ExitCode ListRules(const Common& common, const RolloutArgs& args, Io io);

// Unless Common::staging says otherwise, it shows the progress until the change is committed.
ExitCode ProposeChanges(const Common& common, const std::vector<Op>& changes, Io io);
ExitCode ShowRollouts(const Common& common, const RolloutArgs& args, Io io);
ExitCode SteerRollout(const Common& common, const RolloutArgs& args, Io io);
// After a push or a rollback that has found or made the keys of `writes` right at `revision`: stops
// the earlier rollouts that would change them again.
ExitCode OverruleRollouts(const Common& common, const std::vector<Op>& writes, uint64_t revision,
                          Io io);

// Runs until SIGINT or SIGTERM.
ExitCode RunCanary(const Common& common, const RolloutArgs& args, Io io);

// Prints an error of ChangesRemote.
ExitCode RolloutCallFailed(const absl::Status& status, Io io);

}  // namespace holdfast::ctl
