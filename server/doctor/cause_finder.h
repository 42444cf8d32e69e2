// Finds the causes that the problems of a diagnosis ask for (Diagnosis.Problem.cause), in this
// member's data. It remembers them for a moment, so that an open web UI does not keep scanning.
//
// Only one thread at a time may use it.
#pragma once

#include <map>
#include <string>
#include <utility>

#include "absl/time/time.h"
#include "holdfast/overview.pb.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class CauseFinder {
 public:
  static constexpr absl::Duration kRememberedFor = absl::Seconds(10);
  static constexpr absl::Duration kScanTimeMax = absl::Milliseconds(500);
  // No more scans begin while this many results are remembered.
  static constexpr size_t kScansMax = 4;

  explicit CauseFinder(MemberContext member) : member_(std::move(member)) {}

  // For DiagnosisOptions::find_cause. It blocks.
  std::string Find(const v1::Diagnosis::Problem& problem);

 private:
  enum class Scan { kPrefixes, kWriters };
  struct Result {
    absl::Duration found_at;
    std::string text;
  };
  std::string Run(Scan scan, const std::string& prefix);

  const MemberContext member_;
  std::map<std::pair<Scan, std::string>, Result> results_;
};

}  // namespace holdfast::server
