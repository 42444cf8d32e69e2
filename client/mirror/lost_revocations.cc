#include "client/mirror/lost_revocations.h"

#include <algorithm>
#include <array>
#include <set>
#include <utility>

#include "base/user_text.h"
#include "client/disk/byte_codec.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

constexpr uint8_t kLostRevocationsFormat = 1;
// Users are reported first, because their removal also removes their API keys.
constexpr std::array<std::string_view, 3> kAccountFolders = {"users/", "signers/", "keys/"};
constexpr size_t kRecordNameBytesMax = 264;  // A folder and the longest name.
constexpr size_t kLossOverheadBytes = 128;

// Returns the value by which `before` has revoked `restored`, which is empty for a removal. The
// revisions show that it was written later, and not that the mirror was behind the backup. A record
// that is missing without a tombstone was deleted by mistake, or is newer than the mirror.
std::optional<std::string_view> LaterValueOf(const EntryView& restored,
                                             const StoreRecords& before) {
  if (const std::optional<EntryView> known = before.Find(restored.key)) {
    const bool is_later = known->mod_revision > restored.mod_revision ||
                          known->create_revision > restored.create_revision;
    return is_later && !known->value.empty() ? std::optional(known->value) : std::nullopt;
  }
  for (const std::string& tombstone : protocol::TombstonesOf(restored.key, restored.value)) {
    if (before.Find(tombstone).value_or(EntryView()).mod_revision > restored.create_revision)
      return "";
  }
  return std::nullopt;
}

v1::PrefixReport::LostRevocation ReportOfGain(const std::string& record,
                                              const protocol::AccessGain& gain) {
  v1::PrefixReport::LostRevocation one;
  one.set_record(record);
  one.set_removed(gain.removed);
  one.set_disabled(gain.disabled);
  one.set_password(gain.password);
  one.set_sessions(gain.sessions);
  for (const std::string& scope : gain.scopes) one.add_scopes(scope);
  for (const std::string& scope : gain.fresh_scopes) one.add_fresh_scopes(scope);
  one.set_shortened(gain.shortened);
  one.set_until(gain.until);
  return one;
}

}  // namespace

size_t LostRevocations::Loss::bytes() const {
  return kLossOverheadBytes + record.size() + revoked.size() + restored.size();
}

LostRevocations::LostRevocations(std::string_view prefix, std::string_view saved)
    : prefix_(prefix) {
  ByteDecoder in(saved);
  if (in.U8() != kLostRevocationsFormat) return;
  incarnation_ = in.U64();
  kept_at_ = in.U64();
  unlisted_ = in.U64();
  while (!in.at_end())
    Add({std::string(in.Text()), std::string(in.Text()), std::string(in.Text())});
  if (!in.ok()) *this = LostRevocations(prefix);
}

std::string LostRevocations::Encode() const {
  if (empty()) return "";
  ByteEncoder out;
  out.U8(kLostRevocationsFormat);
  out.U64(incarnation_);
  out.U64(kept_at_);
  out.U64(unlisted_);
  for (const auto& [loss, remainder] : lost_) {
    out.Text(loss.record);
    out.Text(loss.revoked);
    out.Text(loss.restored);
  }
  return out.Take();
}

void LostRevocations::Add(Loss loss) {
  // No account can have such a name, and a report could not carry it.
  if (base::EscapeForMessage(loss.record, kRecordNameBytesMax) != loss.record) return;
  if (lost_.contains(loss)) return;
  updated_build_.reset();
  ++change_count_;
  if (bytes_ + loss.bytes() > kBytesMax) {
    ++unlisted_;
    return;
  }
  bytes_ += loss.bytes();
  lost_.try_emplace(std::move(loss));
}

uint64_t LostRevocations::RevisionOfKeeping(const Version& version) const {
  const std::string key = prefix_ + std::string(protocol::kKeepRestoredKey);
  return version.store_records().Find(key).value_or(EntryView()).mod_revision;
}

void LostRevocations::Find(const Version& before, const Version& head) {
  Update(head);
  if (!before.store.known() || !head.store.known() ||
      protocol::AreUnrelated(before.store.incarnation, head.store.incarnation) ||
      RevisionOfKeeping(head) > RevisionOfKeeping(before))
    return;
  incarnation_ = head.store.incarnation;
  kept_at_ = RevisionOfKeeping(head);
  const StoreRecords known = before.store_records();
  for (const std::string_view folder : kAccountFolders) {
    const std::string first = prefix_ + std::string(folder);
    head.store_records().ScanFrom(first, [&](const EntryView& entry) {
      if (!entry.key.starts_with(first)) return false;
      const std::optional<std::string_view> later = LaterValueOf(entry, known);
      if (later.has_value() &&
          !protocol::AccessStillRegained(entry.key, *later, entry.value, entry.value).empty()) {
        Add({std::string(entry.key.substr(prefix_.size())), std::string(*later),
             std::string(entry.value)});
      }
      return true;
    });
  }
  Update(head);
}

bool LostRevocations::Update(const Version& head) {
  // The cache may still have the data from before the restore.
  const bool is_other_store = head.store.incarnation != incarnation_;
  if (empty() || head.revision == 0 || (head.from_disk && is_other_store) ||
      (updated_build_ == head.build && !is_other_store))
    return false;
  updated_build_ = head.build;
  const uint64_t kept_at = RevisionOfKeeping(head);
  const bool is_over =
      kept_at > kept_at_ || protocol::AreUnrelated(incarnation_, head.store.incarnation);
  incarnation_ = head.store.incarnation;
  kept_at_ = kept_at;
  if (is_over) {
    lost_.clear();
    bytes_ = unlisted_ = 0;
    ++change_count_;
    return true;
  }
  const StoreRecords records = head.store_records();
  const size_t size_before = lost_.size();
  for (auto one = lost_.begin(); one != lost_.end();) {
    auto& [loss, remainder] = *one;
    const std::string key = prefix_ + loss.record;
    const EntryView current = records.Find(key).value_or(EntryView());
    if (std::exchange(remainder.revision, current.mod_revision) != current.mod_revision ||
        is_other_store) {
      remainder.gain =
          protocol::AccessStillRegained(key, loss.revoked, loss.restored, current.value);
      ++change_count_;
    }
    const bool has_ended = remainder.gain.empty();
    if (has_ended) bytes_ -= loss.bytes();
    one = has_ended ? lost_.erase(one) : std::next(one);
  }
  return is_other_store || lost_.size() != size_before;
}

void LostRevocations::Merge(LostRevocations other, const Version& head) {
  other.Update(head);
  if (other.empty()) return;
  incarnation_ = other.incarnation_;
  kept_at_ = other.kept_at_;
  // Both processes have probably counted the same records.
  const uint64_t unlisted = std::max(unlisted_, other.unlisted_);
  for (const auto& [loss, remainder] : other.lost_) Add(loss);
  unlisted_ = std::max(unlisted, unlisted_ > 0 ? uint64_t{1} : 0);
  Update(head);
}

void LostRevocations::Fill(v1::PrefixReport* report) const {
  // A record has several entries if several restores have set it back.
  std::set<std::string_view> records;
  size_t bytes = 0;
  for (const std::string_view folder : kAccountFolders) {
    for (const auto& [loss, remainder] : lost_) {
      if (!loss.record.starts_with(folder) || remainder.gain.empty()) continue;
      records.insert(loss.record);
      if (report->lost_revocations_size() == protocol::kReportedLostRevocationsMax) continue;
      v1::PrefixReport::LostRevocation one = ReportOfGain(loss.record, remainder.gain);
      bytes += one.ByteSizeLong();
      if (bytes <= protocol::kReportedLostRevocationBytesMax)
        *report->add_lost_revocations() = std::move(one);
    }
  }
  report->set_lost_revocation_count(records.size() + unlisted_);
}

}  // namespace holdfast::internal
