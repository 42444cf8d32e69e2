// The watches of the C interface. A mirror cannot forget a callback, so all watches of one mirror
// share one.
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
#include "client/versions/version_store.h"

struct hf_watch {
  // What a key had at the last take, and what it has now.
  struct Change {
    std::optional<holdfast::Entry> before;
    std::optional<holdfast::Entry> after;
  };

  std::shared_ptr<holdfast::c_bridge::MirrorFeed> feed;
  std::string prefix;
  holdfast::base::OwnedFd event;
  // Under the feed's mutex. There is one change for each key, so a watch that nobody reads takes at
  // most twice the memory of its keys.
  std::map<std::string, Change, std::less<>> changes = {};
  bool is_due = false;
};

namespace holdfast::c_bridge {

class MirrorFeed {
 public:
  void Add(hf_watch* watch) {
    const std::lock_guard lock(mutex_);
    watches_.insert(watch);
    if (!served_.has_value()) return;
    served_->Scan(watch->prefix, [watch](const EntryView& entry) {
      Note(watch, entry.key, nullptr, &entry);
      return true;
    });
    Wake(watch);
  }

  void Remove(hf_watch* watch) {
    const std::lock_guard lock(mutex_);
    watches_.erase(watch);
  }

  void OnChange(const MirrorSnapshot& after) {
    const std::lock_guard lock(mutex_);
    const bool is_first = !served_.has_value();
    const MirrorSnapshot before = std::exchange(served_, after).value_or(MirrorSnapshot());
    if (watches_.empty()) return;
    const auto tell = [this](std::string_view key, const EntryView* old, const EntryView* now) {
      for (hf_watch* const watch : watches_) {
        if (key.starts_with(watch->prefix)) Note(watch, key, old, now);
      }
    };
    internal::VersionStore::Diff(before, after, SIZE_MAX, tell);
    for (hf_watch* const watch : watches_) {
      if (is_first || !watch->changes.empty()) Wake(watch);
    }
  }

  // nullopt: nothing is due.
  std::optional<uint64_t> Take(hf_watch* watch, decltype(hf_watch::changes)* changes) {
    const std::lock_guard lock(mutex_);
    if (!std::exchange(watch->is_due, false)) return std::nullopt;
    eventfd_t count = 0;
    eventfd_read(watch->event.get(), &count);
    changes->swap(watch->changes);
    return served_.value_or(MirrorSnapshot()).revision();
  }

 private:
  static bool IsSame(const Entry& a, const EntryView& b) {
    return a.value == b.value && a.expires == b.expires && a.metadata == b.metadata;
  }

  static void Note(hf_watch* watch, std::string_view key, const EntryView* old,
                   const EntryView* now) {
    const auto [found, is_new] = watch->changes.try_emplace(std::string(key));
    auto& [before, after] = found->second;
    if (is_new && old != nullptr) before = old->ToEntry();
    after = now != nullptr ? std::optional(now->ToEntry()) : std::nullopt;
    const bool is_back =
        before.has_value() ? now != nullptr && IsSame(*before, *now) : now == nullptr;
    if (is_back) watch->changes.erase(found);
  }

  static void Wake(hf_watch* watch) {
    if (!std::exchange(watch->is_due, true)) eventfd_write(watch->event.get(), 1);
  }

  std::mutex mutex_;
  std::optional<MirrorSnapshot> served_;  // under mutex_, as the next
  std::set<hf_watch*> watches_;
};

}  // namespace holdfast::c_bridge

extern "C" {

hf_code hf_watch_open(hf_client* client, hf_bytes prefix, hf_watch** out, hf_error** error) {
  using holdfast::c_bridge::Fail;
  const std::string_view keys = holdfast::c_bridge::View(prefix);
  holdfast::Mirror* const mirror = client->client->mirror(keys);
  if (mirror == nullptr) {
    return Fail(absl::FailedPreconditionError(
                    fmt::format("'{}' is not under a mirrored prefix, and only mirrors can be "
                                "watched: add it to the configuration's prefixes",
                                holdfast::base::Legible(keys))),
                error);
  }
  holdfast::base::OwnedFd event(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
  if (!event.valid()) {
    return Fail(absl::ResourceExhaustedError("cannot open a watch: " +
                                             std::generic_category().message(errno)),
                error);
  }
  const std::lock_guard lock(client->feeds_mutex);
  auto& feed = client->feeds[mirror];
  if (feed == nullptr) {
    feed = std::make_shared<holdfast::c_bridge::MirrorFeed>();
    mirror->OnChange([feed](const auto& /*before*/, const auto& after) { feed->OnChange(after); });
  }
  *out = new hf_watch{.feed = feed, .prefix = std::string(keys), .event = std::move(event)};
  feed->Add(*out);
  return HF_OK;
}

int hf_watch_fd(const hf_watch* watch) { return watch->event.get(); }

int hf_watch_take(hf_watch* watch, hf_read** before, hf_read** after, uint64_t* revision) {
  decltype(hf_watch::changes) changes;
  const std::optional<uint64_t> at = watch->feed->Take(watch, &changes);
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
