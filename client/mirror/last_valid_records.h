// Remembers the last record of each live value that its parser has accepted, and decides when to
// save it in the disk cache. A live value is a key that a mirror keeps parsed. One that is opened
// later, in this process, a forked child or a successor, starts with that record if its key is
// deleted or invalid by then.
//
// It holds only the store's own records, and never the value of an override or a trial. The class
// does no I/O, and is not thread-safe.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "client/versions/store_records.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

class LastValidRecords {
 public:
  // Unchanged records are saved again this often, in case a write has failed or a file was removed.
  static constexpr absl::Duration kSaveAgainEvery = absl::Minutes(1);

  // Remembers a record that a parser has accepted.
  void Add(const Entry& record);
  // Remembers the record of `key` in `served`, if it has the digest `parsed`.
  void AddIfParsed(const StoreRecords& served, std::string_view key,
                   const protocol::RecordDigest& parsed);
  std::optional<Entry> Find(std::string_view key) const;
  void Clear() { records_.clear(); }

  // Returns the records that are due to be saved. All are due once the store has been replaced.
  std::vector<Entry> TakeUnsaved(const protocol::StoreId& store, absl::Duration now);

 private:
  struct Remembered {
    Entry record;
    protocol::RecordDigest content;
    bool is_saved = false;
  };

  std::map<std::string, Remembered, std::less<>> records_;
  protocol::StoreId saved_store_;
  absl::Duration save_again_at_;
};

}  // namespace holdfast::internal
