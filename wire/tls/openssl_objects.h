// Smart pointers for OpenSSL objects, and helpers that read the fields of a certificate.
#pragma once

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <memory>
#include <string>

#include "absl/time/time.h"

namespace holdfast::server::openssl {

struct Free {
  void operator()(BIO* bio) const { BIO_free(bio); }
  void operator()(EVP_PKEY* key) const { EVP_PKEY_free(key); }
  void operator()(SSL* session) const { SSL_free(session); }
  void operator()(SSL_CTX* context) const { SSL_CTX_free(context); }
  void operator()(X509* certificate) const { X509_free(certificate); }
  void operator()(X509_CRL* list) const { X509_CRL_free(list); }
  void operator()(X509_EXTENSION* extension) const { X509_EXTENSION_free(extension); }
  void operator()(X509_STORE_CTX* verification) const { X509_STORE_CTX_free(verification); }
};
template <class T>
using Owned = std::unique_ptr<T, Free>;

// Returns the reason of the first error in this thread's OpenSSL error queue, and clears the queue.
inline std::string TakeError() {
  const char* reason = ERR_reason_error_string(ERR_peek_error());
  ERR_clear_error();
  return reason == nullptr ? "OpenSSL gives no reason" : reason;
}

// Converts an ASN.1 time. An invalid one becomes the Unix epoch.
inline absl::Time TimeOf(const ASN1_TIME* time) {
  tm parts{};
  return ASN1_TIME_to_tm(time, &parts) == 1 ? absl::FromTM(parts, absl::UTCTimeZone())
                                            : absl::UnixEpoch();
}

inline std::string Utf8Of(const ASN1_STRING* string) {
  unsigned char* text = nullptr;
  const int length = ASN1_STRING_to_UTF8(&text, string);
  if (length < 0) return "";
  std::string utf8(reinterpret_cast<const char*>(text), static_cast<size_t>(length));
  OPENSSL_free(text);
  return utf8;
}

// Returns the subject's common name. If there are several, it returns the last, as etcd does.
inline std::string CommonNameOf(const X509* certificate) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  std::string name;
  for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;) {
    name = Utf8Of(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
  }
  return name;
}

// Returns a URL's host in the form that a certificate uses: without an IPv6 zone or a trailing dot.
inline std::string BareHost(const std::string& host) {
  std::string bare = host.substr(0, host.find('%'));
  if (bare.ends_with('.')) bare.pop_back();
  return bare;
}

}  // namespace holdfast::server::openssl
