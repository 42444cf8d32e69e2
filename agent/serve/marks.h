// The trailers that tell how old an answer of a copy is (Agent R2).
#pragma once

#include <cstdint>
#include <string>

#include <fmt/format.h>

#include "agent/store/envelope.h"
#include "holdfast/freshness.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::agent {

inline Metadata MarksOf(const Freshness& fresh, uint64_t incarnation) {
  Metadata marks;
  if (const absl::Duration age = fresh.MaxAge(); age != absl::InfiniteDuration()) {
    marks.emplace_back(server::kAgeKey, std::to_string(server::RoundUpToMs(age)));
  }
  marks.emplace_back(server::kProofKey, ToString(fresh.proof()));
  marks.emplace_back(server::kSourceKey, ToString(fresh.source()));
  if (incarnation != 0) {
    marks.emplace_back(server::kIncarnationKey, fmt::format("{:x}", incarnation));
  }
  return marks;
}

}  // namespace holdfast::agent
