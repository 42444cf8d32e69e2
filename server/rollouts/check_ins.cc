#include "server/rollouts/check_ins.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/labels.h"
#include "protocol/record_digest.h"
#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

using Heard = v1::Census::Mirror;
using Trial = v1::MirrorCheckIn::Trial;

constexpr size_t kClientNameBytesMax = 64;
constexpr int kTrialsPerMirrorMax = 32;
constexpr absl::Duration kCheckInEveryMin = absl::Milliseconds(250);
// A burst may use this much time's worth of kOfferedBytesPerSecond at once.
constexpr absl::Duration kOfferBurst = absl::Seconds(1);

bool HasKeysOf(const v1::MirrorCheckIn& mirror, const ChangeSet& changes) {
  const auto first = changes.lower_bound(mirror.prefix());
  return first != changes.end() && first->first.starts_with(mirror.prefix());
}

bool IsCurrentTrial(const Trial& trial) { return trial.state() <= Trial::SERVING; }

// Returns the mirror's trial of `rollout`, or null. It skips a crash of the previous process after
// which the mirror may try the change again.
const Trial* FindTrial(const v1::MirrorCheckIn& mirror, int64_t rollout) {
  const auto found = std::ranges::find_if(mirror.trials(), [rollout](const Trial& trial) {
    return trial.rollout() == rollout && !trial.may_try_again();
  });
  return found != mirror.trials().end() ? &*found : nullptr;
}

uint32_t Clamped(uint64_t ms) { return static_cast<uint32_t>(std::min<uint64_t>(ms, UINT32_MAX)); }

// Returns a hash that is the same for all instances of one program (Rollout G7). A name is cut at
// its first digit, because numbers usually distinguish the instances.
uint32_t KindOf(const v1::CheckInRequest& request, const v1::MirrorCheckIn& mirror) {
  const auto label = request.labels().find(std::string(protocol::kKindLabel));
  const std::string name =
      label != request.labels().end()
          ? label->second
          : request.name().substr(0, request.name().find_first_of("0123456789"));
  return static_cast<uint32_t>(protocol::DigestOfContent(name, mirror.prefix()).low) | 1;
}

bool HoldsRevocations(const v1::MirrorCheckIn& mirror) {
  // Libraries up to 0.13.0 report this only in the text of `unable`.
  return mirror.holds_revocations() || mirror.unable().starts_with("it holds credentials");
}

void SetState(Heard::State state, std::string_view why, Heard* said) {
  said->set_state(state);
  said->set_why(base::Legible(why, CheckIns::kReasonBytesMax));
}

// Returns true, and fills in `report`, if the mirror has failed on the committed change (Rollout
// G5).
bool FillFailureAfterCommit(const StagedPrefix& staged, const v1::Rollout& rollout,
                            const v1::MirrorCheckIn& mirror, Heard* said) {
  using Rejection = v1::MirrorCheckIn::Rejection;
  if (mirror.bad_revision() >= rollout.committed_revision()) {
    SetState(Heard::BAD, mirror.bad_why(), said);
    return true;
  }
  const Rejection& rejection = mirror.rejection();
  if (rejection.first_revision() < rollout.committed_revision() ||
      mirror.revision() >= rollout.committed_revision()) {
    return false;
  }
  if (rejection.kind() == Rejection::QUARANTINE) {
    const bool is_own_mark = mirror.has_up_ms() && rejection.crash() == 0;
    if (is_own_mark || !(rejection.key().empty() || staged.changes->contains(rejection.key())))
      return false;
    said->set_crash(rejection.crash() != 0 ? rejection.crash() : mirror.id());
    SetState(Heard::CRASHED, rejection.why(), said);
    return true;
  }
  // A guard's rejection does not count in two cases. It checks all changes since the data that the
  // mirror serves, which may be older than the rollout. And an accepted change is about to pass it.
  const bool is_at_start = mirror.revision() < rollout.id();
  if (rejection.kind() == Rejection::GUARD && (rollout.accept() || is_at_start)) return false;
  said->set_rejects_at_start(is_at_start);
  SetState(Heard::REJECTED, rejection.why(), said);
  return true;
}

void FillState(const StagedPrefix& staged, const v1::Rollout& rollout,
               const v1::MirrorCheckIn& mirror, Heard* said) {
  const Trial* const trial = FindTrial(mirror, rollout.id());
  const bool has_failed = trial != nullptr && !IsCurrentTrial(*trial);
  if (has_failed && trial->state() != Trial::CRASHED && !trial->was_broken() &&
      staged.chosen.contains(mirror.id())) {
    return SetState(trial->state() == Trial::BAD ? Heard::BAD : Heard::REJECTED, trial->why(),
                    said);
  }
  if (rollout.state() == v1::Rollout::WATCHING &&
      FillFailureAfterCommit(staged, rollout, mirror, said)) {
    return;
  }
  if (has_failed) {
    SetState(Heard::UNABLE,
             trial->was_broken() ? "it was failing before, and still is: " + trial->why()
                                 : "an earlier trial of it has failed there",
             said);
  } else if (trial != nullptr) {
    said->set_state(trial->state() == Trial::SERVING ? Heard::SERVING : Heard::READY);
    said->set_served_ms(Clamped(trial->served_ms()));
    said->set_unused_keys(trial->unused_keys());
    if (trial->has_used_ms()) said->set_used_ms(Clamped(trial->used_ms()));
  } else if (std::ranges::any_of(mirror.trials(), IsCurrentTrial)) {
    SetState(Heard::UNABLE, "it is trying the change of another prefix", said);
  } else if (!mirror.unable().empty() && !mirror.is_broken()) {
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
  said.set_kind(KindOf(request, mirror));
  said.set_client(static_cast<uint32_t>(request.mirrors(0).id()) | 1);
  said.set_connection(static_cast<uint32_t>(protocol::DigestOfContent(visit.peer, "").low) | 1);
  if (mirror.has_up_ms()) said.set_up_ms(Clamped(mirror.up_ms()));
  said.set_is_new(mirror.first_revision() >= rollout.id());
  said.set_is_idle(mirror.is_idle());
  said.set_is_broken(mirror.is_broken());
  said.set_was_broken(rollout.state() == v1::Rollout::TRYING &&
                      (mirror.is_broken() || mirror.has_rejection()));
  said.set_opts_out(mirror.opts_out() || mirror.unable().starts_with("its settings"));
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
      if (HoldsRevocations(mirror)) NoteRevocations(*rollout, mirror.prefix(), said.who());
      for (const Trial& trial : mirror.trials()) {
        if (rollout->state() != v1::Rollout::TRYING || trial.rollout() != rollout->id() ||
            trial.state() != Trial::CRASHED || !staged.chosen.contains(trial.predecessor())) {
          continue;
        }
        Heard predecessor = said;
        predecessor.set_id(trial.predecessor());
        predecessor.clear_client();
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
  Entries& entries = rollouts_[staged.in_progress()->id()].entries;
  auto entry = entries.find(said.id());
  if (entry == entries.end()) {
    if (!chosen && (entries.size() >= kMirrorsMax || entries_ >= kEntriesMax)) return;
    entry = entries.try_emplace(said.id()).first;
    ++entries_;
  }
  // An orderly exit or a failure is final, even if an earlier check-in arrives after it.
  const Heard::State before = entry->second.said.state();
  if (before >= Heard::REJECTED || (before == Heard::LEFT && said.state() < Heard::LEFT)) return;
  if (said.client() == 0) said.set_client(entry->second.said.client());
  if (entry->second.said.was_broken()) said.set_was_broken(true);
  entry->second = {std::move(said), now, chosen};
}

void CheckIns::NoteRevocations(const v1::Rollout& rollout, const std::string& prefix,
                               const std::string& who) {
  const std::lock_guard lock(mutex_);
  Revocations& held = rollouts_[rollout.id()].revocations;
  if (held.size() < kRevocationPrefixesMax) held.try_emplace(prefix, who);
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
  const auto found = rollouts_.find(rollout);
  if (found == rollouts_.end()) return census;
  const auto ms_since = [now](absl::Duration then) {
    return Clamped(absl::ToInt64Milliseconds(std::max(now - then, absl::ZeroDuration())));
  };
  census.set_watched_ms(ms_since(found->second.committed_at));
  for (const auto& [prefix, who] : found->second.revocations) {
    v1::Census::Revocations* const held = census.add_revocations();
    held->set_prefix(prefix);
    held->set_who(who);
  }
  // Failed, silent, unable and chosen mirrors each get an equal share of kNamedMax.
  std::array<size_t, 4> named = {};
  for (const auto& [id, entry] : found->second.entries) {
    const Heard::State state = entry.said.state();
    const bool is_silent = now - entry.heard_at > kHeardLately && state != Heard::LEFT;
    const size_t group = state >= Heard::REJECTED ? 0
                         : is_silent              ? 1
                         : state == Heard::UNABLE ? 2
                                                  : 3;
    Heard* const said = census.add_mirrors();
    *said = entry.said;
    said->set_heard_ms_ago(ms_since(entry.heard_at));
    if ((group < 3 || entry.chosen) && named.at(group)++ < kNamedMax / named.size()) continue;
    said->clear_who();
    said->clear_why();
  }
  return census;
}

void CheckIns::Follow(const StagingState& state, absl::Duration now) {
  const std::lock_guard lock(mutex_);
  std::set<int64_t> in_progress;
  for (const auto& [prefix, staged] : state.prefixes) {
    const v1::Rollout* const rollout = staged.in_progress();
    if (rollout == nullptr) continue;
    in_progress.insert(rollout->id());
    absl::Duration& committed_at = rollouts_[rollout->id()].committed_at;
    if (rollout->state() == v1::Rollout::WATCHING) committed_at = std::min(committed_at, now);
  }
  std::erase_if(rollouts_, [&](const auto& known) {
    if (in_progress.contains(known.first)) return false;
    entries_ -= known.second.entries.size();
    return true;
  });
}

}  // namespace holdfast::server
