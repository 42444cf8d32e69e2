#include "server/rollouts/controller.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "base/user_text.h"
#include "protocol/labels.h"
#include "server/rollouts/rules.h"
#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using Said = v1::Census::Mirror;
using Action = RolloutDecision::Action;

constexpr int kProgressNotesMax = 10;

bool HasFailed(const Said& said) { return said.state() >= Said::REJECTED; }

// A failure outweighs a farewell, and neither is ever taken back.
int WeightOf(const Said& said) { return HasFailed(said) ? 2 : said.state() == Said::LEFT ? 1 : 0; }

// A mirror may move between members, so the newest word at any member counts.
void Remember(const ControllerRound& round, ControllerMemory* memory) {
  for (const auto& [member, census] : round.censuses) {
    for (const Said& said : census.mirrors()) {
      const ControllerMemory::Mirror heard = {
          said, round.now - absl::Milliseconds(said.heard_ms_ago()), member};
      const auto [known, is_new] = memory->mirrors.try_emplace(said.id(), heard);
      if (std::pair(WeightOf(said), heard.heard_at) >=
          std::pair(WeightOf(known->second.said), known->second.heard_at)) {
        known->second = heard;
      }
    }
  }
}

// Each rollout draws anew, so it is not always the same processes that are put at risk.
uint64_t LotOf(uint64_t mirror, int64_t rollout) {
  uint64_t x = mirror ^ (static_cast<uint64_t>(rollout) * 0x9e3779b97f4a7c15);
  x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9;
  x = (x ^ (x >> 27)) * 0x94d049bb133111eb;
  return x ^ (x >> 31);
}

std::string DescribeMirror(const Said& said) {
  const std::string who = said.who().empty() ? "a mirror" : said.who();
  switch (said.state()) {
    case Said::REJECTED:
      return fmt::format("{} rejected it: {}", who, said.why());
    case Said::BAD:
      return fmt::format("{} marked it bad: {}", who, said.why());
    case Said::CRASHED:
      return fmt::format("{} crashed while it had the change", who);
    case Said::UNABLE:
      return fmt::format("{} cannot try it: {}", who, said.why());
    case Said::LEFT:
      return who + " has stopped since the rollout began";
    default:
      return who + " went silent";
  }
}

std::string MirrorsText(int64_t count) {
  return fmt::format("{} mirror{}", count, count == 1 ? "" : "s");
}

class Judgement {
 public:
  Judgement(const v1::Rollout& rollout, const ControllerRound& round,
            const ControllerMemory& memory)
      : rollout_(rollout),
        round_(round),
        memory_(memory),
        steps_(ParseSteps(rollout.rule().steps()).value_or(std::vector<RolloutStep>())),
        step_time_(absl::Milliseconds(rollout.rule().step_ms())),
        canaries_first_(std::ranges::none_of(
            steps_, [](const RolloutStep& step) { return step.label == protocol::kCanaryLabel; })),
        chosen_(rollout.chosen().begin(), rollout.chosen().end()) {
    decision_.next = rollout;
  }

  RolloutDecision Run() && {
    Count();
    watching() ? JudgeWatch() : JudgeTrial();
    return std::move(decision_);
  }

 private:
  using Mirror = ControllerMemory::Mirror;

  bool watching() const { return rollout_.state() == v1::Rollout::WATCHING; }
  absl::Duration InPhase() const { return round_.now - memory_.phase_since; }
  bool IsAlive(const Mirror& mirror) const {
    return WeightOf(mirror.said) == 0 && round_.now - mirror.heard_at <= kHeardLately;
  }
  bool IsAble(const Mirror& mirror) const {
    return IsAlive(mirror) && mirror.said.state() != Said::UNABLE;
  }
  bool IsLost(const Mirror& mirror) const;
  // A chosen mirror that has not dropped out. One that was never heard has not, until it is lost.
  bool IsOnTrial(uint64_t id) const;
  bool CountsForStep(const Mirror& mirror) const;
  const Mirror* Find(uint64_t id) const {
    const auto found = memory_.mirrors.find(id);
    return found != memory_.mirrors.end() ? &found->second : nullptr;
  }

  void Count();
  void End(Action action, std::string why) {
    decision_.action = action;
    decision_.why = std::move(why);
  }
  std::string FailureText() const;
  std::string SilenceText() const;
  void JudgeWatch();
  void JudgeTrial();
  // Each of these returns whether its part of the step is done.
  bool TryOnCanaries();
  bool ChooseForStep();
  bool AwaitStep();
  bool HaveServed(const std::vector<uint64_t>& ids, absl::Duration time);
  // Adds up to so many mirrors to the chosen ones. False: there was none.
  template <class Fits>
  bool Choose(int64_t count, Fits fits);
  bool ChooseInStep(int64_t count) {
    return Choose(count, [this](const Mirror& mirror) { return CountsForStep(mirror); });
  }
  bool WaitForMirrors();

  const v1::Rollout& rollout_;
  const ControllerRound& round_;
  const ControllerMemory& memory_;
  const std::vector<RolloutStep> steps_;
  const absl::Duration step_time_;
  const bool canaries_first_;  // unless the rule itself says when they come
  std::set<uint64_t> chosen_;
  RolloutDecision decision_;
  v1::Rollout& next_ = decision_.next;
  v1::RolloutProgress& progress_ = decision_.progress;

  std::vector<const Said*> failed_;
  std::vector<const Said*> lost_;
  std::vector<const Said*> quit_;  // chosen, and gone in order before the step time was over
  const Said* unable_ = nullptr;   // one of them
  bool only_canaries_ = true;
};

bool Judgement::IsLost(const Mirror& mirror) const {
  if (WeightOf(mirror.said) != 0) return false;
  if (round_.now - std::max(mirror.heard_at, memory_.since) <= kMirrorLostAfter) return false;
  if (!watching()) return chosen_.contains(mirror.said.id()) && mirror.said.state() != Said::UNABLE;
  // G5: it was alive at the commit, and has not merely vanished together with its member.
  return mirror.heard_at >= memory_.phase_since - kHeardLately &&
         round_.censuses.contains(mirror.member);
}

bool Judgement::IsOnTrial(uint64_t id) const {
  const Mirror* const mirror = Find(id);
  if (mirror == nullptr) return round_.now - memory_.since <= kMirrorLostAfter;
  return mirror->said.state() <= Said::SERVING && !IsLost(*mirror);
}

bool Judgement::CountsForStep(const Mirror& mirror) const {
  const auto step = static_cast<size_t>(next_.step());
  // A check program cannot stand in for a process that uses the data.
  if (canaries_first_ && steps_[step].label.empty() && mirror.said.canary() && !only_canaries_) {
    return false;
  }
  return ((mirror.said.steps() >> step) & 1) != 0;
}

void Judgement::Count() {
  std::vector<const Said*> unable;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (HasFailed(mirror.said)) failed_.push_back(&mirror.said);
    if (IsLost(mirror)) lost_.push_back(&mirror.said);
    if (mirror.said.state() == Said::LEFT && chosen_.contains(id) && !mirror.said.canary() &&
        absl::Milliseconds(mirror.said.served_ms()) < step_time_) {
      quit_.push_back(&mirror.said);
    }
    if (!IsAlive(mirror)) continue;
    progress_.set_mirrors(progress_.mirrors() + 1);
    if (mirror.said.state() == Said::SERVING) progress_.set_serving(progress_.serving() + 1);
    if (IsAble(mirror)) only_canaries_ &= mirror.said.canary();
    if (!IsAble(mirror) && !watching()) unable.push_back(&mirror.said);
  }
  for (const uint64_t id : chosen_) {
    if (!watching() && Find(id) == nullptr && !IsOnTrial(id)) {
      lost_.push_back(&Said::default_instance());
    }
  }
  for (std::vector<const Said*>* const group : {&failed_, &lost_, &quit_, &unable}) {
    std::stable_partition(group->begin(), group->end(),
                          [](const Said* said) { return !said->who().empty(); });
    for (const Said* const said : *group) {
      if (progress_.notes_size() == kProgressNotesMax || said->who().empty()) break;
      progress_.add_notes(group == &lost_ ? said->who() + " went silent" : DescribeMirror(*said));
    }
  }
  if (!unable.empty()) unable_ = unable.front();
  progress_.set_unable(std::ssize(unable));
  progress_.set_failed(std::ssize(failed_));
  progress_.set_silent(std::ssize(lost_));
  progress_.set_chosen(rollout_.chosen_size());
  progress_.set_steps(static_cast<int32_t>(steps_.size()));
  if (!watching() && std::cmp_less(rollout_.step(), steps_.size())) {
    progress_.set_step(steps_[static_cast<size_t>(rollout_.step())].ToString());
  }
}

std::string Judgement::FailureText() const {
  std::string first = DescribeMirror(*failed_.front());
  if (failed_.size() == 1) return first;
  return fmt::format("{} failed, such as this one: {}", MirrorsText(std::ssize(failed_)), first);
}

std::string Judgement::SilenceText() const {
  const std::string& who = lost_.front()->who();
  return fmt::format(
      "{} went silent after getting the change, and may have crashed on it{}",
      MirrorsText(std::ssize(lost_)),
      who.empty() ? "" : fmt::format(": {}{}", who, lost_.size() > 1 ? ", ..." : ""));
}

void Judgement::JudgeWatch() {
  const int64_t tolerated = rollout_.rule().tolerate();
  // In a large fleet, some process is always being killed for other reasons.
  const int64_t background = (progress_.mirrors() + progress_.silent()) / 100;
  const int64_t crashed = std::ranges::count(failed_, Said::CRASHED, &Said::state);
  if (progress_.failed() - std::min(crashed, background) > tolerated) {
    return End(Action::kRevert, FailureText());
  }
  if (progress_.silent() > tolerated + 1 + background) return End(Action::kRevert, SilenceText());
  absl::Duration length = absl::Milliseconds(rollout_.rule().watch_ms());
  if (round_.proposal_waits) length = std::min(length, kWatchTimeIfHurried);
  if (InPhase() >= length) decision_.action = Action::kFinish;
}

void Judgement::JudgeTrial() {
  const int64_t tolerated = rollout_.rule().tolerate();
  if (steps_.empty()) return End(Action::kHalt, "this release does not understand its steps");
  if (progress_.failed() > tolerated) return End(Action::kHalt, FailureText());
  if (progress_.silent() > tolerated + 1 + std::ssize(chosen_) / 100) {
    return End(Action::kHalt, SilenceText());
  }
  // A process may also exit in order because of the change. Deployments get more leeway than that.
  const int64_t gone = progress_.silent() + std::ssize(quit_);
  if (!quit_.empty() && gone > tolerated + 1 + std::ssize(chosen_) / 10) {
    const std::string& who = quit_.front()->who();
    return End(Action::kHalt,
               fmt::format("{} stopped soon after getting the change, perhaps because of it{}",
                           MirrorsText(gone), who.empty() ? "" : ": " + who + ", ..."));
  }
  if (round_.now - memory_.since < kFirstCheckInsWithin) return;
  while (std::cmp_less(next_.step(), steps_.size())) {
    if (!(TryOnCanaries() && ChooseForStep() && AwaitStep())) break;
    next_.set_step(next_.step() + 1);
    next_.clear_step_first();
  }
  if (decision_.action == Action::kHalt) return;
  if (std::cmp_greater_equal(next_.step(), steps_.size()) && TryOnCanaries()) {
    // Half of them are lost, and no other mirror could show that it was an accident.
    const bool doubtful = progress_.silent() > tolerated &&
                          2 * progress_.silent() >= std::ssize(chosen_) &&
                          !Choose(1, [](const Mirror& /*any*/) { return true; });
    return doubtful ? End(Action::kHalt, SilenceText()) : End(Action::kCommit, "");
  }
  if (decision_.action == Action::kHalt) return;
  if (next_.step() != rollout_.step() || next_.chosen_size() != rollout_.chosen_size() ||
      next_.has_step_first() != rollout_.has_step_first()) {
    return End(Action::kUpdate, "");
  }
  const absl::Duration patience = absl::Milliseconds(rollout_.rule().give_up_ms());
  if (InPhase() <= patience + (rollout_.has_step_first() ? step_time_ : absl::ZeroDuration())) {
    return;
  }
  End(Action::kHalt,
      fmt::format("it waited {} for {}", absl::FormatDuration(patience),
                  progress_.waiting_for().empty() ? "its mirrors to stay up for the step time"
                                                  : progress_.waiting_for()));
}

// Before each step and before the commit, so that a canary that comes late is not left out.
bool Judgement::TryOnCanaries() {
  if (!canaries_first_ || next_.has_step_first()) return true;
  if (Choose(INT64_MAX, [](const Mirror& mirror) { return mirror.said.canary(); })) return false;
  std::vector<uint64_t> chosen;
  const Said* known = nullptr;
  bool one_has_passed = false;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (!mirror.said.canary()) continue;
    if (known == nullptr || !HasFailed(*known)) known = &mirror.said;
    if (chosen_.contains(id)) chosen.push_back(id);
    one_has_passed |= mirror.said.state() == Said::SERVING || mirror.said.served_ms() > 0;
  }
  if (!HaveServed(chosen, absl::ZeroDuration())) return false;
  if (known == nullptr || one_has_passed) return true;
  if (HasFailed(*known)) End(Action::kHalt, DescribeMirror(*known));
  progress_.set_waiting_for(
      fmt::format("a canary to accept the change ({})", DescribeMirror(*known)));
  return false;
}

bool Judgement::ChooseForStep() {
  if (next_.has_step_first()) return true;
  int64_t mirrors = 0;
  int64_t on_trial = 0;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (!IsAble(mirror) || !CountsForStep(mirror)) continue;
    ++mirrors;
    on_trial += chosen_.contains(id) ? 1 : 0;
  }
  if (mirrors == 0) return WaitForMirrors();
  next_.set_step_first(next_.chosen_size());
  return !ChooseInStep(steps_[static_cast<size_t>(next_.step())].Target(mirrors) - on_trial);
}

bool Judgement::AwaitStep() {
  std::vector<uint64_t> earlier;
  std::vector<uint64_t> own;
  for (int i = 0; i < next_.chosen_size(); ++i) {
    if (IsOnTrial(next_.chosen(i)))
      (i < next_.step_first() ? earlier : own).push_back(next_.chosen(i));
  }
  const bool adds_mirrors = next_.step_first() < next_.chosen_size();
  if (own.empty()) {
    // G3: all of its mirrors have dropped out, so the next one in the draw takes their place.
    if (adds_mirrors && ChooseInStep(1)) return false;
    std::ranges::copy_if(earlier, std::back_inserter(own), [this](uint64_t id) {
      return Find(id) == nullptr || CountsForStep(*Find(id));
    });
    if (own.empty()) return !ChooseInStep(1) && WaitForMirrors();
    // A later step that adds no mirror takes no time.
    if (!adds_mirrors && next_.step() > 0) own.clear();
  }
  const bool earlier_are_well = HaveServed(earlier, absl::ZeroDuration());
  return HaveServed(own, step_time_) && earlier_are_well;
}

// G4: the mirrors measure the time themselves, so one that has crashed never completes it.
bool Judgement::HaveServed(const std::vector<uint64_t>& ids, absl::Duration time) {
  bool all = true;
  for (const uint64_t id : ids) {
    if (!IsOnTrial(id)) continue;
    const Mirror* const mirror = Find(id);
    const bool serves =
        mirror != nullptr && IsAlive(*mirror) && mirror->said.state() == Said::SERVING;
    const absl::Duration served = absl::Milliseconds(serves ? mirror->said.served_ms() : 0);
    all &= serves && served >= time;
    const absl::Duration since_heard =
        serves ? round_.now - mirror->heard_at : absl::ZeroDuration();
    progress_.set_left_ms(
        std::max(progress_.left_ms(), absl::ToInt64Milliseconds(time - served - since_heard)));
    if (serves) continue;
    progress_.set_waiting_for(mirror != nullptr && IsAlive(*mirror)
                                  ? "a chosen mirror to accept the change"
                                  : "a chosen mirror that is silent");
  }
  return all;
}

template <class Fits>
bool Judgement::Choose(int64_t count, Fits fits) {
  std::vector<std::pair<uint64_t, uint64_t>> lots;
  for (const auto& [id, mirror] : memory_.mirrors) {
    if (IsAble(mirror) && !chosen_.contains(id) && fits(mirror)) {
      lots.emplace_back(LotOf(id, rollout_.id()), id);
    }
  }
  std::ranges::sort(lots);
  lots.resize(static_cast<size_t>(std::clamp<int64_t>(count, 0, std::ssize(lots))));
  for (const auto& [lot, id] : lots) {
    next_.add_chosen(id);
    chosen_.insert(id);
  }
  return !lots.empty();
}

// Always false.
bool Judgement::WaitForMirrors() {
  // No other mirror is there to show whether the silence was an accident.
  if (progress_.silent() > rollout_.rule().tolerate()) End(Action::kHalt, SilenceText());
  const RolloutStep& step = steps_[static_cast<size_t>(next_.step())];
  const Said* const example = quit_.empty() ? unable_ : quit_.front();
  progress_.set_waiting_for(fmt::format(
      "a mirror of {}{} that can try the change ({})", base::Legible(rollout_.prefix()),
      step.label.empty() ? "" : fmt::format(" with the label {}={}", step.label, step.value),
      example != nullptr ? DescribeMirror(*example)
                         : "plain etcd clients and older libraries take no part, but "
                           "`holdfastctl canary` does"));
  return false;
}

}  // namespace

RolloutDecision Decide(const v1::Rollout& rollout, const ControllerRound& round,
                       ControllerMemory* memory) {
  memory->since = std::min(memory->since, round.now);
  if (memory->state != rollout.state() || memory->step != rollout.step()) {
    memory->state = rollout.state();
    memory->step = rollout.step();
    memory->phase_since = round.now;
  }
  Remember(round, memory);
  return Judgement(rollout, round, *memory).Run();
}

v1::RolloutProgress ProgressOf(const v1::Rollout& rollout, const ControllerRound& round) {
  ControllerMemory memory = {.since = -absl::InfiniteDuration(), .phase_since = round.now};
  Remember(round, &memory);
  return Judgement(rollout, round, memory).Run().progress;
}

}  // namespace holdfast::server
