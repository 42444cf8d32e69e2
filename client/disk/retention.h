// Decides which cache files of one prefix stay, and removes the others
// (docs/internals/disk-cache.md, "Retention"). Only one thread at a time may use it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/atomic_file.h"
#include "client/disk/cache_directory.h"

namespace holdfast::internal {

class Retention {
 public:
  // `before_step` is called with "remove" before each file that Prune removes.
  Retention(CachePlace place, std::string prefix, int files_max, base::FileStep before_step);

  // Records that a file is intact, so that it need not be read to find that out.
  void NoteIntact(uint64_t number) { health_[number] = Health::kIntact; }
  // Forgets what is known about the files, because their numbers may be used again.
  void Reset() { health_.clear(); }

  // Removes the files beyond the limit, with their logs. `in_probation` has the numbers of
  // the files that this process is going to mark as good.
  void Prune(const std::set<uint64_t>& in_probation);
  // Removes the unproven files that a good one has replaced.
  void RemoveReplaced();

 private:
  enum class Health { kIntact, kDamaged, kNotOurs };

  Health HealthOf(const GenerationName& name);
  std::set<uint64_t> ChooseKept(const std::vector<GenerationName>& intact,
                                const std::set<uint64_t>& in_probation) const;
  std::vector<GenerationName> List() const;
  bool HasGoodData(const GenerationName& name) const;
  bool Remove(const GenerationName& name);
  void RemoveOrphanedLogs() const;

  const CachePlace place_;
  const std::string prefix_;
  const size_t files_max_;
  const base::FileStep before_step_;
  std::map<uint64_t, Health> health_;
};

}  // namespace holdfast::internal
