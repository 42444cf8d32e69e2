// Our own tokens (Auth T1 to T5): any member makes one by itself, and every member can check it.
//
//   "hf1." and base64url of: key's number (4) · user's id · password's id · logged time of issue ·
//   random · proof of the password (8 each) · HMAC-SHA256 of all before (16)
//
// Times are the cluster's logged time. Threads: all.
#pragma once

#include <array>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/time/time.h"
#include "base/secret.h"
#include "server/rights/auth_tables.h"
#include "wire/caller.h"

namespace holdfast::server {

struct TokenVerdict {
  Caller caller = {.kind = Caller::Kind::kBadToken};
  // Auth T4: it names what the tables do not know yet. `caller` holds only if they are the newest.
  bool from_the_future = false;
};

class Tokens {
 public:
  // About so many are remembered at least, and twice as many at most: those that were used last.
  static constexpr size_t kRemembered = 100'000;

  explicit Tokens(absl::Duration ttl) : ttl_ms_(absl::ToInt64Milliseconds(ttl)) {}

  static std::string NewKey();
  static bool LooksLikeOne(std::string_view text);
  // Its random number, in hex: names it in the audit log, and opens nothing. Empty: it is none.
  static std::string SerialOf(std::string_view text);
  // REQUIRES: there is a key, and the password is the user's.
  static std::string Issue(const AuthTables& tables, const UserRecord& user,
                           const base::Secret& password, uint64_t now_ms);
  // Auth L3: whether it was issued under the present key for this password, which is still the
  // user's.
  static bool Proves(std::string_view token, const AuthTables& tables, const UserRecord& user,
                     const base::Secret& password);

  // Counts as a use. Whether the user and its password are still there, Rights says.
  TokenVerdict Check(std::string_view token, const AuthTables& tables, uint64_t now_ms);

 private:
  static constexpr size_t kTextBytes = 84;
  static constexpr size_t kShards = 16;  // also keeps a map's growing short

  struct Text {
    std::array<char, kTextBytes> bytes;
    bool operator==(const Text& other) const;  // takes as long wherever they differ
    template <class H>
    friend H AbslHashValue(H state, const Text& text) {
      return H::combine_contiguous(std::move(state), text.bytes.data(), text.bytes.size());
    }
  };
  struct Known {
    Caller caller;
    uint32_t key_number = 0;
    uint64_t used_ms = 0;
  };
  struct Shard {
    Known* Find(const Text& text);
    Known* Add(const Text& text, const Known& known);

    std::mutex mutex;
    absl::flat_hash_map<Text, Known> recent;
    absl::flat_hash_map<Text, Known> older;  // forgotten when `recent` is full
  };

  const uint64_t ttl_ms_;
  std::array<Shard, kShards> shards_;
};

}  // namespace holdfast::server
