#include "holdfast/snapshot.h"

#include <utility>

#include "client/versions/version_node.h"
#include "protocol/key_attributes.h"

namespace holdfast {
namespace {

// Returns a visitor of records that passes on those which have not expired by `time`.
auto VisitUnexpired(int64_t time, absl::FunctionRef<bool(const EntryView&)> visit) {
  return [time, visit](const internal::Record* record) {
    const EntryView entry = internal::ViewOf(*record);
    return protocol::HasExpired(entry.expires, time) || visit(entry);
  };
}

}  // namespace

MirrorSnapshot::MirrorSnapshot(const MirrorSnapshot& other)
    : node_(other.node_), expired_until_(other.expired_until_) {
  if (node_ != nullptr) node_->Reference();
}
MirrorSnapshot::MirrorSnapshot(MirrorSnapshot&& other) noexcept
    : node_(std::exchange(other.node_, nullptr)), expired_until_(other.expired_until_) {}
MirrorSnapshot& MirrorSnapshot::operator=(MirrorSnapshot other) noexcept {
  std::swap(node_, other.node_);
  expired_until_ = other.expired_until_;
  return *this;
}
MirrorSnapshot::~MirrorSnapshot() {
  if (node_ != nullptr) node_->Unreference();
}

std::optional<EntryView> MirrorSnapshot::Find(std::string_view key) const {
  const internal::Record* record = node_ == nullptr ? nullptr : node_->table.Find(key);
  if (record == nullptr || protocol::HasExpired(record->expires(), expired_until_))
    return std::nullopt;
  return internal::ViewOf(*record);
}

void MirrorSnapshot::Scan(std::string_view prefix,
                          absl::FunctionRef<bool(const EntryView&)> visit) const {
  if (node_ != nullptr) node_->tree.Scan(prefix, VisitUnexpired(expired_until_, visit));
}

void MirrorSnapshot::ScanFrom(std::string_view from,
                              absl::FunctionRef<bool(const EntryView&)> visit) const {
  if (node_ != nullptr) node_->tree.ScanFrom(from, VisitUnexpired(expired_until_, visit));
}

std::vector<Entry> MirrorSnapshot::Entries(std::string_view prefix) const {
  std::vector<Entry> entries;
  if (prefix.empty()) entries.reserve(size());
  Scan(prefix, [&](const EntryView& entry) {
    entries.push_back(entry.ToEntry());
    return true;
  });
  return entries;
}

size_t MirrorSnapshot::size() const {
  return node_ == nullptr ? 0 : node_->table.size() - node_->ExpiredBy(expired_until_).size();
}
size_t MirrorSnapshot::bytes() const {
  if (node_ == nullptr) return 0;
  const auto expired = node_->ExpiredBy(expired_until_);
  return node_->bytes - (expired.empty() ? 0 : expired.back().bytes_so_far);
}
uint64_t MirrorSnapshot::revision() const { return node_ == nullptr ? 0 : node_->revision; }

}  // namespace holdfast
