#include "client/ctl/changes/secrets.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "client/ctl/backup/backup_file.h"

namespace holdfast::ctl {
namespace {

constexpr size_t kFingerprintBytes = 4;
constexpr size_t kNoSecret = std::string_view::npos;
constexpr std::string_view kDashes = "-----";

// The offsets of a secret from the start of the text. `begin` is kNoSecret if there is none.
struct SecretSpan {
  size_t begin = kNoSecret;
  size_t end = 0;
};

SecretSpan BcryptHashAt(std::string_view text) {
  constexpr size_t kSaltAndHashLetters = 53;
  constexpr size_t kHeadLetters = sizeof("$2b$10$") - 1;
  if (!text.starts_with("$2") || text.size() < kHeadLetters + kSaltAndHashLetters) return {};
  if (text[3] != '$' || text[6] != '$') return {};
  // JSON may have a backslash before each slash.
  const auto is_letter = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '.' || c == '/' || c == '\\';
  };
  const auto end = static_cast<size_t>(
      std::find_if_not(text.begin() + kHeadLetters, text.end(), is_letter) - text.begin());
  return end >= kHeadLetters + kSaltAndHashLetters ? SecretSpan{0, end} : SecretSpan();
}

// Returns the end of the BEGIN line of a private key in PEM or PGP format, or kNoSecret.
size_t KeyHeaderEnd(std::string_view text) {
  constexpr std::string_view kBegin = "-----BEGIN ";
  if (!text.starts_with(kBegin)) return kNoSecret;
  const size_t end = text.find(kDashes, kBegin.size());
  const std::string_view label = text.substr(0, end);
  const bool is_key = label.ends_with("PRIVATE KEY") || label.ends_with("PRIVATE KEY BLOCK");
  return is_key && end != text.npos ? end + kDashes.size() : kNoSecret;
}

SecretSpan PemKeyAt(std::string_view text) {
  const size_t body = text.find_first_not_of("\r\n ", KeyHeaderEnd(text));
  if (body == text.npos) return {};
  size_t end = std::min(text.find(kDashes, body), text.size());
  // A key without its END line ends with the string that it is in.
  if (!text.substr(end).starts_with("-----END")) {
    end = std::min(end, text.substr(0, end).find_first_of("\"'", body));
  }
  return body < end ? SecretSpan{body, text.find_last_not_of("\r\n ", end - 1) + 1} : SecretSpan();
}

// Finds a key file in base64, as in a kubeconfig or a Kubernetes secret.
SecretSpan EncodedKeyAt(std::string_view text) {
  constexpr size_t kLineLettersMin = 60;  // Encoders wrap lines at 60, 64 or 76 letters.
  constexpr std::string_view kLetters =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=\\";
  std::string header;
  if (!text.starts_with("LS0tLS1CRUdJTi") ||  // "-----BEGIN"
      !absl::Base64Unescape({text.data(), std::min(text.size(), kLineLettersMin)}, &header) ||
      KeyHeaderEnd(header) == kNoSecret) {
    return {};
  }
  constexpr size_t kLineLettersMax = 76;
  for (size_t line = 0;;) {
    const size_t end = std::min(text.find_first_not_of(kLetters, line), text.size());
    if (end - line < kLineLettersMin || end - line > kLineLettersMax) return {0, end};
    line = std::min(text.find_first_not_of("\r\n ", end), text.size());
  }
}

SecretSpan FieldAt(std::string_view text, std::string_view quoted_name) {
  if (!text.starts_with(quoted_name)) return {};
  const size_t quote = text.find_first_not_of(": \t\r\n", quoted_name.size());
  if (quote == text.npos || text[quote] != '"') return {};
  const size_t end = std::min(text.find('"', quote + 1), text.size());
  return end > quote + 1 ? SecretSpan{quote + 1, end} : SecretSpan();
}

std::string Hidden(std::string_view secret) {
  Sha256 hash;
  hash.Add(secret);
  return "(hidden " + absl::BytesToHexString(hash.Finish().substr(0, kFingerprintBytes)) + ")";
}

}  // namespace

std::string MaskSecrets(std::string_view key, std::string_view value) {
  const bool api_key = key.find("/keys/") != key.npos && value.find("\"user\"") != value.npos;
  std::string masked;
  for (size_t at = 0; (at = value.find_first_of("$-L\"")) != value.npos;) {
    masked += value.substr(0, at);
    value.remove_prefix(at);
    SecretSpan secret = BcryptHashAt(value);
    if (secret.begin == kNoSecret) secret = PemKeyAt(value);
    if (secret.begin == kNoSecret) secret = EncodedKeyAt(value);
    if (secret.begin == kNoSecret) secret = FieldAt(value, "\"private_key\"");
    if (secret.begin == kNoSecret && api_key) secret = FieldAt(value, "\"sha256\"");
    if (secret.begin == kNoSecret) {
      masked += value.front();
      value.remove_prefix(1);
      continue;
    }
    masked += value.substr(0, secret.begin);
    masked += Hidden(value.substr(secret.begin, secret.end - secret.begin));
    value.remove_prefix(secret.end);
  }
  return masked.append(value);
}

bool MaskSecrets(google::protobuf::RepeatedPtrField<v1::Difference>* differences) {
  bool any = false;
  const auto mask = [&any](const std::string& key, v1::Difference::Side* side) {
    std::string masked = MaskSecrets(key, side->value());
    any = any || masked != side->value();
    side->set_value(std::move(masked));
  };
  for (v1::Difference& one : *differences) {
    if (one.has_before()) mask(one.key(), one.mutable_before());
    if (one.has_after()) mask(one.key(), one.mutable_after());
  }
  return any;
}

}  // namespace holdfast::ctl
