#include "client/config/tls_files.h"

#include <algorithm>
#include <filesystem>
#include <set>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "absl/time/clock.h"
#include "base/check.h"
#include "base/pem.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/named_file.h"

namespace holdfast::internal {
namespace {

template <auto kFree>
struct FreedBy {
  void operator()(auto* object) const { kFree(object); }
};
using OwnedBio = std::unique_ptr<BIO, FreedBy<BIO_free>>;
using OwnedCertificate = std::unique_ptr<X509, FreedBy<X509_free>>;
using OwnedKey = std::unique_ptr<EVP_PKEY, FreedBy<EVP_PKEY_free>>;
using FileBytes = absl::StatusOr<std::string>;

// The key strength that OpenSSL's security level 2, Debian's default, requires. It equals RSA with
// 2048 bits.
constexpr int kSecurityBitsMin = 112;

absl::Status TlsFileError(std::string_view role, const std::string& path, const absl::Status& why) {
  return absl::InvalidArgumentError(
      fmt::format("the {} file {}: {}", role, base::EscapeForMessage(path), base::Message(why)));
}

FileBytes BytesOfFile(const std::string& path) {
  if (path.empty()) return std::string();
  return ReadNamedFile(path, base::kPemFileBytesMax, "the PEM file");
}

OwnedBio MemoryBioFor(const std::string& bytes) {
  return OwnedBio(BIO_new_mem_buf(bytes.data(), static_cast<int>(bytes.size())));
}

template <class Write>
std::string WrittenBy(Write write) {
  const OwnedBio out(BIO_new(BIO_s_mem()));
  CHECK(out != nullptr && write(out.get()) == 1);
  BUF_MEM* memory = nullptr;
  BIO_get_mem_ptr(out.get(), &memory);
  return {memory->data, memory->length};
}

// Detects DER: an ASN.1 sequence whose length is in the long form, or is in the short form and
// matches the remaining bytes.
bool IsDer(const std::string& bytes) {
  if (bytes.size() < 2 || bytes[0] != 0x30) return false;
  const auto length = static_cast<unsigned char>(bytes[1]);
  return length > 0x80 || length == bytes.size() - 2;
}

absl::Status UnexpectedDerError(std::string_view wanted) {
  return absl::InvalidArgumentError(fmt::format(
      "it is DER, but not {}; convert it to PEM (PKCS #12: openssl pkcs12 -noenc)", wanted));
}

absl::StatusOr<std::vector<OwnedCertificate>> CertificatesIn(const FileBytes& bytes) {
  if (!bytes.ok()) return bytes.status();
  std::vector<OwnedCertificate> all;
  if (IsDer(*bytes)) {
    for (const OwnedBio in = MemoryBioFor(*bytes); BIO_eof(in.get()) == 0;) {
      all.emplace_back(d2i_X509_bio(in.get(), nullptr));
      if (all.back() == nullptr) return UnexpectedDerError("a certificate");
    }
    return all;
  }
  const absl::StatusOr<std::string> text = base::NormalizePem(*bytes);
  if (!text.ok()) return text.status();
  base::PemReader reader(*text);
  while (X509* one = reader.Next(PEM_read_bio_X509)) all.emplace_back(one);
  if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) {
    return absl::InvalidArgumentError("it is truncated or corrupt; copy it again");
  }
  if (!all.empty()) return all;
  if (text->contains("BEGIN TRUSTED CERTIFICATE")) {
    return absl::InvalidArgumentError(
        "it holds a TRUSTED CERTIFICATE; convert it: openssl x509 -in OLD -out NEW");
  }
  return absl::InvalidArgumentError(
      text->find("PRIVATE KEY-----") != std::string::npos
          ? "it holds a key and no certificate; are the files swapped?"
          : "it holds no certificate (-----BEGIN CERTIFICATE-----)");
}

absl::StatusOr<OwnedKey> PrivateKeyIn(const FileBytes& bytes) {
  if (!bytes.ok()) return bytes.status();
  if (IsDer(*bytes)) {
    OwnedKey key(d2i_PrivateKey_bio(MemoryBioFor(*bytes).get(), nullptr));
    if (key == nullptr) return UnexpectedDerError("a key without a password");
    return key;
  }
  const absl::StatusOr<std::string> text = base::NormalizePem(*bytes);
  if (!text.ok()) return text.status();
  OwnedKey key(base::PemReader(*text).Next(PEM_read_bio_PrivateKey));
  if (key != nullptr) return key;
  constexpr std::pair<const char*, const char*> kSigns[] = {
      {"ENCRYPTED", "it is encrypted; save it without a password: openssl pkey -in OLD -out NEW"},
      {"BEGIN OPENSSH", "it is an SSH key; name the certificate's key"},
      {"PRIVATE KEY-----", "it is truncated or corrupt; copy it again"},
      {"CERTIFICATE-----", "it holds a certificate and no key; are the files swapped?"}};
  for (const auto& [sign, cause] : kSigns) {
    if (text->find(sign) != std::string::npos) return absl::InvalidArgumentError(cause);
  }
  return absl::InvalidArgumentError("it holds no key (-----BEGIN PRIVATE KEY-----)");
}

std::string AsPem(const std::vector<OwnedCertificate>& certificates) {
  std::string pem;
  for (const OwnedCertificate& one : certificates) {
    pem += WrittenBy([&](BIO* out) { return PEM_write_bio_X509(out, one.get()); });
  }
  return pem;
}

absl::Time DateOf(const ASN1_TIME* date) {
  std::tm parts{};
  ASN1_TIME_to_tm(date, &parts);
  return absl::FromTM(parts, absl::UTCTimeZone());
}

// This function and the next leave `into` unchanged if they fail.
absl::Status ParseTlsRoots(const TlsOptions& files, const FileBytes& ca, TlsMaterial& into) {
  if (files.ca_file.empty()) return absl::OkStatus();
  const auto roots = CertificatesIn(ca);
  if (!roots.ok()) return TlsFileError("CA", files.ca_file, roots.status());
  into.roots = AsPem(*roots);
  std::set<uint64_t> names;
  for (const OwnedCertificate& root : *roots) names.insert(X509_subject_name_hash(root.get()));
  into.roots_share_a_name = names.size() < roots->size();
  return absl::OkStatus();
}

absl::Status ParseTlsIdentity(const TlsOptions& files, const FileBytes& cert, const FileBytes& key,
                              TlsMaterial& into) {
  if (files.cert_file.empty()) return absl::OkStatus();
  auto chain = CertificatesIn(cert);
  if (!chain.ok()) return TlsFileError("certificate", files.cert_file, chain.status());
  const absl::StatusOr<OwnedKey> secret = PrivateKeyIn(key);
  if (!secret.ok()) return TlsFileError("key", files.key_file, secret.status());
  const auto leaf = std::ranges::find_if(*chain, [&secret](const OwnedCertificate& one) {
    return X509_check_private_key(one.get(), secret->get()) == 1;
  });
  if (leaf == chain->end()) {
    return TlsFileError("key", files.key_file,
                        absl::InvalidArgumentError(
                            fmt::format("it is not the key of any certificate in {}; replace both",
                                        base::EscapeForMessage(files.cert_file))));
  }
  std::rotate(chain->begin(), leaf, leaf + 1);  // Some tools write the CA first.
  X509* const own = chain->front().get();
  if (EVP_PKEY_get_security_bits(secret->get()) < kSecurityBitsMin) {
    return TlsFileError(
        "key", files.key_file,
        absl::InvalidArgumentError("it is too weak; use P-256, or RSA of 2048 bits"));
  }
  const auto write_key = [&](BIO* out) {
    return PEM_write_bio_PrivateKey(out, secret->get(), nullptr, nullptr, 0, nullptr, nullptr);
  };
  into.identity = {.chain = AsPem(*chain),
                   .key = WrittenBy(write_key),
                   .not_before = DateOf(X509_get0_notBefore(own)),
                   .not_after = DateOf(X509_get0_notAfter(own)),
                   .for_clients = X509_check_purpose(own, X509_PURPOSE_SSL_CLIENT, 0) == 1};
  return absl::OkStatus();
}

// Symlinks are not resolved, because a certificate rotation replaces them.
TlsOptions WithAbsolutePaths(TlsOptions options) {
  for (std::string* path : {&options.ca_file, &options.cert_file, &options.key_file}) {
    if (path->empty()) continue;
    std::error_code error;
    const std::filesystem::path whole = std::filesystem::absolute(*path, error);
    if (!error) *path = whole.string();
  }
  return options;
}

}  // namespace

absl::Duration TlsIdentity::TimeUntilExpiry() const { return not_after - absl::Now(); }

TlsFiles::TlsFiles(TlsOptions options) : options_(WithAbsolutePaths(std::move(options))) {}

TlsFiles::State TlsFiles::Read() {
  const std::lock_guard reading(read_mutex_);
  std::array bytes = {BytesOfFile(options_.ca_file), BytesOfFile(options_.cert_file),
                      BytesOfFile(options_.key_file)};
  State state = last();
  if (bytes == bytes_ && !waits_for_dates_) return state;
  bytes_ = std::move(bytes);
  // A client that is open at exit() may be in a handshake: OpenSSL must not free its tables then.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, nullptr);
  TlsMaterial next = state.material != nullptr ? *state.material : TlsMaterial();
  // This may be a thread of the application, whose next use of OpenSSL must not see our errors.
  ERR_set_mark();
  state.problem = ParseTlsRoots(options_, bytes_[0], next);
  state.problem.Update(ParseTlsIdentity(options_, bytes_[1], bytes_[2], next));
  ERR_pop_to_mark();
  waits_for_dates_ = state.material != nullptr && state.material->identity.has_value() &&
                     state.material->identity->IsValid() && !next.identity->IsValid();
  if (waits_for_dates_) {
    const std::string_view why =
        next.identity->HasBegun() ? "it has expired; renew it" : "it is not valid yet";
    state.problem.Update(TlsFileError("certificate", options_.cert_file,
                                      absl::InvalidArgumentError(base::ToAbsl(why))));
    next.identity = state.material->identity;
  }
  // If the CA file has never been read successfully, the client must not fall back to the system's
  // roots.
  if (state.material != nullptr ? next != *state.material : state.problem.ok()) {
    state.material = std::make_shared<const TlsMaterial>(std::move(next));
  }
  const std::lock_guard lock(mutex_);
  state_ = state;
  return state;
}

TlsFiles::State TlsFiles::last() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

}  // namespace holdfast::internal
