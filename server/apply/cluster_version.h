// The cluster version is a number in the replicated state that determines which commands the Raft
// log may contain, and how they are applied. It never falls. Stored formats, messages between
// members and `holdfastctl status` call it the level.
//
// A running cluster has at least kOldestPeerVersion (server/members/version_gate.h), and the newest
// version once all its members support that (version_raiser.h). The older ones matter because a log
// or a backup may have been written at any of them. Every condition on them is here.
#pragma once

#include <cstdint>

#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

inline constexpr uint32_t kNewestClusterVersion = 11;
// A member refuses a peer that does not support this version, which is that of release 1.0.0.
inline constexpr uint32_t kOldestPeerVersion = 10;
// The highest version that leaves the keys of server/apply/staging_keys.h to clients.
inline constexpr uint32_t kVersionWithoutReservedKeys = 3;

// Versions 4 to 6 were never stored, because they followed from the store's format.
constexpr bool IsKnownStoredVersion(uint32_t version) {
  return version <= kVersionWithoutReservedKeys ||
         (version >= 7 && version <= kNewestClusterVersion);
}

// How a log entry is applied at a cluster version. An entry must give the result that it gave when
// it was first applied, because a member replays its log after a crash, and a new member may get a
// log from its beginning (Auth G3). tests/upgrade/replay_test.cc checks that.
struct VersionRules {
  // A rollback or an approval needs no permission for its marker keys (Changes M2).
  bool exempts_marker_keys = false;
  // The keys of server/apply/staging_keys.h hold rules. Otherwise they are ordinary keys.
  bool reserves_staging_keys = false;
  // Pushes, undos and rollbacks pass the alarm NOSPACE.
  bool lets_corrections_pass = false;
  // The limits of prefixes are counted and enforced.
  bool enforces_limits = false;
  // The log may revoke certificates (TLS T16).
  bool has_revoked_certificates = false;
  // Writes must fit the schemas of their keys (Schemas J2).
  bool enforces_schemas = false;

  static constexpr VersionRules Of(uint32_t version) {
    return {.exempts_marker_keys = version >= 3,
            .reserves_staging_keys = version >= 7,
            .lets_corrections_pass = version >= 8,
            .enforces_limits = version >= 9,
            .has_revoked_certificates = version >= 11,
            .enforces_schemas = version >= 11};
  }
};

// Returns whether a put keeps its expiry and metadata, which needs store format 4. A release that
// did not know these fields passed them on unchecked, and applied the put without them.
inline bool KeepsAttributes(const storage::MvccStore::Writer& writer) {
  return writer.expiry().uses_attributes;
}

// What the backups of a restore contain.
struct RestoredContents {
  bool has_users = false;
  bool has_rules = false;  // Limits count as rules.
  bool has_limits = false;
  bool has_byte_rates = false;
  bool has_revoked_certificates = false;
  bool has_schemas = false;

  // The version with which the restored store begins. All members must import the same store, also
  // if some of them run 1.0.0 or were restored by an earlier release.
  constexpr uint32_t ClusterVersion() const {
    if (has_revoked_certificates || has_schemas) return 11;
    if (has_byte_rates) return 10;
    if (has_limits) return 9;
    if (has_rules) return 7;
    return has_users ? 2 : 0;
  }
};

}  // namespace holdfast::server
