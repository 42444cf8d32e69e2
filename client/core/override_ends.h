// Decides when the override of a key has ended, which is when a write that is newer than the
// override has given the key the same value (docs/internals/mirror.md, "The end of an override").
// An override is an operator's file that replaces some values on one machine.
//
// A mirror that lags may still receive writes from before the override, which a bad one may follow.
// So until it has caught up once, only the key's newest record counts. The class does no I/O, and
// is not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "client/core/version.h"
#include "client/disk/override_file.h"
#include "etcd/kv.pb.h"

namespace holdfast::internal {

class OverrideEnds {
 public:
  // Begins to follow the keys of `file`. A key whose value has not changed keeps its state. `head`
  // has all that the mirror has received so far.
  void Follow(const Override& file, const Version& head);
  void OnEvent(const mvccpb::Event& event, const Version& head);
  // Call this when `head` is proven to be fresh.
  void OnFresh(const Version& head);

  // Returns the part of the override that has ended by a write which `served` includes.
  Override EndedIn(const Version& served) const;
  // Returns true once after that part may have grown.
  bool TakeNews(const Version& served);

 private:
  struct Key {
    std::optional<std::string> value;  // Absent if the override deletes the key.
    // The mirror's position when it got the override, or when it first caught up afterwards. The
    // revision is 0 if it had no data. This version has no records.
    Version since;
    bool existed = false;  // Whether the store had the key at that position.
    bool has_caught_up = false;
    uint64_t ended_at = 0;
  };

  static Key StartOf(const std::string& name, std::optional<std::string> value,
                     const Version& head);
  void End(Key& key, uint64_t revision);

  std::map<std::string, Key, std::less<>> keys_;
  uint64_t news_at_ = 0;  // The newest end that TakeNews has not reported, or 0.
};

}  // namespace holdfast::internal
