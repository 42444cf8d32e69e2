// Builds the gRPC trailers of a response that the agent serves from a mirror. They report how stale
// the data can be, how reliable that bound is, where the data came from, and which incarnation of
// the cluster it belongs to (Agent R2).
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

inline void AddStoreMarks(const protocol::StoreId& store, Metadata* marks) {
  if (!store.known()) return;
  marks->emplace_back(server::kIncarnationKey, fmt::format("{:x}", store.incarnation));
  if (store.since_ms != 0) marks->emplace_back(protocol::kStoreKey, store.ToText());
}

inline Metadata MarksOf(const Parts& parts, const Freshness& fresh, uint64_t incarnation) {
  Metadata marks;
  if (const absl::Duration age = fresh.MaxAge(); age != absl::InfiniteDuration()) {
    marks.emplace_back(server::kAgeKey, std::to_string(server::RoundUpToMs(age)));
  }
  marks.emplace_back(server::kProofKey, ToString(fresh.proof()));
  marks.emplace_back(server::kSourceKey, ToString(fresh.source()));
  AddStoreMarks(parts.members.stores().Complete({.incarnation = incarnation}), &marks);
  return marks;
}

}  // namespace holdfast::agent
