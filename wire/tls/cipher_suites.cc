#include "wire/tls/cipher_suites.h"

#include <fmt/format.h>
#include <openssl/ssl.h>

#include <algorithm>
#include <string_view>

#include "absl/strings/ascii.h"
#include "base/user_text.h"

namespace holdfast::server {
namespace {

// These are the suites that HTTP/2 allows (RFC 9113, 9.2.2): those with an ephemeral key and AEAD.
constexpr char kDefaultSuites[] =
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE+AESGCM:ECDHE+CHACHA20";

// The allowed suites. OpenSSL knows more, including some without encryption or authentication.
constexpr std::string_view kFamilies[] = {
    "TLS_ECDHE_ECDSA_WITH_AES_", "TLS_ECDHE_ECDSA_WITH_CHACHA20_", "TLS_ECDHE_RSA_WITH_AES_",
    "TLS_ECDHE_RSA_WITH_CHACHA20_", "TLS_RSA_WITH_AES_"};

}  // namespace

absl::StatusOr<std::string> Tls12Suites(const TlsOptions& options) {
  if (options.min_version > options.max_version) {
    return absl::InvalidArgumentError(
        "--tls-min-version=TLS1.3 is above --tls-max-version=TLS1.2: remove one of them");
  }
  std::string list = options.cipher_suites.empty() ? kDefaultSuites : "";
  for (const std::string& given : options.cipher_suites) {
    std::string name = absl::AsciiStrToUpper(given);
    if (name.ends_with("_POLY1305")) name += "_SHA256";  // Go's older names lack this suffix.
    const std::string_view translated = OPENSSL_cipher_name(name.c_str());
    if (translated.starts_with("TLS_")) continue;  // It is a TLS 1.3 suite.
    const auto is_of = [&name](std::string_view family) { return name.starts_with(family); };
    if (translated == "(NONE)" || std::ranges::none_of(kFamilies, is_of)) {
      return absl::InvalidArgumentError(
          fmt::format("--cipher-suites: '{}' is unknown or unsafe: use the Go names of suites with "
                      "AES or ChaCha20, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                      base::EscapeForMessage(given)));
    }
    list.append(list.empty() ? "" : ":").append(translated);
  }
  if (list.empty() && options.max_version == TlsVersion::kTls12) {
    return absl::InvalidArgumentError(
        "--cipher-suites names only suites of TLS 1.3, which --tls-max-version=TLS1.2 forbids: "
        "remove one of the two flags");
  }
  if (options.min_version == TlsVersion::kTls13) list.clear();
  return list;
}

}  // namespace holdfast::server
