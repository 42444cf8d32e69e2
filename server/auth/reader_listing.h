// Serves Access.Readers, from which a site agent learns whom this member would admit (Site S3).
// Site agents poll, so a request for an unchanged table costs the same however many users there
// are.
//
// Only one thread at a time may use it.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <tuple>
#include <utility>

#include "absl/status/status.h"
#include "base/certificate_id.h"
#include "holdfast/access.pb.h"
#include "server/auth/auth_host.h"
#include "server/rights/caller_permissions.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

class ReaderListing {
 public:
  // `host` must outlive this object. `tls` is that of the client port, or null.
  ReaderListing(const AuthHost* host, std::shared_ptr<const TlsContext> tls)
      : host_(*host), tls_(std::move(tls)) {}

  // Fills in all of `response` except its header. It fails unless `caller` may act as a site agent.
  absl::Status Fill(const CallerPermissions& caller, const v1::ReadersRequest& request,
                    v1::ReadersResponse* response);

 private:
  using Certificates = std::shared_ptr<const base::CertificateSet>;
  // The cluster's revoked certificates, this member's, and the version of its deny list.
  using Revocations = std::tuple<Certificates, Certificates, uint64_t>;

  void UpdateRevocations(const AuthTables& tables);
  absl::Status AddReaders(const std::shared_ptr<const AuthTables>& tables,
                          const v1::ReadersRequest& request, v1::ReaderTable* table) const;
  uint64_t HashOfMembers() const;

  const AuthHost& host_;
  const std::shared_ptr<const TlsContext> tls_;
  // The part of the table that is the same for all prefixes, with its sources and its hash.
  Revocations revocations_;
  v1::ReaderTable common_;
  std::set<std::string> denied_users_;
  uint64_t common_hash_ = 0;
};

}  // namespace holdfast::server
