// What members remember of repairs (Changes M1): ordinary keys with JSON in them, so they are
// replicated, backed up, and readable by any client and without a quorum.
//
//   holdfast/accepted/PREFIX    an Acceptance of all that happened below PREFIX
//   holdfast/accepted-only/N    an Acceptance of one revision of a rollback or an undo
//   holdfast/repair/PREFIX      a Repair: a rollback in parts that is not finished
//
// Nothing reserves these keys: a value that a member did not write is passed over.
// Threads: any.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/changes.pb.h"
#include "holdfast/client.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// The oldest goes when another comes.
inline constexpr size_t kAcceptancesMax = 256;
// One more is refused.
inline constexpr size_t kRepairsMax = 64;

bool IsMarkKey(std::string_view key);
std::string AcceptedKey(std::string_view prefix);
std::string AcceptedOnlyKey(int64_t planned_at_revision);
std::string RepairKey(std::string_view prefix);

// Without the revision that writes it, which its author cannot know: that is the key's.
std::string EncodeMark(const google::protobuf::Message& mark);

struct AcceptanceMark {
  std::string key;
  v1::Acceptance acceptance;  // its last revision is the key's mod_revision
};
// Of every incarnation, the newest first. Errors: the disk's.
absl::StatusOr<std::vector<AcceptanceMark>> ReadAcceptances(const storage::MvccStore::View& view);

struct RepairMark {
  int64_t mod_revision = 0;
  v1::Repair repair;  // with `lost` and `first_revision`
};
// By prefix. `incarnation`: the cluster's.
absl::StatusOr<std::vector<RepairMark>> ReadRepairs(const storage::MvccStore::View& view,
                                                    uint64_t incarnation);

}  // namespace holdfast::server
