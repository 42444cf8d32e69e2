#include "base/certificate.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <ctime>
#include <memory>
#include <utility>

#include "base/pem.h"

namespace holdfast::base {
namespace {

constexpr int kSerialBits = 120;

template <class T>
using OpenSslPointer = std::unique_ptr<T, void (*)(T*)>;

absl::Status OpenSslFailure(const std::string& action) {
  const char* reason = ERR_reason_error_string(ERR_peek_last_error());
  ERR_clear_error();
  return absl::InternalError("cannot " + action + ": " + (reason != nullptr ? reason : "unknown"));
}

// Returns null if the text contains no such object.
template <class T>
OpenSslPointer<T> FromPem(std::string_view text, T* (*read)(BIO*, T**, pem_password_cb*, void*),
                          void (*release)(T*)) {
  std::string normal = NormalizePem(text).value_or("");
  OpenSslPointer<T> found(PemReader(normal).Next(read), release);
  Wipe(&normal);
  ERR_clear_error();
  return found;
}

OpenSslPointer<X509> CertificateFromPem(std::string_view text) {
  return FromPem(text, PEM_read_bio_X509, X509_free);
}

// Returns an empty Secret if OpenSSL fails.
template <class Write, class... Args>
Secret ToPem(Write write, Args... args) {
  const OpenSslPointer<BIO> out(BIO_new(BIO_s_secmem()), BIO_free_all);
  if (out == nullptr || write(out.get(), args...) != 1) return {};
  char* data = nullptr;
  const auto size = static_cast<size_t>(BIO_get_mem_data(out.get(), &data));
  return Secret({data, size});
}

struct SigningCa {
  OpenSslPointer<X509> certificate;
  OpenSslPointer<EVP_PKEY> key;
};

absl::StatusOr<SigningCa> LoadSigningCa(const CertifiedKey& issuer) {
  SigningCa ca{CertificateFromPem(issuer.certificate),
               FromPem(issuer.key.Reveal(), PEM_read_bio_PrivateKey, EVP_PKEY_free)};
  if (ca.certificate == nullptr) return absl::InvalidArgumentError("the CA has no certificate");
  if (ca.key == nullptr) return absl::InvalidArgumentError("the CA's key is encrypted or damaged");
  if (X509_check_private_key(ca.certificate.get(), ca.key.get()) != 1) {
    ERR_clear_error();
    return absl::InvalidArgumentError("the CA's key does not match its certificate");
  }
  return ca;
}

std::string SubjectAltNames(const std::vector<std::string>& hosts) {
  std::string names;
  for (const std::string& host : hosts) {
    const OpenSslPointer<ASN1_OCTET_STRING> address(a2i_IPADDRESS(host.c_str()),
                                                    ASN1_OCTET_STRING_free);
    names.append(names.empty() ? "" : ",").append(address ? "IP:" : "DNS:").append(host);
  }
  return names;
}

bool AddExtensions(const CertificateRequest& request, X509* issuer, X509* certificate) {
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, certificate, nullptr, nullptr, 0);
  const auto add = [&](int nid, const std::string& value) {
    if (value.empty()) return true;
    const OpenSslPointer<X509_EXTENSION> extension(
        X509V3_EXT_conf_nid(nullptr, &context, nid, value.c_str()), X509_EXTENSION_free);
    return extension != nullptr && X509_add_ext(certificate, extension.get(), -1) == 1;
  };
  const bool is_ca = request.usage.empty();
  // Clients trust a self-signed certificate as its own issuer, so its key usage is left
  // unrestricted.
  const char* const leaf_usage = issuer == certificate ? "" : "critical,digitalSignature";
  return add(NID_basic_constraints, is_ca ? "critical,CA:TRUE" : "critical,CA:FALSE") &&
         add(NID_key_usage, is_ca ? "critical,keyCertSign,cRLSign" : leaf_usage) &&
         add(NID_ext_key_usage, request.usage) && add(NID_subject_key_identifier, "hash") &&
         add(NID_authority_key_identifier, "keyid,issuer") &&
         add(NID_subject_alt_name, SubjectAltNames(request.hosts));
}

bool FillInSubject(const CertificateRequest& request, EVP_PKEY* key, X509* certificate) {
  const OpenSslPointer<BIGNUM> serial(BN_new(), BN_free);
  const auto* name = reinterpret_cast<const unsigned char*>(request.common_name.c_str());
  return serial != nullptr &&
         BN_rand(serial.get(), kSerialBits, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
         BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(certificate)) != nullptr &&
         X509_set_version(certificate, X509_VERSION_3) == 1 &&
         ASN1_TIME_set(X509_getm_notBefore(certificate), absl::ToTimeT(request.begin)) != nullptr &&
         ASN1_TIME_set(X509_getm_notAfter(certificate), absl::ToTimeT(request.end)) != nullptr &&
         X509_set_pubkey(certificate, key) == 1 &&
         X509_NAME_add_entry_by_NID(X509_get_subject_name(certificate), NID_commonName,
                                    MBSTRING_UTF8, name, -1, -1, 0) == 1;
}

std::vector<std::string> HostsOfCertificate(X509* certificate) {
  const OpenSslPointer<GENERAL_NAMES> names(
      static_cast<GENERAL_NAMES*>(
          X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  std::vector<std::string> hosts;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type == GEN_DNS) {
      hosts.emplace_back(reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.dNSName)),
                         static_cast<size_t>(ASN1_STRING_length(name->d.dNSName)));
    } else if (name->type == GEN_IPADD) {
      const int length = ASN1_STRING_length(name->d.iPAddress);
      char text[INET6_ADDRSTRLEN];
      if ((length == 4 || length == 16) &&
          inet_ntop(length == 4 ? AF_INET : AF_INET6, ASN1_STRING_get0_data(name->d.iPAddress),
                    text, sizeof text) != nullptr) {
        hosts.emplace_back(text);
      }
    }
  }
  return hosts;
}

bool AddRevocation(X509_CRL* list, X509* certificate, ASN1_TIME* since) {
  ASN1_INTEGER* serial = X509_get_serialNumber(certificate);
  X509_REVOKED* entry = nullptr;
  if (X509_CRL_get0_by_serial(list, &entry, serial) != 0) return true;
  entry = X509_REVOKED_new();
  if (entry != nullptr && X509_REVOKED_set_serialNumber(entry, serial) == 1 &&
      X509_REVOKED_set_revocationDate(entry, since) == 1 &&
      X509_CRL_add0_revoked(list, entry) == 1) {
    return true;
  }
  X509_REVOKED_free(entry);
  return false;
}

bool CopyRevocations(X509_CRL* from, const std::vector<OpenSslPointer<X509>>& left_out,
                     X509_CRL* to) {
  for (int i = 0; i < sk_X509_REVOKED_num(X509_CRL_get_REVOKED(from)); ++i) {
    const X509_REVOKED* const entry = sk_X509_REVOKED_value(X509_CRL_get_REVOKED(from), i);
    const auto is_of = [entry](const OpenSslPointer<X509>& certificate) {
      return ASN1_INTEGER_cmp(X509_REVOKED_get0_serialNumber(entry),
                              X509_get0_serialNumber(certificate.get())) == 0;
    };
    if (std::ranges::any_of(left_out, is_of)) continue;
    X509_REVOKED* const copy = X509_REVOKED_dup(entry);
    if (copy != nullptr && X509_CRL_add0_revoked(to, copy) == 1) continue;
    X509_REVOKED_free(copy);
    return false;
  }
  return true;
}

// RFC 5280, 5.2.1 and 5.2.3.
bool AddListExtensions(X509* issuer, const X509_CRL* previous, X509_CRL* list) {
  const OpenSslPointer<ASN1_INTEGER> last(
      static_cast<ASN1_INTEGER*>(X509_CRL_get_ext_d2i(previous, NID_crl_number, nullptr, nullptr)),
      ASN1_INTEGER_free);
  const OpenSslPointer<ASN1_INTEGER> number(ASN1_INTEGER_new(), ASN1_INTEGER_free);
  X509V3_CTX context;
  X509V3_set_ctx(&context, issuer, nullptr, nullptr, list, 0);
  const OpenSslPointer<X509_EXTENSION> key_id(
      X509V3_EXT_conf_nid(nullptr, &context, NID_authority_key_identifier, "keyid:always"),
      X509_EXTENSION_free);
  return number != nullptr && key_id != nullptr && X509_CRL_add_ext(list, key_id.get(), -1) == 1 &&
         ASN1_INTEGER_set(number.get(), ASN1_INTEGER_get(last.get()) + 1) == 1 &&
         X509_CRL_add1_ext_i2d(list, NID_crl_number, number.get(), 0, 0) == 1;
}

}  // namespace

absl::StatusOr<CertifiedKey> IssueCertificate(const CertificateRequest& request,
                                              const CertifiedKey* issuer) {
  const OpenSslPointer<EVP_PKEY> key(
      request.rsa_bits == 0 ? EVP_EC_gen("P-256") : EVP_RSA_gen(request.rsa_bits), EVP_PKEY_free);
  const OpenSslPointer<X509> certificate(X509_new(), X509_free);
  const auto sign = [&](X509* signer, EVP_PKEY* signer_key) -> absl::StatusOr<CertifiedKey> {
    if (key == nullptr || certificate == nullptr ||
        !FillInSubject(request, key.get(), certificate.get()) ||
        X509_set_issuer_name(certificate.get(), X509_get_subject_name(signer)) != 1 ||
        !AddExtensions(request, signer, certificate.get()) ||
        X509_sign(certificate.get(), signer_key, EVP_sha256()) <= 0) {
      return OpenSslFailure("create a certificate");
    }
    CertifiedKey made{
        std::string(ToPem(PEM_write_bio_X509, certificate.get()).Reveal()),
        ToPem(PEM_write_bio_PrivateKey, key.get(), nullptr, nullptr, 0, nullptr, nullptr)};
    if (made.certificate.empty() || made.key.empty()) return OpenSslFailure("encode a certificate");
    return made;
  };
  if (issuer == nullptr) return sign(certificate.get(), key.get());
  const absl::StatusOr<SigningCa> ca = LoadSigningCa(*issuer);
  if (!ca.ok()) return ca.status();
  return sign(ca->certificate.get(), ca->key.get());
}

absl::StatusOr<CertificateInfo> DescribeCertificate(std::string_view certificate) {
  const OpenSslPointer<X509> parsed = CertificateFromPem(certificate);
  std::tm end{};
  if (parsed == nullptr || ASN1_TIME_to_tm(X509_get0_notAfter(parsed.get()), &end) != 1) {
    return absl::InvalidArgumentError("it holds no PEM certificate");
  }
  const OpenSslPointer<BIGNUM> serial(
      ASN1_INTEGER_to_BN(X509_get0_serialNumber(parsed.get()), nullptr), BN_free);
  const OpenSslPointer<char> hex(serial != nullptr ? BN_bn2hex(serial.get()) : nullptr,
                                 [](char* text) { OPENSSL_free(text); });
  if (hex == nullptr) return OpenSslFailure("read a serial number");
  return CertificateInfo{hex.get(), HostsOfCertificate(parsed.get()),
                         absl::FromTM(end, absl::UTCTimeZone())};
}

bool WasIssuedBy(std::string_view certificate, std::string_view issuer) {
  const OpenSslPointer<X509> subject = CertificateFromPem(certificate);
  const OpenSslPointer<X509> signer = CertificateFromPem(issuer);
  const bool verified = subject != nullptr && signer != nullptr &&
                        X509_verify(subject.get(), X509_get0_pubkey(signer.get())) == 1;
  ERR_clear_error();
  return verified;
}

bool IsRevocationListOf(std::string_view list, std::string_view issuer) {
  const OpenSslPointer<X509_CRL> parsed = FromPem(list, PEM_read_bio_X509_CRL, X509_CRL_free);
  const OpenSslPointer<X509> signer = CertificateFromPem(issuer);
  const bool verified = parsed != nullptr && signer != nullptr &&
                        X509_CRL_verify(parsed.get(), X509_get0_pubkey(signer.get())) == 1;
  ERR_clear_error();
  return verified;
}

absl::StatusOr<std::string> RevokeCertificates(const CertifiedKey& issuer,
                                               std::string_view previous,
                                               const std::vector<std::string>& certificates,
                                               absl::Time since, absl::Time next_update,
                                               bool takes_back) {
  const absl::StatusOr<SigningCa> ca = LoadSigningCa(issuer);
  if (!ca.ok()) return ca.status();
  const OpenSslPointer<X509_CRL> before =
      previous.empty() ? OpenSslPointer<X509_CRL>(X509_CRL_new(), X509_CRL_free)
                       : FromPem(previous, PEM_read_bio_X509_CRL, X509_CRL_free);
  if (before == nullptr) return absl::InvalidArgumentError("it holds no PEM revocation list");
  std::vector<OpenSslPointer<X509>> named;
  for (const std::string& text : certificates) {
    if (named.emplace_back(CertificateFromPem(text)) == nullptr)
      return absl::InvalidArgumentError("it holds no PEM certificate");
  }
  const OpenSslPointer<X509_CRL> list(X509_CRL_new(), X509_CRL_free);
  const auto time = [](absl::Time when) {
    return OpenSslPointer<ASN1_TIME>(ASN1_TIME_set(nullptr, absl::ToTimeT(when)), ASN1_TIME_free);
  };
  bool made =
      list != nullptr && X509_CRL_set_version(list.get(), X509_CRL_VERSION_2) == 1 &&
      X509_CRL_set_issuer_name(list.get(), X509_get_subject_name(ca->certificate.get())) == 1 &&
      X509_CRL_set1_lastUpdate(list.get(), time(since).get()) == 1 &&
      X509_CRL_set1_nextUpdate(list.get(), time(next_update).get()) == 1 &&
      AddListExtensions(ca->certificate.get(), before.get(), list.get());
  if (takes_back) {
    made = made && CopyRevocations(before.get(), named, list.get());
  } else {
    made = made && CopyRevocations(before.get(), {}, list.get()) &&
           std::ranges::all_of(named, [&](const OpenSslPointer<X509>& certificate) {
             return AddRevocation(list.get(), certificate.get(), time(since).get());
           });
  }
  made = made && X509_CRL_sign(list.get(), ca->key.get(), EVP_sha256()) > 0;
  const Secret pem = made ? ToPem(PEM_write_bio_X509_CRL, list.get()) : Secret();
  if (pem.empty()) return OpenSslFailure("create a revocation list");
  return std::string(pem.Reveal());
}

}  // namespace holdfast::base
