#include "server/rollouts/census_rounds.h"

#include <algorithm>
#include <utility>

#include "server/peers/peer_calls.h"

namespace holdfast::server {
namespace {

constexpr PeerRpc<v1::CensusRequest, v1::Census> kAskCensus = {kCensusPath};

}  // namespace

CensusRounds::CensusRounds(const MemberContext& member, const RolloutCache* cache,
                           const CheckIns* check_ins, FindCredentialPrefixes find_credentials)
    : member_(member),
      cache_(cache),
      check_ins_(check_ins),
      find_credentials_(std::move(find_credentials)) {
  kAskCensus.Serve(
      member.peers->messenger(), [this](const PeerCallRef& call, const v1::CensusRequest& request) {
        if (request.cluster_id() != member_.ids.cluster_id) {
          return call->Finish(absl::FailedPreconditionError("this is a member of another cluster"));
        }
        const absl::Status posted = pool_.Post([this, call, request] {
          if (!call->ended()) kAskCensus.Respond(call, LocalCensus(request));
        });
        if (!posted.ok()) call->Finish(posted);
      });
}

v1::Census CensusRounds::LocalCensus(const v1::CensusRequest& request) const {
  if (request.revocations_in().empty() && !request.all_revocations()) {
    return check_ins_->TakeCensus(request.rollout(), member_.runtime->Now());
  }
  v1::Census census;
  const RolloutCache::State state = cache_->Recent();
  CredentialPrefixes in_staged;
  for (const auto& [prefix, who] : find_credentials_()) {
    if (!request.all_revocations()) {
      if (PrefixesOverlap(prefix, request.revocations_in())) census.set_holds_revocations(who);
      continue;
    }
    for (const auto& [staged, records] : state->prefixes) {
      if (!PrefixesOverlap(prefix, staged)) continue;
      AddCredentialPrefix(prefix.size() > staged.size() ? prefix : staged, who, staged, &in_staged);
    }
  }
  for (const auto& [prefix, who] : in_staged) {
    v1::Census::Revocations* const credentials = census.add_revocations();
    credentials->set_prefix(prefix);
    credentials->set_who(who);
  }
  return census;
}

CensusRounds::Censuses CensusRounds::Collect(const v1::CensusRequest& request,
                                             Peers::Replies<v1::Census> replies) const {
  Censuses censuses = {{member_.ids.self.value, LocalCensus(request)}};
  for (auto& [id, census] : replies) {
    if (census.ok()) censuses[id.value] = *std::move(census);
  }
  return censuses;
}

CensusRounds::Censuses CensusRounds::Poll(const v1::CensusRequest& request,
                                          const std::shared_ptr<PollState>& poll) {
  std::unique_lock lock(poll->mutex);
  Peers::Replies<v1::Census> arrived = std::exchange(poll->arrived, {});
  lock.unlock();
  for (const NodeId id : member_.peers->Others()) {
    if (!poll->asked.insert(id).second && !arrived.contains(id)) continue;
    member_.peers->Ask(kAskCensus, id, request, kAskTimeout,
                       [poll, id](absl::StatusOr<v1::Census> census) {
                         const std::lock_guard arriving(poll->mutex);
                         poll->arrived[id] = std::move(census);
                       });
  }
  return Collect(request, std::move(arrived));
}

CensusRounds::Censuses CensusRounds::Ask(const v1::CensusRequest& request, absl::Duration timeout) {
  using Replies = Peers::Replies<v1::Census>;
  const auto ask = [&](auto done) { member_.peers->AskAll(kAskCensus, request, timeout, done); };
  return Collect(request, BackgroundTask().Await<absl::StatusOr<Replies>>(ask).value_or(Replies()));
}

CredentialPrefixes CredentialPrefixesIn(const CensusRounds::Censuses& censuses) {
  CredentialPrefixes all;
  for (const auto& [member, census] : censuses) {
    for (const auto& credentials : census.revocations())
      all.try_emplace(credentials.prefix(), credentials.who());
  }
  return all;
}

}  // namespace holdfast::server
