#include "server/rollouts/steering_plan.h"

#include <fmt/format.h>

#include <cstddef>
#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <utility>

namespace holdfast::server {
namespace {

// Each decision chooses more mirrors, first the canaries and then those of a step.
constexpr int kForecastDecisionsMax = 8;

bool AwaitsApproval(const v1::Rollout& rollout, std::span<const RolloutStep> steps) {
  const auto step = static_cast<size_t>(rollout.step());
  return step < steps.size() && steps[step].is_approval;
}

void LetChosenMirrorsServe(const v1::Rollout& rollout, ControllerRound* round) {
  const std::set<uint64_t> chosen(rollout.chosen().begin(), rollout.chosen().end());
  for (auto& [member, census] : round->censuses) {
    for (v1::Census::Mirror& mirror : *census.mutable_mirrors()) {
      if (chosen.contains(mirror.id()) && mirror.state() == v1::Census::Mirror::READY)
        mirror.set_state(v1::Census::Mirror::SERVING);
    }
  }
}

// Returns the record as the leader will have it in a moment, if each mirror that it chooses accepts
// the change. After the last step, the record's step is the number of steps.
v1::Rollout Forecast(v1::Rollout rollout, ControllerRound* round) {
  for (int i = 0; i < kForecastDecisionsMax; ++i) {
    LetChosenMirrorsServe(rollout, round);
    RolloutDecision decision = DecideAtOnce(rollout, *round);
    rollout = std::move(decision.next);
    if (decision.action != RolloutDecision::Action::kUpdate) break;
  }
  return rollout;
}

void DescribeNext(const v1::Rollout& rollout, std::span<const RolloutStep> steps,
                  ControllerRound round, v1::SteerPlan* plan) {
  constexpr std::string_view kCommit = "The change is then committed for all readers.";
  const int32_t step = rollout.step() + 1;
  const bool approves = AwaitsApproval(rollout, steps);
  const std::string end =
      approves ? fmt::format("This approves step {}.", step)
      : std::cmp_greater(step, steps.size())
          ? "The rollout stops waiting for the remaining services."
          : fmt::format("Step {} of {} ends now, without waiting for its mirrors.", step,
                        steps.size());
  v1::Rollout before = Forecast(rollout, &round);
  before.set_step(rollout.step());
  const int32_t next = Forecast(WithStepEnded(std::move(before), steps), &round).step() + 1;
  if (std::cmp_less_equal(next, steps.size())) {
    plan->set_effect(fmt::format("{} Step {} begins.", end, next));
  } else if (approves || std::cmp_greater_equal(step, steps.size())) {
    plan->set_effect(fmt::format("{} {}", end, kCommit));
  } else {
    plan->set_effect(end);
    plan->add_warnings(
        fmt::format("The later steps add no mirror, so they end at once. {}", kCommit));
  }
}

const char* EffectOfHalt(const v1::Rollout& target) {
  if (target.state() == v1::Rollout::WATCHING) {
    return "The keys return to their previous values for all readers. Keys that were changed "
           "again, had a lease, or are credentials stay as they are.";
  }
  return "The change is dropped, and mirrors that serve it return to the committed values. If it "
         "is committed in the meantime, and still being watched, it is reverted.";
}

}  // namespace

v1::Rollout WithStepEnded(v1::Rollout rollout, std::span<const RolloutStep> steps) {
  if (!AwaitsApproval(rollout, steps)) rollout.set_hurried(true);
  // After the last step, the rollout may still be waiting for canaries or other services.
  if (std::cmp_less(rollout.step(), steps.size())) rollout.set_step(rollout.step() + 1);
  rollout.clear_step_first();
  return rollout;
}

v1::SteerPlan DescribeOrder(const StagedPrefix& staged, const v1::Rollout& target,
                            v1::SteerRequest::Action action,
                            absl::FunctionRef<ControllerRound()> current_round) {
  v1::SteerPlan plan;
  const bool waits = target.state() == v1::Rollout::WAITING;
  if (action == v1::SteerRequest::HALT) {
    plan.set_effect(EffectOfHalt(target));
    return plan;
  }
  if (action == v1::SteerRequest::CONFIRM) {
    plan.set_effect("The watch ends now, so a failure no longer reverts the change.");
  } else if (action == v1::SteerRequest::PUSH) {
    plan.set_effect(
        "The change is committed for all readers now, and it is not reverted if mirrors fail. Push "
        "only in an emergency.");
  } else if (waits) {
    plan.set_effect("The rollout starts now, with its first step.");
  } else {
    DescribeNext(target, staged.steps, current_round(), &plan);
  }
  if (const v1::Rollout* const watched = staged.in_progress(); waits && watched != nullptr) {
    plan.add_warnings(
        fmt::format("This ends the watch of rollout {}, so a failure no longer reverts that one.",
                    watched->id()));
  }
  return plan;
}

}  // namespace holdfast::server
