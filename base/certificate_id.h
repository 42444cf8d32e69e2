// Identifies a certificate as a revocation list does: by its issuer and its serial number. The id
// is the text HASH/SERIAL, whose parts `openssl x509 -issuer_hash -serial` prints. Ids are stored
// in the Raft log and in backups (TLS T16).
//
// The functions are thread-safe.
#pragma once

#include <openssl/types.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::base {

// One call or log entry carries at most this many ids.
inline constexpr size_t kCertificateIdsPerChangeMax = 1000;

std::string CertificateId(const X509* certificate);
// Returns how the id of each certificate that `authority` has issued begins.
std::string CertificateIdStartFor(const X509* authority);
// Returns false also for a serial number that is far longer than RFC 5280 allows.
bool IsCertificateId(std::string_view text);
// Returns a hash of the id, which is the same in every release.
uint64_t NumberOfCertificate(std::string_view id);
// Returns the ids of those of the issuer's own certificates that the list revokes.
std::vector<std::string> IdsRevokedBy(X509_CRL* list);

struct CertificateIdsOfFile {
  std::vector<std::string> leaves;
  std::vector<std::string> authorities;
  std::vector<std::string> listed;  // The entries of its revocation lists.
  bool has_list = false;
};
// Reads certificates and revocation lists, as PEM or as one object in DER. It verifies no
// signature. Returns InvalidArgument if there is neither, or if one of them is damaged.
absl::StatusOr<CertificateIdsOfFile> ReadCertificateIds(std::string_view bytes);

// A set of ids, by their NumberOfCertificate.
using CertificateSet = std::map<uint64_t, std::string>;

}  // namespace holdfast::base
