// Replaces two certificate checks in which OpenSSL is stricter than Go, and therefore than etcd:
// matching a host name, and finding the issuer (TLS T15).
//
// The functions are thread-safe. They need libcrypto, and are inline so that holdfast_base does not
// have to link it.
#pragma once

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <memory>
#include <string>
#include <string_view>

#include "absl/strings/match.h"
#include "base/strings.h"

namespace holdfast::base {

// X509_check_ip_asc returns this value if it is given a host name instead of an IP address.
inline constexpr int kNotAnAddress = -2;

// Returns whether a DNS name from a certificate matches `host`. A leading "*" matches the whole
// first label.
inline bool NameCovers(std::string_view name, std::string_view host) {
  if (host.empty() || host.starts_with('.')) return false;
  if (name.starts_with("*.") && name.size() > 2) {
    name.remove_prefix(1);
    host.remove_prefix(std::min(host.find('.'), host.size()));
  }
  return absl::EqualsIgnoreCase(ToAbsl(name), ToAbsl(host));
}

// Returns whether the certificate's subjectAltName matches `host`, which is a name or an IP
// address.
inline bool CertificateIsFor(X509* certificate, const std::string& host) {
  const int as_address = X509_check_ip_asc(certificate, host.c_str(), 0);
  if (as_address != kNotAnAddress) return as_address == 1;
  const std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)> names(
      static_cast<GENERAL_NAMES*>(
          X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type != GEN_DNS) continue;
    const std::string_view text(
        reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.dNSName)),
        static_cast<size_t>(ASN1_STRING_length(name->d.dNSName)));
    if (NameCovers(text, host)) return true;
  }
  return false;
}

// A callback for X509_STORE_set_get_issuer. If a certificate has no authority key id, OpenSSL tries
// only the first trusted CA with the right name. This function finds the CA whose key signed the
// certificate, and prefers one that is currently valid. It verifies only with trusted keys, so an
// unauthenticated client cannot choose a key that is expensive to verify with. Returns 1 and sets
// `*issuer`, which the caller frees with X509_free, or returns 0 if there is no such CA.
inline int FindTrustedIssuer(X509** issuer, X509_STORE_CTX* verification, X509* certificate) {
  STACK_OF(X509)* const named =
      X509_STORE_CTX_get1_certs(verification, X509_get_issuer_name(certificate));
  X509* best = nullptr;
  ERR_set_mark();
  for (int i = 0; i < sk_X509_num(named); ++i) {
    X509* const candidate = sk_X509_value(named, i);
    if (X509_cmp(candidate, certificate) == 0 && X509_self_signed(certificate, 0) == 1) {
      best = candidate;
      break;
    }
    if (X509_verify(certificate, X509_get0_pubkey(candidate)) != 1) continue;
    const bool valid = X509_cmp_current_time(X509_get0_notBefore(candidate)) < 0 &&
                       X509_cmp_current_time(X509_get0_notAfter(candidate)) > 0;
    if (best == nullptr || valid) best = candidate;
  }
  ERR_pop_to_mark();
  *issuer = best != nullptr && X509_up_ref(best) == 1 ? best : nullptr;
  sk_X509_pop_free(named, X509_free);
  return *issuer != nullptr ? 1 : 0;
}

}  // namespace holdfast::base
