#include "server/rollouts/census_rounds.h"

#include <algorithm>
#include <chrono>
#include <thread>
#include <utility>

#include "base/steady.h"
#include "server/peers/peer_calls.h"

namespace holdfast::server {
namespace {

constexpr PeerQuestion<v1::CensusRequest, v1::Census> kAskCensus = {
    "/holdfast.raft.v1.PeerRollouts/Census"};
constexpr std::chrono::milliseconds kLookForResponsesEvery{2};

}  // namespace

CensusRounds::CensusRounds(const MemberIds& ids, const raft::RaftNode* node, Messenger* messenger,
                           const CheckIns* check_ins, FindRevocations find_revocations)
    : ids_(ids),
      node_(node),
      messenger_(messenger),
      check_ins_(check_ins),
      find_revocations_(std::move(find_revocations)) {
  kAskCensus.Serve(messenger, [this](const LinkCallRef& call, const v1::CensusRequest& question) {
    if (question.cluster_id() != ids_.cluster_id) {
      return call->Finish(absl::FailedPreconditionError("this is a member of another cluster"));
    }
    const absl::Status posted = answers_.Post([this, call, question] {
      if (!call->over()) kAskCensus.Answer(call, Answer(question));
    });
    if (!posted.ok()) call->Finish(posted);
  });
}

v1::Census CensusRounds::Answer(const v1::CensusRequest& question) const {
  if (question.revocations_in().empty()) {
    return check_ins_->TakeCensus(question.rollout(), base::SteadyNow());
  }
  v1::Census census;
  census.set_holds_revocations(find_revocations_(question.revocations_in()));
  return census;
}

void CensusRounds::Send(v1::CensusRequest question, Open* open) {
  question.set_cluster_id(ids_.cluster_id);
  const std::shared_ptr<const raft::Membership> membership = node_->status().membership;
  for (const auto& [id, urls] : membership->peer_urls) {
    if (id == ids_.self || !membership->Contains(id) || urls.empty() || open->contains(id))
      continue;
    // A member that any of its URLs reaches has a link already, and the question takes that.
    (*open)[id] = kAskCensus.Ask(messenger_, {urls.front(), id}, question, kAskTimeout);
  }
}

CensusRounds::Censuses CensusRounds::Collect(const v1::CensusRequest& question, Open* open) const {
  Censuses censuses = {{ids_.self.value, Answer(question)}};
  std::erase_if(*open, [&censuses](const auto& asked) {
    const auto& [member, call] = asked;
    if (!call->over()) return false;
    absl::StatusOr<v1::Census> census = kAskCensus.Await(call);
    if (census.ok()) censuses[member.value] = *std::move(census);
    return true;
  });
  return censuses;
}

CensusRounds::Censuses CensusRounds::Poll(v1::CensusRequest question, Open* open) {
  Censuses censuses = Collect(question, open);
  Send(std::move(question), open);
  return censuses;
}

CensusRounds::Censuses CensusRounds::Ask(const v1::CensusRequest& question,
                                         absl::Duration patience) {
  const absl::Duration give_up = base::SteadyNow() + patience;
  Open open;
  Send(question, &open);
  while (base::SteadyNow() < give_up &&
         !std::ranges::all_of(open, [](const auto& asked) { return asked.second->over(); })) {
    std::this_thread::sleep_for(kLookForResponsesEvery);
  }
  return Collect(question, &open);
}

}  // namespace holdfast::server
