// The credentials with which a client logs in to a cluster that has auth enabled
// (docs/use/library.md, "Logging in").
//
//   .credentials = Credentials::PasswordFile("billing", "/run/secrets/holdfast")
#pragma once

#include <memory>
#include <string>

#include "absl/status/status.h"

namespace holdfast {

namespace base {
class Secret;
}  // namespace base
namespace internal {
struct CredentialsAccess;
}  // namespace internal

// A password or token file holds the secret as its only line. A byte order mark and surrounding
// blanks and line ends are ignored. The file is read for each login, so it may be replaced at any
// time. A relative path refers to the working directory at the time of PasswordFile or TokenFile.
//
// The class is immutable, thread-safe and cheap to copy.
class Credentials {
 public:
  // No login. The client is anonymous, or acts as the user that its TLS certificate names.
  Credentials() = default;

  // The client logs in with the password, and logs in again whenever the store requires it.
  static Credentials Password(std::string user, std::string password);
  static Credentials PasswordFile(std::string user, std::string path);
  // Uses a token that was obtained or signed elsewhere. The client cannot renew it, but reads the
  // file again when the store rejects the token.
  static Credentials Token(std::string token);
  static Credentials TokenFile(std::string path);

  // Returns false for the default value, which does not log in.
  bool given() const { return kind_ != Kind::kNone; }
  // Returns the user's name, which is empty for a token.
  const std::string& user() const { return user_; }
  // Checks the arguments, without opening the file. Returns INVALID_ARGUMENT if the user's name,
  // the secret or the path is empty or malformed.
  absl::Status Validate() const;

 private:
  friend struct internal::CredentialsAccess;
  enum class Kind { kNone, kPassword, kToken };

  Kind kind_ = Kind::kNone;
  std::string user_;
  std::shared_ptr<const base::Secret> secret_;  // Null if the secret is in the file.
  std::string path_;
};

}  // namespace holdfast
