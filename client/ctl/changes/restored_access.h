// Finds access that was revoked, and that a rollback or an undo would restore. It looks for deleted
// keys of the Cloudflare Workers KV API, which may be sessions, and for changes to the account
// records of a service (docs/use/accounts.md), which it recognizes under any prefix.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// The maximum number of keys that a warning lists. It only counts the rest.
inline constexpr size_t kRestoredAccessListedMax = 20;

// Returns whether this is the account record of a user, an API key or a session signing key.
bool IsAccountRecord(std::string_view key, std::string_view value);

// Collects the keys whose revert would restore access. `count` counts all of them, and `listed`
// holds the first few.
struct RestoredAccess {
  struct Finding {
    std::string key;
    std::string description;
  };
  std::vector<Finding> listed = {};
  int64_t count = 0;
  int64_t workers_kv_count = 0;  // How many of `count` are keys of Workers KV.
  bool complete = true;          // The caller clears this if some keys could not be checked.

  // Records the key if its change restores access. `difference` leads from the current value to the
  // value that would be restored.
  void CheckDifference(const v1::Difference& difference);
  // Returns the warning as whole lines, or "" if there is nothing to warn about.
  std::string Warning() const;
};

}  // namespace holdfast::ctl
