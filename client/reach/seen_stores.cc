#include "client/reach/seen_stores.h"

#include <fcntl.h>

#include <algorithm>
#include <sstream>
#include <string_view>
#include <utility>

#include <fmt/format.h>

#include "base/atomic_file.h"
#include "base/file.h"
#include "client/process/disk_file.h"
#include "protocol/store_family.h"
#include "protocol/store_order.h"
#include "protocol/store_origin.h"

namespace holdfast::internal {
namespace {

constexpr std::string_view kStoresFileHead = "holdfast-stores 1";
constexpr size_t kStoresFileBytesMax = 4096;

}  // namespace

SeenStores::SeenStores(std::string dir, size_t endpoints, absl::Duration (*now)(),
                       absl::Time (*wall_time)())
    : dir_(std::move(dir)),
      now_(now),
      wall_time_(wall_time),
      votes_(endpoints),
      reachability_(endpoints),
      configured_(endpoints) {
  Load();
}

void SeenStores::Adopt(const protocol::StoreId& store) {
  const std::lock_guard lock(mutex_);
  if (own_ == 0) own_ = store.incarnation;
}

uint64_t SeenStores::own_incarnation() const {
  const std::lock_guard lock(mutex_);
  return own_;
}

void SeenStores::SetLearned(size_t endpoint, bool is_present) {
  const std::lock_guard lock(mutex_);
  votes_.resize(std::max(votes_.size(), endpoint + 1));
  reachability_.resize(votes_.size());
  votes_[endpoint] = {};
  reachability_[endpoint] = {};
  learned_.erase(endpoint);
  if (is_present) learned_.insert(endpoint);
}

void SeenStores::SetLearnedMayObject(bool may_object) {
  const std::lock_guard lock(mutex_);
  learned_may_object_ = may_object;
}

void SeenStores::NoteReachable(size_t endpoint, bool is_reachable) {
  const std::lock_guard lock(mutex_);
  reachability_[endpoint].is_unreachable = !is_reachable;
  if (is_reachable) reachability_[endpoint].reached_at = now_();
}

void SeenStores::CountVote(size_t endpoint, uint64_t incarnation) {
  if (own_ == 0 || !HasChoice()) own_ = incarnation;
  if (!HasChoice()) return;
  votes_[endpoint] = {};
  if (!protocol::AreUnrelated(incarnation, own_)) return;
  const absl::Duration now = now_();
  votes_[endpoint] = {incarnation, now};
  const auto agrees = [&](const Vote& vote) {
    return vote.incarnation != 0 && !protocol::AreUnrelated(vote.incarnation, incarnation) &&
           now - vote.at <= kVoteLifetime;
  };
  bool is_only_store_left =
      protocol::IsRestoredFrom(incarnation, own_) || protocol::IsProvisional(own_);
  size_t configured_votes = 0;
  bool has_objection = false;
  for (size_t i = 0; i < votes_.size(); ++i) {
    if (i >= configured_ && !learned_.contains(i)) continue;
    const Reachability& other = reachability_[i];
    const bool is_down = other.is_unreachable && now - other.reached_at >= kDownAfter;
    is_only_store_left = is_only_store_left && (is_down || agrees(votes_[i]));
    if (i < configured_) {
      configured_votes += agrees(votes_[i]) ? 1 : 0;
    } else if (!is_down && votes_[i].incarnation == 0) {
      has_objection = learned_may_object_;
    }
  }
  if (!is_only_store_left && (2 * configured_votes <= configured_ || has_objection)) return;
  own_ = incarnation;
  std::ranges::fill(votes_, Vote());
  version_.fetch_add(1, std::memory_order_release);
}

bool SeenStores::OnError(size_t endpoint, std::string_view message) {
  if (const size_t at = message.find(protocol::kRespondersStoreText);
      at != std::string_view::npos) {
    const auto store =
        protocol::StoreId::Parse(message.substr(at + protocol::kRespondersStoreText.size()));
    return store.has_value() && !Check(*store).ok() && Admit(*store, endpoint).ok();
  }
  const uint64_t incarnation = protocol::OtherStoreIn(message);
  if (incarnation == 0) return false;
  const std::lock_guard lock(mutex_);
  CountVote(endpoint, incarnation);
  return HasChoice() && own_ != 0 && !protocol::AreUnrelated(incarnation, own_);
}

std::string SeenStores::OwnHeader() const {
  const std::lock_guard lock(mutex_);
  return own_ == 0 || !HasChoice() ? "" : fmt::format("{:x}", own_);
}

absl::Status SeenStores::CheckOwnLocked(uint64_t incarnation) const {
  if (!HasChoice() || !protocol::AreUnrelated(incarnation, own_)) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "the member belongs to another cluster (its incarnation is {:x}, and this client's is {:x})",
      incarnation, own_));
}

protocol::StoreId SeenStores::CompleteLocked(const protocol::StoreId& store) const {
  for (const Seen& seen : stores_) {
    const bool same =
        seen.id == store || (store.cluster_id == 0 && seen.id.incarnation == store.incarnation);
    if (same && seen.id.since_ms >= store.since_ms) return seen.id;
  }
  return store;
}

protocol::StoreId SeenStores::Complete(const protocol::StoreId& store) const {
  const std::lock_guard lock(mutex_);
  return CompleteLocked(store);
}

// A store that was created after this client first saw another one is the later of the two,
// whatever time the other has. The result has a time that puts it in that place.
protocol::StoreId SeenStores::CorrectForFastClocks(protocol::StoreId store) const {
  if (store.since_ms == 0 || protocol::IsPresumed(store) ||
      std::ranges::count(stores_, store, &Seen::id) > 0)
    return store;
  const absl::Duration age =
      wall_time_() - absl::FromUnixMillis(static_cast<int64_t>(store.since_ms));
  for (const Seen& seen : stores_) {
    if (age >= absl::ZeroDuration() && age < now_() - seen.first_seen_at &&
        !protocol::IsPresumed(seen.id) &&
        protocol::Compare(store, seen.id) == protocol::Lineage::kOlder &&
        !protocol::IsGenerationsAhead(seen.id, store))
      store.since_ms = seen.id.since_ms + 1;
  }
  return store;
}

absl::Status SeenStores::CheckLocked(const protocol::StoreId& store) const {
  const protocol::StoreId whole = CompleteLocked(store);
  for (const Seen& seen : stores_) {
    if (seen.replaced || protocol::Compare(whole, seen.id) != protocol::Lineage::kOlder) continue;
    if (protocol::IsPresumed(seen.id)) continue;
    return absl::FailedPreconditionError("the member belongs to a store that " +
                                         protocol::ReplacedBy(whole, seen.id));
  }
  return absl::OkStatus();
}

absl::Status SeenStores::Check(const protocol::StoreId& store) const {
  const std::lock_guard lock(mutex_);
  if (absl::Status status = CheckOwnLocked(store.incarnation); !status.ok()) return status;
  return CheckLocked(store);
}

absl::Status SeenStores::Admit(const protocol::StoreId& store, size_t endpoint) {
  if (!store.known()) return absl::OkStatus();
  const std::lock_guard lock(mutex_);
  const protocol::StoreId corrected = CorrectForFastClocks(store);
  if (absl::Status status = CheckLocked(corrected); !status.ok()) return status;
  const bool is_news = HasChoice() && votes_[endpoint].incarnation != store.incarnation;
  CountVote(endpoint, store.incarnation);
  if (absl::Status status = CheckOwnLocked(store.incarnation); !status.ok()) {
    // The response may be from a stream that was opened before the client knew its store.
    if (is_news) version_.fetch_add(1, std::memory_order_release);
    return status;
  }
  if (Add(corrected)) Save();
  return absl::OkStatus();
}

absl::Status SeenStores::CheckFromSiteAgentLocked(const protocol::StoreId& store) const {
  if (!protocol::AreUnrelated(store.incarnation, own_)) return CheckLocked(store);
  return absl::FailedPreconditionError(
      fmt::format("the site agent has the data of another cluster (its incarnation is {:x}, and "
                  "this client's is {:x})",
                  store.incarnation, own_));
}

absl::Status SeenStores::CheckFromSiteAgent(const protocol::StoreId& store) const {
  const std::lock_guard lock(mutex_);
  return CheckFromSiteAgentLocked(store);
}

absl::Status SeenStores::AdmitFromSiteAgent(const protocol::StoreId& store) {
  const std::lock_guard lock(mutex_);
  const protocol::StoreId corrected = CorrectForFastClocks(store);
  if (absl::Status status = CheckFromSiteAgentLocked(corrected); !status.ok()) return status;
  if (own_ == 0) own_ = store.incarnation;
  if (Add(corrected)) Save();
  return absl::OkStatus();
}

void SeenStores::AddFromFile(const protocol::StoreId& store) {
  const std::lock_guard lock(mutex_);
  // Without its time, the store would be ordered by its generation number. That order is not
  // reliable once a related store with a time is known, so the store is then left out.
  const bool overruled = store.since_ms == 0 && std::ranges::any_of(stores_, [&](const Seen& seen) {
                           return seen.id.since_ms != 0 && protocol::Compare(store, seen.id) !=
                                                               protocol::Lineage::kUnrelated;
                         });
  if (!overruled) Add(store);
}

bool SeenStores::Add(const protocol::StoreId& store) {
  if (!store.known() || store.cluster_id == 0) return false;
  const auto same = std::ranges::find(stores_, store, &Seen::id);
  if (same != stores_.end()) {
    if (same->id.since_ms >= store.since_ms) return false;
    stores_.erase(same);
  }
  Seen added = {store, /*replaced=*/!CheckLocked(store).ok(), now_()};
  bool replaces = store.since_ms != 0;
  for (Seen& seen : stores_) {
    if (added.replaced || protocol::Compare(seen.id, store) != protocol::Lineage::kOlder) continue;
    if (!protocol::IsPresumed(store)) seen.replaced = replaces = true;
  }
  if (stores_.size() == kStoresMax) {
    const auto replaced = std::ranges::find_if(stores_, &Seen::replaced);
    stores_.erase(replaced == stores_.end() ? stores_.begin() : replaced);
  }
  stores_.push_back(added);
  if (replaces) version_.fetch_add(1, std::memory_order_release);
  return replaces;
}

std::string SeenStores::Header() const {
  const std::lock_guard lock(mutex_);
  std::string header;
  for (const Seen& seen : stores_) {
    if (!seen.replaced && !protocol::IsPresumed(seen.id))
      header += (header.empty() ? "" : ",") + seen.id.ToText();
  }
  return header;
}

bool SeenStores::MayBeBehind(std::string_view header) const {
  if (header.empty()) return false;
  const std::lock_guard lock(mutex_);
  return stores_.empty() || std::ranges::any_of(stores_, [header](const Seen& seen) {
           return !seen.replaced && protocol::FindNewer(header, seen.id).has_value();
         });
}

void SeenStores::Load() {
  if (dir_.empty()) return;
  const std::string path = dir_ + "/stores";
  const auto file = OpenFile(path, O_RDONLY | O_NONBLOCK);
  if (!file.ok()) return;
  std::istringstream lines(
      base::ReadAll(file->get(), path, kStoresFileBytesMax, DiskError).value_or(""));
  std::string line;
  if (!std::getline(lines, line) || line != kStoresFileHead) return;
  while (std::getline(lines, line)) {
    if (const auto store = protocol::StoreId::Parse(line)) Add(*store);
  }
}

void SeenStores::Save() {
  if (dir_.empty()) return;
  // Other clients may have added to the file. Merging their entries must not evict the newest
  // store.
  const protocol::StoreId newest = stores_.back().id;
  Load();
  Add(newest);
  std::string text = fmt::format("{}\n", kStoresFileHead);
  for (const Seen& seen : stores_) text += seen.id.ToText() + "\n";
  if (!MakeDirectories(dir_).ok()) return;
  const std::string path = dir_ + "/stores";
  base::AtomicFile::Replace(path, UniqueName(path), text, LibraryFileOptions()).IgnoreError();
}

}  // namespace holdfast::internal
