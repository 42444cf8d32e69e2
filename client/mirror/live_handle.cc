#include "client/mirror/live_handle.h"

#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "base/strings.h"
#include "holdfast/error.h"

namespace holdfast::internal {

absl::StatusOr<LiveCore::Aged> MirrorImpl::ReadLive(const LiveSlot& slot, const EntryView* record,
                                                    const VersionInfo& info) const {
  const auto without_age = [&](AnyValue value, Source source) {
    return LiveCore::Aged{std::move(value), FreshnessWithoutAge(source), info.store.incarnation};
  };
  absl::StatusOr<KeyRead> read = ReadKey(slot.key, record, info);
  if (absl::IsDataLoss(read.status()) && slot.own_default != nullptr)
    return without_age(slot.own_default, Source::kDefault);
  if (!read.ok()) return read.status();
  const LiveValues::State& state = *info.lives->Of(&slot);
  const bool exists = read->is_default ? defaults_.Find(slot.key).has_value() : read->has_record;
  if (const AnyValue& value = read->is_default ? slot.default_value : state.parsed;
      exists && value != nullptr) {
    return LiveCore::Aged{value, std::move(read->fresh), info.store.incarnation};
  }
  // The key is absent, or its value has not passed the parser.
  if (slot.own_default != nullptr && (!exists || read->is_default))
    return without_age(slot.own_default, Source::kDefault);
  const Policy::Rule rule = policy().rule();
  if (rule != Policy::Rule::kFailClosed && !read->is_default) {
    // An earlier value has no age, so a policy with an age limit prefers any default to it.
    const AnyValue& fallback =
        slot.default_value != nullptr ? slot.default_value : slot.own_default;
    return rule == Policy::Rule::kFailOpen && fallback != nullptr
               ? without_age(fallback, Source::kDefault)
               : without_age(state.kept, state.kept_source);
  }
  if (exists) {
    return absl::FailedPreconditionError(fmt::format(
        "\"{}\": {}", base::Printable(slot.key),
        read->is_default ? "the policy's default cannot be parsed"
                         : "its value is invalid, and the policy forbids an older one"));
  }
  return absl::NotFoundError(
      fmt::format("\"{}\" does not exist {}", base::Printable(slot.key),
                  read->fresh.superseded() ? "in the served data, and the mirror rejects newer data"
                                           : "any more"));
}

absl::StatusOr<LiveCore::Aged> MirrorImpl::LiveImpl::ReadNow(bool is_use) const {
  absl::StatusOr<Aged> now;
  mirror_->store_.Visit(slot_->key, [&](const EntryView* record, const VersionInfo& info) {
    if (is_use) mirror_->NoteRead(slot_->key, info);
    now = mirror_->ReadLive(*slot_, record, info);
  });
  return now;
}

LiveCore::Any MirrorImpl::LiveImpl::Current() const {
  if (slot_->depends_on_time.load(std::memory_order_acquire)) {
    CHECK_MSG(mirror_->policy().rule() != Policy::Rule::kFailClosed,
              "a read of a fail-closed live value can fail, so use Live::Get or hf_live_get for " +
                  base::Printable(slot_->key));
    if (absl::StatusOr<Aged> now = Read(); now.ok()) return std::move(now->value);
  }
  mirror_->NoteRead();
  if (!slot_->was_read.load(std::memory_order_relaxed)) slot_->was_read = true;
  return slot_->value.Load();
}

Freshness MirrorImpl::LiveImpl::fresh() const {
  absl::StatusOr<Aged> now = ReadNow(/*is_use=*/false);
  if (now.ok()) return std::move(now->fresh);
  return BestAvailable(now.status()).value_or(mirror_->FreshnessWithoutAge(Source::kMirror));
}

void MirrorImpl::LiveImpl::OnChange(absl::AnyInvocable<void(Any)> changed) {
  mirror_->options_.scheduler->Post([slot = slot_, changed = std::move(changed)]() mutable {
    slot->changed.push_back(std::move(changed));
  });
}

}  // namespace holdfast::internal
