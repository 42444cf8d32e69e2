// The watches of one stream that a member serves, and where each of them has to go on if that
// member is lost (Agent W10). The agent resumes them itself. Ending the stream would also stop its
// watches of mirrored keys, because clients create their watches one after the other.
//
// This class does no I/O and is not thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>

#include "etcd/rpc.pb.h"

namespace holdfast::agent {

class ResumableWatches {
 public:
  // Maps the caller's watch ids to the requests that create the watches again.
  using Requests = std::map<int64_t, etcdserverpb::WatchCreateRequest>;

  // `revision` is that of the watch's `created` response.
  void Add(int64_t id, etcdserverpb::WatchCreateRequest request, int64_t revision) {
    if (request.start_revision() == 0) request.set_start_revision(revision + 1);
    request.set_watch_id(0);
    requests_[id] = std::move(request);
  }
  void Remove(int64_t id) { requests_.erase(id); }

  // Records that the caller gets `response` for the watch `id`.
  void Advance(int64_t id, const etcdserverpb::WatchResponse& response) {
    const auto watch = requests_.find(id);
    if (watch == requests_.end()) return;
    is_within_revision_ = response.fragment();
    const int64_t through = response.events().empty()
                                ? response.header().revision()
                                : response.events().rbegin()->kv().mod_revision();
    watch->second.set_start_revision(std::max(watch->second.start_revision(), through + 1));
  }

  const Requests& requests() const { return requests_; }
  // Returns false if the caller has only some fragments of a response, which only it can discard.
  bool CanResume() const { return !is_within_revision_; }

 private:
  Requests requests_;
  bool is_within_revision_ = false;
};

}  // namespace holdfast::agent
