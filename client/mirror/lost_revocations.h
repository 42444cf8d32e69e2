// Remembers the account records to which a restore has given back access, until that access is
// revoked again or an operator keeps it (Accounts U10). A mirror finds them by comparing its
// records with those of the store that has replaced its own, and reports them for `doctor`.
//
// A `head` is the mirror's newest version, whether it is served or not, and must be built. The
// class does no I/O, and is not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "client/core/version.h"
#include "holdfast/client.pb.h"
#include "protocol/account_changes.h"

namespace holdfast::internal {

class LostRevocations {
 public:
  // The records beyond this size are only counted. It is enough for about 10,000.
  static constexpr size_t kBytesMax = size_t{4} << 20;

  // `saved` is a result of Encode. If it is anything else, the list begins empty.
  explicit LostRevocations(std::string_view prefix, std::string_view saved = {});

  // Adds what `head` has lost of `before`, which was the head in the previous history.
  void Find(const Version& before, const Version& head);
  // Drops what has ended in `head`. Returns true if Encode has a new result.
  bool Update(const Version& head);
  // Adds what another process has found.
  void Merge(LostRevocations other, const Version& head);

  bool empty() const { return lost_.empty() && unlisted_ == 0; }
  // Changes whenever Fill has something else to report.
  uint32_t change_count() const { return change_count_; }
  void Fill(v1::PrefixReport* report) const;
  // Returns an empty string for an empty list. The result has password hashes, as a cache file has.
  std::string Encode() const;

 private:
  struct Loss {
    std::string record;   // The key without the prefix.
    std::string revoked;  // The value before the restore. It is empty if the record was removed.
    std::string restored;

    auto operator<=>(const Loss&) const = default;
    size_t bytes() const;
  };
  struct Remainder {
    std::optional<uint64_t> revision;  // That of the record for which `gain` holds, or 0 if none.
    protocol::AccessGain gain;
  };

  void Add(Loss loss);
  uint64_t RevisionOfKeeping(const Version& version) const;

  std::string prefix_;
  std::map<Loss, Remainder> lost_;
  size_t bytes_ = 0;
  uint64_t unlisted_ = 0;
  // The head at the last Update: its store, and the revision of its protocol::kKeepRestoredKey.
  uint64_t incarnation_ = 0;
  uint64_t kept_at_ = 0;
  std::optional<uint64_t> updated_build_;
  uint32_t change_count_ = 0;
};

}  // namespace holdfast::internal
