// A site agent's copy of whom the members admit, and to which keys (Site S3). It is immutable, and
// does no I/O.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "agent/common/key_span.h"
#include "base/certificate_id.h"
#include "holdfast/access.pb.h"
#include "wire/net/caller.h"

namespace holdfast::agent {

// A caller of a site agent, as its connection identifies it.
struct SiteReader {
  std::string user;  // The name in its certificate, or empty.
  server::CallerCertificates certificates = {};
  std::string address = {};
};

class ReaderTable {
 public:
  // `incarnation` is that of the store whose member has sent `message`.
  ReaderTable(uint64_t incarnation, v1::ReaderTable message);
  ReaderTable(const ReaderTable&) = delete;
  ReaderTable& operator=(const ReaderTable&) = delete;

  uint64_t incarnation() const { return incarnation_; }
  const v1::ReaderTable& message() const { return message_; }
  const std::shared_ptr<const base::CertificateSet>& revoked() const { return revoked_; }
  // Returns false only if the table shows that no reader has this name.
  bool MayHaveUser(std::string_view name) const;

  // Returns what a member would respond whose permissions are `age` old. If `keys` is null, the
  // caller only has to be a reader of something.
  absl::Status Check(const SiteReader& reader, absl::Duration age, const KeySpan* keys) const;

 private:
  const uint64_t incarnation_;
  const v1::ReaderTable message_;
  std::shared_ptr<const base::CertificateSet> revoked_;
  std::unordered_map<std::string_view, const v1::ReaderTable::Reader*> by_user_;
};

// Adds the revoked certificates and the denied users of `other` to `table`. Returns true if `table`
// lacked any.
bool AddDenials(const v1::ReaderTable& other, v1::ReaderTable* table);

}  // namespace holdfast::agent
