#include "client/versions/version_store.h"

#include <malloc.h>

#include <algorithm>
#include <atomic>
#include <deque>
#include <mutex>
#include <new>
#include <utility>
#include <vector>

#include "client/versions/pins.h"
#include "client/versions/version_memory.h"
#include "client/versions/version_node.h"
#include "protocol/key_attributes.h"

namespace holdfast::internal {
namespace {

bool SameRecord(const Record& record, const EntryView& entry) {
  return record.mod_revision == entry.mod_revision &&
         record.create_revision == entry.create_revision && record.version == entry.version &&
         record.lease == entry.lease && record.expires() == entry.expires &&
         record.metadata() == entry.metadata && record.value() == entry.value &&
         record.key() == entry.key;
}

void AddDigests(VersionNode& version, const Record& record, bool add) {
  const auto [content, whole] = DigestsOf(record);
  if (add) {
    version.content.Add(content);
    version.records.Add(whole);
  } else {
    version.content.Remove(content);
    version.records.Remove(whole);
  }
}

}  // namespace

// The versions, oldest first, and their memory. Outlives the store while there are snapshots.
// Threads: one at a time; the writer, or, after the store's end, whoever holds Orphans::mutex.
class VersionChain {
 public:
  VersionMemory memory;
  VersionNode* oldest = nullptr;
  VersionNode* head = nullptr;

  // Makes `version` the newest one. What it replaced goes with the one before it.
  void Append(VersionNode* version, VersionMemory::Replaced replaced) {
    if (head == nullptr) {
      oldest = version;
    } else {
      head->replaced = std::move(replaced);
      head->next = version;
    }
    head = version;
    ++length_;
  }
  // Frees the versions that nobody can see. Unless `is_thorough` is set, a long chain is searched
  // beyond its first such versions only once it has doubled, which keeps the cost constant.
  void Reclaim(bool is_thorough = false) {
    const bool searches = is_thorough || length_ <= kShortChain || length_ >= 2 * searched_length_;
    VersionNode* older = nullptr;
    for (VersionNode* version = oldest; version != nullptr;) {
      VersionNode* const next = version->next;
      if (version->references.load() == 0) {
        Free(older, version);
      } else if (searches) {
        older = version;
      } else {
        return;
      }
      version = next;
    }
    searched_length_ = length_;
  }

 private:
  static constexpr size_t kShortChain = 16;

  // `older` precedes `version` in the chain, or is null. It keeps the nodes that it shows too.
  void Free(VersionNode* older, VersionNode* version) {
    (older != nullptr ? older->next : oldest) = version->next;
    if (head == version) head = older;
    --length_;
    const bool shares = older != nullptr && !older->shares_nothing_newer;
    const uint64_t first_own_stamp = shares ? older->id + 1 : 0;
    for (const VersionMemory::Block& block : version->replaced) {
      if (shares && VersionMemory::StampOf(block.node) < first_own_stamp) {
        older->replaced.push_back(block);
      } else {
        memory.Free(block.node, block.bytes);
      }
    }
    if (version->shares_nothing_newer) {
      version->tree.Free(memory, first_own_stamp);
      version->table.Free(memory, first_own_stamp);
      if (shares) {
        older->replaced = {};
        older->shares_nothing_newer = true;
      }
    }
    delete version;
  }

  size_t length_ = 0;
  size_t searched_length_ = 0;
};

namespace {

// Chains whose store is gone, while snapshots keep some of their versions.
struct Orphans {
  std::atomic<size_t> count = 0;
  std::mutex mutex;
  std::vector<VersionChain*> chains;

  void Adopt(VersionChain* chain) {
    const std::lock_guard lock(mutex);
    chains.push_back(chain);
    count.fetch_add(1);
    ReclaimLocked();
  }
  void Reclaim() {
    const std::lock_guard lock(mutex);
    ReclaimLocked();
  }

 private:
  void ReclaimLocked() {
    std::erase_if(chains, [&](VersionChain* chain) {
      chain->Reclaim();
      if (chain->oldest != nullptr) return false;
      delete chain;
      count.fetch_sub(1);
      return true;
    });
  }
};

// Never destroyed: snapshots may be released after main() has ended.
Orphans& TheOrphans() {
  static Orphans& orphans = *new Orphans;
  return orphans;
}

}  // namespace

void VersionNode::Unreference() {
  // Nothing of the version may be touched after this. The last one to let go and a store that ends
  // at the same time: both orders are sequentially consistent, so either the store sees no
  // reference, or this sees an orphan.
  if (references.fetch_sub(1) != 1) return;
  Orphans& orphans = TheOrphans();
  if (orphans.count.load() > 0) orphans.Reclaim();
}

std::span<const ExpiryIndex::Item> VersionNode::ExpiredBy(int64_t time) const {
  if (time == 0 || expiring == 0) return {};
  if (expiry_index_.load() == nullptr) {
    const auto* const built = new ExpiryIndex(tree);
    const ExpiryIndex* none = nullptr;
    if (!expiry_index_.compare_exchange_strong(none, built)) delete built;
  }
  return expiry_index_.load()->ExpiredBy(time);
}

class VersionStore::Impl {
 public:
  Impl() {
    Build(0);
    Publish(chain_->head, VersionInfo());
  }

  // REQUIRES: no reader is in Current() or Visit(), nor will be.
  ~Impl() {
    AbandonBuilding();
    Unpublish(published_.load());
    for (const Retired& old : retired_) Unpublish(old.publication);
    chain_->head->shares_nothing_newer = true;
    chain_->head->references.fetch_sub(1);
    TheOrphans().Adopt(chain_);
  }

  VersionNode* Current(absl::FunctionRef<void(const VersionInfo&)> look) const {
    const Reading reading(*this);
    reading.published.version->Reference();
    look(reading.published.info);
    return reading.published.version;
  }

  void Visit(std::string_view key,
             absl::FunctionRef<void(const EntryView*, const VersionInfo&)> visit) const {
    const Reading reading(*this);
    const Record* record = reading.published.version->table.Find(key);
    if (record == nullptr) return visit(nullptr, reading.published.info);
    const EntryView view = ViewOf(*record);
    visit(&view, reading.published.info);
  }

  void Put(const EntryView& entry) {
    const Record* present = Building().table.Find(entry.key);
    if (present != nullptr && SameRecord(*present, entry)) return;  // stays shared
    Insert(Record::Write(entry, chain_->memory.Allocate(Record::BytesFor(entry))));
  }

  void Replace(RecordBatch::Content batch) {
    Clear();
    VersionMemory& memory = chain_->memory;
    memory.heap().Absorb(std::move(batch.heap));
    for (size_t i = 0; i < batch.records.size(); ++i) {
      PrefetchAhead(batch.records, i);
      memory.Adopt(batch.records[i], batch.records[i]->block_bytes());
    }
    memory.NoteLoaded();
    if (!batch.is_ascending) {
      for (const Record* record : batch.records) Insert(record);
      return;
    }
    building_->table = ShardTable::Of(memory, batch.records);
    building_->tree = KeyTree::Of(memory, batch.records);
    building_->bytes = batch.bytes;
    building_->leased = batch.leased;
    building_->expiring = batch.expiring;
    building_->content = batch.content_digest;
    building_->records = batch.records_digest;
  }

  void Delete(std::string_view key) {
    VersionNode& version = Building();
    const Record* erased = version.table.Erase(chain_->memory, key);
    if (erased == nullptr) return;
    version.tree.Erase(chain_->memory, erased->key());
    TakeOut(version, *erased);
  }

  void Clear() {
    AbandonBuilding();
    building_ = NewVersion();
    starts_empty_ = true;
  }

  void Build(uint64_t revision) {
    VersionNode* built = &Building();
    built->revision = revision;
    built->references.fetch_add(1);  // as head
    VersionNode* before = chain_->head;
    if (starts_empty_ && before != nullptr) before->shares_nothing_newer = true;
    chain_->Append(built, chain_->memory.NextStamp());
    building_ = nullptr;
    starts_empty_ = false;
    if (before != nullptr) before->references.fetch_sub(1);
    Reclaim();
  }

  void Publish(VersionNode* version, const VersionInfo& info) {
    const Publication* before = published_.load();
    if (before != nullptr) CHECK(before->version->id <= version->id);
    version->Reference();
    published_.store(new Publication{info, version});
    if (before != nullptr) retired_.push_back({Retire(), before});
    Reclaim();
  }

  VersionNode* head() const { return chain_->head; }
  const VersionInfo& info() const { return published_.load()->info; }
  const VersionChain* chain() const { return chain_; }

  bool ReturnFreedMemory() {
    chain_->memory.heap().Trim();
    if (!chain_->memory.TakeTrimRequest()) return false;
    malloc_trim(0);
    return true;
  }
  size_t ResidentSlabBytes() const { return chain_->memory.heap().ResidentSlabBytes(); }

  Memory memory() {
    Reclaim(/*is_thorough=*/true);
    const VersionMemory& memory = chain_->memory;
    return {memory.total(), memory.total() - memory.live()};
  }

 private:
  struct Publication {
    VersionInfo info;
    VersionNode* version;  // counted
  };
  // What is published, and stays in memory as long as this lives.
  struct Reading {
    explicit Reading(const Impl& store) : published(*store.published_.load()) {}
    const Pin pin;  // before the load
    const Publication& published;
  };
  struct Retired {
    uint64_t epoch;
    const Publication* publication;
  };

  VersionNode* NewVersion() const {
    VersionNode* version = new VersionNode;
    version->id = chain_->memory.stamp();
    version->chain = chain_;
    return version;
  }

  VersionNode& Building() {
    if (building_ != nullptr) return *building_;
    building_ = NewVersion();
    if (const VersionNode* head = chain_->head; head != nullptr) {
      building_->table = head->table;
      building_->tree = head->tree;
      building_->bytes = head->bytes;
      building_->leased = head->leased;
      building_->expiring = head->expiring;
      building_->content = head->content;
      building_->records = head->records;
    }
    return *building_;
  }

  // Frees what the version under construction made; what it replaced is in head still.
  void AbandonBuilding() {
    VersionMemory& memory = chain_->memory;
    if (building_ != nullptr) {
      building_->tree.Free(memory, memory.stamp());
      building_->table.Free(memory, memory.stamp());
      delete std::exchange(building_, nullptr);
    }
    memory.ForgetReplaced();
  }

  // REQUIRES: the version under construction owns `record`.
  void Insert(const Record* record) {
    VersionNode& version = Building();
    const Record* before = version.table.Set(chain_->memory, record);
    version.tree.Set(chain_->memory, record);
    version.bytes += record->data_bytes();
    version.leased += record->lease != 0 ? 1 : 0;
    version.expiring += record->expires() != 0 ? 1 : 0;
    AddDigests(version, *record, true);
    if (before != nullptr) TakeOut(version, *before);
  }

  void TakeOut(VersionNode& version, const Record& record) {
    version.bytes -= record.data_bytes();
    version.leased -= record.lease != 0 ? 1 : 0;
    version.expiring -= record.expires() != 0 ? 1 : 0;
    AddDigests(version, record, false);
    chain_->memory.Drop(&record, record.block_bytes());
  }

  void Unpublish(const Publication* publication) {
    publication->version->references.fetch_sub(1);
    delete publication;
  }

  void Reclaim(bool is_thorough = false) {
    if (!retired_.empty()) {
      const uint64_t oldest_pin = OldestPin();
      while (!retired_.empty() && retired_.front().epoch <= oldest_pin) {
        Unpublish(retired_.front().publication);
        retired_.pop_front();
      }
    }
    chain_->Reclaim(is_thorough);
  }

  VersionChain* const chain_ = new VersionChain;  // goes to the orphans
  std::atomic<const Publication*> published_ = nullptr;

  // The writer's.
  std::deque<Retired> retired_;  // out of sight, but maybe in some reader's hands; oldest first
  VersionNode* building_ = nullptr;
  bool starts_empty_ = false;  // the version under construction shares nothing with head
};

VersionStore::VersionStore() : impl_(std::make_unique<Impl>()) {}
VersionStore::~VersionStore() = default;

MirrorSnapshot VersionStore::Counted(VersionNode* node) {
  node->Reference();
  return MirrorSnapshot(node);
}

MirrorSnapshot VersionStore::Current(VersionInfo* info) const {
  return Current([info](const VersionInfo& now) {
    if (info != nullptr) *info = now;
  });
}
MirrorSnapshot VersionStore::Current(absl::FunctionRef<void(const VersionInfo&)> look) const {
  return MirrorSnapshot(impl_->Current(look));
}
void VersionStore::Visit(
    std::string_view key,
    absl::FunctionRef<void(const EntryView*, const VersionInfo&)> visit) const {
  impl_->Visit(key, visit);
}

void VersionStore::Put(const EntryView& entry) { impl_->Put(entry); }
void VersionStore::Delete(std::string_view key) { impl_->Delete(key); }
void VersionStore::Clear() { impl_->Clear(); }
void VersionStore::Replace(RecordBatch batch) { impl_->Replace(std::exchange(batch.content_, {})); }
MirrorSnapshot VersionStore::Build(uint64_t revision) {
  impl_->Build(revision);
  return head();
}
MirrorSnapshot VersionStore::head() const { return Counted(impl_->head()); }
void VersionStore::Publish(const MirrorSnapshot& version, const VersionInfo& info) {
  CHECK(version.node_ != nullptr);
  CHECK(version.node_->chain == impl_->chain());
  impl_->Publish(version.node_, info);
}
VersionInfo VersionStore::info() const { return impl_->info(); }
VersionStore::Memory VersionStore::memory() const { return impl_->memory(); }

bool VersionStore::ReturnFreedMemory() { return impl_->ReturnFreedMemory(); }
size_t VersionStore::ResidentSlabBytes() const { return impl_->ResidentSlabBytes(); }

protocol::RecordDigest VersionStore::ContentDigest(const MirrorSnapshot& version) {
  return version.node_ == nullptr ? protocol::RecordDigest() : version.node_->content;
}
protocol::RecordDigest VersionStore::RecordsDigest(const MirrorSnapshot& version) {
  return version.node_ == nullptr ? protocol::RecordDigest() : version.node_->records;
}

MirrorSnapshot VersionStore::WithoutExpired(MirrorSnapshot version, int64_t time) {
  version.expired_until_ = time;
  return version;
}
bool VersionStore::Hides(const MirrorSnapshot& version, std::string_view key) {
  if (version.expired_until_ == 0 || version.node_ == nullptr) return false;
  const Record* const record = version.node_->table.Find(key);
  return record != nullptr && protocol::HasExpired(record->expires(), version.expired_until_);
}
bool VersionStore::HasExpiries(const MirrorSnapshot& version) {
  return version.node_ != nullptr && version.node_->expiring > 0;
}
bool VersionStore::HasLeases(const MirrorSnapshot& version) {
  return version.node_ != nullptr && version.node_->leased > 0;
}

bool VersionStore::Diff(
    const MirrorSnapshot& before, const MirrorSnapshot& after, size_t max,
    absl::FunctionRef<void(std::string_view, const EntryView*, const EntryView*)> visit) {
  const ShardTable none;
  const ShardTable& old_table = before.node_ == nullptr ? none : before.node_->table;
  const ShardTable& new_table = after.node_ == nullptr ? none : after.node_->table;
  size_t found = 0;
  const auto differs = [&](const Record* then, const Record* now) {
    const EntryView was = then == nullptr ? EntryView() : ViewOf(*then);
    const EntryView is = now == nullptr ? EntryView() : ViewOf(*now);
    const bool had = then != nullptr && !protocol::HasExpired(was.expires, before.expired_until_);
    const bool has = now != nullptr && !protocol::HasExpired(is.expires, after.expired_until_);
    if (!had && !has) return true;
    if (found++ == max) return false;
    visit(had ? was.key : is.key, had ? &was : nullptr, has ? &is : nullptr);
    return true;
  };
  // What is gone or changed, then what is new.
  const bool all =
      ShardTable::VisitUnshared(old_table, new_table,
                                [&](const Record* record) {
                                  const Record* now = new_table.Find(record->key());
                                  const bool is_loaded_again =
                                      now != nullptr && SameRecord(*now, ViewOf(*record));
                                  return is_loaded_again || differs(record, now);
                                }) &&
      ShardTable::VisitUnshared(new_table, old_table, [&](const Record* record) {
        return old_table.Find(record->key()) != nullptr || differs(nullptr, record);
      });
  if (!all || before.expired_until_ == after.expired_until_ || after.node_ == nullptr) return all;
  // Both versions have these records, but one of them hides them.
  const auto [earlier, later] = std::minmax(before.expired_until_, after.expired_until_);
  const auto due = after.node_->ExpiredBy(later).subspan(after.node_->ExpiredBy(earlier).size());
  return std::ranges::all_of(due, [&](const ExpiryIndex::Item& item) {
    const Record* const then = old_table.Find(item.record->key());
    return then == nullptr || !SameRecord(*then, ViewOf(*item.record)) ||
           differs(then, item.record);
  });
}

}  // namespace holdfast::internal
