#include "server/rollouts/census_rounds.h"

#include <algorithm>
#include <utility>

#include "server/peers/peer_calls.h"

namespace holdfast::server {
namespace {

constexpr PeerQuestion<v1::CensusRequest, v1::Census> kAskCensus = {kCensusPath};

}  // namespace

CensusRounds::CensusRounds(const MemberContext& member, const RolloutBoard* board,
                           const CheckIns* check_ins, FindRevocations find_revocations)
    : member_(member),
      board_(board),
      check_ins_(check_ins),
      find_revocations_(std::move(find_revocations)) {
  kAskCensus.Serve(member.peers->messenger(), [this](const LinkCallRef& call,
                                                     const v1::CensusRequest& question) {
    if (question.cluster_id() != member_.ids.cluster_id) {
      return call->Finish(absl::FailedPreconditionError("this is a member of another cluster"));
    }
    const absl::Status posted = answers_.Post([this, call, question] {
      if (!call->over()) kAskCensus.Answer(call, Answer(question));
    });
    if (!posted.ok()) call->Finish(posted);
  });
}

v1::Census CensusRounds::Answer(const v1::CensusRequest& question) const {
  if (question.revocations_in().empty() && !question.all_revocations()) {
    return check_ins_->TakeCensus(question.rollout(), member_.runtime->Now());
  }
  v1::Census census;
  const RolloutBoard::State state = board_->Recent();
  for (const auto& [prefix, who] : find_revocations_()) {
    if (!question.all_revocations()) {
      if (PrefixesOverlap(prefix, question.revocations_in())) census.set_holds_revocations(who);
      continue;
    }
    for (const auto& [staged, records] : state->prefixes) {
      if (!PrefixesOverlap(prefix, staged) ||
          std::cmp_greater_equal(census.revocations_size(), kRevocationPrefixesMax)) {
        continue;
      }
      v1::Census::Revocations* const held = census.add_revocations();
      held->set_prefix(prefix.size() > staged.size() ? prefix : staged);
      held->set_who(who);
    }
  }
  return census;
}

CensusRounds::Censuses CensusRounds::Collect(const v1::CensusRequest& question,
                                             Peers::Replies<v1::Census> replies) const {
  Censuses censuses = {{member_.ids.self.value, Answer(question)}};
  for (auto& [id, census] : replies) {
    if (census.ok()) censuses[id.value] = *std::move(census);
  }
  return censuses;
}

CensusRounds::Censuses CensusRounds::Poll(const v1::CensusRequest& question,
                                          const std::shared_ptr<Open>& open) {
  std::unique_lock lock(open->mutex);
  Peers::Replies<v1::Census> arrived = std::exchange(open->arrived, {});
  lock.unlock();
  for (const NodeId id : member_.peers->Others()) {
    if (!open->asked.insert(id).second && !arrived.contains(id)) continue;
    member_.peers->Ask(kAskCensus, id, question, kAskTimeout,
                       [open, id](absl::StatusOr<v1::Census> census) {
                         const std::lock_guard arriving(open->mutex);
                         open->arrived[id] = std::move(census);
                       });
  }
  return Collect(question, std::move(arrived));
}

CensusRounds::Censuses CensusRounds::Ask(const v1::CensusRequest& question,
                                         absl::Duration patience) {
  using Replies = Peers::Replies<v1::Census>;
  const auto ask = [&](auto answer) {
    member_.peers->AskAll(kAskCensus, question, patience, answer);
  };
  return Collect(question, Errand().Await<absl::StatusOr<Replies>>(ask).value_or(Replies()));
}

Revocations RevocationsIn(const CensusRounds::Censuses& censuses) {
  Revocations all;
  for (const auto& [member, census] : censuses) {
    for (const auto& held : census.revocations()) all.try_emplace(held.prefix(), held.who());
  }
  return all;
}

}  // namespace holdfast::server
