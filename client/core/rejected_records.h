// The records that a mirror (a client's in-memory copy of a prefix) has received but rejected. They
// are passed to readers that must not miss a revocation, which are Accounts, the library's checker
// of passwords and API keys, and the agent, which serves its mirrors to other programs.
#pragma once

#include <memory>
#include <set>
#include <string>

#include "holdfast/snapshot.h"

namespace holdfast::internal {

struct RejectedRecords {
  MirrorSnapshot records = {};  // The newest snapshot.
  // For Accounts: the served keys that a replaced store has changed or deleted since the mirror
  // first loaded it. May be null.
  std::shared_ptr<const std::set<std::string>> intended = nullptr;
  // For the agent's mirrors: the keys that the first rejected revision deleted, if it deleted
  // several and was rejected by itself. May be null.
  std::shared_ptr<const std::set<std::string, std::less<>>> mass_deletion = nullptr;
  // The keys whose changes have taken effect already, possibly before a restart. May be null.
  std::shared_ptr<const std::set<std::string, std::less<>>> enforced = nullptr;

  bool IsIntended(const std::string& key) const {
    return (intended != nullptr && intended->contains(key)) ||
           (enforced != nullptr && enforced->contains(key));
  }
};

}  // namespace holdfast::internal
