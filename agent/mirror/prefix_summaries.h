// Keeps the digest and the size of each prefix that libraries load from one of the agent's mirrors
// (Agent R8). Only the first load of a prefix scans its records. Later ones bring its summary up to
// date from the event buffer.
//
// This class is thread-safe.
#pragma once

#include <cstddef>
#include <map>
#include <mutex>
#include <string>

#include "agent/mirror/event_buffer.h"
#include "agent/mirror/watch_hub.h"
#include "client/versions/store_records.h"

namespace holdfast::agent {

class PrefixSummaries {
 public:
  // Beyond this many prefixes, all summaries are dropped.
  static constexpr size_t kPrefixesMax = 4096;

  // Both must outlive this object.
  PrefixSummaries(WatchHub* hub, const WatchHub::Topic* topic) : hub_(*hub), topic_(topic) {}

  // Returns the summary of the keys under `prefix` in `records`, which are the mirror's at `at`.
  RecordSummary Of(const std::string& prefix, const internal::StoreRecords& records,
                   const Position& at);

 private:
  struct Known {
    Position at;
    RecordSummary summary;
  };

  WatchHub& hub_;
  const WatchHub::Topic* const topic_;
  std::mutex mutex_;
  std::map<std::string, Known> known_;
};

}  // namespace holdfast::agent
