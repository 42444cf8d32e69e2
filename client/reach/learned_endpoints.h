// Turns the URLs that a client has learned into endpoints. An endpoint keeps its index, and so its
// connections, for as long as its URL is advertised. The class is not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/rng.h"
#include "client/config/endpoint.h"
#include "client/reach/endpoint_list.h"
#include "client/reach/known_members.h"
#include "client/reach/seen_stores.h"

namespace holdfast::internal {

// Returns the URL to connect to for an advertised one. Only the simulation replaces this, as the
// inverse of recorded_name_of.
extern std::string (*dialed_url_of)(const std::string& url);

class LearnedEndpoints {
 public:
  // Starts with the URLs that are saved in `dir`, unless that is empty. `list` and `stores` must
  // outlive this object.
  LearnedEndpoints(EndpointList* list, SeenStores* stores, std::string dir, uint64_t seed);

  const KnownMembers& known() const { return known_; }
  const std::string& dir() const { return dir_; }

  // Makes the URLs of `members` the learned endpoints. It calls `prepare` for each index that
  // changes, before the list shows the change. The endpoint may be vacant.
  void Use(KnownMembers members, absl::FunctionRef<void(size_t, const Endpoint&)> prepare);

 private:
  Endpoint EndpointAt(const std::string& url) const;

  EndpointList& list_;
  SeenStores& stores_;
  const std::string dir_;
  base::Rng rng_;
  KnownMembers known_;
  std::vector<std::string> urls_;  // In the order of the list. A vacant one is empty.
};

}  // namespace holdfast::internal
