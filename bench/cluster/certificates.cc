#include "bench/cluster/certificates.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <filesystem>
#include <fstream>
#include <memory>
#include <sstream>
#include <utility>

#include "base/check.h"

namespace holdfast::test {
namespace {

constexpr int kSerialBits = 120;

template <class T>
using Held = std::unique_ptr<T, void (*)(T*)>;

template <class T>
Held<T> Hold(T* made, void (*release)(T*)) {
  CHECK(made != nullptr);
  return {made, release};
}

Held<BIO> Reading(const std::string& pem) {
  return Hold(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free_all);
}

Held<X509> CertificateIn(const std::string& pem) {
  return Hold(PEM_read_bio_X509(Reading(pem).get(), nullptr, nullptr, nullptr), X509_free);
}

Held<EVP_PKEY> KeyIn(const std::string& pem) {
  return Hold(PEM_read_bio_PrivateKey(Reading(pem).get(), nullptr, nullptr, nullptr),
              EVP_PKEY_free);
}

template <class Write, class... Args>
std::string AsPem(Write write, Args... args) {
  const Held<BIO> out = Hold(BIO_new(BIO_s_mem()), BIO_free_all);
  CHECK(write(out.get(), args...) == 1);
  char* data = nullptr;
  const auto size = static_cast<size_t>(BIO_get_mem_data(out.get(), &data));
  return {data, size};
}

Held<ASN1_TIME> FromNow(absl::Duration offset) {
  return Hold(X509_gmtime_adj(nullptr, absl::ToInt64Seconds(offset)), ASN1_TIME_free);
}

void AddExtensions(const CertificateSpec& spec, X509* issuer, X509* cert) {
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, cert, nullptr, nullptr, 0);
  const auto add = [&](int nid, const std::string& value) {
    if (value.empty()) return;
    const auto extension =
        Hold(X509V3_EXT_conf_nid(nullptr, &context, nid, value.c_str()), X509_EXTENSION_free);
    CHECK(X509_add_ext(cert, extension.get(), -1) == 1);
  };
  const bool ca = spec.usage.empty();
  add(NID_basic_constraints, ca ? "critical,CA:TRUE" : "critical,CA:FALSE");
  add(NID_key_usage, ca ? "critical,keyCertSign,cRLSign" : "critical,digitalSignature");
  add(NID_ext_key_usage, spec.usage);
  add(NID_subject_key_identifier, "hash");
  add(NID_authority_key_identifier, "keyid:always");
  std::string names;
  for (const std::string& host : spec.hosts) {
    const bool address = host.find(':') != std::string::npos ||
                         host.find_first_not_of("0123456789.") == std::string::npos;
    names.append(names.empty() ? "" : ",").append(address ? "IP:" : "DNS:").append(host);
  }
  add(NID_subject_alt_name, names);
}

CertificateSpec OfAuthority() { return {.hosts = {}, .usage = ""}; }

}  // namespace

Authority::Authority(std::string dir, const std::string& name) : dir_(std::move(dir)) {
  std::filesystem::create_directories(dir_);
  own_ = Issue(name, OfAuthority());
  cert_ = ContentOf(own_.cert_file);
  key_ = ContentOf(own_.key_file);
}

Authority::Authority(const Authority& parent, const std::string& name)
    : dir_(parent.dir_),
      own_(parent.Issue(name, OfAuthority())),
      cert_(ContentOf(own_.cert_file)),
      key_(ContentOf(own_.key_file)),
      intermediate_(true) {}

Credentials Authority::Issue(const std::string& name, const CertificateSpec& spec) const {
  const auto key =
      Hold(spec.rsa_bits == 0 ? EVP_EC_gen("P-256") : EVP_RSA_gen(spec.rsa_bits), EVP_PKEY_free);
  const auto cert = Hold(X509_new(), X509_free);
  const auto serial = Hold(BN_new(), BN_free);
  CHECK(BN_rand(serial.get(), kSerialBits, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1);
  BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(cert.get()));
  X509_set_version(cert.get(), X509_VERSION_3);
  X509_set1_notBefore(cert.get(), FromNow(spec.begins).get());
  X509_set1_notAfter(cert.get(), FromNow(spec.ends).get());
  X509_set_pubkey(cert.get(), key.get());
  CHECK(X509_NAME_add_entry_by_txt(X509_get_subject_name(cert.get()), "CN", MBSTRING_UTF8,
                                   reinterpret_cast<const unsigned char*>(name.c_str()), -1, -1,
                                   0) == 1);
  const auto sign = [&](X509* issuer, EVP_PKEY* issuer_key) {
    X509_set_issuer_name(cert.get(), X509_get_subject_name(issuer));
    AddExtensions(spec, issuer, cert.get());
    CHECK(X509_sign(cert.get(), issuer_key, EVP_sha256()) > 0);
  };
  if (cert_.empty()) {  // the root's own
    sign(cert.get(), key.get());
  } else {
    sign(CertificateIn(cert_).get(), KeyIn(key_).get());
  }
  Credentials made{.cert_file = dir_ + "/" + name + ".crt", .key_file = dir_ + "/" + name + ".key"};
  ReplaceContent(made.key_file,
                 AsPem(PEM_write_bio_PrivateKey, key.get(), nullptr, nullptr, 0, nullptr, nullptr));
  ReplaceContent(made.cert_file,
                 AsPem(PEM_write_bio_X509, cert.get()) + (intermediate_ ? cert_ : ""));
  return made;
}

Credentials Authority::Server(const std::string& name) const { return Issue(name); }

Credentials Authority::Client(const std::string& name) const {
  return Issue(name, {.hosts = {name}, .usage = "clientAuth"});
}

Credentials Authority::Ended(const std::string& name) const {
  return Issue(name, {.ends = -absl::Hours(24)});
}

std::string Authority::Revoke(const std::vector<Credentials>& revoked, const std::string& name,
                              absl::Duration next_update) const {
  const auto list = Hold(X509_CRL_new(), X509_CRL_free);
  const auto since = FromNow(CertificateSpec().begins);
  X509_CRL_set_version(list.get(), X509_CRL_VERSION_2);
  X509_CRL_set_issuer_name(list.get(), X509_get_subject_name(CertificateIn(cert_).get()));
  X509_CRL_set1_lastUpdate(list.get(), since.get());
  X509_CRL_set1_nextUpdate(list.get(), FromNow(next_update).get());
  for (const Credentials& one : revoked) {
    X509_REVOKED* entry = X509_REVOKED_new();
    X509_REVOKED_set_serialNumber(
        entry, X509_get_serialNumber(CertificateIn(ContentOf(one.cert_file)).get()));
    X509_REVOKED_set_revocationDate(entry, since.get());
    CHECK(X509_CRL_add0_revoked(list.get(), entry) == 1);
  }
  CHECK(X509_CRL_sign(list.get(), KeyIn(key_).get(), EVP_sha256()) > 0);
  std::string path = dir_ + "/" + name + ".crl";
  ReplaceContent(path, AsPem(PEM_write_bio_X509_CRL, list.get()));
  return path;
}

std::string ContentOf(const std::string& path) {
  const std::ifstream file(path, std::ios::binary);
  CHECK_MSG(file.is_open(), path);
  std::ostringstream content;
  content << file.rdbuf();
  return content.str();
}

void ReplaceContent(const std::string& path, const std::string& content) {
  namespace fs = std::filesystem;
  const std::string next = path + ".next";
  std::ofstream file(next, std::ios::binary);
  fs::permissions(next, fs::perms::owner_read | fs::perms::owner_write);
  CHECK_MSG((file << content).flush().good(), next);
  fs::rename(next, path);
}

}  // namespace holdfast::test
