#include "client/core/override_layer.h"

#include <algorithm>
#include <utility>

namespace holdfast::internal {
namespace {

void WriteOverrideTo(const Override& file, VersionStore& store) {
  for (const Entry& entry : file.put) store.Put(internal::ToView(entry));
  for (const std::string& key : file.deleted) store.Delete(key);
}

}  // namespace

Override Combine(const Override& lower, const Override& upper) {
  if (!upper.present) return lower;
  Override both = upper;
  for (const Entry& entry : lower.put) {
    if (!upper.Names(entry.key)) both.put.push_back(entry);
  }
  for (const std::string& key : lower.deleted) {
    if (!upper.Names(key)) both.deleted.push_back(key);
  }
  std::ranges::sort(both.put, {}, &Entry::key);
  std::ranges::sort(both.deleted);
  return both;
}

std::shared_ptr<const HiddenRecords> Overlay::hidden() {
  if (layer_ == nullptr) return nullptr;
  if (hidden_copy_ == nullptr) hidden_copy_ = std::make_shared<HiddenRecords>(hidden_);
  return hidden_copy_;
}

void Overlay::Put(const EntryView& entry) {
  if (const auto it = hidden_.find(entry.key); it != hidden_.end()) {
    it->second = entry.ToEntry();
    hidden_copy_ = nullptr;
  } else {
    store_->Put(entry);
  }
}

void Overlay::Delete(std::string_view key) {
  if (const auto it = hidden_.find(key); it != hidden_.end()) {
    it->second.reset();
    hidden_copy_ = nullptr;
  } else {
    store_->Delete(key);
  }
}

void Overlay::Replace(RecordBatch records) {
  hidden_copy_ = nullptr;
  for (auto& [key, entry] : hidden_) entry.reset();
  if (!hidden_.empty()) {
    records.ForEach([this](const EntryView& entry) {
      if (const auto it = hidden_.find(entry.key); it != hidden_.end())
        it->second = entry.ToEntry();
    });
  }
  store_->Replace(std::move(records));
  if (layer_ != nullptr) WriteOverrideTo(layer_->file, *store_);
}

std::shared_ptr<const OverrideLayer> Overlay::SetOverride(const Override& file,
                                                          const MirrorSnapshot& head) {
  auto before = std::exchange(hidden_, {});
  hidden_copy_ = nullptr;
  keys_.clear();
  for (const auto& [key, entry] : before) keys_.insert(key);
  const auto hide = [&](const std::string& key) {
    keys_.insert(key);
    if (auto hidden = before.extract(key)) {
      hidden_.insert(std::move(hidden));
    } else if (const std::optional<EntryView> entry = head.Find(key)) {
      hidden_.emplace(key, entry->ToEntry());
    } else {
      hidden_.emplace(key, std::nullopt);
    }
  };
  for (const Entry& entry : file.put) hide(entry.key);
  for (const std::string& key : file.deleted) hide(key);
  for (const auto& [key, entry] : before) {
    if (entry.has_value()) {
      store_->Put(ToView(*entry));
    } else {
      store_->Delete(key);
    }
  }
  WriteOverrideTo(file, *store_);
  layer_.reset();
  if (file.present) {
    layer_ = std::make_shared<OverrideLayer>(OverrideLayer{file, DefaultsWith(file)});
  }
  return layer_;
}

void Overlay::SetProposedChange(const Override& change, const MirrorSnapshot& head) {
  SetOverride(change, head);
  keys_.clear();
}

MirrorSnapshot Overlay::DefaultsWith(const Override& file) {
  if (defaults_->empty() && !file.present) return {};
  // The store is reused, because snapshots that outlive their VersionStore slow readers down
  // (client/versions).
  if (defaults_store_ == nullptr) defaults_store_ = std::make_unique<VersionStore>();
  defaults_store_->Clear();
  for (const Entry& entry : *defaults_) {
    defaults_store_->Put({.key = entry.key, .value = entry.value});
  }
  WriteOverrideTo(file, *defaults_store_);
  return defaults_store_->Build(0);
}

}  // namespace holdfast::internal
