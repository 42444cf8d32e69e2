// MvccStore::View over the state that all views of one commit share.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "storage/mvcc/mvcc_folds.h"
#include "storage/mvcc/mvcc_reader.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

class RocksView : public MvccStore::View {
 public:
  explicit RocksView(std::shared_ptr<const PinnedState> pinned);

  const AppliedState& applied() const override { return pinned_->committed().applied; }
  void SetWorkMeter(WorkMeter meter) override { reader_.SetWorkMeter(std::move(meter)); }
  absl::Status Range(const RangeOptions& options, RangeResult* result) const override;
  absl::StatusOr<std::optional<KeyValue>> Get(std::string_view key) const override;
  absl::Status GetMany(
      absl::Span<const std::string_view> keys,
      absl::FunctionRef<bool(size_t index, const KeyValueView* kv)> visit) const override;
  absl::StatusOr<std::optional<std::string>> GetMeta(std::string_view key) const override;
  absl::Status ScanMeta(std::string_view prefix, std::string_view from,
                        const MvccStore::MetaVisitor& visit) const override;
  absl::Status ScanRecords(std::string_view from,
                           const std::function<bool(const KeyValueView&)>& visit) const override;
  absl::Status ScanRecordsAt(int64_t revision, std::string_view from,
                             const std::function<bool(const KeyValueView&)>& visit) const override;
  absl::Status ScanHistory(int64_t from_revision, KeyFilter with_previous,
                           EventVisitor visit) const override;
  absl::Status ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                             const MvccStore::KeyVisitor& visit) const override;
  absl::Status ScanHistoryBack(int64_t before, KeyFilter with_previous,
                               EventVisitor visit) const override;
  absl::Status ScanKeyHistory(std::string_view key, int64_t since,
                              EventVisitor visit) const override;
  absl::Status ScanChanged(const KeySpan& keys, int64_t since, ChangeVisitor visit) const override;
  absl::StatusOr<std::optional<RevisionNote>> FindNote(int64_t revision) const override;

 private:
  int64_t NotCompacted(int64_t revision) const;

  const std::shared_ptr<const PinnedState> pinned_;
  const MergedView sight_;
  RecordReader reader_;
};

}  // namespace holdfast::storage::mvcc
