#include "agent/site/reader_file.h"

#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "client/disk/stored_claim.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {
namespace {

// With two proofs a second, the file is rewritten about once an hour.
constexpr size_t kProofsBeforeRewrite = 8192;

}  // namespace

std::optional<ProvenTable> ReaderFile::Load() {
  v1::SavedReaders saved;
  const auto end = log_.Scan(
      0, [&saved](std::string_view bytes) { return saved.MergeFromString(std::string(bytes)); });
  if (!end.ok() || end->damaged) {
    LOG_WARN("ignoring site.readers, so nobody is served until a member responds: {}",
             end.ok() ? "it is damaged" : base::Message(end.status()));
    return std::nullopt;
  }
  if (!saved.has_table()) return std::nullopt;
  ProvenTable state = {
      std::make_shared<ReaderTable>(saved.incarnation(), std::move(*saved.mutable_table())), {}};
  internal::ByteDecoder bytes(saved.claim());
  const internal::StoredClaim stored = internal::DecodeStoredClaim(bytes);
  if (bytes.ok()) {
    state.freshness =
        internal::ClaimNow(stored, machine_, base::kDefaultMaxClockSlow, stored.wall.now);
  }
  saved_ = state.table;
  appended_ = kProofsBeforeRewrite;
  // This also drops a torn end. A full disk would still have let a process remove the file.
  const absl::Status writable = Rewrite(state);
  if (writable.ok() || absl::IsResourceExhausted(writable)) return state;
  LOG_WARN("ignoring site.readers, which may lack a revocation because it cannot be written: {}",
           base::Message(writable));
  return std::nullopt;
}

std::string ReaderFile::EncodeRecord(const ProvenTable& state, bool with_table) const {
  v1::SavedReaders record;
  if (with_table) {
    record.set_incarnation(state.table->incarnation());
    *record.mutable_table() = state.table->message();
  }
  internal::ByteEncoder claim;
  internal::Encode(internal::StoreClaim(state.freshness, machine_), claim);
  record.set_claim(claim.Take());
  return record.SerializeAsString();
}

absl::Status ReaderFile::Rewrite(const ProvenTable& state) {
  absl::Status status = log_.Replace({EncodeRecord(state, /*with_table=*/true)});
  if (!status.ok()) return status;
  appended_ = 0;
  return log_.Sync();
}

void ReaderFile::Save(const ProvenTable& state) {
  const bool is_saved = state.table == saved_;
  const absl::Status written = is_saved && appended_++ < kProofsBeforeRewrite
                                   ? log_.Append(EncodeRecord(state, /*with_table=*/false))
                                   : Rewrite(state);
  failing_ = !written.ok();
  if (written.ok()) {
    saved_ = state.table;
    return;
  }
  // An older proof only makes the saved table seem older.
  appended_ = kProofsBeforeRewrite;
  if (!is_saved) Remove();
  if (const auto left_out = warnings_.Allow()) {
    LOG_WARN("site.readers cannot be written, so a restart may need a member: {}{}",
             base::Message(written), base::SuppressedSuffix(*left_out));
  }
}

void ReaderFile::Remove() {
  saved_ = nullptr;
  if (log_.Remove().ok()) log_.Sync().IgnoreError();  // If it fails, so does the next Load.
}

}  // namespace holdfast::agent
