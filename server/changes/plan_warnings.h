// Adds to the dry run of a rollback or an undo what an operator has to know before confirming it
// (Changes H14). `holdfastctl` and the web UI show these texts as they are.
//
// A disk error goes to the status of the search.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "holdfast/changes.pb.h"
#include "server/apply/staging_records.h"
#include "server/changes/search.h"

namespace holdfast::server {

// Returns a sentence with advice if the scope seems mistyped, or else an empty string. It does so
// if the revision `undo` has not changed it. If `undo` is 0, it does so if the scope has neither
// keys nor a history.
std::string DescribeEmptyScope(HistorySearch* search, const KeyScope& scope, int64_t undo);

// Finds the unfinished rollouts that a rollback or an undo overrules (Rollout S14).
class OverruledRollouts {
 public:
  OverruledRollouts(HistorySearch* search, const KeyScope& scope);

  // A rollback overrules those that have any key in its scope.
  void AddScope(const KeyScope& scope);
  // An undo overrules only those that have a key which it writes.
  void AddKey(std::string_view key);
  // Adds their ids to `plan`, with a warning for each.
  void Describe(v1::RestoreResponse* plan) const;

 private:
  struct Candidate {
    v1::Rollout record;
    std::vector<std::string> keys;  // Sorted.
    bool is_overruled = false;
  };
  std::vector<Candidate> candidates_;
};

}  // namespace holdfast::server
