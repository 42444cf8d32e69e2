#include "client/mirror/last_valid_records.h"

#include <utility>

namespace holdfast::internal {

void LastValidRecords::Add(const Entry& record) {
  records_[record.key] = {record, protocol::DigestOfContent(record.key, record.value)};
}

void LastValidRecords::AddIfParsed(const StoreRecords& served, std::string_view key,
                                   const protocol::RecordDigest& parsed) {
  const std::optional<EntryView> record = served.Find(key);
  if (!record.has_value()) return;
  const auto known = records_.find(key);
  const bool is_known = known != records_.end() && known->second.content == parsed &&
                        known->second.record.create_revision == record->create_revision;
  if (!is_known && protocol::DigestOfContent(key, record->value) == parsed) Add(record->ToEntry());
}

std::optional<Entry> LastValidRecords::Find(std::string_view key) const {
  const auto known = records_.find(key);
  if (known == records_.end()) return std::nullopt;
  return known->second.record;
}

std::vector<Entry> LastValidRecords::TakeUnsaved(const protocol::StoreId& store,
                                                 absl::Duration now) {
  const bool takes_all = std::exchange(saved_store_, store) != store || now >= save_again_at_;
  if (takes_all) save_again_at_ = now + kSaveAgainEvery;
  std::vector<Entry> unsaved;
  for (auto& [key, known] : records_) {
    if (!std::exchange(known.is_saved, true) || takes_all) unsaved.push_back(known.record);
  }
  return unsaved;
}

}  // namespace holdfast::internal
