// Builds the gRPC trailers of a response that the agent serves from a mirror (its local replica of
// a key prefix). They report how stale the data can be, how reliable that bound is, where the data
// came from, and which incarnation of the cluster it belongs to (Agent R2). A restore or a forced
// recovery starts a new incarnation.
#pragma once

#include <cstdint>
#include <string>

#include <fmt/format.h>

#include "agent/serve/agent_context.h"
#include "agent/store/envelope.h"
#include "holdfast/freshness.h"
#include "protocol/store_id.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::agent {

// Appends the incarnation of `store`, and also its full id if it has replaced an earlier
// incarnation. Appends nothing if the incarnation is unknown.
inline void AddStoreTrailers(const protocol::StoreId& store, Metadata* trailers) {
  if (!store.known()) return;
  trailers->emplace_back(server::kIncarnationKey, fmt::format("{:x}", store.incarnation));
  if (store.since_ms != 0) trailers->emplace_back(protocol::kStoreKey, store.ToText());
}

// Returns the trailers for data with the staleness bound `fresh` from the given incarnation, which
// is 0 if unknown. The age is omitted if there is no bound.
inline Metadata FreshnessTrailers(const AgentContext& agent, const Freshness& fresh,
                                  uint64_t incarnation) {
  Metadata trailers;
  if (const absl::Duration age = fresh.MaxAge(); age != absl::InfiniteDuration()) {
    trailers.emplace_back(server::kAgeKey, std::to_string(server::RoundUpToMs(age)));
  }
  trailers.emplace_back(server::kProofKey, ToString(fresh.proof()));
  trailers.emplace_back(server::kSourceKey, ToString(fresh.source()));
  AddStoreTrailers(agent.members.stores().Complete({.incarnation = incarnation}), &trailers);
  return trailers;
}

}  // namespace holdfast::agent
