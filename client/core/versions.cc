#include "client/core/versions.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "client/core/rollout_participant.h"

namespace holdfast::internal {

EntryView ToView(const mvccpb::KeyValue& kv) {
  return {kv.key(),
          kv.value(),
          static_cast<uint64_t>(kv.create_revision()),
          static_cast<uint64_t>(kv.mod_revision()),
          static_cast<uint64_t>(kv.version()),
          kv.lease(),
          kv.holdfast_expires(),
          kv.holdfast_metadata()};
}

Versions::Versions(VersionStore* store, const std::vector<Entry>* defaults)
    : store_(store), overlay_(store, defaults) {
  head_.records = store_->head();
  served_.records = head_.records;
}

void Versions::BeginWith(const Loaded& copy, RecordBatch records) {
  overlay_.SetOverride({}, head_.records);
  overlay_.Replace(std::move(records));
  head_ = {.records = store_->Build(copy.info.revision),
           .build = head_.build + 1,
           .revision = std::max(copy.info.revision, copy.info.claim.revision),
           .store = copy.info.store,
           .from_disk = copy.generation > 0};
}

void Versions::ReplaceRecords(const v1::LoadHead& load, RecordBatch records) {
  overlay_.Replace(std::move(records));
  has_unbuilt_changes_ = true;
  head_.from_disk = false;
  head_.last_change = head_.change_before_last = load.revision();
}

void Versions::ReplaceByCached(const v1::LoadHead& load, RecordBatch records) {
  ReplaceRecords(load, std::move(records));
  head_.from_disk = true;
}

bool Versions::UpdatePosition(const v1::LoadHead& load) {
  const bool is_another = StoreOf(load) != head_.store || load.forked();
  head_.revision = load.revision();
  head_.store = StoreOf(load);
  head_.epoch = load.epoch();
  if (load.forked()) ++forks_;
  head_.forks = forks_;
  return is_another;
}

std::optional<EntryView> Versions::Apply(const mvccpb::Event& event) {
  const auto revision = static_cast<uint64_t>(event.kv().mod_revision());
  head_.revision = std::max(head_.revision, revision);
  if (revision != head_.last_change) {
    head_.change_before_last = std::exchange(head_.last_change, revision);
  }
  has_unbuilt_changes_ = true;
  if (event.type() == mvccpb::Event::DELETE) {
    overlay_.Delete(event.kv().key());
    return std::nullopt;
  }
  const EntryView entry = ToView(event.kv());
  overlay_.Put(entry);
  return entry;
}

void Versions::Advance(uint64_t revision, uint64_t epoch) {
  if (revision > head_.revision || (revision == head_.revision && epoch != 0)) head_.epoch = epoch;
  head_.revision = std::max(head_.revision, revision);
}

void Versions::ApplyOverride(const Override& file) {
  CHECK(!has_unbuilt_changes_ && head_.trial == nullptr);
  head_.layer = overlay_.SetOverride(file, head_.records);
  has_unbuilt_changes_ = true;
}

void Versions::ApplyTrial(std::shared_ptr<const ProposedChange> change) {
  CHECK(!has_unbuilt_changes_ && head_.layer == nullptr);
  overlay_.SetProposedChange(change != nullptr ? change->keys : Override(), head_.records);
  head_.trial = std::move(change);
  has_unbuilt_changes_ = true;
}

bool Versions::Build() {
  if (!std::exchange(has_unbuilt_changes_, false)) return false;
  head_.records = store_->Build(head_.revision);
  head_.hidden = overlay_.hidden();
  ++head_.build;
  return true;
}

MirrorSnapshot Versions::BuildWithoutTrial() {
  CHECK(!has_unbuilt_changes_ && head_.trial != nullptr);
  overlay_.SetProposedChange({}, head_.records);
  MirrorSnapshot committed = store_->Build(head_.records.revision());
  overlay_.SetProposedChange(head_.trial->keys, committed);
  head_.records = store_->Build(committed.revision());
  head_.hidden = overlay_.hidden();
  return committed;
}

MirrorSnapshot Versions::BuildServedWith(const Entry& record) {
  const auto replaced = std::make_shared<HiddenRecords>();
  replaced->emplace(record.key, record);
  return BuildBeforeHead({served_.records, replaced}, served_.records.revision());
}

Version Versions::BuildWithoutOverrideOf(const Version& earlier, std::string_view key) {
  const auto rest = std::make_shared<HiddenRecords>(*earlier.hidden);
  const auto uncovered = std::make_shared<HiddenRecords>();
  uncovered->insert(rest->extract(std::string(key)));
  Override file = earlier.layer->file;
  std::erase_if(file.put, [key](const Entry& entry) { return entry.key == key; });
  std::erase(file.deleted, key);
  Version result = earlier;
  result.records = BuildBeforeHead({earlier.records, uncovered}, earlier.records.revision());
  result.hidden = nullptr;
  result.layer = nullptr;
  if (rest->empty()) return result;
  result.hidden = rest;
  result.layer = std::make_shared<OverrideLayer>(OverrideLayer{file, overlay_.DefaultsWith(file)});
  return result;
}

void Versions::ExtendServed(uint64_t revision) {
  served_.revision = std::max(served_.revision, revision);
}

void Versions::ServeHeadAsTrial() {
  CHECK(!has_unbuilt_changes_ && head_.trial != nullptr && served_.trial == nullptr);
  const auto hidden = std::make_shared<HiddenRecords>(*head_.hidden);
  VersionStore::Diff(served_.records, head_.records, SIZE_MAX,
                     [&](std::string_view key, const EntryView*, const EntryView*) {
                       hidden->try_emplace(std::string(key));
                     });
  const auto change = std::make_shared<ProposedChange>(*head_.trial);
  change->keys.put.clear();
  change->keys.deleted.clear();
  for (auto& [key, beneath] : *hidden) {
    const std::optional<EntryView> old = served_.records.Find(key);
    const std::optional<EntryView> shown = head_.records.Find(key);
    beneath = old.has_value() ? std::optional(old->ToEntry()) : std::nullopt;
    shown.has_value() ? change->keys.put.push_back(shown->ToEntry())
                      : change->keys.deleted.push_back(key);
  }
  served_.records = store_->Build(served_.records.revision());
  served_.build = ++head_.build;
  served_.hidden = hidden;
  served_.trial = change;
  head_.records = store_->Build(head_.records.revision());
  ++head_.build;
}

void Versions::ServeAgain(const Version& earlier) {
  Serve(earlier);
  ServeInstead({earlier.records}, earlier.records.revision());
  served_.hidden = earlier.hidden;
}

// Versions are published in the order of their chain, so both `older` and the head are built again
// at its end. The cost depends on how much they differ.
MirrorSnapshot Versions::BuildBeforeHead(const StoreRecords& older, uint64_t revision) {
  CHECK(!has_unbuilt_changes_);
  const StoreRecords head = {head_.records};
  std::set<std::string> keys;
  VersionStore::Diff(
      older.shown, head.shown, SIZE_MAX,
      [&keys](std::string_view key, const EntryView*, const EntryView*) { keys.emplace(key); });
  if (older.hidden != nullptr) {
    for (const auto& [key, entry] : *older.hidden) keys.insert(key);
  }
  const auto build_like = [&](const StoreRecords& model, uint64_t at) {
    for (const std::string& key : keys) {
      const std::optional<EntryView> entry = model.Find(key);
      entry.has_value() ? store_->Put(*entry) : store_->Delete(key);
    }
    return store_->Build(at);
  };
  MirrorSnapshot built = build_like(older, revision);
  head_.records = build_like(head, head.shown.revision());
  return built;
}

void Versions::ServeInstead(const StoreRecords& older, uint64_t revision) {
  served_.records = BuildBeforeHead(older, revision);
  served_.build = ++head_.build;
  served_.hidden = nullptr;
  served_.trial = nullptr;
  ++head_.build;
}

}  // namespace holdfast::internal
