// The tokens whose holders have logged out (Auth T9). Each member keeps them in memory, and tells
// the others directly, so that a logout needs no quorum and ends no other token of its user.
//
// Thread-safe.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <string_view>

#include "absl/container/flat_hash_set.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class EndedTokens {
 public:
  // Beyond this many, the token that was ended first is forgotten.
  static constexpr size_t kTokensMax = 100'000;

  // Starts to serve the other members. Without `member.peers`, it works for this member alone.
  explicit EndedTokens(const MemberContext& member);

  // Ends the token here at once, and then calls `done` with the number of other members that have
  // not confirmed it. Never blocks.
  void End(std::string_view token, const std::function<void(uint32_t members_missed)>& done);
  bool Contains(std::string_view token) const;

 private:
  void Add(std::string_view token);

  Peers* const peers_;
  std::atomic<bool> is_empty_ = true;  // Until the first logout, a check takes no lock.
  mutable std::mutex mutex_;
  // The hashes of the tokens, under mutex_. A collision would only make a client log in again.
  absl::flat_hash_set<size_t> hashes_;
  std::deque<size_t> oldest_first_;
};

}  // namespace holdfast::server
