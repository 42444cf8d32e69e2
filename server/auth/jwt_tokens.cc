#include "server/auth/jwt_tokens.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <openssl/evp.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>
#include <system_error>

#include "absl/strings/numbers.h"
#include "absl/time/time.h"
#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/operator_file.h"
#include "server/config/jwt_options.h"

namespace holdfast::server {
namespace {

// Every JSON parser represents integers up to this value exactly.
constexpr double kExactNumberMax = 0x1p53;
constexpr const char* kIncarnationClaim = "holdfast_incarnation";  // In hexadecimal.

absl::Status BadFlag(std::string_view why) {
  return absl::InvalidArgumentError(fmt::format("--auth-token: {}", why));
}

// Returns an empty secret if the option is not set. Errors omit the path, because it may be the
// secret itself, given by mistake.
absl::StatusOr<base::Secret> ReadKeyFile(const std::string& path, std::string_view name) {
  if (path.empty()) return base::Secret();
  // O_NONBLOCK keeps a pipe without a writer from blocking the member.
  const int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  struct stat file = {};
  std::string bytes(JwtTokens::kKeyFileBytesMax + 1, '\0');
  const ssize_t size = fd < 0 || fstat(fd, &file) != 0 ? -1 : read(fd, bytes.data(), bytes.size());
  const int error = errno;
  if (fd >= 0) close(fd);
  if (size < 0) {
    return BadFlag(fmt::format("cannot read the file that {} names: {}", name,
                               std::generic_category().message(error)));
  }
  base::Secret key(std::string_view(bytes).substr(0, size));
  base::Wipe(&bytes);
  if (key.empty() || key.Reveal().size() > JwtTokens::kKeyFileBytesMax) {
    return BadFlag(fmt::format("the file that {} names is {}: is it the right one?", name,
                               key.empty() ? "empty" : "too large for a key"));
  }
  if (name == "priv-key" && (file.st_mode & S_IROTH) != 0) {
    LOG_WARN(
        "--auth-token: every user of this machine can read {} and sign tokens as any user: run "
        "chmod o-r on it",
        base::EscapeForMessage(path));
  }
  return key;
}

Fingerprint Sha256Of(std::string_view bytes) {
  // Fetches the algorithm only once, because that takes longer than computing a digest.
  static const EVP_MD* const kSha256 = EVP_MD_fetch(nullptr, "SHA256", nullptr);
  Fingerprint fingerprint;
  CHECK(EVP_Digest(bytes.data(), bytes.size(), fingerprint.data(), nullptr, kSha256, nullptr) == 1);
  return fingerprint;
}

// Times may have a fraction (RFC 7519 2), and Go may write any number with an exponent.
std::optional<double> NumberIn(const nlohmann::json& claims, const char* name) {
  const auto it = claims.find(name);
  if (it == claims.end() || !it->is_number() || it->get<double>() < 0) return std::nullopt;
  return std::min(it->get<double>(), kExactNumberMax);
}

}  // namespace

absl::StatusOr<std::unique_ptr<JwtTokens>> JwtTokens::Open(std::string_view auth_token_flag) {
  if (base::Trim(auth_token_flag).empty()) return nullptr;
  const absl::StatusOr<std::optional<JwtOptions>> parsed = ParseAuthToken(auth_token_flag);
  if (!parsed.ok()) return BadFlag(base::Message(parsed.status()));
  const std::optional<JwtOptions>& options = *parsed;
  if (!options.has_value()) return nullptr;
  const int64_t ttl_s = absl::ToInt64Seconds(absl::Ceil(options->ttl, absl::Seconds(1)));

  const absl::StatusOr<base::Secret> public_key = ReadKeyFile(options->public_key_file, "pub-key");
  if (!public_key.ok()) return public_key.status();
  const absl::StatusOr<base::Secret> private_key =
      ReadKeyFile(options->private_key_file, "priv-key");
  if (!private_key.ok()) return private_key.status();
  absl::StatusOr<base::JwtKey> key =
      base::JwtKey::Make(options->sign_method, public_key->Reveal(), *private_key);
  if (!key.ok()) return BadFlag(base::Message(key.status()));
  return std::make_unique<JwtTokens>(*std::move(key), ttl_s == 0 ? kTtlDefaultSeconds : ttl_s);
}

Fingerprint JwtTokens::FingerprintOfKeys(std::string_view auth_token_flag) {
  std::string contents;
  for (const std::string_view item : base::SplitCommaList(auth_token_flag)) {
    const size_t equals = item.find('=');
    if (equals == std::string_view::npos || !base::Trim(item.substr(0, equals)).ends_with("-key")) {
      continue;
    }
    absl::StatusOr<std::string> bytes = protocol::ReadOperatorsFile(
        std::string(base::Trim(item.substr(equals + 1))), kKeyFileBytesMax);
    contents += bytes.ok() ? *bytes : bytes.status().ToString();
    if (bytes.ok()) base::Wipe(&*bytes);
  }
  const Fingerprint fingerprint = Sha256Of(contents);
  base::Wipe(&contents);
  return fingerprint;
}

absl::StatusOr<std::string> JwtTokens::Sign(std::string_view username, uint64_t revision,
                                            int64_t now_unix_s,
                                            std::optional<uint64_t> incarnation) const {
  nlohmann::json claims = {
      {"username", username}, {"revision", revision}, {"exp", now_unix_s + ttl_s_}};
  if (incarnation.has_value()) claims[kIncarnationClaim] = fmt::format("{:x}", *incarnation);
  try {
    return key_.Sign(claims.dump());
    // Replacing the invalid bytes could produce another user's name.
  } catch (const nlohmann::json::type_error&) {
    return absl::InvalidArgumentError("holdfast: a JWT can only name a user whose name is UTF-8");
  }
}

std::optional<JwtTokens::Verified> JwtTokens::Parse(std::string_view token) const {
  const std::optional<std::string> payload = key_.Verify(token);
  if (!payload.has_value() || !base::IsShallowJson(*payload)) return std::nullopt;
  const auto claims = nlohmann::json::parse(*payload, nullptr, /*allow_exceptions=*/false);
  if (!claims.contains("username") || !claims["username"].is_string()) return std::nullopt;
  auto username = claims["username"].get<std::string>();
  if (username.empty() || username.size() > kUsernameBytesMax) return std::nullopt;
  const std::optional<double> revision = NumberIn(claims, "revision");
  const std::optional<double> expires = NumberIn(claims, "exp");
  const std::optional<double> begins = claims.contains("nbf") ? NumberIn(claims, "nbf") : 0.0;
  if (!revision.has_value() || !expires.has_value() || !begins.has_value()) return std::nullopt;
  std::optional<uint64_t> incarnation;
  if (const auto claim = claims.find(kIncarnationClaim); claim != claims.end()) {
    if (!claim->is_string() ||
        !absl::SimpleHexAtoi(claim->get<std::string>(), &incarnation.emplace()))
      return std::nullopt;
  }
  return Verified{.claims = {.username = std::move(username),
                             .revision = static_cast<uint64_t>(*revision),
                             .expires_unix_s = static_cast<int64_t>(*expires),
                             .incarnation = incarnation},
                  .not_before_unix_s = static_cast<int64_t>(*begins)};
}

std::optional<JwtTokens::Verified> JwtTokens::FindOrParse(std::string_view token) const {
  const Fingerprint fingerprint = Sha256Of(token);
  {
    const std::lock_guard lock(mutex_);
    if (const Verified* known = verified_.Find(fingerprint)) return *known;
  }
  std::optional<Verified> verified = Parse(token);
  // Caches only tokens with a valid signature, so unauthenticated clients cannot evict entries.
  if (verified.has_value()) {
    const std::lock_guard lock(mutex_);
    verified_.FindOrAdd(fingerprint) = *verified;
  }
  return verified;
}

std::optional<JwtTokens::Claims> JwtTokens::Verify(std::string_view token,
                                                   int64_t now_unix_s) const {
  if (token.size() > base::JwtKey::kTokenBytesMax) return std::nullopt;
  std::optional<Verified> verified = FindOrParse(token);
  if (!verified.has_value() || now_unix_s < verified->not_before_unix_s) return std::nullopt;
  if (now_unix_s >= verified->claims.expires_unix_s) return std::nullopt;
  return std::move(verified->claims);
}

size_t JwtTokens::cache_size() const {
  const std::lock_guard lock(mutex_);
  return verified_.size();
}

}  // namespace holdfast::server
