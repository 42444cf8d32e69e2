#include "storage/mvcc/mvcc_merged_view.h"

#include <string>

namespace holdfast::storage::mvcc {

rocksdb::ReadOptions MergedView::options() const {
  rocksdb::ReadOptions options;
  options.snapshot = snapshot;
  return options;
}

const Version* MergedView::FindInBuffers(ColumnFamily family, const HashedKey& key) const {
  for (const std::shared_ptr<WriteBuffer>& buffer : *buffers) {
    const WriteBufferTable::Node* const node = (*buffer)[family].Find(key);
    const Version* const version = node != nullptr ? node->At(commit) : nullptr;
    if (version != nullptr) return version;
  }
  return nullptr;
}

absl::StatusOr<std::optional<std::string_view>> MergedView::Get(ColumnFamily family,
                                                                std::string_view key,
                                                                rocksdb::PinnableSlice* pin) const {
  using Found = std::optional<std::string_view>;
  if (const Version* const version = FindInBuffers(family, HashedKey(key)); version != nullptr) {
    return version->kind == Version::Kind::kDeletion ? Found() : version->bytes();
  }
  pin->Reset();
  const rocksdb::Status status =
      database->db()->Get(options(), database->handle(family), rocksdb::Slice(key), pin);
  if (status.IsNotFound()) return Found();
  if (!status.ok()) return ToStatus(status, "cannot read the store");
  return Found(pin->ToStringView());
}

ColumnFamilyCursor::ColumnFamilyCursor(const MergedView& view, ColumnFamily family,
                                       std::string_view begin, std::string_view end, Access access)
    : commit_(view.commit), begin_(begin), end_(end) {
  // Without the bounds, a step beyond the last key would walk over all tombstones there.
  rocksdb::ReadOptions options = view.options();
  if (!begin.empty()) options.iterate_lower_bound = &begin_;
  if (!end.empty()) options.iterate_upper_bound = &end_;
  if (access == Access::kBulk) {
    constexpr size_t kBulkReadBytes = size_t{128} << 10;
    options.fill_cache = false;
    options.readahead_size = kBulkReadBytes;
  }
  base_ = view.database->NewIterator(family, options);
  for (auto buffer = view.buffers->rbegin(); buffer != view.buffers->rend(); ++buffer) {
    heads_.push_back({.table = &(**buffer)[family]});
  }
}

const WriteBufferTable::Node* ColumnFamilyCursor::NextNode(const Head& head) const {
  return forward_ ? head.node->Next() : head.table->LastBefore(head.node->key());
}

void ColumnFamilyCursor::MoveHead(Head* head, const WriteBufferTable::Node* node) const {
  for (head->node = node; head->node != nullptr; head->node = NextNode(*head)) {
    const std::string_view key = head->node->key();
    if (forward_ ? !end_.empty() && key >= end_.ToStringView() : key < begin_.ToStringView()) break;
    head->version = head->node->At(commit_);
    if (head->version != nullptr) return;
  }
  head->node = nullptr;
}

void ColumnFamilyCursor::Seek(std::string_view key) {
  forward_ = true;
  base_->Seek(rocksdb::Slice(key));
  for (Head& head : heads_) MoveHead(&head, head.table->FirstFrom(key));
  FindLiveKey();
}

void ColumnFamilyCursor::SeekBack(std::string_view key) {
  forward_ = false;
  base_->SeekForPrev(rocksdb::Slice(key));
  const std::string successor = std::string(key) + '\0';
  for (Head& head : heads_) MoveHead(&head, head.table->LastBefore(successor));
  FindLiveKey();
}

void ColumnFamilyCursor::Step() {
  SkipCurrentKey();
  FindLiveKey();
}

void ColumnFamilyCursor::FindLiveKey() {
  for (;; SkipCurrentKey()) {
    valid_ = base_at_key_ = base_->Valid();
    version_ = nullptr;
    if (valid_) {
      key_ = base_->key().ToStringView();
    } else if (!base_->status().ok()) {
      return;
    }
    for (const Head& head : heads_) {
      if (head.node == nullptr) continue;
      const int order = !valid_    ? -1
                        : forward_ ? head.node->key().compare(key_)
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

void ColumnFamilyCursor::SkipCurrentKey() {
  if (in_buffer()) {
    for (Head& head : heads_) {
      if (head.node != nullptr && head.node->key() == key_) MoveHead(&head, NextNode(head));
    }
  }
  if (base_at_key_) forward_ ? base_->Next() : base_->Prev();
}

}  // namespace holdfast::storage::mvcc
