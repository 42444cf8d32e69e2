// The part of MirrorImpl that opens live values (docs/use/mirrors.md, "Live values").
#include <algorithm>
#include <atomic>
#include <chrono>
#include <exception>
#include <future>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/disk/cache_reader.h"
#include "client/mirror/live_handle.h"
#include "client/mirror/mirror_impl.h"

namespace holdfast::internal {
namespace {

constexpr int kOpenLiveTries = 20;
// Opening a live value waits this long for a validator that is running.
constexpr std::chrono::seconds kValidatorWaitMax{5};

// Says why a read may differ from what the cluster has.
const char* OriginOf(const Freshness& read) {
  if (read.source() == Source::kOverride) return " (in the override)";
  if (read.superseded()) return " (the mirror rejects newer data)";
  return read.source() == Source::kDisk ? " (in the disk cache)" : "";
}

// `why` is the parser's error if the key exists, and otherwise NotFound.
absl::Status LiveOpenError(std::string_view key, bool exists, const absl::Status& why,
                           const Freshness& read) {
  return {why.code(),
          exists ? fmt::format("{}{}: {}", base::Printable(key), OriginOf(read), base::Message(why))
                 : fmt::format("\"{}\" does not exist, as of revision {}{}", base::Printable(key),
                               read.revision(), OriginOf(read))};
}

std::optional<Entry> StoreRecordOf(const Version& version, std::string_view key) {
  const std::optional<EntryView> record = version.store_records().Find(key);
  return record.has_value() ? std::optional(record->ToEntry()) : std::nullopt;
}

// Returns true if the key was deleted between the record `earlier` and the record `now`, if any.
bool WasDeletedSince(const Entry& earlier, const std::optional<Entry>& now) {
  return !now.has_value() || now->create_revision != earlier.create_revision;
}

}  // namespace

absl::StatusOr<std::shared_ptr<LiveCore>> MirrorImpl::OpenLive(std::string_view key,
                                                               const ParseAny& parser,
                                                               AnyValue default_value) {
  const bool fails_closed = policy().rule() == Policy::Rule::kFailClosed;
  const bool needs_key = default_value == nullptr || fails_closed;
  const LiveRequest request = {
      key, [parser](std::string_view text) { return RejectIfThrows([&] { return parser(text); }); },
      std::move(default_value), needs_key};
  for (int i = 0; i < kOpenLiveTries; ++i) {
    const bool was_read = liveness_.was_read;  // Opening a live value is no use of it.
    std::optional<Entry> entry;
    const absl::StatusOr<Freshness> read = Visit(key, [&entry](const EntryView* found) {
      if (found != nullptr) entry = found->ToEntry();
    });
    if (!read.ok() && needs_key) return read.status();
    liveness_.was_read = was_read;
    // Parses on the caller's thread, so that a slow parser does not delay the mirror's updates.
    std::exception_ptr thrown;
    absl::StatusOr<AnyValue> value =
        entry.has_value() ? RejectIfThrows([&] { return parser(entry->value); }, &thrown)
                          : absl::NotFoundError("a new process needs it as a live value");
    if (!value.ok()) {
      const bool is_invalid = entry.has_value();
      const bool needs_other = is_invalid || needs_key;
      if (needs_other && RejectsTrial(key, base::Message(value.status()))) continue;
      auto live = read.ok() && needs_other ? TryAlternative(request) : nullptr;
      if (live == nullptr && (is_invalid || !fails_closed)) live = TryStandIn(request, is_invalid);
      if (live != nullptr) return std::make_shared<LiveImpl>(shared_from_this(), std::move(live));
      if (thrown != nullptr) std::rethrow_exception(thrown);
      return read.ok() ? LiveOpenError(key, is_invalid, value.status(), *read) : read.status();
    }
    auto live = MakeSlot(request, &*entry, *std::move(value),
                         read->source() == Source::kDefault ? Source::kDefault : Source::kMirror);
    bool registered = false;
    if (!RunAndWait([&] { registered = Register(live); }))
      return absl::CancelledError("the client is being destroyed");
    if (registered) return std::make_shared<LiveImpl>(shared_from_this(), std::move(live));
  }
  if (auto live = needs_key ? nullptr : TryStandIn(request, /*is_invalid=*/false))
    return std::make_shared<LiveImpl>(shared_from_this(), std::move(live));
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

std::shared_ptr<LiveSlot> MirrorImpl::MakeSlot(const LiveRequest& request, const Entry* record,
                                               AnyValue value, Source source) const {
  const protocol::RecordDigest content = record != nullptr
                                             ? protocol::DigestOfContent(record->key, record->value)
                                             : protocol::RecordDigest();
  auto live = std::make_shared<LiveSlot>(request.key, request.parse,
                                         ParsedRecord{content, std::move(value)}, source);
  if (const std::optional<EntryView> fallback = defaults_.Find(request.key))
    live->default_value = request.parse(fallback->value).value_or(nullptr);
  if (!request.needs_key) live->own_default = request.default_value;
  return live;
}

std::shared_ptr<LiveSlot> MirrorImpl::TryAlternative(const LiveRequest& request) {
  if (IsInForkedChild() || options_.scheduler->OnThread()) return nullptr;
  const std::string_view key = request.key;
  std::optional<MirrorCore::Alternative> other;
  std::optional<Entry> served;
  RunAndWait([&] {
    other = core_.AlternativeFor(key);
    served = StoreRecordOf(core_.served(), key);
  });
  // With a default, the service starts without the update that is held back.
  if (!other.has_value() || (other->is_held && !request.needs_key)) return nullptr;
  if (!other->is_held && request.default_value != nullptr && WasDeletedSince(other->entry, served))
    return nullptr;
  absl::StatusOr<AnyValue> value = request.parse(other->entry.value);
  if (!value.ok()) return nullptr;
  if (other->is_held) {  // A guess must not keep the service from starting.
    RunAndWait([this] {
      Step([this] { core_.MarkAccepted(core_.head().revision); });
      NoteCaughtUp();
    });
    WaitStarted(policy().startup_wait());
  }
  std::shared_ptr<LiveSlot> live = MakeSlot(request, &other->entry, *std::move(value));
  bool registered = false;
  RunAndWait([&] {
    // A live value outlasts the deletion of its key, so that needs no older data.
    const bool exists = published_.Find(key).has_value();
    if (exists && !other->is_held) Step([&] { core_.ReturnToCache(key); });
    if (!exists && !other->is_held) last_valid_.Add(other->entry);
    registered = (exists || !other->is_held) && Register(live);
    Step([this] { core_.OnNewParser(); });
    NoteCaughtUp();
  });
  WaitStarted(policy().startup_wait());  // The first read then shows the rejection.
  return registered ? live : nullptr;
}

std::vector<Entry> MirrorImpl::KnownRecordsOf(const LiveRequest& request) {
  const std::string_view key = request.key;
  std::optional<Entry> served;
  std::optional<Entry> remembered;
  RunAndWait([&] {
    served = StoreRecordOf(core_.served(), key);
    remembered = last_valid_.Find(key);
  });
  // A deletion brings the default back, and under a fail-closed policy it may be a revocation.
  const bool ends_at_deletion =
      request.default_value != nullptr || policy().rule() == Policy::Rule::kFailClosed;
  if (!served.has_value() && ends_at_deletion) return {};
  const VersionInfo info = Info();
  std::vector<Entry> records;
  if (files_ != nullptr && info.usable) records = files_->RecordsOf(info.store, key);
  if (remembered.has_value()) InsertByRevision(*std::move(remembered), &records);
  if (ends_at_deletion)
    std::erase_if(records, [&](const Entry& record) { return WasDeletedSince(record, served); });
  if (served.has_value()) records.insert(records.begin(), *std::move(served));
  // Clang 14 cannot compile std::ranges::unique.
  const auto has_same_value = [](const Entry& a, const Entry& b) { return a.value == b.value; };
  records.erase(std::unique(records.begin(), records.end(), has_same_value), records.end());
  return records;
}

std::shared_ptr<LiveSlot> MirrorImpl::TryStandIn(const LiveRequest& request, bool is_invalid) {
  if (IsInForkedChild()) return nullptr;
  const std::vector<Entry> records = KnownRecordsOf(request);
  if (records.empty() && policy().rule() == Policy::Rule::kFailClosed) return nullptr;
  const Entry* record = nullptr;
  AnyValue value;
  for (auto next = records.begin(); next != records.end() && value == nullptr; ++next) {
    absl::StatusOr<AnyValue> parsed = request.parse(next->value);
    if (!parsed.ok() || !MayStandIn(*next)) continue;
    value = *std::move(parsed);
    record = &*next;
  }
  if (value == nullptr) value = request.default_value;
  if (const std::optional<EntryView> fallback = defaults_.Find(request.key);
      value == nullptr && fallback &&
      (policy().rule() == Policy::Rule::kFailOpen || !Info().usable))
    value = request.parse(fallback->value).value_or(nullptr);
  if (value == nullptr) return nullptr;
  std::shared_ptr<LiveSlot> live = MakeSlot(request, record, std::move(value),
                                            record != nullptr ? Source::kDisk : Source::kDefault);
  const bool registered = RunAndWait([&] {
    if (record != nullptr) last_valid_.Add(*record);
    if (is_invalid) {
      core_.NoteServedIsInvalid();
      disk_notice_ =
          fmt::format("{} was invalid, so it began with {}", base::Printable(request.key),
                      record != nullptr ? "its last valid value" : "its default");
    }
    Register(live);
  });
  if (is_invalid && Info().layer != nullptr)
    RunBetweenValidations([this, live] { Uncover(*live); });
  return registered ? live : nullptr;
}

// The validators have not seen a record that an override hides, or that another process has cached.
bool MirrorImpl::MayStandIn(const Entry& record) {
  if (policy().validators().empty()) return true;
  const auto passes = std::make_shared<std::atomic<bool>>(false);
  RunBetweenValidations(
      [this, record, passes] { *passes = PassesValidators(core_.ServedWith(record)); });
  return *passes;
}

void MirrorImpl::RunBetweenValidations(std::function<void()> task) {
  const auto done = std::make_shared<std::promise<void>>();
  const std::future<void> has_run = done->get_future();
  const bool is_queued = RunAndWait([&] {
    waiting_tasks_.emplace_back([task = std::move(task), done] {
      task();
      done->set_value();
    });
    Step([this] { RunWaitingTasks(); });
  });
  if (!is_queued || options_.scheduler->OnThread()) return;
  has_run.wait_for(kValidatorWaitMax);
  RunAndWait([] {});  // The effects of the task follow it.
}

// A validator must never be called concurrently.
void MirrorImpl::RunWaitingTasks() {
  while (!waiting_tasks_.empty() && !callbacks_.IsBusy()) {
    const std::function<void()> task = std::move(waiting_tasks_.front());
    waiting_tasks_.erase(waiting_tasks_.begin());
    task();
  }
}

// As for a cache file at the start, there are no earlier records to compare with.
bool MirrorImpl::PassesValidators(const MirrorSnapshot& records) const {
  return Judge::Run(0, policy().validators(), {}, {}, records).status.ok();
}

// Stops serving the override's value of this key, if the data is valid without it.
void MirrorImpl::Uncover(const LiveSlot& live) {
  if (!live.awaits_parser) return;  // The override has been corrected meanwhile.
  const auto passes = [this](const Version& data) {
    return (data.revision == 0 && data.layer == nullptr) || PassesValidators(data.shown());
  };
  const auto has_value = [&live](const Version& data) {
    return ContentOf(data.records, live.key) == live.parsed.content;
  };
  std::optional<MirrorCore::Uncovered> data = core_.WithoutOverrideOf(live.key);
  if (!data.has_value()) return;
  if (data->cached.has_value() && !passes(*data->cached)) data->cached.reset();
  const bool is_valid = passes(data->served);
  // The store's value is invalid too, which may be why somebody has overridden it.
  const bool needs_cache =
      data->served.records.Find(live.key).has_value() && !(is_valid && has_value(data->served));
  if (needs_cache && data->cached.has_value() && has_value(*data->cached) &&
      data->cached->SameHistory(data->served)) {
    core_.ReturnToCache(live.key);
    data = core_.WithoutOverrideOf(live.key);
  } else if (!is_valid) {
    return;
  }
  if (data.has_value()) core_.ServeUncovered(*data);
  Step([this] { core_.OnNewParser(); });
}

bool MirrorImpl::Register(const std::shared_ptr<LiveSlot>& live) {
  if (!callbacks_.Register(live, published_, is_stepping_)) return false;  // It changed meanwhile.
  ++live_values_opened_;
  Publish(published_, store_.info());
  // If its default was read because the data is too old, the data must be parsed as well.
  if (live->awaits_parser) Step([this] { core_.OnNewParser(); });
  return true;
}

void MirrorImpl::ShowLiveValues(const MirrorSnapshot& records, const VersionInfo& info) {
  const bool has_age_limit = policy().rule() != Policy::Rule::kFailStatic;
  callbacks_.ForEachLiveValue([&](LiveSlot& live) {
    const std::optional<EntryView> record = records.Find(live.key);
    const bool depends_on_time = has_age_limit || (record.has_value() && record->expires != 0);
    auto now = ReadLive(live, record.has_value() ? &*record : nullptr, info);
    if (now.ok()) callbacks_.Show(live, std::move(now->value));
    // Readers share this cache line, so an unchanged flag is not written.
    if (live.depends_on_time != depends_on_time) live.depends_on_time = depends_on_time;
  });
}

void MirrorImpl::RememberLiveValues(const StoreRecords& served, const protocol::StoreId& store) {
  callbacks_.ForEachLiveValue([&](const LiveSlot& live) {
    last_valid_.AddIfParsed(served, live.key, live.parsed.content);
  });
  if (keeper_ == nullptr) return;
  std::vector<Entry> unsaved = last_valid_.TakeUnsaved(store, options_.scheduler->Now());
  if (!unsaved.empty()) keeper_->SaveLiveValues(slot_, store, std::move(unsaved));
}

}  // namespace holdfast::internal
