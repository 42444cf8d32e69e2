#include "storage/mvcc/mvcc_write_buffer.h"

#include <algorithm>
#include <bit>
#include <new>
#include <type_traits>

#include "absl/hash/hash.h"
#include "base/check.h"
#include "base/prefetch.h"
#include "base/strings.h"

namespace holdfast::storage::mvcc {

static_assert(std::is_trivially_destructible_v<Version> &&
                  std::is_trivially_destructible_v<WriteBufferTable::Node>,
              "the arena runs no destructors");

constexpr size_t kUsualNodeBytes = 128;  // With its links and its key.

HashedKey::HashedKey(std::string_view key)
    : key(key), hash(absl::Hash<absl::string_view>()(base::ToAbsl(key))) {}

char* Arena::Allocate(size_t bytes) {
  bytes = (bytes + kAlignment - 1) / kAlignment * kAlignment;
  bytes_ += bytes;
  if (bytes > free_bytes_) {
    // A large allocation gets its own block, and the rest of the current block stays in use.
    if (bytes > kBlockBytes / 8) return blocks_.emplace_back(new char[bytes]).get();
    free_ = blocks_.emplace_back(new char[kBlockBytes]).get();
    free_bytes_ = kBlockBytes;
  }
  char* const result = free_;
  free_ += bytes;
  free_bytes_ -= bytes;
  return result;
}

WriteBufferTable::WriteBufferTable() : head_(NewNode({}, kHeightMax)) {
  last_added_.fill(head_);
  slots_ = all_slots_.emplace_back(std::make_unique<Slots>(kSlotsMin)).get();
}

WriteBufferTable::Node* WriteBufferTable::Lookup(const HashedKey& key) const {
  const Slots& slots = *slots_.load(std::memory_order_acquire);
  const size_t mask = slots.size() - 1;
  for (size_t at = key.hash & mask;; at = (at + 1) & mask) {
    Node* const node = slots[at].node.load(std::memory_order_acquire);
    if (node == nullptr || (slots[at].hash == key.hash && node->key_ == key.key)) return node;
  }
}

const WriteBufferTable::Node* WriteBufferTable::Find(const HashedKey& key) const {
  return Lookup(key);
}

// Each pass prefetches the memory that the next pass reads.
void WriteBufferTable::Prefetch(absl::Span<const HashedKey> keys) const {
  const Slots& slots = *slots_.load(std::memory_order_acquire);
  const size_t mask = slots.size() - 1;
  const auto by_hash = [&](const HashedKey& key) {
    for (size_t at = key.hash & mask;; at = (at + 1) & mask) {
      const Node* const node = slots[at].node.load(std::memory_order_acquire);
      if (node == nullptr || slots[at].hash == key.hash) return node;
    }
  };
  for (const HashedKey& key : keys) base::PrefetchMemory(&slots[key.hash & mask], sizeof(Slot));
  for (const HashedKey& key : keys) {
    if (const Node* const node = by_hash(key)) base::PrefetchMemory(node, kUsualNodeBytes);
  }
  for (const HashedKey& key : keys) {
    if (const Node* const node = by_hash(key)) node->Prefetch();
  }
}

void WriteBufferTable::Node::Prefetch() const {
  constexpr size_t kVersionBytes = 384;
  const Version* const newest = newest_.load(std::memory_order_acquire);
  if (newest != nullptr) base::PrefetchMemory(newest, kVersionBytes);
}

void WriteBufferTable::Descend(std::string_view key, Path* path) const {
  // Returns the node that follows on `level`. The search goes on with that node or with the one a
  // level below, so both are requested from memory at once.
  const auto follow = [](const Node* node, size_t level) {
    Node* const next = node->next_[level].load(std::memory_order_acquire);
    base::PrefetchMemory(next, kUsualNodeBytes);
    if (level > 0)
      base::PrefetchMemory(node->next_[level - 1].load(std::memory_order_relaxed), kUsualNodeBytes);
    return next;
  };
  Node* at = head_;
  const Node* beyond = nullptr;  // Known to be at or after `key`.
  for (size_t level = kHeightMax; level-- > 0;) {
    Node* next = follow(at, level);
    while (next != nullptr && next != beyond && next->key_ < key) {
      at = next;
      next = follow(at, level);
    }
    beyond = next;
    (*path)[level] = at;
  }
}

const WriteBufferTable::Node* WriteBufferTable::FirstFrom(std::string_view key) const {
  Path path{};
  Descend(key, &path);
  const Node* node = path[0]->Next();
  // The writer may have inserted a smaller key since the descent.
  while (node != nullptr && node->key_ < key) node = node->Next();
  return node;
}

const WriteBufferTable::Node* WriteBufferTable::LastBefore(std::string_view key) const {
  Path path{};
  Descend(key, &path);
  return path[0] == head_ ? nullptr : path[0];
}

WriteBufferTable::Node* WriteBufferTable::NewNode(std::string_view key, size_t height) {
  using Link = std::atomic<Node*>;
  char* const memory = nodes_.Allocate(sizeof(Node) + height * sizeof(Link) + key.size());
  char* const links = memory + sizeof(Node);
  char* const copy = links + height * sizeof(Link);
  auto* const node = new (memory) Node;
  node->next_ = reinterpret_cast<Link*>(links);
  std::uninitialized_value_construct_n(node->next_, height);
  std::copy(key.begin(), key.end(), copy);
  node->key_ = {copy, key.size()};
  return node;
}

void WriteBufferTable::AddToHashTable(Node* node, size_t hash) {
  const auto enter = [](Slots& slots, Node* entered, size_t its_hash) {
    const size_t mask = slots.size() - 1;
    size_t at = its_hash & mask;
    while (slots[at].node.load(std::memory_order_relaxed) != nullptr) at = (at + 1) & mask;
    slots[at].hash = its_hash;
    slots[at].node.store(entered, std::memory_order_release);
  };
  const Slots& slots = *all_slots_.back();
  if (++keys_ > slots.size() / 2) {
    Slots& larger = *all_slots_.emplace_back(std::make_unique<Slots>(2 * slots.size()));
    for (const Slot& slot : slots) {
      Node* const taken = slot.node.load(std::memory_order_relaxed);
      if (taken != nullptr) enter(larger, taken, slot.hash);
    }
    slots_.store(&larger, std::memory_order_release);
  }
  enter(*all_slots_.back(), node, hash);
}

WriteBufferTable::Node* WriteBufferTable::FindOrAdd(const HashedKey& key) {
  if (Node* const known = Lookup(key); known != nullptr) return known;
  Path& path = last_added_;
  const Node* const following = path[0]->Next();
  if (key.key < path[0]->key_ || (following != nullptr && following->key_ < key.key)) {
    Descend(key.key, &path);
  }
  // The hash's high bits choose the height, because its low bits choose the slot.
  const auto zeros = static_cast<size_t>(std::countl_zero(key.hash));
  const size_t height = std::min(1 + zeros / 2, kHeightMax);
  Node* const node = NewNode(key.key, height);
  for (size_t level = 0; level < height; ++level) {
    std::atomic<Node*>& link = path[level]->next_[level];
    node->next_[level].store(link.load(std::memory_order_relaxed), std::memory_order_relaxed);
    link.store(node, std::memory_order_release);
    path[level] = node;
  }
  AddToHashTable(node, key.hash);
  return node;
}

const Version* WriteBufferTable::PushOn(Node* node, CommitNumber commit, Version::Kind kind,
                                        std::initializer_list<std::string_view> parts) {
  size_t size = 0;
  for (const std::string_view part : parts) size += part.size();
  CHECK(size <= UINT32_MAX);
  auto* const version = new (versions_.Allocate(sizeof(Version) + size)) Version{
      node->newest_.load(std::memory_order_relaxed), commit, static_cast<uint32_t>(size), kind};
  char* at = version->memory();
  for (const std::string_view part : parts) at = std::copy(part.begin(), part.end(), at);
  node->newest_.store(version, std::memory_order_release);
  return version;
}

const Version* WriteBufferTable::Push(const HashedKey& key, CommitNumber commit, Version::Kind kind,
                                      std::initializer_list<std::string_view> parts) {
  return PushOn(FindOrAdd(key), commit, kind, parts);
}

const Version* WriteBufferTable::Set(const HashedKey& key, CommitNumber commit, Version::Kind kind,
                                     std::string_view bytes) {
  Node* const node = FindOrAdd(key);
  Version* const newest = node->newest_.load(std::memory_order_relaxed);
  if (newest == nullptr || newest->commit != commit || newest->kind != kind ||
      newest->size != bytes.size()) {
    return PushOn(node, commit, kind, {bytes});
  }
  // Overwriting is safe, because no reader looks at the bytes of an uncommitted version.
  std::copy(bytes.begin(), bytes.end(), newest->memory());
  return newest;
}

void WriteBufferTable::Abandon(CommitNumber commit) {
  for (Node* node = head_->next_[0].load(); node != nullptr; node = node->next_[0].load()) {
    Version* kept = node->newest_.load();
    while (kept != nullptr && kept->commit == commit) kept = kept->older;
    node->newest_.store(kept);
  }
}

void WriteBuffer::Abandon(CommitNumber commit) {
  for (WriteBufferTable& table : tables_) table.Abandon(commit);
}

size_t WriteBuffer::bytes() const {
  size_t bytes = 0;
  for (const WriteBufferTable& table : tables_) bytes += table.bytes();
  return bytes;
}

}  // namespace holdfast::storage::mvcc
