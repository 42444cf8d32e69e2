#include "client/call/server_check.h"

#include <algorithm>
#include <memory>

#include "base/certificate_checks.h"
#include "base/pem.h"

namespace holdfast::internal {
namespace {

// Debian's OpenSSL security level for TLS, which requires 2048-bit RSA and SHA-256.
constexpr int kSecurityLevel = 2;

struct FreeChain {
  void operator()(STACK_OF(X509) * chain) const { sk_X509_pop_free(chain, X509_free); }
};
using Chain = std::unique_ptr<STACK_OF(X509), FreeChain>;

Chain ChainIn(std::string_view pem) {
  Chain chain(sk_X509_new_null());
  base::PemReader reader(pem);
  while (X509* const one = reader.Next(PEM_read_bio_X509)) {
    if (sk_X509_push(chain.get(), one) <= 0) X509_free(one);
  }
  return chain;
}

bool LeadsToRoot(const Chain& chain, const Chain& roots) {
  const std::unique_ptr<X509_STORE, decltype(&X509_STORE_free)> store(X509_STORE_new(),
                                                                      X509_STORE_free);
  const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> verification(
      X509_STORE_CTX_new(), X509_STORE_CTX_free);
  if (store == nullptr || verification == nullptr || sk_X509_num(chain.get()) <= 0) return false;
  X509_STORE_set_get_issuer(store.get(), base::FindTrustedIssuer);
  X509_STORE_set_flags(store.get(), X509_V_FLAG_PARTIAL_CHAIN);
  for (int i = 0; i < sk_X509_num(roots.get()); ++i) {
    X509_STORE_add_cert(store.get(), sk_X509_value(roots.get(), i));
  }
  X509* const own = sk_X509_value(chain.get(), 0);
  if (X509_STORE_CTX_init(verification.get(), store.get(), own, chain.get()) != 1 ||
      X509_STORE_CTX_set_default(verification.get(), "ssl_server") != 1) {
    return false;
  }
  X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(verification.get()), kSecurityLevel);
  return X509_verify_cert(verification.get()) == 1;
}

// Returns true if the certificate is valid for `host`. It also accepts what gRPC accepts: a name
// with a final dot, an IP address that is listed as a name, and the common name of a certificate
// without a subjectAltName, unless `host` is an IP address.
bool IsServerFor(X509* certificate, const std::string& host) {
  const auto has_name = [&](unsigned rules) {
    return X509_check_host(certificate, host.data(), host.size(), rules, nullptr) == 1;
  };
  const bool is_address = X509_check_ip_asc(certificate, host.c_str(), 0) != base::kNotAnAddress;
  if (X509_get_ext_by_NID(certificate, NID_subject_alt_name, -1) < 0) {
    return !is_address && has_name(X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
  }
  return base::CertificateIsFor(certificate, host) ||
         (is_address ? has_name(X509_CHECK_FLAG_NO_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT)
                     : base::CertificateIsFor(certificate, host + "."));
}

}  // namespace

bool NeedsOwnServerCheck(const TlsMaterial& material, std::string_view host) {
  return material.roots_share_a_name ||
         (!material.roots.empty() && std::ranges::count(host, '.') == 1);
}

absl::Status CheckServer(std::string_view roots, std::string_view chain, const std::string& host) {
  ERR_set_mark();  // Otherwise gRPC would mistake our OpenSSL errors for its own.
  const Chain shown = ChainIn(chain);
  absl::Status status;
  if (!LeadsToRoot(shown, ChainIn(roots))) {
    status = absl::UnauthenticatedError("certificate verify failed");
  } else if (!IsServerFor(sk_X509_value(shown.get(), 0), host)) {
    status = absl::UnauthenticatedError("Peer name " + host + " is not in peer certificate");
  }
  ERR_pop_to_mark();
  return status;
}

}  // namespace holdfast::internal
