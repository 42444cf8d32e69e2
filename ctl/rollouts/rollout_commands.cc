#include "ctl/rollouts/rollout_commands.h"

#include <unistd.h>

#include <algorithm>
#include <iostream>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/wire.h"
#include "ctl/common/shell_line.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/changes_text.h"
#include "ctl/output/output.h"
#include "ctl/output/shown_values.h"
#include "ctl/rollouts/rollout_text.h"
#include "ctl/writes/changes_remote.h"
#include "ctl/writes/served.h"
#include "holdfast/rollouts.grpc.pb.h"

namespace holdfast::ctl {
namespace {

using RolloutsStub = v1::Rollouts::Stub;

constexpr int kDifferencesShown = 10;
constexpr size_t kEffectBytesShown = 1000;
constexpr absl::Duration kFollowEvery = absl::Milliseconds(250);
// Mirrors need a moment to check in, so progress before this time would only show that there are
// none.
constexpr absl::Duration kFirstProgressAfter = absl::Milliseconds(1500);
constexpr absl::Duration kFollowWithoutQuorumFor = absl::Minutes(5);

// Prints a line whenever the state changes. On a terminal, the last line also shows a countdown.
class ProgressDisplay {
 public:
  explicit ProgressDisplay(Io io)
      : err_(io.err), terminal_(&io.err == &std::cerr && isatty(STDERR_FILENO) == 1) {}
  ~ProgressDisplay() { Erase(); }
  ProgressDisplay(const ProgressDisplay&) = delete;
  ProgressDisplay& operator=(const ProgressDisplay&) = delete;

  void Show(const std::string& state, const std::string& time_left) {
    Erase();
    if (std::exchange(shown_, state) != state)
      err_ << state << (terminal_ ? "" : time_left) << "\n";
    counting_ = terminal_ && !time_left.empty();
    if (counting_) err_ << "  " << time_left.substr(2);
    err_ << std::flush;
  }

 private:
  void Erase() {
    if (std::exchange(counting_, false)) err_ << "\r\033[K" << std::flush;
  }

  std::ostream& err_;
  const bool terminal_;
  std::string shown_;
  bool counting_ = false;
};

std::string FollowLine(const Common& common, int64_t id) {
  return fmt::format("{} rollout status --id {} --wait", common.program, id);
}

ExitCode PrintRolloutOutcome(const Common& common, const v1::Rollout& rollout, Io io) {
  io.out << (common.json ? SafeJson({{"rollout", RolloutJson(rollout, Values::kHidden)}})
                         : fmt::format("Rollout {}: {}", rollout.id(), StateText(rollout, nullptr)))
         << "\n"
         << std::flush;
  const v1::Rollout::State state = rollout.state();
  const bool failed = rollout.last_failed_id() == rollout.id() || state == v1::Rollout::HALTED ||
                      state == v1::Rollout::REVERTED || state == v1::Rollout::REPLACED;
  return failed ? kRefused : kOk;
}

// Returns the rollout once it is past the state `through`, or NotFound if there is no such rollout.
absl::StatusOr<v1::Rollout> AwaitRollout(ChangesRemote& remote,
                                         const v1::RolloutStatusRequest& request,
                                         v1::Rollout::State through, Io io) {
  ProgressDisplay display(io);
  const absl::Duration began = base::SteadyNow();
  for (absl::Duration last_response = began;;
       std::this_thread::sleep_for(absl::ToChronoMilliseconds(kFollowEvery))) {
    const auto status = remote.Read(&RolloutsStub::Status, request);
    if (absl::IsUnavailable(status.status()) &&
        base::SteadyNow() - last_response < kFollowWithoutQuorumFor) {
      display.Show("no quorum responds, so the rollout cannot go on; still waiting", "");
      continue;
    }
    if (!status.ok()) return status.status();
    last_response = base::SteadyNow();
    const auto staged = std::ranges::find_if(
        status->prefixes(), [](const auto& one) { return !one.rollouts().empty(); });
    if (staged == status->prefixes().end()) return absl::NotFoundError("");
    const v1::Rollout& rollout = staged->rollouts(0);
    if (rollout.state() > through) return rollout;
    if (last_response - began < kFirstProgressAfter) continue;
    display.Show(StateText(rollout, &staged->progress()), TimeLeftText(staged->progress()));
  }
}

ExitCode Follow(const Common& common, ChangesRemote& remote, const std::string& prefix, int64_t id,
                v1::Rollout::State through, Io io) {
  v1::RolloutStatusRequest request;
  request.set_prefix(prefix);
  request.set_id(id);
  const absl::StatusOr<v1::Rollout> rollout = AwaitRollout(remote, request, through, io);
  if (rollout.ok()) return PrintRolloutOutcome(common, *rollout, io);
  if (absl::IsNotFound(rollout.status())) {
    io.err << fmt::format(
        "holdfastctl: the outcome of rollout {} is unknown: you may not read its keys, its rule "
        "was "
        "removed, or its history was compacted\n",
        id);
  } else {
    io.err << fmt::format("holdfastctl: {}\nholdfastctl: rollout {} may still be committed: {}\n",
                          base::Message(rollout.status()), id, FollowLine(common, id));
  }
  return kMaybeCommitted;
}

// Follows the newest rollout for `rollout status --wait`. Exactly one prefix must have a rollout.
ExitCode FollowNewest(const Common& common, ChangesRemote& remote,
                      const v1::RolloutStatusResponse& status, v1::Rollout::State through, Io io) {
  std::vector<const v1::Rollout*> newest;
  for (const auto& staged : status.prefixes()) {
    if (!staged.rollouts().empty()) newest.push_back(&staged.rollouts(0));
  }
  if (newest.size() == 1)
    return Follow(common, remote, newest[0]->prefix(), newest[0]->id(), through, io);
  io.err << (newest.empty()
                 ? "holdfastctl: there is no rollout to wait for\n"
                 : "holdfastctl: several prefixes have a rollout: name one, or an --id\n");
  return newest.empty() ? kNotFound : kUsage;
}

void PrintOtherRollouts(const v1::SteerResponse& response, Io io) {
  for (const v1::Rollout& rollout : response.others()) {
    io.err << fmt::format("Rollout {}: {}\n", rollout.id(),
                          rollout.state() == v1::Rollout::WATCHING
                              ? "a revert would now leave these keys as they are"
                              : StateText(rollout, nullptr));
  }
}

// Shows the member's plan for `rollout next`, and binds `request` to its rollout and step. Returns
// an exit code if the command ends here.
std::optional<ExitCode> ConfirmNext(const Common& common, const RolloutArgs& args,
                                    ChangesRemote& remote, v1::SteerRequest* request, Io io) {
  absl::StatusOr<v1::SteerPlan> plan = remote.Read(&RolloutsStub::Plan, *request);
  if (absl::IsUnimplemented(plan.status())) {  // Members of 1.0.0 lack this call.
    if (args.yes && !args.dry_run) return std::nullopt;
    io.err << "holdfastctl: nothing was changed: no endpoint can tell whether this commits the "
              "change, so use an upgraded member as the endpoint, or add --yes\n";
    return kRefused;
  }
  if (!plan.ok()) return ReportRolloutError(plan.status(), io);
  const std::string effect = base::EscapeForMessage(plan->effect(), kEffectBytesShown);
  if (args.dry_run && common.json) {
    const std::vector<std::string> warnings(plan->warnings().begin(), plan->warnings().end());
    io.out << SafeJson({{"header", HeaderJson(plan->header())},
                        {"plan",
                         {{"id", plan->id()},
                          {"step", plan->step()},
                          {"effect", plan->effect()},
                          {"warnings", warnings}}}})
           << "\n"
           << std::flush;
  } else {
    (args.dry_run ? io.out : io.err) << effect << "\n" << std::flush;
  }
  io.err << WarningsText(plan->warnings());
  if (!plan->warnings().empty() && !args.yes) {
    if (!io.terminal) {
      io.err << "holdfastctl: nothing was changed: add --yes if you mean that\n";
      return kRefused;
    }
    if (!args.dry_run && !SaysYes(io)) {
      io.err << "holdfastctl: nothing was changed\n";
      return kUsage;
    }
  }
  if (args.dry_run) return kOk;
  request->set_id(plan->id());
  request->set_step(plan->step());
  return std::nullopt;
}

std::string SteeredText(v1::SteerRequest::Action action, const v1::SteerResponse& response) {
  const v1::Rollout& rollout = response.rollout();
  if (rollout.state() == v1::Rollout::WAITING) return "about to start";
  if (action == v1::SteerRequest::NEXT) return fmt::format("step {} was ended", rollout.step());
  return StateText(rollout, nullptr);
}

}  // namespace

ExitCode ReportRolloutError(const absl::Status& status, Io io) {
  if (absl::IsUnimplemented(status)) {
    io.err << "holdfastctl: no endpoint has staged rollouts, and nothing was written: they are "
              "etcd\n";
    return kRefused;
  }
  const ExitCode code = Complain(status, io.err);
  if (!absl::IsUnknown(status)) return code;
  io.err
      << "holdfastctl: it was sent, and may have taken effect: see `holdfastctl rollout status`\n";
  return kMaybeCommitted;
}

ExitCode ProposeChanges(const Common& common, const std::vector<Op>& changes, Io io,
                        bool keeps_halts, v1::Rollout::State through,
                        const std::function<ExitCode(uint64_t revision)>& after_commit) {
  auto request = internal::ToProposal(
      changes, {.why = common.why, .accept = common.staging.accept, .retry = common.staging.retry});
  if (!request.ok()) return Complain(request.status(), io.err);
  request->set_keeps_halts(keeps_halts);
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  const auto response = remote->Write(&RolloutsStub::Propose, *request);
  if (!response.ok()) return ReportRolloutError(response.status(), io);
  if (response->id() == 0 || common.staging.no_wait) {
    const std::string text = response->id() == 0
                                 ? "There are no such keys, so nothing was proposed."
                                 : fmt::format("Proposed as rollout {}. To follow it: {}",
                                               response->id(), FollowLine(common, response->id()));
    io.out << (common.json ? SafeJson({{"rollout", {{"id", response->id()}}}}) : text) << "\n"
           << std::flush;
    return response->id() == 0 ? kOk : TellOfUncommitted(common, io);
  }
  io.err << fmt::format(
      "Proposed as rollout {}. It goes on if you interrupt this command. To stop it: {}\n",
      response->id(),
      ShellLine(common.program + " rollout halt", response->prefix(),
                fmt::format("--id {}", response->id())));
  const ExitCode code = Follow(common, *remote, response->prefix(), response->id(), through, io);
  if (code != kOk) return code;
  // The response that has shown the commit is at least as new as the commit.
  const uint64_t revision = remote->fresh().revision();
  if (after_commit != nullptr) return after_commit(revision);
  if (!common.wait_served.has_value()) return kOk;
  return TellOfMirrors(common, {.ops = changes, .revision = revision}, io);
}

absl::Status AwaitEndOfWatch(ChangesRemote& remote, int64_t id, Io io) {
  v1::RolloutStatusRequest request;
  request.set_id(id);
  const absl::StatusOr<v1::Rollout> ended =
      AwaitRollout(remote, request, v1::Rollout::WATCHING, io);
  if (ended.ok()) io.err << fmt::format("Rollout {}: {}\n", id, StateText(*ended, nullptr));
  // Without its rule or its history, the rollout can revert nothing.
  return absl::IsNotFound(ended.status()) ? absl::OkStatus() : ended.status();
}

ExitCode ShowRollouts(const Common& common, const RolloutArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::RolloutStatusRequest request;
  request.set_prefix(args.prefix);
  request.set_id(args.id);
  request.set_past(args.past);
  request.set_differences(kDifferencesShown);
  auto status = remote->ReadOrStale(&RolloutsStub::Status, request, io.err);
  if (!status.ok()) return ReportRolloutError(status.status(), io);
  if (args.wait || args.waits_for_watch) {
    return FollowNewest(common, *remote, *status,
                        args.waits_for_watch ? v1::Rollout::WATCHING : v1::Rollout::TRYING, io);
  }
  const Values values = ValuesOfOutput(args.show_secrets, io);
  nlohmann::json prefixes = nlohmann::json::array();
  for (const auto& staged : status->prefixes()) {
    if (args.id != 0 && staged.rollouts().empty()) continue;
    prefixes.push_back(StagedPrefixJson(staged, values));
    if (!common.json) io.out << StagedPrefixText(staged, values);
  }
  if (common.json) {
    io.out << SafeJson({{"header", HeaderJson(status->header())},
                        {"freshness", FreshnessJson(remote->fresh())},
                        {"prefixes", prefixes}})
           << "\n";
  }
  io.out << std::flush;
  if (!prefixes.empty()) return kOk;
  io.err << (args.id != 0 ? fmt::format("There is no rollout {} that you may read.\n", args.id)
             : args.prefix.empty() ? "No prefix that you may read is staged.\n"
                                   : fmt::format("{} is not staged, or you may not read it.\n",
                                                 base::EscapeForMessage(args.prefix)));
  return args.id != 0 || !args.prefix.empty() ? kNotFound : kOk;
}

ExitCode OverruleRollouts(const Common& common, const std::vector<Op>& writes, uint64_t revision,
                          Io io) {
  v1::SteerRequest request;
  request.set_action(v1::SteerRequest::OVERRULE);
  request.set_revision(static_cast<int64_t>(revision));
  request.set_why(common.why.empty() ? common.staging.push : common.why);
  for (const Op& op : writes) {
    if (op.kind() == Op::Kind::kGet) continue;
    v1::KeyChange* const keys = request.add_keys();
    keys->set_key(op.query().key);
    keys->set_range_end(op.query().range_end);
  }
  if (request.keys().empty()) return kOk;
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  const auto response =
      remote.ok() ? remote->Write(&RolloutsStub::Steer, request) : remote.status();
  if (response.ok()) PrintOtherRollouts(*response, io);
  if (response.ok() || absl::IsUnimplemented(response.status())) return kOk;
  if (absl::IsFailedPrecondition(response.status())) return Complain(response.status(), io.err);
  io.err << fmt::format(
      "holdfastctl: the keys are right, but an earlier rollout may still change them ({}): see "
      "`holdfastctl rollout status`\n",
      base::Message(response.status()));
  return kMaybeCommitted;
}

ExitCode SteerRollout(const Common& common, const RolloutArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::SteerRequest request;
  request.set_prefix(args.prefix);
  request.set_action(args.step != 0 ? v1::SteerRequest::NEXT_AT_STEP : args.action);
  request.set_id(args.id);
  request.set_step(args.step);
  request.set_why(common.why);
  if (args.action == v1::SteerRequest::NEXT) {
    if (const auto code = ConfirmNext(common, args, *remote, &request, io)) return *code;
  }
  const auto response = remote->Write(&RolloutsStub::Steer, request);
  if (!response.ok()) return ReportRolloutError(response.status(), io);
  PrintOtherRollouts(*response, io);
  io.out << (common.json
                 ? SafeJson({{"header", HeaderJson(response->header())},
                             {"rollout", RolloutJson(response->rollout(), Values::kHidden)}})
                 : fmt::format("Rollout {}: {}", response->rollout().id(),
                               SteeredText(args.action, *response)))
         << "\n"
         << std::flush;
  return kOk;
}

}  // namespace holdfast::ctl
