// MirrorImpl and a reader inside this library, who brings his own guard.
#include <utility>

#include "absl/synchronization/notification.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {

void MirrorImpl::Adopt(Guard guard) {
  if (process_ != ProcessGeneration()) return;  // a forked child has no engine
  const auto done = std::make_shared<absl::Notification>();
  const bool posted =
      options_.scheduler->Post([self = shared_from_this(), guard = std::move(guard), done] {
        self->adopters_guard_ = guard;
        self->adopted_ = true;
        if (self->quarantine_.Clear() && self->keeper_ != nullptr) {
          self->keeper_->ForgetSuspects(self->slot_);
        }
        // The adopter decides for itself what counts of a refused set.
        if (std::exchange(self->withdrawn_, nullptr) != nullptr) self->Publish();
        self->EndProbation();
        if (self->refused_revision_ != 0 && !self->candidate_.has_value()) self->judged_build_ = 0;
        self->take_from_ = -absl::InfiniteDuration();  // its reader has come
        self->Consider();
        done->Notify();
      });
  if (posted && !options_.scheduler->OnThread()) done->WaitForNotification();
}

void MirrorImpl::TellHeldBack() {
  const MirrorSnapshot& last = told_held_back_.records;
  const bool is_adopted = adopters_guard_ != nullptr;
  const bool holds = refused_revision_ != 0 &&
                     (is_adopted || (options_.tap != nullptr && head_.SameHistory(accepted_)));
  if (!holds && last.revision() == 0) return;
  RefusedSet next;
  if (holds) next = {head_.records, told_held_back_.meant, told_held_back_.accident};
  if (holds && !is_adopted && last.revision() == 0 &&
      head_.change_before_last <= accepted_.revision) {
    auto deleted = std::make_shared<std::set<std::string, std::less<>>>();
    VersionStore::Diff(accepted_.records, head_.records, SIZE_MAX,
                       [&](std::string_view key, const EntryView*, const EntryView* is) {
                         if (is == nullptr) deleted->emplace(key);
                       });
    // The keys with the byte 0xFF are the parts of one large value in Workers KV.
    const auto is_whole = [](const std::string& key) {
      return key.find('\xff') == std::string::npos;
    };
    if (std::ranges::count_if(*deleted, is_whole) > 1) next.accident = std::move(deleted);
  } else if (next.accident != nullptr) {
    // A key that has been written again is no longer part of the accident.
    std::shared_ptr<std::set<std::string, std::less<>>> left;
    VersionStore::Diff(last, head_.records, SIZE_MAX,
                       [&](std::string_view key, const EntryView*, const EntryView*) {
                         if (!next.accident->contains(key)) return;
                         if (left == nullptr)
                           left =
                               std::make_shared<std::set<std::string, std::less<>>>(*next.accident);
                         left->erase(std::string(key));
                       });
    if (left != nullptr) next.accident = std::move(left);
  }
  if (holds && is_adopted && last.revision() != 0 && adopters_guard_(last, next.records, {}).ok()) {
    auto meant = std::make_shared<std::set<std::string>>();
    if (next.meant != nullptr) *meant = *next.meant;
    VersionStore::Diff(last, next.records, SIZE_MAX,
                       [&](std::string_view key, const EntryView* was, const EntryView*) {
                         if (was != nullptr && meant->size() < RefusedSet::kMeantMax)
                           meant->emplace(key);
                       });
    next.meant = std::move(meant);
  }
  std::lock_guard lock(told_mutex_);
  std::swap(told_held_back_, next);
}

std::optional<RefusedSet> MirrorImpl::HeldBack() const {
  std::unique_lock lock(told_mutex_, std::defer_lock);
  // In a forked child nobody writes, and the lock may be held by a thread that is not there.
  if (process_ == ProcessGeneration()) lock.lock();
  if (told_held_back_.records.revision() == 0) return std::nullopt;
  return told_held_back_;
}

}  // namespace holdfast::internal
