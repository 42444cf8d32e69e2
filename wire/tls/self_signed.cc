#include "wire/tls/self_signed.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/certificate.h"
#include "base/certificate_checks.h"
#include "base/rng.h"
#include "wire/tls/tls_file.h"

namespace holdfast::server {

absl::Status MakeSelfSigned(
    const std::vector<std::string>& hosts, absl::Time begin, absl::Time end,
    const std::function<absl::Status(std::string_view certificate, std::string_view key)>& store) {
  // The name is unique, because a client that trusts the certificates of several members finds each
  // by its name.
  const std::string name = fmt::format("holdfastd {:016x}", base::RandomNonZero());
  const absl::StatusOr<base::CertifiedKey> made =
      base::IssueCertificate({name, hosts, "serverAuth,clientAuth", begin, end}, nullptr);
  return made.ok() ? store(made->certificate, made->key.Reveal()) : made.status();
}

bool IsUsableKeyPair(const std::string& cert_file, const std::string& key_file,
                     const std::vector<std::string>& hosts, absl::Time begin, absl::Time end) {
  const auto chain = TlsFile("cert-file", cert_file).Certificates();
  const auto key = TlsFile("key-file", key_file).Key();
  if (!chain.ok() || !key.ok()) return false;
  X509* own = chain->front().get();
  const bool together = X509_check_private_key(own, key->get()) == 1;
  ERR_clear_error();
  return together && openssl::TimeOf(X509_get0_notBefore(own)) <= begin &&
         openssl::TimeOf(X509_get0_notAfter(own)) >= end &&
         std::ranges::all_of(hosts,
                             [own](const auto& host) { return base::CertificateIsFor(own, host); });
}

}  // namespace holdfast::server
