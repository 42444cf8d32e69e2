// The part of MirrorImpl that opens live values, and the handle through which the service reads
// one.
#include <exception>
#include <memory>
#include <optional>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/disk/cache_reader.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

constexpr int kOpenLiveTries = 20;
// For this long after the start, a live value may begin with a value from an older cache file.
constexpr absl::Duration kLateStart = absl::Minutes(1);

// Says why a read may differ from what the cluster has.
const char* OriginOf(const Freshness& read) {
  if (read.source() == Source::kOverride) return " (in the override)";
  if (read.superseded()) return " (the mirror rejects newer data)";
  return read.source() == Source::kDisk ? " (in the disk cache)" : "";
}

}  // namespace

class MirrorImpl::LiveImpl : public LiveCore {
 public:
  LiveImpl(std::shared_ptr<MirrorImpl> mirror, std::shared_ptr<LiveSlot> slot)
      : mirror_(std::move(mirror)), slot_(std::move(slot)) {}

  Any Current() const override {
    mirror_->NoteRead();
    if (!slot_->was_read.load(std::memory_order_relaxed)) slot_->was_read = true;
    return slot_->value.Load();
  }

  absl::StatusOr<Aged> Read() const override {
    Aged now;
    bool exists = false;
    const auto visitor = [&](const EntryView* entry, const VersionInfo* info) {
      exists = entry != nullptr;
      if (info != nullptr) now.incarnation = info->store.incarnation;
      if (exists) now.value = info == nullptr ? slot_->default_value : info->lives->Of(slot_.get());
    };
    absl::StatusOr<Freshness> fresh = mirror_->VisitWith(slot_->key, visitor);
    if (!fresh.ok()) return fresh.status();
    if (!exists) {
      return absl::NotFoundError(base::ToAbsl(
          fmt::format("\"{}\" does not exist {}", base::Printable(slot_->key),
                      fresh->superseded() ? "in the served data, and the mirror rejects newer data"
                                          : "any more")));
    }
    if (now.value == nullptr && slot_->is_from_cache_file) {
      now.value = Current();
      fresh = mirror_->FreshnessWithoutAge(Source::kDisk);
    }
    if (now.value == nullptr && slot_->default_value != nullptr) {
      now.value = slot_->default_value;
      fresh = mirror_->FreshnessWithoutAge(Source::kDefault);
    }
    if (now.value == nullptr) {
      return absl::FailedPreconditionError(base::ToAbsl(fmt::format(
          "\"{}\": the policy's default cannot be parsed", base::Printable(slot_->key))));
    }
    now.fresh = *std::move(fresh);
    return now;
  }

  // Returns the freshness of the value that Current() returns, without applying the policy.
  Freshness fresh() const override {
    Freshness fresh;
    mirror_->store_.Visit(slot_->key, [&](const EntryView* entry, const VersionInfo& info) {
      const bool default_stands_in = entry != nullptr && slot_->default_value != nullptr &&
                                     !slot_->is_from_cache_file &&
                                     info.lives->Of(slot_.get()) == nullptr;
      if (info.layer != nullptr && info.layer->file.Names(slot_->key)) {
        fresh = mirror_->FreshnessWithoutAge(Source::kOverride, &info);
      } else if (!info.usable || default_stands_in) {
        fresh = mirror_->FreshnessWithoutAge(Source::kDefault);
      } else if (slot_->is_from_cache_file && info.lives->Of(slot_.get()) == nullptr) {
        fresh = mirror_->FreshnessWithoutAge(Source::kDisk);
      } else if (entry == nullptr) {
        fresh = mirror_->FreshnessWithoutAge(info.claim.source, &info);
      } else {
        fresh =
            mirror_->FreshnessOf(info, info.trial != nullptr && info.trial->keys.Names(slot_->key));
      }
    });
    return fresh;
  }

  void OnChange(absl::AnyInvocable<void(Any)> changed) override {
    mirror_->options_.scheduler->Post([slot = slot_, changed = std::move(changed)]() mutable {
      slot->changed.push_back(std::move(changed));
    });
  }

 private:
  const std::shared_ptr<MirrorImpl> mirror_;
  const std::shared_ptr<LiveSlot> slot_;
};

absl::StatusOr<std::shared_ptr<LiveCore>> MirrorImpl::OpenLive(std::string_view key,
                                                               const ParseAny& parser) {
  const ParseAny parse = [parser](std::string_view text) {
    return RejectIfThrows([&] { return parser(text); });
  };
  for (int i = 0; i < kOpenLiveTries; ++i) {
    const bool was_read = liveness_.was_read;  // Opening a live value is no use of it.
    std::optional<Entry> entry;
    absl::StatusOr<Freshness> read = Visit(key, [&entry](const EntryView* found) {
      if (found != nullptr) entry = found->ToEntry();
    });
    if (!read.ok()) return read.status();
    liveness_.was_read = was_read;
    // Parses on the caller's thread, so that a slow parser does not delay the mirror's updates.
    std::exception_ptr thrown;
    absl::StatusOr<AnyValue> value =
        entry.has_value() ? RejectIfThrows([&] { return parser(entry->value); }, &thrown)
                          : absl::NotFoundError("");
    if (!value.ok()) {
      if (RejectsTrial(key, entry.has_value() ? base::Message(value.status())
                                              : "a new process needs it as a live value"))
        continue;
      auto live = TryAlternative(key, parse);
      if (live == nullptr && entry.has_value()) live = TryCacheFiles(key, parse);
      if (live != nullptr) return std::make_shared<LiveImpl>(shared_from_this(), std::move(live));
      if (thrown != nullptr) std::rethrow_exception(thrown);
      const char* const source = OriginOf(*read);
      return absl::Status(
          value.status().code(),
          entry.has_value()
              ? fmt::format("{}{}: {}", base::Printable(key), source, base::Message(value.status()))
              : fmt::format("\"{}\" does not exist, as of revision {}{}", base::Printable(key),
                            read->revision(), source));
    }
    auto live = MakeSlot(*entry, parse, *std::move(value));
    bool registered = false;
    if (!RunAndWait([&] { registered = Register(live); }))
      return absl::CancelledError("the client is being destroyed");
    if (registered) return std::make_shared<LiveImpl>(shared_from_this(), std::move(live));
  }
  return absl::AbortedError(base::ToAbsl(
      fmt::format("\"{}\" changes faster than it can be parsed", base::Printable(key))));
}

bool MirrorImpl::RejectsTrial(std::string_view key, std::string_view why) {
  if (trial_id() == 0 || IsInForkedChild() || options_.scheduler->OnThread()) return false;
  const absl::Status status =
      absl::FailedPreconditionError(fmt::format("{}: {}", base::Printable(key), why));
  bool rejects = false;
  RunAndWait([&] { Step([&] { rejects = core_.RejectTrial(key, status); }); });
  return rejects;
}

std::shared_ptr<LiveSlot> MirrorImpl::MakeSlot(const Entry& entry, const ParseAny& parse,
                                               AnyValue value) const {
  auto live = std::make_shared<LiveSlot>(entry.key, parse, std::move(value),
                                         protocol::DigestOfContent(entry.key, entry.value));
  if (const std::optional<EntryView> fallback = defaults_.Find(entry.key))
    live->default_value = parse(fallback->value).value_or(nullptr);
  return live;
}

std::shared_ptr<LiveSlot> MirrorImpl::TryAlternative(std::string_view key, const ParseAny& parse) {
  if (IsInForkedChild() || options_.scheduler->OnThread()) return nullptr;
  std::optional<MirrorCore::Alternative> other;
  RunAndWait([&] { other = core_.AlternativeFor(key); });
  if (!other.has_value()) return nullptr;
  absl::StatusOr<AnyValue> value = parse(other->entry.value);
  if (!value.ok()) return nullptr;
  if (other->is_held) {  // A guess must not keep the service from starting.
    RunAndWait([this] {
      Step([this] { core_.MarkAccepted(core_.head().revision); });
      NoteCaughtUp();
    });
    WaitStarted(policy().startup_wait());
  }
  std::shared_ptr<LiveSlot> live = MakeSlot(other->entry, parse, *std::move(value));
  bool registered = false;
  RunAndWait([&] {
    // A live value outlasts the deletion of its key, so that needs no older data.
    const bool exists = published_.Find(key).has_value();
    if (exists && !other->is_held) Step([&] { core_.ReturnToCache(key); });
    registered = (exists || !other->is_held) && Register(live);
    Step([this] { core_.OnNewParser(); });
    NoteCaughtUp();
  });
  WaitStarted(policy().startup_wait());  // The first read then shows the rejection.
  return registered ? live : nullptr;
}

std::shared_ptr<LiveSlot> MirrorImpl::TryCacheFiles(std::string_view key, const ParseAny& parse) {
  if (started_from_.empty() || IsInForkedChild() ||
      options_.scheduler->Now() > started_at_ + kLateStart) {
    return nullptr;
  }
  // A value from a cache file has no age, so a policy with an age limit cannot serve it.
  const bool has_no_limit = policy().rule() == Policy::Rule::kFailStatic;
  std::vector<Entry> stand_ins;
  if (has_no_limit) stand_ins = CachedRecordsOf(started_from_, prefix(), Info().store, key);
  if (const auto fallback = defaults_.Find(key);
      fallback && policy().rule() == Policy::Rule::kFailOpen)
    stand_ins.push_back(fallback->ToEntry());
  for (const Entry& entry : stand_ins) {
    absl::StatusOr<AnyValue> value = parse(entry.value);
    if (!value.ok()) continue;
    std::shared_ptr<LiveSlot> live = MakeSlot(entry, parse, *std::move(value));
    live->is_from_cache_file = has_no_limit;
    const bool registered = RunAndWait([&] {
      Register(live);
      disk_notice_ = fmt::format("{} was invalid, so it began with {}", base::Printable(key),
                                 has_no_limit ? "an older value" : "its default");
    });
    return registered ? live : nullptr;
  }
  return nullptr;
}

bool MirrorImpl::Register(const std::shared_ptr<LiveSlot>& live) {
  if (!callbacks_.Register(live, published_, is_stepping_)) return false;  // It changed meanwhile.
  Publish(published_, store_.info());
  // If its default was read because the data is too old, the data must be parsed as well.
  if (!live->is_from_store) Step([this] { core_.OnNewParser(); });
  return true;
}

}  // namespace holdfast::internal
