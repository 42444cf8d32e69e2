#include "agent/store/permission_file.h"

#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "client/disk/stored_claim.h"

namespace holdfast::agent {
namespace {

constexpr size_t kAppendsBeforeRewriteMin = 1000;

template <class Visit>
void ForEachAnswer(RightsTable& table, Visit visit) {
  for (const auto& [era, state] : table.stores()) visit(nullptr, era, &state);
  // Visit the least recently used first, so that loading the records restores the LRU order.
  for (auto reader = table.readers().rbegin(); reader != table.readers().rend(); ++reader) {
    for (const auto& [era, said] : reader->answers) visit(&*reader, era, &said);
  }
}

}  // namespace

RightsFile::RightsFile(base::Runtime* runtime, const std::string& dir)
    : runtime_(runtime), kept_(!dir.empty()), log_(dir + "/agent.readers") {}

v1::AgentEstate::Rights RightsFile::ToRecord(const Reader* reader, const Era& era,
                                             const Said* said) const {
  v1::AgentEstate::Rights record;
  record.set_incarnation(era.incarnation);
  record.set_rollbacks(era.rollbacks);
  if (reader != nullptr) record.set_token_digest(reader->digest);
  record.set_forgotten(said == nullptr);
  if (said == nullptr) return record;
  *record.mutable_rights() = said->rights;
  record.set_expires(said->expires);
  record.set_refusal_code(static_cast<int>(said->refusal.code()));
  record.set_refusal(std::string(said->refusal.message()));
  internal::ByteEncoder claim;
  internal::Encode(internal::StoreClaim(said->claim, machine_), claim);
  record.set_claim(claim.Take());
  return record;
}

void RightsFile::Take(const v1::AgentEstate::Rights& record, RightsTable* table) const {
  const Era era = {record.incarnation(), record.rollbacks()};
  if (record.forgotten()) return table->Forget(record.token_digest(), era);
  Said said = {.rights = record.rights(),
               .refusal = {static_cast<absl::StatusCode>(record.refusal_code()), record.refusal()},
               .arrival = machine_.clock->Sample(),
               .expires = record.expires()};
  internal::ByteDecoder bytes(record.claim());
  const internal::StoredClaim stored = internal::DecodeStoredClaim(bytes);
  if (bytes.ok()) {
    said.claim = internal::ClaimNow(stored, machine_, base::kDefaultMaxClockSlow, stored.wall.now);
  }
  if (record.token_digest().empty()) return table->RestoreStore(era, std::move(said));
  Reader& reader = table->RestoreReader(record.token_digest(), era, std::move(said));
  reader.used_at = runtime_->Now();
  if (record.has_token()) reader.token = record.token();
}

void RightsFile::Bequeath(RightsTable& table, v1::AgentEstate* out) const {
  ForEachAnswer(table, [&](const Reader* reader, const Era& era, const Said* said) {
    v1::AgentEstate::Rights& record = *out->add_rights() = ToRecord(reader, era, said);
    if (reader != nullptr && reader->token.has_value()) record.set_token(*reader->token);
  });
}

void RightsFile::Load(RightsTable* table) {
  if (!kept_) return;
  const absl::StatusOr<internal::RecordLog::Content> content = log_.Read();
  // Ignore the whole file, because the unreadable part may hold a revocation.
  if (!content.ok() || content->damaged) {
    LOG_WARN("ignoring agent.readers, so each token must first be verified with the store: {}",
             content.ok() ? "it is damaged" : base::Message(content.status()));
    return;
  }
  for (const std::string& bytes : content->records) {
    if (v1::AgentEstate::Rights record; record.ParseFromString(bytes)) Take(record, table);
  }
}

void RightsFile::Rewrite(RightsTable& table) {
  open_ = kept_;
  if (!open_) return;
  std::vector<std::string> records;
  ForEachAnswer(table, [&](const Reader* reader, const Era& era, const Said* said) {
    records.push_back(ToRecord(reader, era, said).SerializeAsString());
  });
  rewritten_ = records.size();
  appended_ = 0;
  Conclude(log_.Replace(records));
}

void RightsFile::Remove() {
  if (kept_) log_.Remove().IgnoreError();  // There is nothing left to try.
}

void RightsFile::Append(const Reader* reader, const Era& era, const Said* said) {
  if (!open_) return;
  if (failing_) return Remove();
  ++appended_;
  Conclude(log_.Append(ToRecord(reader, era, said).SerializeAsString()));
}

void RightsFile::Conclude(const absl::Status& written) {
  failing_ = !written.ok();
  changed_ = true;
  if (written.ok()) return;
  Remove();
  if (const auto left_out = warnings_.Pass()) {
    LOG_WARN("the cached permissions of tokens will not survive a restart: {}{}",
             base::Message(written), base::LeftOut(*left_out));
  }
}

bool RightsFile::wants_rewrite() const {
  return open_ && (failing_ || appended_ > 2 * rewritten_ + kAppendsBeforeRewriteMin);
}

void RightsFile::SyncIfChanged() {
  if (changed_.exchange(false) && !log_.Sync().ok()) failing_ = true;
}

}  // namespace holdfast::agent
