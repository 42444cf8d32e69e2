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
constexpr std::string_view kBegin = "-----BEGIN";
constexpr std::string_view kEnd = "-----END";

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

// `marker` is kBegin or kEnd. If the text starts with that line of a private key in PEM or PGP
// format, this returns the line's length, and otherwise kNoSecret.
size_t KeyMarkerAt(std::string_view text, std::string_view marker) {
  if (!text.starts_with(marker)) return kNoSecret;
  const size_t end = text.find(kDashes, marker.size());
  const std::string_view label = text.substr(0, end);
  const bool is_key = label.ends_with("PRIVATE KEY") || label.ends_with("PRIVATE KEY BLOCK");
  return is_key && end != text.npos ? end + kDashes.size() : kNoSecret;
}

SecretSpan PemKeyAt(std::string_view text) {
  const size_t body = text.find_first_not_of("\r\n ", KeyMarkerAt(text, kBegin));
  const size_t end = std::min(text.find(kDashes, body), text.size());
  if (body >= end || !text.substr(end).starts_with(kEnd)) return {};
  return {body, text.find_last_not_of("\r\n ", end - 1) + 1};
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

std::string MaskPlainSecrets(std::string_view key, std::string_view value) {
  const bool api_key = key.find("/keys/") != key.npos && value.find("\"user\"") != value.npos;
  std::string masked;
  for (size_t at = 0; (at = value.find_first_of("$-\"")) != value.npos;) {
    masked += value.substr(0, at);
    value.remove_prefix(at);
    SecretSpan secret = BcryptHashAt(value);
    if (secret.begin == kNoSecret) secret = PemKeyAt(value);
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

// Skips what separates the lines of a key: in a file, in a JSON string or in a list of strings.
std::string_view AfterLineBreak(std::string_view text) {
  for (;; text.remove_prefix(2)) {
    text.remove_prefix(std::min(text.find_first_not_of(" \t\r\n\"',"), text.size()));
    if (!text.starts_with("\\n") && !text.starts_with("\\r")) return text;
  }
}

struct Base64 {
  std::string letters;  // Without line breaks, escapes and padding.
  size_t length = 0;    // In the text.
};

Base64 Base64LineAt(std::string_view text) {
  Base64 line;
  for (; line.length < text.size(); ++line.length) {
    if (text.substr(line.length).starts_with("\\/")) continue;
    const char c = text[line.length];
    if (!absl::ascii_isalnum(static_cast<unsigned char>(c)) && c != '+' && c != '/') break;
    line.letters += c;
  }
  line.length = std::min(text.find_first_not_of('=', line.length), text.size());
  return line;
}

// Reads base64 that may be wrapped, which encoders do after 60 to 76 letters.
Base64 Base64At(std::string_view text) {
  constexpr size_t kWidthMin = 60;
  constexpr size_t kWidthMax = 76;
  Base64 whole = Base64LineAt(text);
  const size_t width = whole.letters.size();
  for (bool full = width >= kWidthMin && width <= kWidthMax; full;) {
    const std::string_view rest = AfterLineBreak(text.substr(whole.length));
    const Base64 line = Base64LineAt(rest);
    // A short word with more text after it is the name of the next setting.
    const size_t next = rest.find_first_not_of(' ', line.length);
    const bool is_alone =
        next == rest.npos || std::string_view("\r\n\"'\\-").find(rest[next]) != rest.npos;
    full = line.letters.size() == width;
    if (line.length == 0 || line.letters.size() > width || (!full && !is_alone)) break;
    whole.letters += line.letters;
    whole.length = text.size() - rest.size() + line.length;
  }
  return whole;
}

bool EncodesSecret(std::string letters) {
  if (letters.size() % 4 == 1) letters.pop_back();  // It was truncated.
  std::string decoded;
  return absl::Base64Unescape(letters, &decoded) &&
         (decoded.find("PRIVATE KEY") != decoded.npos || MaskPlainSecrets("", decoded) != decoded);
}

// Hides base64 that encodes a secret, as in a kubeconfig, and the body of a private key that has
// lost its first or last line.
std::string MaskBase64(std::string_view value) {
  constexpr size_t kSecretLettersMin = 40;
  std::string masked;
  for (bool after_begin = false; !value.empty();) {
    if (value.starts_with(kBegin) || value.starts_with(kEnd)) {
      after_begin = KeyMarkerAt(value, kBegin) != kNoSecret;
    }
    const Base64 found = Base64At(value);
    const std::string_view part =
        value.substr(0, std::max<size_t>(found.length, value.starts_with("\\n") ? 2 : 1));
    value.remove_prefix(part.size());
    if (found.letters.size() >= kSecretLettersMin &&
        (std::exchange(after_begin, false) || EncodesSecret(found.letters) ||
         KeyMarkerAt(AfterLineBreak(value), kEnd) != kNoSecret)) {
      masked += Hidden(part);
    } else {
      masked += part;
    }
  }
  return masked;
}

}  // namespace

std::string MaskSecrets(std::string_view key, std::string_view value) {
  return MaskBase64(MaskPlainSecrets(key, value));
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
