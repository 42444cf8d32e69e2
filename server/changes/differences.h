// Differences as callers get them: a page of them, and the count of all (Changes H3).
//
// Threads: one at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/changes.pb.h"
#include "server/changes/changed_keys.h"
#include "server/changes/search.h"

namespace holdfast::server {

class DifferencePage {
 public:
  static constexpr int64_t kDefaultLimit = 100;
  static constexpr int64_t kLimitMax = 10'000;
  static constexpr size_t kBytesMax = size_t{8} << 20;  // and one more difference

  // InvalidArgument: numbers that no caller may send.
  static absl::Status Check(int64_t limit, int64_t max_value_bytes);
  // `out` outlives this. REQUIRES: Check is OK.
  DifferencePage(int64_t limit, int64_t max_value_bytes,
                 google::protobuf::RepeatedPtrField<v1::Difference>* out);

  // False, and nothing is added: the page is full.
  bool Add(std::string_view key, const KeyState& before, const KeyState& after);

 private:
  void Fill(const storage::KeyValue& kv, v1::Difference::Side* side);

  const int64_t limit_;
  const size_t max_value_bytes_;
  google::protobuf::RepeatedPtrField<v1::Difference>* const out_;
  size_t bytes_ = 0;
};

void Count(const KeyState& before, const KeyState& after, v1::Tally* tally);

// All but the header. `now`: by the wall clock.
absl::Status ListDifferences(Search* search, const v1::DiffRequest& request, absl::Time now,
                             v1::DiffResponse* response);

}  // namespace holdfast::server
