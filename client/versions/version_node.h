// One version of a mirror's records, and the chain that it belongs to. Private to
// client/versions.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <span>

#include "client/versions/expiry_index.h"
#include "client/versions/key_tree.h"
#include "client/versions/shard_table.h"
#include "client/versions/version_memory.h"
#include "holdfast/entry.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

inline EntryView ViewOf(const Record& record) {
  return {record.key(),   record.value(), record.create_revision, record.mod_revision,
          record.version, record.lease,   record.expires(),       record.metadata()};
}

// What one record adds to the two digests of a version.
struct RecordDigests {
  protocol::RecordDigest content;
  protocol::RecordDigest whole;
};
inline RecordDigests DigestsOf(const Record& record) {
  const protocol::RecordDigest content =
      protocol::DigestOfContent(record.key(), record.value(), record.expires(), record.metadata());
  return {content, protocol::DigestOfRecord(content, record.create_revision, record.mod_revision,
                                            record.version, record.lease)};
}

class VersionChain;

// Immutable once it is built, but for what concerns its end.
class VersionNode {
 public:
  ~VersionNode() { delete expiry_index_.load(); }

  // Readers and the writer alike. REQUIRES: somebody holds a reference, or the version is published
  // and the caller pinned.
  void Reference() { references.fetch_add(1, std::memory_order_relaxed); }
  // Never frees while the store lives: the writer does, later. Takes no lock but where some store
  // of this process died before its snapshots.
  void Unreference();
  // Returns the records that have expired by `time`. The first call sorts them, without a lock.
  std::span<const ExpiryIndex::Item> ExpiredBy(int64_t time) const;

  ShardTable table;
  KeyTree tree;
  uint64_t id = 0;  // its stamp; rises along the chain
  uint64_t revision = 0;
  size_t bytes = 0;     // of keys and values
  size_t leased = 0;    // records with a lease
  size_t expiring = 0;  // records with an expiry
  protocol::RecordDigest content;
  protocol::RecordDigest records;

  const VersionChain* chain = nullptr;
  std::atomic<uint64_t> references = 0;
  VersionNode* next = nullptr;        // the next newer one
  VersionMemory::Replaced replaced;   // what this one shows and `next` does not
  bool shares_nothing_newer = false;  // no newer version shows any of its nodes

 private:
  mutable std::atomic<const ExpiryIndex*> expiry_index_ = nullptr;  // Owned.
};

}  // namespace holdfast::internal
