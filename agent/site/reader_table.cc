#include "agent/site/reader_table.h"

#include <set>
#include <utility>

#include "agent/store/permission_cache.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {

ReaderTable::ReaderTable(uint64_t incarnation, v1::ReaderTable message)
    : incarnation_(incarnation), message_(std::move(message)) {
  base::CertificateSet revoked;
  for (const std::string& id : message_.revoked_certificates())
    revoked.emplace(base::NumberOfCertificate(id), id);
  revoked_ = std::make_shared<base::CertificateSet>(std::move(revoked));
  for (const v1::ReaderTable::Reader& reader : message_.readers()) {
    if (std::cmp_less(reader.grant(), message_.grants_size())) by_user_[reader.user()] = &reader;
  }
}

bool ReaderTable::MayHaveUser(std::string_view name) const {
  return !message_.auth_enabled() || by_user_.contains(name);
}

absl::Status ReaderTable::Check(const SiteReader& reader, absl::Duration age,
                                const KeySpan* keys) const {
  const server::CallerCertificates& certificates = reader.certificates;
  const bool is_refused = certificates.own == 0 ? message_.needs_certificate()
                                                : revoked_->contains(certificates.own) ||
                                                      revoked_->contains(certificates.intermediate);
  if (is_refused) return server::ErrPermissionDenied();
  if (!message_.auth_enabled()) return absl::OkStatus();
  const auto found = by_user_.find(reader.user);
  if (found == by_user_.end() || found->second->is_denied()) return server::ErrPermissionDenied();
  if (keys == nullptr) return absl::OkStatus();
  const v1::ReaderTable::Reader& user = *found->second;
  return MayRead(user.max_age_ms(), message_.grants(static_cast<int>(user.grant())), age, *keys);
}

bool AddDenials(const v1::ReaderTable& other, v1::ReaderTable* table) {
  bool has_added = false;
  const auto& ids = table->revoked_certificates();
  const std::set<std::string> revoked(ids.begin(), ids.end());
  for (const std::string& id : other.revoked_certificates()) {
    if (revoked.contains(id)) continue;
    table->add_revoked_certificates(id);
    has_added = true;
  }
  std::set<std::string_view> denied;
  for (const v1::ReaderTable::Reader& reader : other.readers()) {
    if (reader.is_denied()) denied.insert(reader.user());
  }
  for (v1::ReaderTable::Reader& reader : *table->mutable_readers()) {
    if (reader.is_denied() || !denied.contains(reader.user())) continue;
    reader.set_is_denied(true);
    has_added = true;
  }
  return has_added;
}

}  // namespace holdfast::agent
