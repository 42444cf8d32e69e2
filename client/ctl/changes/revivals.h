// Finds the revocations that a rollback or an undo would take back: deletions in Workers KV, and
// changes of accounts (docs/use/accounts.md), which are recognized under any prefix.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

inline constexpr size_t kRevivalsNamedMax = 20;

// Whether this is the record of a user, an API key or a signer.
bool IsAccountRecord(std::string_view key, std::string_view value);

struct Revivals {
  struct One {
    std::string key;
    std::string what;
  };
  std::vector<One> named = {};
  int64_t count = 0;
  int64_t of_workers_kv = 0;
  bool complete = true;  // False: not all keys could be looked at.

  // `difference` leads from what is there now to what would be restored.
  void Consider(const v1::Difference& difference);
  // Whole lines; empty if there is nothing to warn of.
  std::string Warning() const;
};

}  // namespace holdfast::ctl
