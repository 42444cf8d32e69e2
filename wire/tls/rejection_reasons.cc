#include "wire/tls/rejection_reasons.h"

#include <fmt/format.h>

namespace holdfast::server {
namespace {

std::string_view UsageOf(TlsRole role) {
  return role == TlsRole::kServer ? "serverAuth" : "clientAuth";
}

// Both getters return all bits for a certificate without the extension.
bool AllowsRole(X509* certificate, TlsRole role) {
  return (X509_get_extended_key_usage(certificate) &
          (role == TlsRole::kServer ? XKU_SSL_SERVER : XKU_SSL_CLIENT)) != 0;
}

std::string DescribeCaProblem(X509* authority, TlsRole role) {
  if ((X509_get_key_usage(authority) & KU_KEY_CERT_SIGN) == 0) {
    return "the keyUsage of its CA needs keyCertSign";
  }
  if (!AllowsRole(authority, role)) {
    return fmt::format("the extendedKeyUsage of its CA needs {}", UsageOf(role));
  }
  return "the basicConstraints of its CA need CA:TRUE";
}

std::string CauseOf(X509_STORE_CTX* verification, TlsRole role) {
  X509* const certificate = X509_STORE_CTX_get_current_cert(verification);
  if (certificate == nullptr) return "";
  switch (X509_STORE_CTX_get_error(verification)) {
    case X509_V_ERR_INVALID_PURPOSE:
    case X509_V_ERR_INVALID_CA:
    case X509_V_ERR_KEYUSAGE_NO_CERTSIGN:
      return X509_STORE_CTX_get_error_depth(verification) == 0
                 ? MissingUsage(certificate, role)
                 : DescribeCaProblem(certificate, role);
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
      return X509_self_signed(certificate, /*verify_signature=*/1) == 1
                 ? ""
                 : "its subject must differ from that of its CA";
    default:
      return "";
  }
}

}  // namespace

std::string MissingUsage(X509* certificate, TlsRole role) {
  const int purpose = role == TlsRole::kServer ? X509_PURPOSE_SSL_SERVER : X509_PURPOSE_SSL_CLIENT;
  if (X509_check_purpose(certificate, purpose, 0) == 1) return "";
  if (!AllowsRole(certificate, role)) return fmt::format("it needs the usage {}", UsageOf(role));
  if ((X509_get_key_usage(certificate) & KU_DIGITAL_SIGNATURE) == 0) {
    return "its keyUsage needs digitalSignature";
  }
  return fmt::format("its nsCertType needs {}", role == TlsRole::kServer ? "server" : "client");
}

std::string DescribeVerifyFailure(X509_STORE_CTX* verification, TlsRole role) {
  const std::string cause = CauseOf(verification, role);
  return fmt::format("{}{}{}",
                     X509_verify_cert_error_string(X509_STORE_CTX_get_error(verification)),
                     cause.empty() ? "" : ": ", cause);
}

}  // namespace holdfast::server
