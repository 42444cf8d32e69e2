#include "client/versions/store_records.h"

#include <cstdint>
#include <set>

#include "client/versions/version_store.h"

namespace holdfast::internal {

EntryView ToView(const Entry& entry) {
  return {entry.key,     entry.value, entry.create_revision, entry.mod_revision,
          entry.version, entry.lease, entry.expires,         entry.metadata};
}

protocol::RecordDigest DigestOfEntry(const EntryView& entry) {
  return protocol::DigestOfRecord(
      protocol::DigestOfContent(entry.key, entry.value, entry.expires, entry.metadata),
      entry.create_revision, entry.mod_revision, entry.version, entry.lease);
}

std::optional<EntryView> StoreRecords::Find(std::string_view key) const {
  if (hidden == nullptr) return shown.Find(key);
  const auto found = hidden->find(key);
  if (found == hidden->end()) return shown.Find(key);
  const std::optional<Entry>& entry = found->second;
  return entry.has_value() ? std::optional(ToView(*entry)) : std::nullopt;
}

void StoreRecords::ScanFrom(std::string_view from,
                            absl::FunctionRef<bool(const EntryView&)> visit) const {
  if (hidden == nullptr) return shown.ScanFrom(from, visit);
  auto next = hidden->lower_bound(from);
  bool more = true;
  const auto visit_next = [&] {
    const std::optional<Entry>& entry = (next++)->second;
    if (entry.has_value()) more = visit(ToView(*entry));
  };
  shown.ScanFrom(from, [&](const EntryView& entry) {
    while (more && next != hidden->end() && next->first <= entry.key) visit_next();
    if (more && !hidden->contains(entry.key)) more = visit(entry);
    return more;
  });
  while (more && next != hidden->end()) visit_next();
}

bool StoreRecords::IsEmpty() const {
  if (hidden == nullptr) return shown.size() == 0;
  bool is_empty = true;
  ScanFrom("", [&is_empty](const EntryView&) { return is_empty = false; });
  return is_empty;
}

protocol::RecordDigest StoreRecords::Digest() const {
  protocol::RecordDigest digest = VersionStore::RecordsDigest(shown);
  if (hidden == nullptr) return digest;
  for (const auto& [key, entry] : *hidden) {
    if (const std::optional<EntryView> over = shown.Find(key)) digest.Remove(DigestOfEntry(*over));
    if (entry.has_value()) digest.Add(DigestOfEntry(ToView(*entry)));
  }
  return digest;
}

void StoreRecords::ForEachChangedKey(const StoreRecords& newer,
                                     absl::FunctionRef<void(std::string_view key)> visit) const {
  std::set<std::string_view> overridden;
  for (const HiddenRecords* const records : {hidden.get(), newer.hidden.get()}) {
    if (records == nullptr) continue;
    for (const auto& [key, entry] : *records) overridden.insert(key);
  }
  VersionStore::Diff(shown, newer.shown, SIZE_MAX,
                     [&](std::string_view key, const EntryView*, const EntryView*) {
                       if (!overridden.contains(key)) visit(key);
                     });
  const auto digest = [](const std::optional<EntryView>& entry) {
    return entry.has_value() ? DigestOfEntry(*entry) : protocol::RecordDigest();
  };
  for (const std::string_view key : overridden) {
    if (digest(Find(key)) != digest(newer.Find(key))) visit(key);
  }
}

}  // namespace holdfast::internal
