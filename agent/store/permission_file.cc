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
void ForEachAuthResult(PermissionCache& cache, Visit visit) {
  for (const auto& [era, state] : cache.stores()) visit(nullptr, era, &state);
  // Visit the least recently used first, so that loading the records restores the LRU order.
  for (auto entry = cache.entries().rbegin(); entry != cache.entries().rend(); ++entry) {
    for (const auto& [era, result] : entry->results) visit(&*entry, era, &result);
  }
}

}  // namespace

PermissionFile::PermissionFile(base::Runtime* runtime, const std::string& dir)
    : runtime_(runtime), enabled_(!dir.empty()), log_(dir + "/agent.readers") {}

v1::AgentEstate::Rights PermissionFile::ToRecord(const TokenEntry* entry, const AuthEra& era,
                                                 const AuthResult* result) const {
  v1::AgentEstate::Rights record;
  record.set_incarnation(era.incarnation);
  record.set_rollbacks(era.rollbacks);
  if (entry != nullptr) record.set_token_digest(entry->digest);
  record.set_forgotten(result == nullptr);
  if (result == nullptr) return record;
  *record.mutable_rights() = result->permissions;
  record.set_expires(result->expires);
  record.set_refusal_code(static_cast<int>(result->rejection.code()));
  record.set_refusal(std::string(result->rejection.message()));
  internal::ByteEncoder claim;
  internal::Encode(internal::StoreClaim(result->freshness, machine_), claim);
  record.set_claim(claim.Take());
  return record;
}

void PermissionFile::ApplyRecord(const v1::AgentEstate::Rights& record,
                                 PermissionCache* cache) const {
  const AuthEra era = {record.incarnation(), record.rollbacks()};
  if (record.forgotten()) return cache->Forget(record.token_digest(), era);
  AuthResult result = {
      .permissions = record.rights(),
      .rejection = {static_cast<absl::StatusCode>(record.refusal_code()), record.refusal()},
      .arrival = machine_.clock->Sample(),
      .expires = record.expires()};
  internal::ByteDecoder bytes(record.claim());
  const internal::StoredClaim stored = internal::DecodeStoredClaim(bytes);
  if (bytes.ok()) {
    result.freshness =
        internal::ClaimNow(stored, machine_, base::kDefaultMaxClockSlow, stored.wall.now);
  }
  if (record.token_digest().empty()) return cache->RestoreStore(era, std::move(result));
  TokenEntry& entry = cache->RestoreToken(record.token_digest(), era, std::move(result));
  entry.used_at = runtime_->Now();
  if (record.has_token()) entry.token = record.token();
}

void PermissionFile::SaveForReload(PermissionCache& cache, v1::AgentEstate* out) const {
  ForEachAuthResult(
      cache, [&](const TokenEntry* entry, const AuthEra& era, const AuthResult* result) {
        v1::AgentEstate::Rights& record = *out->add_rights() = ToRecord(entry, era, result);
        if (entry != nullptr && entry->token.has_value()) record.set_token(*entry->token);
      });
}

void PermissionFile::Load(PermissionCache* cache) {
  if (!enabled_) return;
  const absl::StatusOr<internal::RecordLog::Content> content = log_.Read();
  // Ignore the whole file, because the unreadable part may hold a revocation.
  if (!content.ok() || content->damaged) {
    LOG_WARN("ignoring agent.readers, so each token must first be verified with the store: {}",
             content.ok() ? "it is damaged" : base::Message(content.status()));
    return;
  }
  for (const std::string& bytes : content->records) {
    if (v1::AgentEstate::Rights record; record.ParseFromString(bytes)) ApplyRecord(record, cache);
  }
}

void PermissionFile::Rewrite(PermissionCache& cache) {
  open_ = enabled_;
  if (!open_) return;
  std::vector<std::string> records;
  ForEachAuthResult(cache,
                    [&](const TokenEntry* entry, const AuthEra& era, const AuthResult* result) {
                      records.push_back(ToRecord(entry, era, result).SerializeAsString());
                    });
  rewritten_ = records.size();
  appended_ = 0;
  OnWritten(log_.Replace(records));
}

void PermissionFile::Remove() {
  if (enabled_) log_.Remove().IgnoreError();  // There is nothing left to try.
}

void PermissionFile::Append(const TokenEntry* entry, const AuthEra& era, const AuthResult* result) {
  if (!open_) return;
  if (failing_) return Remove();
  ++appended_;
  OnWritten(log_.Append(ToRecord(entry, era, result).SerializeAsString()));
}

void PermissionFile::OnWritten(const absl::Status& written) {
  failing_ = !written.ok();
  changed_ = true;
  if (written.ok()) return;
  Remove();
  if (const auto left_out = warnings_.Allow()) {
    LOG_WARN("the cached permissions of tokens will not survive a restart: {}{}",
             base::Message(written), base::SuppressedSuffix(*left_out));
  }
}

bool PermissionFile::wants_rewrite() const {
  return open_ && (failing_ || appended_ > 2 * rewritten_ + kAppendsBeforeRewriteMin);
}

void PermissionFile::SyncIfChanged() {
  if (changed_.exchange(false) && !log_.Sync().ok()) failing_ = true;
}

}  // namespace holdfast::agent
