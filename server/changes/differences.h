// Builds the response to a diff: one page of the keys that differ between two revisions, and a
// count of all of them (Changes H3).
//
// Not thread-safe.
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
  // The default and the maximum number of differences in a page.
  static constexpr int64_t kDefaultLimit = 100;
  static constexpr int64_t kLimitMax = 10'000;
  // A page is also full once its keys, values and metadata reach this size. Its last difference may
  // exceed it.
  static constexpr size_t kBytesMax = size_t{8} << 20;

  // Returns InvalidArgument if a request's numbers are out of range. `limit` is the most
  // differences in a page, and 0 means kDefaultLimit. Values are truncated to `max_value_bytes`,
  // unless that is 0.
  static absl::Status Check(int64_t limit, int64_t max_value_bytes);
  // `out` must outlive this object. REQUIRES: Check returns OK for these numbers.
  DifferencePage(int64_t limit, int64_t max_value_bytes,
                 google::protobuf::RepeatedPtrField<v1::Difference>* out);

  // Appends a difference to `out`. `before` or `after` is nullopt if the key does not exist at that
  // revision. Returns false, and adds nothing, if the page is full.
  bool Add(std::string_view key, const KeyState& before, const KeyState& after);

 private:
  void Fill(const storage::KeyValue& kv, v1::Difference::Side* side);

  const int64_t limit_;
  const size_t max_value_bytes_;
  google::protobuf::RepeatedPtrField<v1::Difference>* const out_;
  size_t bytes_ = 0;
};

// Counts one key in `tally` as added (`before` is nullopt), removed (`after` is nullopt) or
// changed. REQUIRES: the two states differ.
void CountDifference(const KeyState& before, const KeyState& after, v1::Tally* tally);

// Fills in all of `response` except its header. `now` is the wall clock time. Only the first page
// has the count. Returns InvalidArgument as Check does, OutOfRange if a revision or time is not
// available, or the error of the search.
absl::Status ListDifferences(HistorySearch* search, const v1::DiffRequest& request, absl::Time now,
                             v1::DiffResponse* response);

}  // namespace holdfast::server
