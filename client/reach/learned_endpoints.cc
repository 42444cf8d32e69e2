#include "client/reach/learned_endpoints.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "client/reach/members_file.h"

namespace holdfast::internal {

std::string (*dialed_url_of)(const std::string&) = [](const std::string& url) { return url; };

LearnedEndpoints::LearnedEndpoints(EndpointList* list, SeenStores* stores, std::string dir,
                                   uint64_t seed)
    : list_(*list), stores_(*stores), dir_(std::move(dir)), rng_(seed) {
  if (dir_.empty()) return;
  KnownMembers saved = ReadMembersFile(dir_, list_.configured());
  // Those addresses may have new owners, so a client without a cache file needs its store too.
  stores_.Adopt({.cluster_id = saved.cluster_id, .incarnation = saved.incarnation});
  Use(std::move(saved), [](size_t, const Endpoint&) {});
}

Endpoint LearnedEndpoints::EndpointAt(const std::string& url) const {
  if (url.empty()) return {};
  std::shared_ptr<TlsFiles> tls;
  for (const Endpoint& endpoint : list_.configured()) {
    if (endpoint.tls != nullptr) tls = endpoint.tls;
  }
  return ParseEndpoint(dialed_url_of(url), tls).value_or(Endpoint());
}

void LearnedEndpoints::Use(KnownMembers members,
                           absl::FunctionRef<void(size_t, const Endpoint&)> prepare) {
  known_ = std::move(members);
  stores_.SetLearnedMayObject(known_.is_confirmed);
  std::vector<std::string> added = known_.urls;
  std::erase_if(added,
                [this](const std::string& url) { return std::ranges::contains(urls_, url); });
  // Each client has its own order, so that a fleet spreads over the new members.
  for (size_t i = added.size(); i > 1; --i) std::swap(added[i - 1], added[rng_.Below(i)]);
  for (size_t i = 0; i < urls_.size() || !added.empty(); ++i) {
    if (i == urls_.size()) urls_.emplace_back();
    if (urls_[i].empty() ? added.empty() : std::ranges::contains(known_.urls, urls_[i])) continue;
    urls_[i] = added.empty() ? "" : added.back();
    if (!added.empty()) added.pop_back();
    const size_t index = list_.configured().size() + i;
    const Endpoint endpoint = EndpointAt(urls_[i]);
    stores_.SetLearned(index, !endpoint.is_vacant());
    prepare(index, endpoint);
    list_.SetLearned(index, endpoint);
  }
}

}  // namespace holdfast::internal
