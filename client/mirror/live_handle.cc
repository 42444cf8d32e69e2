#include "client/mirror/live_handle.h"

#include <utility>

#include <fmt/format.h>

#include "base/strings.h"

namespace holdfast::internal {

LiveCore::Any MirrorImpl::LiveImpl::Current() const {
  mirror_->NoteRead();
  if (!slot_->was_read.load(std::memory_order_relaxed)) slot_->was_read = true;
  return slot_->value.Load();
}

absl::StatusOr<LiveCore::Aged> MirrorImpl::LiveImpl::Read() const {
  Aged now;
  bool exists = false;
  bool serves_defaults = false;
  const auto visitor = [&](const EntryView* entry, const VersionInfo* info) {
    exists = entry != nullptr;
    serves_defaults = info == nullptr;
    if (info != nullptr) now.incarnation = info->store.incarnation;
    if (exists) now.value = info == nullptr ? slot_->default_value : info->lives->Of(slot_.get());
  };
  absl::StatusOr<Freshness> read = mirror_->VisitWith(slot_->key, visitor);
  if (!read.ok()) return read.status();
  if (!exists && slot_->own_default == nullptr) {
    return absl::NotFoundError(fmt::format(
        "\"{}\" does not exist {}", base::Printable(slot_->key),
        read->superseded() ? "in the served data, and the mirror rejects newer data" : "any more"));
  }
  if (now.value != nullptr) {
    now.fresh = *std::move(read);
    return now;
  }
  // The value that it has instead is of unknown age, which a policy with an age limit forbids.
  const Policy::Rule rule = mirror_->policy().rule();
  const bool keeps_value = !serves_defaults && (!exists || slot_->stand_in != nullptr);
  if (keeps_value && rule == Policy::Rule::kFailStatic) {
    now.value = Current();
    now.fresh = FreshnessOfKept(now.value);
    return now;
  }
  if (!keeps_value || rule == Policy::Rule::kFailOpen)
    now.value = slot_->default_value != nullptr ? slot_->default_value : slot_->own_default;
  if (now.value == nullptr) {
    return absl::FailedPreconditionError(
        fmt::format("\"{}\": {}", base::Printable(slot_->key),
                    keeps_value ? "its value is invalid, and the policy forbids an older one"
                                : "the policy's default cannot be parsed"));
  }
  now.fresh = mirror_->FreshnessWithoutAge(Source::kDefault);
  return now;
}

Freshness MirrorImpl::LiveImpl::FreshnessOfKept(const Any& value) const {
  if (value == slot_->own_default) return mirror_->FreshnessWithoutAge(Source::kDefault);
  return mirror_->FreshnessWithoutAge(value == slot_->stand_in ? slot_->stand_in_source
                                                               : Source::kMirror);
}

Freshness MirrorImpl::LiveImpl::fresh() const {
  const Any value = slot_->value.Load();
  const bool may_stand_in = value == slot_->stand_in || value == slot_->own_default;
  Freshness fresh;
  mirror_->store_.Visit(slot_->key, [&](const EntryView* entry, const VersionInfo& info) {
    const bool is_parsed =
        entry != nullptr && info.lives != nullptr && info.lives->Of(slot_.get()) != nullptr;
    const bool default_stands_in =
        entry != nullptr && !is_parsed && slot_->default_value != nullptr;
    if (may_stand_in && !is_parsed) {
      fresh = FreshnessOfKept(value);
    } else if (info.layer != nullptr && info.layer->file.Names(slot_->key)) {
      fresh = mirror_->FreshnessWithoutAge(Source::kOverride, &info);
    } else if (!info.usable || default_stands_in) {
      fresh = mirror_->FreshnessWithoutAge(Source::kDefault);
    } else if (entry == nullptr) {
      fresh = mirror_->FreshnessWithoutAge(info.claim.source, &info);
    } else {
      fresh =
          mirror_->FreshnessOf(info, info.trial != nullptr && info.trial->keys.Names(slot_->key));
    }
  });
  return fresh;
}

void MirrorImpl::LiveImpl::OnChange(absl::AnyInvocable<void(Any)> changed) {
  mirror_->options_.scheduler->Post([slot = slot_, changed = std::move(changed)]() mutable {
    slot->changed.push_back(std::move(changed));
  });
}

}  // namespace holdfast::internal
