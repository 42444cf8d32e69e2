#include "base/password.h"

#include <crypt.h>
#include <fmt/format.h>
#include <openssl/crypto.h>

#include <cerrno>
#include <memory>
#include <optional>
#include <system_error>

#include "absl/strings/escaping.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::base {
namespace {

// A hash consists of a prefix such as "$2b$10$", 22 characters of salt and 31 of digest.
constexpr size_t kSaltAt = 7;
constexpr size_t kDigestAt = 29;
constexpr size_t kHashBytes = 60;
constexpr std::string_view kLetters =
    "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

// Returns an empty string if libcrypt fails.
std::string Crypt(std::string_view password, const char* setting) {
  const auto data = std::make_unique<crypt_data>();  // Zeroed, which terminates the password.
  password.copy(data->input, kPasswordBytesMax);
  const char* made = crypt_rn(data->input, setting, data.get(), sizeof(crypt_data));
  std::string hash = made == nullptr ? "" : made;
  explicit_bzero(data.get(), sizeof(crypt_data));
  return hash;
}

}  // namespace

std::optional<int> BcryptCostOf(std::string_view hash) {
  if (hash.size() != kHashBytes ||
      !(hash.starts_with("$2a$") || hash.starts_with("$2b$") || hash.starts_with("$2y$")) ||
      hash.find_first_not_of("0123456789", 4) != kSaltAt - 1 || hash[kSaltAt - 1] != '$' ||
      hash.find_first_not_of(kLetters, kSaltAt) != std::string_view::npos) {
    return std::nullopt;
  }
  const int cost = (hash[4] - '0') * 10 + (hash[5] - '0');
  if (cost < kBcryptCostMin || cost > kBcryptCostMax) return std::nullopt;
  return cost;
}

absl::Status CheckNewPassword(std::string_view password) {
  if (password.size() > kPasswordBytesMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the password is longer than the {} bytes that bcrypt reads: choose "
                    "a shorter one",
                    kPasswordBytesMax));
  }
  if (password.find('\0') != std::string_view::npos) {
    return absl::InvalidArgumentError(
        "holdfast: the password contains a zero byte, where bcrypt stops reading: choose another "
        "password");
  }
  return absl::OkStatus();
}

absl::StatusOr<std::string> HashPassword(const Secret& password, int cost) {
  return HashPassword(password, cost, {});
}

absl::StatusOr<std::string> HashPassword(const Secret& password, int cost, std::string_view seed) {
  if (absl::Status status = CheckNewPassword(password.Reveal()); !status.ok()) return status;
  if (cost < kBcryptCostMin || cost > kBcryptCostMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the bcrypt cost must be {} to {}, not {}", kBcryptCostMin,
                    kBcryptCostMax, cost));
  }
  char setting[CRYPT_GENSALT_OUTPUT_SIZE];
  // Without a seed, crypt_gensalt_rn gets random bytes from the kernel.
  if (crypt_gensalt_rn("$2b$", cost, seed.data(), static_cast<int>(seed.size()), setting,
                       sizeof(setting)) != nullptr) {
    if (std::string hash = Crypt(password.Reveal(), setting); !hash.empty()) return hash;
  }
  const std::string cause = std::generic_category().message(errno);
  return absl::InternalError("holdfast: this machine's libcrypt cannot compute a bcrypt hash: " +
                             cause);
}

bool PasswordMatches(const Secret& password, std::string_view hash) {
  if (!BcryptCostOf(hash).has_value()) return false;
  // What Go and OpenBSD call $2a$ is $2b$ in libcrypt, whose own $2a$ differs for some passwords
  // with 0xFF bytes.
  std::string setting(hash);
  setting[2] = 'b';
  const std::string made = Crypt(password.Reveal(), setting.c_str());
  const bool possible = !password.empty() && CheckNewPassword(password.Reveal()).ok();
  return possible && made.size() == kHashBytes &&
         CRYPTO_memcmp(&made[kDigestAt], &hash[kDigestAt], kHashBytes - kDigestAt) == 0;
}

std::string UnmatchableHash(int cost) {
  // The two lowest bits of a real digest's last character are zero, and those of '/' are not.
  return fmt::format("$2b${:02}${}", cost, std::string(kHashBytes - kSaltAt, '/'));
}

absl::StatusOr<std::string> ImportPasswordHash(std::string_view text) {
  std::string decoded;
  const std::string_view hash = Trim(absl::Base64Unescape(ToAbsl(text), &decoded) ? decoded : text);
  const std::optional<int> cost = BcryptCostOf(hash);
  if (!cost.has_value()) {
    return absl::InvalidArgumentError(
        "holdfast: the hashed password is not a bcrypt hash: pass all 60 characters, which begin "
        "with $2a$, $2b$ or $2y$, as plain text or in base64");
  }
  if (*cost > kImportedCostMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the hashed password has cost {}, so each login with it would delay "
                    "other logins: hash it with a cost of {} at most",
                    *cost, kImportedCostMax));
  }
  return std::string(hash);
}

}  // namespace holdfast::base
