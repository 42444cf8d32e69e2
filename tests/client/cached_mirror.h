// Stands for a mirror in tests of the disk cache: its records, and the keys that it has changed
// since it last gave them to the cache.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "client/disk/last_good.h"
#include "client/versions/store_records.h"

namespace holdfast::test {

struct CachedMirror {
  using Entries = std::map<std::string, Entry, std::less<>>;

  // Applies the next revision. A record whose value is empty deletes its key.
  void Change(Entry record) {
    const protocol::RecordDigest before = digest;
    const std::string key = record.key;
    record.mod_revision = ++revision;
    if (const auto old = records.extract(key))
      digest.Remove(internal::DigestOfEntry(internal::ToView(old.mapped())));
    if (!record.value.empty()) {
      digest.Add(internal::DigestOfEntry(internal::ToView(record)));
      records[key] = std::move(record);
    }
    internal::ChangedKeys step(before, revision - 1, digest);
    step.Add(key);
    changed.Extend(std::move(step));
  }
  void Put(uint64_t number, std::string value) {
    Change({.key = fmt::format("/config/{:06}", number), .value = std::move(value)});
  }
  // Takes the data of `other` in one update, without seeing the revisions in between.
  void JumpTo(const CachedMirror& other,
              internal::ChangedKeys::Order order = internal::ChangedKeys::Order::kForward) {
    internal::ChangedKeys step(digest, revision, other.digest, order);
    for (const auto& [from, to] : {std::pair(&std::as_const(records), &other.records),
                                   std::pair(&other.records, &std::as_const(records))}) {
      for (const auto& [key, record] : *from) {
        const auto same = to->find(key);
        if (same == to->end() || same->second.mod_revision != record.mod_revision) step.Add(key);
      }
    }
    changed.Extend(std::move(step));
    records = other.records;
    digest = other.digest;
    revision = other.revision;
    store = other.store;
  }

  internal::CacheUpdate TakeUpdate(const internal::Claim& claim) {
    const auto kept = std::make_shared<const Entries>(records);
    const auto scan = [kept](internal::RecordVisitor visit) {
      for (const auto& [key, record] : *kept) {
        if (!visit(internal::ToView(record))) return;
      }
    };
    const auto find = [kept](std::string_view key) {
      const auto at = kept->find(key);
      return at == kept->end() ? std::nullopt : std::optional(internal::ToView(at->second));
    };
    return {.info = {store, revision, claim, held_before},
            .digest = digest,
            .scan = scan,
            .find = find,
            .changed = std::exchange(changed, internal::ChangedKeys(digest, revision)),
            .may_revoke = may_revoke,
            .withdrawals = withdrawals};
  }

  Entries records = {};
  protocol::RecordDigest digest = {};
  protocol::StoreId store = {7, 9};
  uint64_t revision = 0;
  internal::ChangedKeys changed = {};
  std::vector<internal::SnapshotSummary> held_before = {};
  bool may_revoke = false;
  internal::Withdrawals withdrawals = {};
  internal::Urgency urgency = internal::Urgency::kNormal;
};

}  // namespace holdfast::test
