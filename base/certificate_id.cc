#include "base/certificate_id.h"

#include <openssl/err.h>
#include <openssl/sha.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>
#include <memory>
#include <optional>
#include <span>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/escaping.h"
#include "base/pem.h"
#include "base/strings.h"

namespace holdfast::base {
namespace {

constexpr size_t kIssuerDigits = 8;
// RFC 5280 allows 40 digits.
constexpr size_t kSerialDigitsMax = 64;

std::string IdStartOf(const X509_NAME* issuer) {
  return fmt::format("{:08x}/", X509_NAME_hash_ex(issuer, nullptr, nullptr, nullptr));
}

std::string IdOfSerial(const X509_NAME* issuer, const ASN1_INTEGER* serial) {
  const std::span digits(ASN1_STRING_get0_data(serial),
                         static_cast<size_t>(ASN1_STRING_length(serial)));
  return fmt::format("{}{}{:02X}", IdStartOf(issuer),
                     ASN1_STRING_type(serial) == V_ASN1_NEG_INTEGER ? "-" : "",
                     fmt::join(digits, ""));
}

// Returns null unless all of `der` is one such object.
template <class T>
std::unique_ptr<T, void (*)(T*)> FromWholeDer(std::string_view der, auto decode,
                                              void (*release)(T*)) {
  const auto* at = reinterpret_cast<const unsigned char*>(der.data());
  const unsigned char* const end = at + der.size();
  std::unique_ptr<T, void (*)(T*)> object(decode(nullptr, &at, std::ssize(der)), release);
  ERR_clear_error();
  if (at != end) object.reset();
  return object;
}

bool AddIdsOfDer(std::string_view der, CertificateIdsOfFile* ids) {
  if (const auto certificate = FromWholeDer(der, d2i_X509, X509_free)) {
    const bool is_authority = X509_check_ca(certificate.get()) != 0;
    (is_authority ? ids->authorities : ids->leaves).push_back(CertificateId(certificate.get()));
    return true;
  }
  const auto list = FromWholeDer(der, d2i_X509_CRL, X509_CRL_free);
  if (list == nullptr) return false;
  ids->listed.append_range(IdsRevokedBy(list.get()));
  ids->has_list = true;
  return true;
}

}  // namespace

std::string CertificateId(const X509* certificate) {
  return IdOfSerial(X509_get_issuer_name(certificate), X509_get0_serialNumber(certificate));
}

std::string CertificateIdStartFor(const X509* authority) {
  return IdStartOf(X509_get_subject_name(authority));
}

bool IsCertificateId(std::string_view text) {
  if (text.find_first_not_of("0123456789abcdef") != kIssuerDigits || text[kIssuerDigits] != '/')
    return false;
  std::string_view serial = text.substr(kIssuerDigits + 1);
  if (serial.starts_with('-')) serial.remove_prefix(1);
  return !serial.empty() && serial.size() <= kSerialDigitsMax &&
         serial.find_first_not_of("0123456789ABCDEF") == std::string_view::npos;
}

uint64_t NumberOfCertificate(std::string_view id) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest = {};
  SHA256(reinterpret_cast<const unsigned char*>(id.data()), id.size(), digest.data());
  return std::ranges::fold_left(std::span(digest).first<sizeof(uint64_t)>(), uint64_t{0},
                                [](uint64_t high, unsigned char low) { return high << 8 | low; });
}

std::vector<std::string> IdsRevokedBy(X509_CRL* list) {
  std::vector<std::string> ids;
  STACK_OF(X509_REVOKED)* const entries = X509_CRL_get_REVOKED(list);
  sk_X509_REVOKED_sort(entries);  // Otherwise the first lookup would reorder them.
  for (int i = 0; i < sk_X509_REVOKED_num(entries); ++i) {
    const ASN1_INTEGER* const serial =
        X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(entries, i));
    // An entry may also end a hold, or belong to another issuer.
    X509_REVOKED* entry = nullptr;
    if (X509_CRL_get0_by_serial(list, &entry, serial) == 1)
      ids.push_back(IdOfSerial(X509_CRL_get_issuer(list), serial));
  }
  return ids;
}

absl::StatusOr<CertificateIdsOfFile> ReadCertificateIds(std::string_view bytes) {
  CertificateIdsOfFile ids;
  if (AddIdsOfDer(bytes, &ids)) return ids;
  const absl::StatusOr<std::string> text = NormalizePem(bytes);
  if (!text.ok()) return text.status();
  const std::optional<std::vector<PemBlock>> blocks = SplitPem(*text);
  if (!blocks.has_value())
    return absl::InvalidArgumentError("it lacks a BEGIN or an END line: copy all of it");
  for (const PemBlock& block : *blocks) {
    if (!block.label.ends_with("CERTIFICATE") && !block.label.ends_with("CRL")) continue;
    std::string der;
    if (!absl::Base64Unescape(ToAbsl(block.base64), &der) || !AddIdsOfDer(der, &ids))
      return absl::InvalidArgumentError("a certificate or a revocation list in it is damaged");
  }
  if (ids.leaves.empty() && ids.authorities.empty() && !ids.has_list)
    return absl::InvalidArgumentError("it holds no certificate and no revocation list");
  return ids;
}

}  // namespace holdfast::base
