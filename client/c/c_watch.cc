// Implements the watches of the C API. A callback cannot be removed from a mirror, so all watches
// of one mirror share one callback, through a MirrorFeed.
#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "base/file.h"
#include "base/user_text.h"
#include "client/c/c_bridge.h"
#include "client/process/process.h"
#include "client/versions/version_store.h"

struct hf_watch {
  // A key's entry at the last hf_watch_take, and its current entry.
  struct Change {
    std::optional<holdfast::Entry> before;
    std::optional<holdfast::Entry> after;
  };

  std::shared_ptr<holdfast::c_bridge::MirrorFeed> feed;
  std::string prefix;
  holdfast::base::OwnedFd event;
  // Guarded by the feed's mutex. There is at most one change for each key, so a watch that is never
  // read takes at most twice the memory of its keys.
  std::map<std::string, Change, std::less<>> changes = {};
  bool is_ready = false;
  // The last data that the mirror of a retired client served. It is kept until the new mirror has
  // delivered its data.
  std::optional<holdfast::MirrorSnapshot> moved_from = std::nullopt;
  uint64_t process = holdfast::internal::ProcessGeneration();
};

namespace holdfast::c_bridge {

class MirrorFeed {
 public:
  void Add(hf_watch* watch) {
    const std::lock_guard lock(mutex_);
    watches_.insert(watch);
    if (served_.has_value()) RecordAllKeys(watch);
  }

  void Remove(hf_watch* watch) {
    const std::lock_guard lock(mutex_);
    watches_.erase(watch);
    if (served_.has_value()) watch->moved_from = served_;
  }

  void OnChange(const MirrorSnapshot& after) {
    const std::lock_guard lock(mutex_);
    const bool is_first = !served_.has_value();
    const MirrorSnapshot before = std::exchange(served_, after).value_or(MirrorSnapshot());
    if (is_first) {
      for (hf_watch* const watch : watches_) RecordAllKeys(watch);
    }
    if (is_first || watches_.empty()) return;
    const auto record = [this](std::string_view key, const EntryView* old, const EntryView* now) {
      for (hf_watch* const watch : watches_) {
        if (key.starts_with(watch->prefix)) RecordChange(watch, key, old, now);
      }
    };
    internal::VersionStore::Diff(before, after, SIZE_MAX, record);
    for (hf_watch* const watch : watches_) {
      if (!watch->changes.empty()) Wake(watch);
    }
  }

  // Moves the pending changes to `changes`, and returns the served revision. Returns nullopt if the
  // watch is not ready.
  std::optional<uint64_t> TakeChanges(hf_watch* watch, decltype(hf_watch::changes)* changes) {
    const std::lock_guard lock(mutex_);
    if (!std::exchange(watch->is_ready, false)) return std::nullopt;
    eventfd_t count = 0;
    eventfd_read(watch->event.get(), &count);
    changes->swap(watch->changes);
    return served_.value_or(MirrorSnapshot()).revision();
  }

 private:
  // Records all keys of the watch as changes, or only those that differ from `moved_from`.
  // REQUIRES: the mirror has delivered data.
  void RecordAllKeys(hf_watch* watch) const {
    const MirrorSnapshot now = served_.value_or(MirrorSnapshot());
    const MirrorSnapshot old =
        std::exchange(watch->moved_from, std::nullopt).value_or(MirrorSnapshot());
    old.Scan(watch->prefix, [&](const EntryView& entry) {
      const std::optional<EntryView> kept = now.Find(entry.key);
      RecordChange(watch, entry.key, &entry, kept.has_value() ? &*kept : nullptr);
      return true;
    });
    now.Scan(watch->prefix, [&](const EntryView& entry) {
      if (!old.Find(entry.key).has_value()) RecordChange(watch, entry.key, nullptr, &entry);
      return true;
    });
    Wake(watch);
  }

  static bool IsSame(const Entry& a, const EntryView& b) {
    return a.value == b.value && a.expires == b.expires && a.metadata == b.metadata;
  }

  static void RecordChange(hf_watch* watch, std::string_view key, const EntryView* old,
                           const EntryView* now) {
    const auto [found, is_new] = watch->changes.try_emplace(std::string(key));
    auto& [before, after] = found->second;
    if (is_new && old != nullptr) before = old->ToEntry();
    after = now != nullptr ? std::optional(now->ToEntry()) : std::nullopt;
    const bool is_unchanged =
        before.has_value() ? now != nullptr && IsSame(*before, *now) : now == nullptr;
    if (is_unchanged) watch->changes.erase(found);
  }

  static void Wake(hf_watch* watch) {
    if (!std::exchange(watch->is_ready, true)) eventfd_write(watch->event.get(), 1);
  }

  std::mutex mutex_;
  std::optional<MirrorSnapshot> served_;  // This and watches_ are guarded by mutex_.
  std::set<hf_watch*> watches_;
};

namespace {

absl::StatusOr<std::shared_ptr<MirrorFeed>> FeedOf(hf_client* client, std::string_view keys) {
  Mirror* const mirror = client->client->mirror(keys);
  if (mirror == nullptr) {
    return absl::FailedPreconditionError(
        fmt::format("'{}' is not under a mirrored prefix, and only mirrors can be watched: add it "
                    "to the configuration's prefixes",
                    base::EscapeForMessage(keys)));
  }
  const std::lock_guard lock(client->feeds_mutex);
  auto& feed = client->feeds[mirror];
  if (feed == nullptr) {
    feed = std::make_shared<MirrorFeed>();
    mirror->OnChange([feed](const auto& /*before*/, const auto& after) { feed->OnChange(after); });
  }
  return feed;
}

absl::StatusOr<base::OwnedFd> NewWatchEvent() {
  base::OwnedFd event(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  if (event.valid()) return event;
  return absl::ResourceExhaustedError("cannot open a watch: " +
                                      std::generic_category().message(errno));
}

}  // namespace
}  // namespace holdfast::c_bridge

extern "C" {

hf_code hf_watch_open(hf_client* client, hf_bytes prefix, hf_watch** out, hf_error** error) {
  namespace bridge = holdfast::c_bridge;
  const std::string_view keys = bridge::View(prefix);
  const auto feed = bridge::FeedOf(client, keys);
  if (!feed.ok()) return bridge::Fail(feed.status(), error);
  auto event = bridge::NewWatchEvent();
  if (!event.ok()) return bridge::Fail(event.status(), error);
  *out = new hf_watch{.feed = *feed, .prefix = std::string(keys), .event = *std::move(event)};
  (*feed)->Add(*out);
  return HF_OK;
}

hf_code hf_watch_move(hf_watch* watch, hf_client* client, hf_error** error) {
  namespace bridge = holdfast::c_bridge;
  const auto feed = bridge::FeedOf(client, watch->prefix);
  if (!feed.ok()) return bridge::Fail(feed.status(), error);
  if (watch->process != holdfast::internal::ProcessGeneration()) {
    auto event = bridge::NewWatchEvent();
    if (!event.ok()) return bridge::Fail(event.status(), error);
    // The forked child may have closed the old descriptor and reused its number, so it is not
    // closed here.
    std::construct_at(&watch->event, *std::move(event));
    watch->is_ready = false;
    watch->process = holdfast::internal::ProcessGeneration();
  }
  watch->feed->Remove(watch);
  watch->feed = *feed;
  (*feed)->Add(watch);
  return HF_OK;
}

int hf_watch_fd(const hf_watch* watch) { return watch->event.get(); }

int hf_watch_take(hf_watch* watch, hf_read** before, hf_read** after, uint64_t* revision) {
  decltype(hf_watch::changes) changes;
  const std::optional<uint64_t> at = watch->feed->TakeChanges(watch, &changes);
  if (!at.has_value()) return 0;
  *before = new hf_read();
  *after = new hf_read();
  *revision = *at;
  for (auto& [key, change] : changes) {
    if (change.before.has_value()) (*before)->entries.push_back(*std::move(change.before));
    if (change.after.has_value()) (*after)->entries.push_back(*std::move(change.after));
  }
  return 1;
}

void hf_watch_free(hf_watch* watch) {
  if (watch != nullptr) watch->feed->Remove(watch);
  delete watch;
}

}  // extern "C"
