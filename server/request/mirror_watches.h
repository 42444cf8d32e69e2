// The watches that feed mirrors from this member. Unlike reports, they show at once that a mirror
// has connected or gone. Their bookmarks also carry a writer's request for reports.
//
// There is at most one entry for each open watch. Thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "absl/time/time.h"

namespace holdfast::server {

class MirrorWatches : public std::enable_shared_from_this<MirrorWatches> {
 public:
  // A mirror asks for a bookmark every second, so none misses a request that lasts this long.
  static constexpr absl::Duration kPromptFor = absl::Seconds(2);
  using CountByPeer = absl::flat_hash_map<std::string, int>;

  // Counts a watch from the address `peer` until the result is destroyed.
  std::shared_ptr<void> Add(const std::string& prefix, const std::string& peer) {
    const std::lock_guard lock(mutex_);
    ++prefixes_[prefix].peers[peer];
    return {this, [self = shared_from_this(), prefix, peer](void*) { self->Remove(prefix, peer); }};
  }
  bool Has(const std::string& prefix, const std::string& peer) {
    const std::lock_guard lock(mutex_);
    const auto it = prefixes_.find(prefix);
    return it != prefixes_.end() && it->second.peers.contains(peer);
  }
  // Returns the watches of the matching prefixes. Unless `prompt` is 0, their mirrors are asked to
  // report whether they serve that revision.
  std::map<std::string, CountByPeer> Select(const std::function<bool(const std::string&)>& matches,
                                            uint64_t prompt, absl::Duration now) {
    const std::lock_guard lock(mutex_);
    std::map<std::string, CountByPeer> selected;
    for (auto& [prefix, one] : prefixes_) {
      if (!matches(prefix)) continue;
      selected[prefix] = one.peers;
      if (prompt == 0) continue;
      one.revision = std::max(one.revision, prompt);
      one.until = now + kPromptFor;
    }
    return selected;
  }
  // Returns the value of BookmarkExtension.report_revision.
  uint64_t ReportRevision(const std::string& prefix, absl::Duration now) {
    const std::lock_guard lock(mutex_);
    const auto it = prefixes_.find(prefix);
    return it != prefixes_.end() && now < it->second.until ? it->second.revision : 0;
  }

 private:
  struct Watched {
    CountByPeer peers;
    uint64_t revision = 0;
    absl::Duration until;
  };
  void Remove(const std::string& prefix, const std::string& peer) {
    const std::lock_guard lock(mutex_);
    CountByPeer& peers = prefixes_[prefix].peers;
    if (--peers[peer] == 0) peers.erase(peer);
    if (peers.empty()) prefixes_.erase(prefix);
  }

  std::mutex mutex_;
  std::map<std::string, Watched> prefixes_;
};

}  // namespace holdfast::server
