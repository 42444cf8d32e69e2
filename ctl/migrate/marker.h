// The key in the target of a migration that records its progress.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "ctl/remote/remote.h"
#include "protocol/store_id.h"

namespace holdfast::ctl {

std::string MarkerKey();
// Returns whether the key is this marker, or one of those for users.
bool IsOfMigration(const std::string& key);

// What the marker in the target says.
struct Marker {
  uint64_t source_cluster = 0;
  std::string prefix;
  int64_t revision = 0;  // copied, or to be copied, at this one; then applied up to it
  bool copying = false;
  std::string next_key;  // while copying: what is below is there
  int part = 0;          // of `revision`, if that had to be split: so many are there
  int mends = 0;         // steps that brought back what expired while nobody kept it alive

  // A state of the source at or after `revision`. Its revision is 0 in an earlier release's marker.
  StoreState seen = {};
  protocol::StoreId replaced_by = {};  // The source has been seen with this newer store.

  std::string Encode() const;
  static std::optional<Marker> Decode(const std::string& text);
};

}  // namespace holdfast::ctl
