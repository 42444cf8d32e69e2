#include "server/changes/revocations.h"

#include <algorithm>
#include <optional>
#include <string_view>

#include "protocol/account_changes.h"
#include "protocol/large_values.h"

namespace holdfast::server {
namespace {

// Returns the newest value after the revision `older` that passes `test`, even if it was deleted.
template <class Test>
std::optional<std::string> LastValueSince(HistorySearch* search, std::string_view key,
                                          int64_t older, Test test) {
  std::optional<std::string> found;
  search->UpdateStatus(
      search->view().ScanKeyHistory(key, older, [&](const storage::EventView& event) {
        if (!event.is_delete && test(event.kv.value)) found.emplace(event.kv.value);
        return !found.has_value() && search->Step();
      }));
  return found;
}

// A record that was deleted or garbled without a tombstone is taken for a mistake. Whatever was
// revoked before that mistake still counts, and so does a tombstone that it has deleted.
std::string WhatAccountRegains(HistorySearch* search, std::string_view key, const std::string& then,
                               int64_t older) {
  const auto was_written = [&](const std::string& tombstone) {
    return LastValueSince(search, tombstone, older, [](std::string_view) { return true; })
        .has_value();
  };
  if (std::ranges::any_of(protocol::TombstonesOf(key, then), was_written)) {
    const std::string regained = protocol::AccessRegained(key, "", then);
    return regained.empty() ? "a removed user comes back" : regained;
  }
  const std::optional<std::string> last = LastValueSince(
      search, key, older,
      [key](std::string_view value) { return protocol::IsAccountRecord(key, value); });
  return last.has_value() ? protocol::AccessRegained(key, *last, then) : "";
}

}  // namespace

AccessChange AccessChangeOf(HistorySearch* search, const CredentialPrefixes& credentials,
                            const ChangedKey& changed, int64_t older) {
  const std::string_view key = changed.key;
  if (changed.older.has_value()) {
    const std::string& then = changed.older->value;
    if (protocol::IsAccountRecord(key, then))
      return {true, WhatAccountRegains(search, key, then, older)};
    if (protocol::IsTombstone(key, then)) return {true};
  } else if (changed.now.has_value()) {
    const std::string& now = changed.now->value;
    if (protocol::IsTombstone(key, now)) return {true, "the record of a removal is lost"};
    // The older signers stay retired, so without this one nothing could sign.
    if (protocol::IsSignerRecord(key, now))
      return {true, "a signer is lost that may have replaced another"};
    if (protocol::IsAccountRecord(key, now)) return {true};
  }
  // The parts of a large value follow their key.
  if (protocol::Upload::OfPart(key).has_value()) return {};
  if (IsCredentialKey(credentials, key))
    return {true, "a change under a prefix of credentials is reverted, which may be a revocation"};
  if (protocol::NamespacePrefixOf(key).empty()) return {};
  return {true, changed.now.has_value()
                    ? ""
                    : "a key of Workers KV comes back, which may be a session that has ended"};
}

}  // namespace holdfast::server
