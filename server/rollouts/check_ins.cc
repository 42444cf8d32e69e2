#include "server/rollouts/check_ins.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/labels.h"
#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using Heard = v1::Census::Mirror;
using Trial = v1::MirrorCheckIn::Trial;

constexpr size_t kClientNameBytesMax = 64;
constexpr int kTrialsPerMirrorMax = 32;
constexpr absl::Duration kCheckInEveryMin = absl::Milliseconds(250);
// So much of kOfferedBytesPerSecond may be used at once.
constexpr absl::Duration kOfferBurst = absl::Seconds(1);

bool HasKeysOf(const v1::MirrorCheckIn& mirror, const ChangeSet& changes) {
  const auto first = changes.lower_bound(mirror.prefix());
  return first != changes.end() && first->first.starts_with(mirror.prefix());
}

const Trial* FindTrial(const v1::MirrorCheckIn& mirror, int64_t rollout) {
  const auto found = std::ranges::find(mirror.trials(), rollout, &Trial::rollout);
  return found != mirror.trials().end() ? &*found : nullptr;
}

bool IsCurrentTrial(const Trial& trial) { return trial.state() <= Trial::SERVING; }

void SetState(Heard::State state, std::string_view why, Heard* said) {
  said->set_state(state);
  said->set_why(base::Legible(why, CheckIns::kReasonBytesMax));
}

// Rollout G5: whether the committed change is what the mirror has rejected.
bool RejectsCommit(const v1::MirrorCheckIn& mirror, const v1::Rollout& rollout) {
  using Rejection = v1::MirrorCheckIn::Rejection;
  const Rejection& rejection = mirror.rejection();
  if (rejection.kind() == Rejection::GUARD && rollout.accept())
    return false;  // It is about to pass.
  // After a crash, the process starts from a cache file, which may be much older.
  const int64_t oldest = rejection.kind() == Rejection::QUARANTINE ? 1 : rollout.id();
  return rejection.first_revision() >= rollout.committed_revision() &&
         mirror.revision() >= oldest && mirror.revision() < rollout.committed_revision();
}

void FillState(const StagedPrefix& staged, const v1::Rollout& rollout,
               const v1::MirrorCheckIn& mirror, Heard* said) {
  const Trial* const trial = FindTrial(mirror, rollout.id());
  const bool committed = rollout.state() == v1::Rollout::WATCHING;
  if (trial != nullptr && !IsCurrentTrial(*trial)) {
    if (trial->state() == Trial::CRASHED || !staged.chosen.contains(mirror.id())) {
      return SetState(Heard::UNABLE, "an earlier trial of it has failed there", said);
    }
    return SetState(trial->state() == Trial::BAD ? Heard::BAD : Heard::REJECTED, trial->why(),
                    said);
  }
  if (committed && mirror.bad_revision() >= rollout.committed_revision()) {
    return SetState(Heard::BAD, mirror.bad_why(), said);
  }
  if (committed && RejectsCommit(mirror, rollout)) {
    const bool crashed = mirror.rejection().kind() == v1::MirrorCheckIn::Rejection::QUARANTINE;
    return SetState(crashed ? Heard::CRASHED : Heard::REJECTED, mirror.rejection().why(), said);
  }
  if (trial != nullptr) {
    said->set_state(trial->state() == Trial::SERVING ? Heard::SERVING : Heard::READY);
    said->set_served_ms(static_cast<uint32_t>(std::min<uint64_t>(trial->served_ms(), UINT32_MAX)));
  } else if (std::ranges::any_of(mirror.trials(), IsCurrentTrial)) {
    SetState(Heard::UNABLE, "it is trying the change of another prefix", said);
  } else if (!mirror.unable().empty()) {
    SetState(Heard::UNABLE, mirror.unable(), said);
  }
}

Heard DescribeCheckIn(const StagedPrefix& staged, const v1::Rollout& rollout,
                      const v1::CheckInRequest& request, const v1::MirrorCheckIn& mirror,
                      const CheckIns::Visit& visit) {
  const auto has_label = [&](std::string_view name, std::string_view value) {
    const auto found = request.labels().find(std::string(name));
    if (found != request.labels().end()) return found->second == value;
    return name == protocol::kSiteLabel && visit.site == value;
  };
  Heard said;
  said.set_id(mirror.id());
  said.set_who(fmt::format("{} at {}", base::Legible(request.name(), kClientNameBytesMax),
                           visit.peer.substr(0, visit.peer.rfind(':'))));
  said.set_canary(has_label(protocol::kCanaryLabel, protocol::kCanaryValue));
  for (size_t i = 0; i < staged.steps.size(); ++i) {
    const RolloutStep& step = staged.steps[i];
    if (step.label.empty() || has_label(step.label, step.value)) {
      said.set_steps(said.steps() | (uint32_t{1} << i));
    }
  }
  FillState(staged, rollout, mirror, &said);
  if (request.leaving() && said.state() < Heard::LEFT) SetState(Heard::LEFT, "", &said);
  return said;
}

absl::Status CheckCheckIn(const v1::CheckInRequest& request) {
  const auto too_many_trials = [](const v1::MirrorCheckIn& mirror) {
    return mirror.trials_size() > kTrialsPerMirrorMax;
  };
  if (request.mirrors_size() <= CheckIns::kMirrorsPerRequestMax &&
      std::ranges::none_of(request.mirrors(), too_many_trials)) {
    return absl::OkStatus();
  }
  return absl::InvalidArgumentError(
      fmt::format("holdfast: a check-in can have at most {} mirrors, each with {} trials",
                  CheckIns::kMirrorsPerRequestMax, kTrialsPerMirrorMax));
}

}  // namespace

absl::Status CheckIns::Take(const StagingState& state, const v1::CheckInRequest& request,
                            const Visit& visit, v1::CheckInResponse* response) {
  if (absl::Status status = CheckCheckIn(request); !status.ok()) return status;
  const absl::Duration age = visit.age.value_or(absl::InfiniteDuration());
  const bool may_offer = age <= kOfferDataAgeMax;
  if (may_offer) response->set_valid_ms(absl::ToInt64Milliseconds(kOfferHolds - age));
  response->set_incarnation(visit.incarnation);
  absl::Duration every = kCheckInEvery;
  for (const v1::MirrorCheckIn& mirror : request.mirrors()) {
    if (const absl::Status verdict = visit.may_read(mirror.prefix()); !verdict.ok()) {
      v1::CheckInResponse::Ignored* const ignored = response->add_ignored();
      ignored->set_mirror(mirror.id());
      ignored->set_why(fmt::format("only a client that may read {} takes part in its rollouts: {}",
                                   base::Legible(mirror.prefix()), base::Message(verdict)));
      continue;
    }
    bool offered = !may_offer;
    for (const auto& [prefix, staged] : state.prefixes) {
      const v1::Rollout* const rollout = staged.in_progress();
      if (rollout == nullptr || rollout->incarnation() != visit.incarnation ||
          !HasKeysOf(mirror, *staged.changes)) {
        continue;
      }
      const bool chosen = staged.chosen.contains(mirror.id());
      const absl::Duration step_time = absl::Milliseconds(rollout->rule().step_ms());
      if (chosen) every = std::clamp(step_time / 4, kCheckInEveryMin, every);
      Heard said = DescribeCheckIn(staged, *rollout, request, mirror, visit);
      const Trial* const trial = FindTrial(mirror, rollout->id());
      if (trial != nullptr && trial->state() == Trial::CRASHED &&
          staged.chosen.contains(trial->predecessor())) {
        Heard predecessor = said;
        predecessor.set_id(trial->predecessor());
        SetState(Heard::CRASHED, "", &predecessor);
        Record(staged, std::move(predecessor), visit.now);
      }
      if (chosen && rollout->state() == v1::Rollout::TRYING && said.state() <= Heard::SERVING &&
          !std::exchange(offered, true)) {
        Offer(staged, mirror, visit.now, response);
      }
      Record(staged, std::move(said), visit.now);
    }
  }
  response->set_next_ms(absl::ToInt64Milliseconds(every));
  return absl::OkStatus();
}

void CheckIns::Record(const StagedPrefix& staged, Heard said, absl::Duration now) {
  const bool chosen = staged.chosen.contains(said.id());
  const std::lock_guard lock(mutex_);
  Entries& entries = rollouts_[staged.in_progress()->id()];
  auto entry = entries.find(said.id());
  if (entry == entries.end()) {
    if (!chosen && (entries.size() >= kMirrorsMax || entries_ >= kEntriesMax)) return;
    entry = entries.try_emplace(said.id()).first;
    ++entries_;
  }
  // A farewell or a failure stays, even if an earlier check-in arrives after it.
  const Heard::State before = entry->second.said.state();
  if (before >= Heard::REJECTED || (before == Heard::LEFT && said.state() < Heard::LEFT)) return;
  entry->second = {std::move(said), now, chosen};
}

void CheckIns::Offer(const StagedPrefix& staged, const v1::MirrorCheckIn& mirror,
                     absl::Duration now, v1::CheckInResponse* response) {
  const v1::Rollout& rollout = *staged.in_progress();
  v1::CheckInResponse::Offer* const offer = response->add_offers();
  offer->set_mirror(mirror.id());
  offer->set_rollout(rollout.id());
  offer->set_base_revision(rollout.base_revision());
  offer->set_accept(rollout.accept());
  if (FindTrial(mirror, rollout.id()) != nullptr) return;
  {
    const std::lock_guard lock(mutex_);
    if (offers_paid_at_ > now + kOfferBurst) return;
    offers_paid_at_ = std::max(offers_paid_at_, now) +
                      absl::Seconds(static_cast<double>(rollout.bytes()) / kOfferedBytesPerSecond);
  }
  for (auto entry = staged.changes->lower_bound(mirror.prefix());
       entry != staged.changes->end() && entry->first.starts_with(mirror.prefix()); ++entry) {
    const auto& [key, value] = *entry;
    v1::KeyChange* const change = offer->add_changes();
    change->set_key(key);
    value.has_value() ? change->set_value(*value) : change->set_deleted(true);
  }
}

v1::Census CheckIns::TakeCensus(int64_t rollout, absl::Duration now) const {
  v1::Census census;
  const std::lock_guard lock(mutex_);
  const auto entries = rollouts_.find(rollout);
  if (entries == rollouts_.end()) return census;
  // Failed, silent, unable and chosen mirrors each get their share of the names.
  std::array<size_t, 4> named = {};
  for (const auto& [id, entry] : entries->second) {
    const Heard::State state = entry.said.state();
    const absl::Duration ago = std::max(now - entry.heard_at, absl::ZeroDuration());
    const size_t group = state >= Heard::REJECTED                     ? 0
                         : ago > kHeardLately && state != Heard::LEFT ? 1
                         : state == Heard::UNABLE                     ? 2
                                                                      : 3;
    Heard* const said = census.add_mirrors();
    if ((group < 3 || entry.chosen) && named.at(group)++ < kNamedMax / named.size()) {
      said->set_who(entry.said.who());
      said->set_why(entry.said.why());
    }
    said->set_id(id);
    said->set_state(state);
    said->set_served_ms(entry.said.served_ms());
    said->set_steps(entry.said.steps());
    said->set_canary(entry.said.canary());
    said->set_heard_ms_ago(
        static_cast<uint32_t>(std::min<int64_t>(absl::ToInt64Milliseconds(ago), UINT32_MAX)));
  }
  return census;
}

void CheckIns::Prune(const StagingState& state) {
  const std::lock_guard lock(mutex_);
  std::erase_if(rollouts_, [&](const auto& known) {
    const bool in_progress = std::ranges::any_of(state.prefixes, [&](const auto& staged) {
      const v1::Rollout* const rollout = staged.second.in_progress();
      return rollout != nullptr && rollout->id() == known.first;
    });
    if (!in_progress) entries_ -= known.second.size();
    return !in_progress;
  });
}

}  // namespace holdfast::server
