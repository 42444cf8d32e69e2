#include "wire/tls/self_signed.h"

#include <fmt/format.h>
#include <openssl/pem.h>

#include <algorithm>

#include "base/rng.h"
#include "wire/tls/tls_file.h"

namespace holdfast::server {
namespace {

bool Extend(X509* certificate, int nid, const std::string& value) {
  const openssl::Owned<X509_EXTENSION> extension(
      X509V3_EXT_conf_nid(nullptr, nullptr, nid, value.c_str()));
  return extension != nullptr && X509_add_ext(certificate, extension.get(), -1) == 1;
}

std::string AlternativeNames(const std::vector<std::string>& hosts) {
  std::vector<std::string> names;
  for (const std::string& host : hosts) {
    ASN1_OCTET_STRING* address = a2i_IPADDRESS(host.c_str());
    names.push_back((address != nullptr ? "IP:" : "DNS:") + host);
    ASN1_OCTET_STRING_free(address);
  }
  return fmt::format("{}", fmt::join(names, ","));
}

bool FillIn(X509* certificate, const std::vector<std::string>& hosts, absl::Time begin,
            absl::Time end) {
  const uint64_t serial = base::RandomNonZero();
  // A client that trusts the certificates of several members finds each by its name.
  const std::string common_name = fmt::format("holdfastd {:016x}", serial);
  X509_NAME* name = X509_get_subject_name(certificate);
  return X509_set_version(certificate, X509_VERSION_3) == 1 &&
         ASN1_INTEGER_set_uint64(X509_get_serialNumber(certificate), serial) == 1 &&
         X509_NAME_add_entry_by_NID(name, NID_commonName, MBSTRING_ASC,
                                    reinterpret_cast<const unsigned char*>(common_name.c_str()), -1,
                                    -1, 0) == 1 &&
         X509_set_issuer_name(certificate, name) == 1 &&
         ASN1_TIME_set(X509_getm_notBefore(certificate), absl::ToTimeT(begin)) != nullptr &&
         ASN1_TIME_set(X509_getm_notAfter(certificate), absl::ToTimeT(end)) != nullptr &&
         Extend(certificate, NID_basic_constraints, "critical,CA:FALSE") &&
         Extend(certificate, NID_ext_key_usage, "serverAuth,clientAuth") &&
         Extend(certificate, NID_subject_alt_name, AlternativeNames(hosts));
}

std::string_view WrittenTo(BIO* memory) {
  char* data = nullptr;
  const auto size = static_cast<size_t>(BIO_get_mem_data(memory, &data));
  return {data, size};
}

}  // namespace

absl::Status MakeSelfSigned(
    const std::vector<std::string>& hosts, absl::Time begin, absl::Time end,
    const std::function<absl::Status(std::string_view certificate, std::string_view key)>& keep) {
  const openssl::Owned<EVP_PKEY> key(EVP_EC_gen("P-256"));
  const openssl::Owned<X509> certificate(X509_new());
  const openssl::Owned<BIO> certificate_pem(BIO_new(BIO_s_mem()));
  const openssl::Owned<BIO> key_pem(BIO_new(BIO_s_secmem()));
  const bool made = key && certificate && certificate_pem && key_pem &&
                    FillIn(certificate.get(), hosts, begin, end) &&
                    X509_set_pubkey(certificate.get(), key.get()) == 1 &&
                    X509_sign(certificate.get(), key.get(), EVP_sha256()) > 0 &&
                    PEM_write_bio_X509(certificate_pem.get(), certificate.get()) == 1 &&
                    PEM_write_bio_PrivateKey(key_pem.get(), key.get(), nullptr, nullptr, 0, nullptr,
                                             nullptr) == 1;
  if (!made) return absl::InternalError("cannot create a certificate: " + openssl::TakeError());
  return keep(WrittenTo(certificate_pem.get()), WrittenTo(key_pem.get()));
}

bool PairServes(const std::string& cert_file, const std::string& key_file,
                const std::vector<std::string>& hosts, absl::Time begin, absl::Time end) {
  const auto chain = TlsFile("cert-file", cert_file).Certificates();
  const auto key = TlsFile("key-file", key_file).Key();
  if (!chain.ok() || !key.ok()) return false;
  X509* own = chain->front().get();
  const bool together = X509_check_private_key(own, key->get()) == 1;
  ERR_clear_error();
  return together && openssl::TimeOf(X509_get0_notBefore(own)) <= begin &&
         openssl::TimeOf(X509_get0_notAfter(own)) >= end &&
         std::ranges::all_of(hosts, [own](const auto& host) { return openssl::IsFor(own, host); });
}

}  // namespace holdfast::server
