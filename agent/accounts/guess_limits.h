// Limits the wrong passwords for a name, from one client address and from all together. It does not
// know which names exist. It is not thread-safe, and each `now` is from one monotonic clock.
#pragma once

#include <algorithm>
#include <cstddef>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/hash/hash.h"
#include "absl/time/time.h"

namespace holdfast::agent {

class GuessLimits {
 public:
  // So many are allowed at once, and as many again in each further period.
  static constexpr int kPerAddress = 10;
  static constexpr int kPerName = 100;
  static constexpr absl::Duration kPeriod = absl::Minutes(10);

  // Returns the time until the next attempt is allowed, which may be zero.
  absl::Duration Delay(std::string_view name, std::string_view address, absl::Duration now) const {
    const auto delay = [&](size_t key, int allowed) {
      const auto found = forgotten_at_.find(key);
      return (found != forgotten_at_.end() ? found->second : now) - now + kPeriod / allowed -
             kPeriod;
    };
    return std::max({delay(absl::HashOf(name, address), kPerAddress),
                     delay(absl::HashOf(name), kPerName), absl::ZeroDuration()});
  }

  // A client that repeats an outdated password is not guessing, so that counts once in a period.
  // The table stays small, because each entry has cost a password hash and soon expires.
  void AddFailure(std::string_view name, std::string_view password, std::string_view address,
                  absl::Duration now) {
    if (forgotten_at_.size() >= prune_at_size_) {
      absl::erase_if(forgotten_at_, [now](const auto& entry) { return entry.second <= now; });
      prune_at_size_ = 2 * forgotten_at_.size();
    }
    absl::Duration& repeats_until = forgotten_at_[absl::HashOf(name, address, password)];
    if (now < repeats_until) return;
    repeats_until = now + kPeriod;
    const auto add = [&](size_t key, int allowed) {
      absl::Duration& time = forgotten_at_[key];
      time = std::max(time, now) + kPeriod / allowed;
    };
    add(absl::HashOf(name, address), kPerAddress);
    add(absl::HashOf(name), kPerName);
  }

 private:
  absl::flat_hash_map<size_t, absl::Duration> forgotten_at_;
  size_t prune_at_size_ = 0;
};

}  // namespace holdfast::agent
