#include "server/auth/ended_tokens.h"

#include <algorithm>
#include <string>

#include "absl/hash/hash.h"
#include "holdfast/access.pb.h"
#include "server/peers/peer_calls.h"
#include "server/peers/peers.h"

namespace holdfast::server {
namespace {

constexpr PeerRpc<v1::EndedToken, v1::LogOutResponse> kAskEndToken = {kEndTokenPath};
constexpr absl::Duration kEndTokenTimeout = absl::Seconds(1);

size_t HashOfToken(std::string_view token) { return absl::Hash<std::string_view>()(token); }

}  // namespace

EndedTokens::EndedTokens(const MemberContext& member) : peers_(member.peers) {
  if (peers_ == nullptr) return;
  const auto serve = [this, cluster_id = member.ids.cluster_id](const PeerCallRef& call,
                                                                const v1::EndedToken& request) {
    if (request.cluster_id() != cluster_id)
      return call->Finish(absl::FailedPreconditionError("this is a member of another cluster"));
    Add(request.token());
    kAskEndToken.Respond(call, v1::LogOutResponse());
  };
  kAskEndToken.Serve(peers_->messenger(), serve);
}

void EndedTokens::End(std::string_view token, const std::function<void(uint32_t)>& done) {
  Add(token);
  if (peers_ == nullptr) return done(0);
  v1::EndedToken request;
  request.set_token(std::string(token));
  peers_->AskAll(kAskEndToken, request, kEndTokenTimeout,
                 [done](const Peers::Replies<v1::LogOutResponse>& replies) {
                   done(static_cast<uint32_t>(std::ranges::count_if(
                       replies, [](const auto& reply) { return !reply.second.ok(); })));
                 });
}

bool EndedTokens::Contains(std::string_view token) const {
  if (is_empty_) return false;
  const size_t hash = HashOfToken(token);
  const std::lock_guard lock(mutex_);
  return hashes_.contains(hash);
}

void EndedTokens::Add(std::string_view token) {
  const size_t hash = HashOfToken(token);
  const std::lock_guard lock(mutex_);
  is_empty_ = false;
  if (hashes_.insert(hash).second) oldest_first_.push_back(hash);
  if (oldest_first_.size() <= kTokensMax) return;
  hashes_.erase(oldest_first_.front());
  oldest_first_.pop_front();
}

}  // namespace holdfast::server
