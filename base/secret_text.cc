#include "base/secret_text.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/user_text.h"

namespace holdfast::base {

Secret TakeSecret(std::string* text) {
  Secret secret(*text);
  Wipe(text);
  return secret;
}

std::string DescribeSecretProblem(std::string_view secret, bool is_token) {
  if (secret.empty()) return "is empty";
  if (secret.size() > kSecretBytesMax) {
    return fmt::format("is longer than {} bytes", kSecretBytesMax);
  }
  // gRPC aborts the process if metadata contains such characters.
  if (is_token && std::ranges::any_of(secret, [](char c) { return c <= ' ' || c > '~'; })) {
    return "contains a space or another character that is invalid in a token: give only the token";
  }
  if (secret.find('\0') != secret.npos)
    return "contains a zero byte, which is not allowed in a password";
  return IsUtf8(secret) ? "" : "is not UTF-8: save it as UTF-8";
}

absl::StatusOr<Secret> ParseSecretFile(std::string* bytes, bool is_token) {
  const Secret saved = TakeSecret(bytes);
  absl::StatusOr<std::string> decoded = DecodeText(saved.Reveal());
  if (!decoded.ok()) return decoded.status();
  const Secret text = TakeSecret(&*decoded);
  const std::string_view line = Trim(text.Reveal());
  if (line.find_first_of("\r\n") != line.npos) {
    return absl::InvalidArgumentError("it has several lines: keep only the line with the secret");
  }
  if (const std::string problem = DescribeSecretProblem(line, is_token); !problem.empty()) {
    return absl::InvalidArgumentError("it " + problem);
  }
  return Secret(line);
}

}  // namespace holdfast::base
