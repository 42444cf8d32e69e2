#include "client/versions/record_batch.h"

#include <utility>

#include "client/versions/version_memory.h"
#include "client/versions/version_node.h"

namespace holdfast::internal {

RecordBatch::RecordBatch(RecordBatch&& other) noexcept
    : content_(std::exchange(other.content_, {})) {}

RecordBatch& RecordBatch::operator=(RecordBatch&& other) noexcept {
  RecordBatch taken(std::move(other));
  std::swap(content_, taken.content_);
  return *this;
}

RecordBatch::~RecordBatch() {
  for (Record* const record : content_.records) VersionMemory::FreeUnowned(record);
}

void RecordBatch::Add(const EntryView& entry) {
  std::vector<Record*>& records = content_.records;
  if (!records.empty() && entry.key <= records.back()->key()) content_.is_ascending = false;
  records.push_back(Record::Write(entry, VersionMemory::AllocateUnowned(Record::BytesFor(entry))));
  content_.bytes += entry.key.size() + entry.value.size() + entry.metadata.size();
  content_.leased += entry.lease != 0 ? 1 : 0;
  content_.expiring += entry.expires != 0 ? 1 : 0;
  const protocol::RecordDigest content =
      protocol::DigestOfContent(entry.key, entry.value, entry.expires, entry.metadata);
  content_.content_digest.Add(content);
  content_.records_digest.Add(protocol::DigestOfRecord(
      content, entry.create_revision, entry.mod_revision, entry.version, entry.lease));
}

void RecordBatch::ForEach(absl::FunctionRef<void(const EntryView&)> visit) const {
  for (const Record* const record : content_.records) visit(ViewOf(*record));
}

}  // namespace holdfast::internal
