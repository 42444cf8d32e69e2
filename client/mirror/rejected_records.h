// The records that a mirror (a client's in-memory copy of a prefix) has received but rejected. They
// are passed to readers that must not miss a revocation, which are Accounts, the library's checker
// of passwords and API keys, and the agent, which serves its mirrors to other programs. The guard
// that is mentioned below is the mirror's check against mass deletions.
#pragma once

#include <cstddef>
#include <memory>
#include <set>
#include <string>

#include "holdfast/snapshot.h"

namespace holdfast::internal {

struct RejectedRecords {
  // The maximum number of keys in `intended`, which is copied at each change. Further keys are left
  // out, so they count as part of the bad change.
  static constexpr size_t kIntendedKeysMax = 4096;

  MirrorSnapshot records = {};  // The newest snapshot.
  // The keys that were changed or removed after the rejection, in steps that would have passed the
  // guard by themselves. They are assumed not to be part of the bad change. May be null.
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
