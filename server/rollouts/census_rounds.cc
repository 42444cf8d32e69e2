#include "server/rollouts/census_rounds.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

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
  if (!request.has_revocations_in() && !request.all_revocations()) {
    return check_ins_->TakeCensus(request.rollout(), member_.runtime->Now());
  }
  std::vector<std::string> asked;
  if (request.has_revocations_in()) {
    asked.push_back(request.revocations_in());
  } else {
    const RolloutCache::State state = cache_->Recent();
    for (const auto& [staged, records] : state->prefixes) asked.push_back(staged);
  }
  CredentialPrefixes found;
  for (const auto& [prefix, who] : find_credentials_()) {
    for (const std::string& scope : asked) {
      if (!PrefixesOverlap(prefix, scope)) continue;
      AddCredentialPrefix(prefix.size() > scope.size() ? prefix : scope, who, scope, &found);
    }
  }
  v1::Census census;
  census.set_lists_revocations(true);
  for (const auto& [prefix, who] : found) {
    if (request.has_revocations_in()) census.set_holds_revocations(who);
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

CredentialPrefixes CensusRounds::FindCredentials(const std::string& prefix,
                                                 absl::Duration timeout) {
  v1::CensusRequest request;
  request.set_revocations_in(prefix);
  const Censuses censuses = Ask(request, timeout);
  CredentialPrefixes found = CredentialPrefixesIn(censuses);
  for (const auto& [member, census] : censuses) {
    // Such a member tells only whether there are any, and not even that for the empty prefix.
    if (!census.lists_revocations() && (prefix.empty() || !census.holds_revocations().empty()))
      found.try_emplace(prefix, census.holds_revocations());
  }
  return found;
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
