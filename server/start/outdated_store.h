// Replaces a member's outdated store by a snapshot that does not fit on the disk beside it.
//
// A member must not forget what it has promised under its id. So it restarts, is replaced under a
// new id as after damage (repair.h), and deletes the old store only once the others have committed
// that. The empty file DIR/outdated asks for this. The repair moves it aside with the store, where
// it marks data that may be deleted, so each start can finish what a crash has interrupted.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "absl/status/status.h"

namespace holdfast::server {

// Asks the next start to replace the store, if deleting it would free `missing_bytes`. Returns
// whether it has done so.
bool MarkStoreOutdated(const std::string& data_dir, uint64_t missing_bytes);

// Calls `replace_member` if the store is marked. If the cluster cannot be asked, the mark is
// removed, and the member starts with the store that it has.
void ReplaceIfOutdated(const std::string& data_dir,
                       const std::function<absl::Status()>& replace_member);

// Deletes the marked stores that a repair has moved aside. Damaged ones are kept.
void DeleteOutdatedStores(const std::string& data_dir);

}  // namespace holdfast::server
