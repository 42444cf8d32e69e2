#include "client/disk/change_log.h"

#include <algorithm>
#include <iterator>

#include "base/crc32c.h"
#include "base/rng.h"
#include "client/disk/byte_codec.h"
#include "client/disk/entry_codec.h"

namespace holdfast::internal {
namespace {

// The tag of a base, which is "hf-log-1". The other records have the random tag that the base
// names, so that no value of a user can pass for a record.
constexpr uint64_t kBaseTag = 0x68662d6c6f672d31;
// The first byte of those records.
constexpr uint8_t kStepRecord = 'S';
constexpr uint8_t kClaimRecord = 'C';
constexpr uint8_t kGoodRecord = 'G';
constexpr uint8_t kSyncRecord = 'Y';
constexpr uint8_t kEndRecord = 'E';
// The flags of a base or a step.
constexpr uint8_t kIsGoodFlag = 1;
constexpr uint8_t kMayRevokeFlag = 2;
// It is added to the order of a step that replaces all records.
constexpr uint8_t kIsWholeFlag = 128;
// A write that is interrupted leaves the other one of them.
constexpr size_t kClaimSlots = 2;

// The fields that a base and a step have in common.
void EncodeData(const CachedState& data, ByteEncoder& out) {
  out.U8((data.is_good ? kIsGoodFlag : 0) | (data.may_revoke ? kMayRevokeFlag : 0));
  out.U64(data.store.cluster_id);
  out.U64(data.store.incarnation);
  out.U64(data.revision);
  out.Digest(data.id.digest);
  Encode(data.claim, out);
  out.U64(data.withdrawn_until);
  for (const WithdrawnKeys* const keys : {&data.withdrawn, &data.enforced}) {
    out.U32(static_cast<uint32_t>(keys->size()));
    for (const std::string& key : *keys) out.Text(key);
  }
}

CachedState DecodeData(ByteDecoder& in) {
  CachedState data;
  const uint8_t flags = in.U8();
  data.is_good = (flags & kIsGoodFlag) != 0;
  data.may_revoke = (flags & kMayRevokeFlag) != 0;
  data.store = {in.U64(), in.U64()};
  data.revision = in.U64();
  data.id.digest = in.Digest();
  data.claim = DecodeStoredClaim(in);
  data.withdrawn_until = in.U64();
  for (WithdrawnKeys* const keys : {&data.withdrawn, &data.enforced}) {
    for (uint32_t left = in.U32(); left > 0 && in.ok(); --left) keys->emplace(in.Text());
  }
  return data;
}

// The fields of a step before its changed keys.
struct StepHead {
  bool is_whole;
  ChangedKeys::Order order;
  protocol::RecordDigest before;
  uint64_t since;
  CachedState data;
};

ByteEncoder BeginStep(const StepHead& head) {
  ByteEncoder out;
  out.U8(kStepRecord);
  out.U8(std::to_underlying(head.order) | (head.is_whole ? kIsWholeFlag : 0));
  out.Digest(head.before);
  out.U64(head.since);
  EncodeData(head.data, out);
  return out;
}

StepHead DecodeStepHead(ByteDecoder& in) {
  const uint8_t order = in.U8();
  return {(order & kIsWholeFlag) != 0, static_cast<ChangedKeys::Order>(order & ~kIsWholeFlag),
          in.Digest(), in.U64(), DecodeData(in)};
}

std::optional<std::string> StepIfItFits(ByteEncoder& out, uint64_t bytes_max) {
  if (LogFile::kHeadBytes + out.size() > bytes_max) return std::nullopt;
  return out.Take();
}

WithdrawnKeys KeysMissingIn(const WithdrawnKeys& known, const Withdrawals::Keys& keys) {
  WithdrawnKeys missing;
  if (keys != nullptr)
    std::ranges::set_difference(*keys, known, std::inserter(missing, missing.end()));
  return missing;
}

// Identifies a summary, whatever its `ago` is.
uint32_t ChecksumOf(SnapshotSummary summary) {
  summary.ago = {};
  ByteEncoder out;
  EncodeHeld({std::move(summary)}, out);
  return base::Crc32c(out.bytes());
}

}  // namespace

absl::StatusOr<ChangeLog> ChangeLog::Open(const CachePlace& place, uint64_t number) {
  absl::StatusOr<LogFile> file = LogFile::Open(place.PathOfLog(number), /*create=*/false);
  if (!file.ok()) return file.status();
  ChangeLog log(*std::move(file));
  const absl::Status status = log.file_.Scan(kBaseTag, 0, [&](std::string_view record, auto at) {
    ByteDecoder in(record);
    log.tag_ = in.U64();
    log.continues_ = in.U8() != 0;
    log.state_ = DecodeData(in);
    if (!in.at_end()) log.state_.dated = DecodeStoredClaim(in);
    if (in.ok()) log.offset_ = at + LogFile::kHeadBytes + record.size();
    return false;
  });
  if (!status.ok()) return status;
  if (log.offset_ == 0) return absl::NotFoundError("its log has no base");
  log.state_.id.number = number;
  log.base_store_ = log.state_.store;
  log.base_digest_ = log.state_.id.digest;
  log.state_.latest_wall = log.state_.claim.wall.now;
  log.synced_at_ns_ = log.state_.claim.written.boot_ns;
  log.steps_ = {{.is_good = log.state_.is_good}};
  return log;
}

absl::Status ChangeLog::Create(const CachePlace& place, const CachedState& base, bool continues) {
  const auto file = LogFile::Open(place.PathOfLog(base.id.number), /*create=*/true);
  if (!file.ok()) return file.status();
  ByteEncoder out;
  out.U64(base::RandomSeed());
  out.U8(continues ? 1 : 0);
  EncodeData(base, out);
  if (base.dated.has_value() && !base.claim.wall.synchronized) Encode(*base.dated, out);
  return file->Append(kBaseTag, out.bytes());
}

bool ChangeLog::Continue(const CachedState& before) {
  if (!HasBase(before.store, before.id.digest)) return false;
  state_.latest_wall = std::max(state_.latest_wall, before.latest_wall);
  state_.held_before = before.held_before;
  state_.held_at = before.held_at;
  steps_.front().is_good = state_.is_good = state_.is_good || before.is_good;
  return true;
}

// The claims at the end are read again each time, because they are overwritten in place.
absl::Status ChangeLog::ReadOn(uint32_t last_step) {
  claim_slots_.clear();
  return file_.Scan(tag_, offset_, [&](std::string_view record, uint64_t offset) {
    ByteDecoder in(record);
    const uint8_t kind = in.U8();
    if (kind == kClaimRecord) {
      TakeClaim(in, {.offset = offset, .bytes = record.size()});
      return true;
    }
    claim_slots_.clear();
    offset_ = offset + LogFile::kHeadBytes + record.size();
    if (kind == kGoodRecord) {
      if (const uint32_t step = in.U32(); step < steps_.size()) steps_[step].is_good = true;
      state_.is_good = steps_.back().is_good;
    }
    if (is_past_last_step_) return true;
    if (kind == kSyncRecord) TakeSync(in);
    if (next_ != 0) return true;
    if (kind == kStepRecord && !is_damaged_) TakeStep(in, offset, last_step);
    if (kind == kEndRecord) next_ = std::max(in.U64(), state_.id.number + 1);
    return true;
  });
}

void ChangeLog::TakeStep(ByteDecoder& in, uint64_t offset, uint32_t last_step) {
  auto [is_whole, order, before, since, data] = DecodeStepHead(in);
  if (!in.ok()) return;
  const bool is_exact = before == state_.id.digest;
  const bool is_forward = order == ChangedKeys::Order::kForward;
  const bool is_later = data.store == state_.store && data.revision > state_.revision;
  const bool follows = is_whole     ? is_exact && since == state_.revision
                       : is_forward ? is_later && (is_exact || since <= state_.revision)
                                    : is_exact;
  if (follows) {
    is_past_last_step_ = state_.id.step == last_step;
    if (is_past_last_step_) return;
    const uint64_t keeps_up_to = is_exact ? ChangedKeys::kNoRevision : since;
    steps_.push_back({offset, is_whole ? 0 : keeps_up_to, data.is_good});
    if (order == ChangedKeys::Order::kOtherHistory || data.revision >= state_.withdrawn_until)
      state_.EndWithdrawals();
    // Only a step without a usable time needs it.
    const bool needs_date = is_forward && !data.claim.wall.synchronized;
    state_.dated = needs_date ? state_.DatedFor(data.revision) : std::nullopt;
    state_.id = {state_.id.number, state_.id.step + 1, data.id.digest};
    state_.store = data.store;
    state_.revision = data.revision;
    state_.is_good = data.is_good;
    state_.may_revoke = data.may_revoke;
    state_.latest_wall = std::max(state_.latest_wall, data.claim.wall.now);
    state_.claim = std::move(data.claim);
    state_.renewed.reset();
    claim_sequence_ = 0;
  }
  // The withdrawals also hold if another process has written later data first.
  const bool withdraws = data.store == state_.store && data.withdrawn_until > state_.revision;
  if (withdraws) {
    state_.withdrawn.merge(data.withdrawn);
    state_.enforced.merge(data.enforced);
    state_.withdrawn_until = std::max(state_.withdrawn_until, data.withdrawn_until);
  }
  state_.may_revoke = state_.may_revoke || data.may_revoke;
  if (follows || withdraws) ++changes_;
}

void ChangeLog::TakeClaim(ByteDecoder& in, ClaimSlot slot) {
  const CachedId id = {state_.id.number, in.U32(), in.Digest()};
  slot.sequence = in.U64();
  StoredClaim claim = DecodeStoredClaim(in);
  if (!in.ok() || id != state_.id) return;
  claim_slots_.push_back(slot);
  if (slot.sequence < claim_sequence_) return;
  claim_sequence_ = slot.sequence;
  state_.latest_wall = std::max(state_.latest_wall, claim.wall.now);
  state_.renewed = std::move(claim);
}

void ChangeLog::TakeSync(ByteDecoder& in) {
  synced_changes_ = std::max(synced_changes_, in.U32());
  is_damaged_ = is_damaged_ || synced_changes_ > changes_;
  synced_at_ns_ = in.I64();
  std::vector<SnapshotSummary> held = DecodeHeld(in);
  while (in.ok() && !in.at_end()) {
    const auto known = std::ranges::find(state_.held_before, in.U32(), ChecksumOf);
    const absl::Duration ago = in.Length();
    if (known != state_.held_before.end()) held.emplace_back(*known).ago = ago;
  }
  if (held.size() > kSummariesMax) held.clear();
  std::ranges::stable_sort(held, std::greater(), &SnapshotSummary::ago);
  state_.held_before = std::move(held);
  state_.held_at = state_.claim;
}

absl::Status ChangeLog::VisitChanges(Visitor visit) const {
  if (steps_.size() == 1) return absl::OkStatus();
  uint32_t step = 1;
  return file_.Scan(tag_, steps_[step].offset, [&](std::string_view record, uint64_t offset) {
    if (offset != steps_[step].offset) return true;
    ByteDecoder in(record.substr(1));
    DecodeStepHead(in);
    DecodeChanges(in, [&](auto key, const EntryView* entry) { visit(step, key, entry); });
    return ++step < steps_.size();
  });
}

bool ChangeLog::LacksWithdrawalsOf(const CacheUpdate& update) const {
  if (update.may_revoke && !state_.may_revoke) return true;
  if (update.info.store != state_.store) return false;
  const Withdrawals& own = update.withdrawals;
  return own.until > state_.revision && (own.until > state_.withdrawn_until ||
                                         !KeysMissingIn(state_.withdrawn, own.withdrawn).empty() ||
                                         !KeysMissingIn(state_.enforced, own.enforced).empty());
}

CachedState ChangeLog::DataOfStep(const CacheUpdate& update, const StoredClaim& claim) const {
  return {.id = {.digest = update.digest},
          .store = update.info.store,
          .revision = update.info.revision,
          .is_good = !update.on_trial,
          .may_revoke = update.may_revoke,
          .claim = claim,
          .withdrawn = KeysMissingIn(state_.withdrawn, update.withdrawals.withdrawn),
          .enforced = KeysMissingIn(state_.enforced, update.withdrawals.enforced),
          .withdrawn_until = update.withdrawals.until};
}

std::optional<std::string> ChangeLog::EncodeStep(const CacheUpdate& update,
                                                 const StoredClaim& claim,
                                                 const ChangedKeys* changed,
                                                 uint64_t bytes_max) const {
  const ChangedKeys none(update.digest);
  const ChangedKeys& keys = changed != nullptr ? *changed : none;
  CachedState data = DataOfStep(update, claim);
  if (changed == nullptr) data.revision = 0;
  ByteEncoder out = BeginStep({false, keys.order(), keys.before(), keys.since(), std::move(data)});
  for (const std::string& key : keys.keys()) {
    if (out.size() > bytes_max) break;
    EncodeChange(key, update.find(key), out);
  }
  return StepIfItFits(out, bytes_max);
}

std::optional<std::string> ChangeLog::EncodeWholeStep(const CacheUpdate& update,
                                                      const StoredClaim& claim,
                                                      ChangedKeys::Order order,
                                                      uint64_t bytes_max) const {
  // Data that is far too large is not copied first.
  uint64_t bytes = 0;
  update.scan([&](const EntryView& record) {
    bytes += record.key.size() + record.value.size();
    return bytes <= bytes_max;
  });
  if (bytes > bytes_max) return std::nullopt;
  if (update.info.store != state_.store) order = ChangedKeys::Order::kOtherHistory;
  ByteEncoder out =
      BeginStep({true, order, state_.id.digest, state_.revision, DataOfStep(update, claim)});
  update.scan([&](const EntryView& record) {
    EncodeChange(record.key, record, out);
    return out.size() <= bytes_max;
  });
  return StepIfItFits(out, bytes_max);
}

// The log of an idle prefix does not grow, because a claim replaces the last but one.
absl::Status ChangeLog::RenewClaim(const StoredClaim& claim) const {
  ByteEncoder out;
  out.U8(kClaimRecord);
  out.U32(state_.id.step);
  out.Digest(state_.id.digest);
  out.U64(claim_sequence_ + 1);
  Encode(claim, out);
  std::vector<ClaimSlot> slots = claim_slots_;
  std::erase_if(slots, [&out](const ClaimSlot& slot) { return slot.bytes != out.size(); });
  if (slots.size() < kClaimSlots) return Append(out.bytes());
  const uint64_t oldest = std::ranges::min(slots, {}, &ClaimSlot::sequence).offset;
  return file_.Overwrite(oldest, tag_, out.bytes());
}

absl::Status ChangeLog::MarkGood(const CachedId& id) const {
  ByteEncoder out;
  out.U8(kGoodRecord);
  out.U32(id.step);
  return Append(out.bytes());
}

// A summary takes up to 4 KiB and rarely changes, so the record refers to those of the last one.
absl::Status ChangeLog::NoteSynced(uint32_t changes, int64_t now_ns,
                                   const std::vector<SnapshotSummary>& held_before) const {
  std::vector<SnapshotSummary> added;
  ByteEncoder known;
  for (const SnapshotSummary& summary : held_before) {
    if (const uint32_t checksum = ChecksumOf(summary);
        std::ranges::contains(state_.held_before, checksum, ChecksumOf)) {
      known.U32(checksum);
      known.Length(summary.ago);
    } else {
      added.push_back(summary);
    }
  }
  ByteEncoder out;
  out.U8(kSyncRecord);
  out.U32(changes);
  out.I64(now_ns);
  EncodeHeld(added, out);
  out.Raw(known.bytes());
  return Append(out.bytes());
}

absl::Status ChangeLog::End(uint64_t next) const {
  ByteEncoder out;
  out.U8(kEndRecord);
  out.U64(next);
  return Append(out.bytes());
}

}  // namespace holdfast::internal
