#include "storage/mvcc/mvcc_merged_view.h"

#include <string>

namespace holdfast::storage::mvcc {

rocksdb::ReadOptions Sight::options() const {
  rocksdb::ReadOptions options;
  options.snapshot = snapshot;
  return options;
}

const Version* Sight::FindInLayers(Family family, const HashedKey& key) const {
  for (const std::shared_ptr<Layer>& layer : *layers) {
    const LayerTable::Node* const node = (*layer)[family].Find(key);
    const Version* const version = node != nullptr ? node->At(commit) : nullptr;
    if (version != nullptr) return version;
  }
  return nullptr;
}

absl::StatusOr<std::optional<std::string_view>> Sight::Get(Family family, std::string_view key,
                                                           rocksdb::PinnableSlice* pin) const {
  using Found = std::optional<std::string_view>;
  if (const Version* const version = FindInLayers(family, HashedKey(key)); version != nullptr) {
    return version->kind == Version::Kind::kDeletion ? Found() : version->bytes();
  }
  pin->Reset();
  const rocksdb::Status status =
      database->db()->Get(options(), database->handle(family), rocksdb::Slice(key), pin);
  if (status.IsNotFound()) return Found();
  if (!status.ok()) return ToStatus(status, "cannot read the store");
  return Found(pin->ToStringView());
}

FamilyCursor::FamilyCursor(const Sight& sight, Family family, std::string_view begin,
                           std::string_view end, Access access)
    : commit_(sight.commit), begin_(begin), end_(end) {
  // Without the bounds, a step beyond the last key would walk over all tombstones there.
  rocksdb::ReadOptions options = sight.options();
  if (!begin.empty()) options.iterate_lower_bound = &begin_;
  if (!end.empty()) options.iterate_upper_bound = &end_;
  if (access == Access::kBulk) {
    constexpr size_t kBulkReadBytes = size_t{128} << 10;
    options.fill_cache = false;
    options.readahead_size = kBulkReadBytes;
  }
  base_ = sight.database->NewIterator(family, options);
  for (auto layer = sight.layers->rbegin(); layer != sight.layers->rend(); ++layer) {
    heads_.push_back({.table = &(**layer)[family]});
  }
}

const LayerTable::Node* FamilyCursor::Behind(const Head& head) const {
  return up_ ? head.node->Next() : head.table->LastBefore(head.node->key());
}

void FamilyCursor::Place(Head* head, const LayerTable::Node* node) const {
  for (head->node = node; head->node != nullptr; head->node = Behind(*head)) {
    const std::string_view key = head->node->key();
    if (up_ ? !end_.empty() && key >= end_.ToStringView() : key < begin_.ToStringView()) break;
    head->version = head->node->At(commit_);
    if (head->version != nullptr) return;
  }
  head->node = nullptr;
}

void FamilyCursor::Seek(std::string_view key) {
  up_ = true;
  base_->Seek(rocksdb::Slice(key));
  for (Head& head : heads_) Place(&head, head.table->FirstFrom(key));
  Settle();
}

void FamilyCursor::SeekBack(std::string_view key) {
  up_ = false;
  base_->SeekForPrev(rocksdb::Slice(key));
  const std::string behind = std::string(key) + '\0';
  for (Head& head : heads_) Place(&head, head.table->LastBefore(behind));
  Settle();
}

void FamilyCursor::Step() {
  LeaveKey();
  Settle();
}

void FamilyCursor::Settle() {
  for (;; LeaveKey()) {
    valid_ = base_at_key_ = base_->Valid();
    version_ = nullptr;
    if (valid_) {
      key_ = base_->key().ToStringView();
    } else if (!base_->status().ok()) {
      return;
    }
    for (const Head& head : heads_) {
      if (head.node == nullptr) continue;
      const int order = !valid_ ? -1
                        : up_   ? head.node->key().compare(key_)
                                : key_.compare(head.node->key());
      if (order > 0) continue;
      if (order < 0) base_at_key_ = false;
      valid_ = true;
      key_ = head.node->key();
      version_ = head.version;
    }
    if (version_ == nullptr || version_->kind != Version::Kind::kDeletion) return;
  }
}

void FamilyCursor::LeaveKey() {
  if (in_layer()) {
    for (Head& head : heads_) {
      if (head.node != nullptr && head.node->key() == key_) Place(&head, Behind(head));
    }
  }
  if (base_at_key_) up_ ? base_->Next() : base_->Prev();
}

}  // namespace holdfast::storage::mvcc
