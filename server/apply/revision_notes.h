// Reads who has made a revision, when and why (Changes H1). Threads: any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// nullopt: it has none. Errors: the disk's.
absl::StatusOr<std::optional<command::v1::Note>> NoteAt(const storage::MvccStore::View& view,
                                                        int64_t revision);

// For messages: "at revision 7 by deploy from 10.0.0.5", as far as it is known.
std::string DescribeRevision(const storage::MvccStore::View& view, int64_t revision);

}  // namespace holdfast::server
