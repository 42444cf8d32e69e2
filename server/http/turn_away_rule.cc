#include "server/http/turn_away_rule.h"

namespace holdfast::server {

bool TurnAwayRule::Update(const State& state, absl::Duration now) {
  if (state.hears_leader) leader_heard_at_ = now;
  if (state.is_paused) paused_at_ = now;
  const bool others_can_serve = !state.is_leader && now - leader_heard_at_ <= leader_grace_;
  const bool has_settled = now - paused_at_ >= kSettleTime &&
                           state.data_age.value_or(absl::InfiniteDuration()) < kSettleTime;
  turns_away_ = others_can_serve && (state.is_paused || (turns_away_ && !has_settled));
  return turns_away_;
}

}  // namespace holdfast::server
