#include "client/config/login_secret.h"

#include <filesystem>
#include <string_view>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/named_file.h"

namespace holdfast {
namespace {

using base::DescribeSecretProblem;
using base::TakeSecret;

// Makes the path absolute. Symlinks are not resolved, because a rotation of the secret replaces
// them. A path that Validate rejects is left unchanged.
std::string AbsoluteSecretPath(std::string path) {
  if (!base::DescribeStrayCharacters(path).empty()) return path;
  std::error_code error;
  const std::filesystem::path whole = std::filesystem::absolute(path, error);
  return error ? path : whole.string();
}

absl::StatusOr<std::shared_ptr<const base::Secret>> ReadSecretFile(const std::string& path,
                                                                   bool token) {
  absl::StatusOr<std::string> read = internal::ReadNamedFile(
      path, base::kSecretFileBytesMax, "a file that contains only the secret");
  if (!read.ok()) return read.status();
  const absl::StatusOr<base::Secret> line = base::ParseSecretFile(&*read, token);
  if (!line.ok()) return line.status();
  return std::make_shared<const base::Secret>(*line);
}

}  // namespace

Credentials Credentials::Password(std::string user, std::string password) {
  Credentials made = PasswordFile(std::move(user), "");
  made.secret_ = std::make_shared<const base::Secret>(TakeSecret(&password));
  return made;
}

Credentials Credentials::PasswordFile(std::string user, std::string path) {
  Credentials made;
  made.kind_ = Kind::kPassword;
  made.user_ = std::move(user);
  made.path_ = AbsoluteSecretPath(std::move(path));
  return made;
}

Credentials Credentials::Token(std::string token) {
  const base::Secret given = TakeSecret(&token);
  Credentials made = TokenFile("");
  made.secret_ = std::make_shared<const base::Secret>(base::Trim(given.Reveal()));
  return made;
}

Credentials Credentials::TokenFile(std::string path) {
  Credentials made;
  made.kind_ = Kind::kToken;
  made.path_ = AbsoluteSecretPath(std::move(path));
  return made;
}

// The messages are worded so that they also fit flags and JSON configuration.
absl::Status Credentials::Validate() const {
  if (!given()) return absl::OkStatus();
  const auto check = [](std::string_view what, const std::string& problem) {
    if (problem.empty()) return absl::OkStatus();
    return absl::InvalidArgumentError(fmt::format("credentials: the {} {}", what, problem));
  };
  const bool token = kind_ == Kind::kToken;
  if (!token) {
    if (user_.empty()) return check("user's name", "is empty");
    if (!base::IsUtf8(user_)) return check("user's name", "is not UTF-8");
  }
  const char* const noun = token ? "token" : "password";
  if (secret_ != nullptr) return check(noun, DescribeSecretProblem(secret_->Reveal(), token));
  return check(fmt::format("path of the {} file", noun),
               path_.empty() ? "is empty" : base::DescribeStrayCharacters(path_));
}

namespace internal {

struct CredentialsAccess {
  static absl::StatusOr<LoginSecret> Read(const Credentials& of) {
    if (of.secret_ != nullptr) return LoginSecret{of.user_, of.secret_};
    const bool token = of.kind_ == Credentials::Kind::kToken;
    auto secret = ReadSecretFile(of.path_, token);
    if (secret.ok()) return LoginSecret{of.user_, *std::move(secret)};
    return absl::InvalidArgumentError(
        fmt::format("the {} file {}: {}", token ? "token" : "password",
                    base::EscapeForMessage(of.path_), base::Message(secret.status())));
  }
};

absl::StatusOr<LoginSecret> ReadLoginSecret(const Credentials& credentials) {
  CHECK(credentials.given());
  if (absl::Status status = credentials.Validate(); !status.ok()) return status;
  return CredentialsAccess::Read(credentials);
}

}  // namespace internal
}  // namespace holdfast
