// Who a client is to a store that has auth turned on (docs/use/library.md, Logging in).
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

// A file holds the secret as its one line; a byte order mark, and blanks and line ends around it,
// are no part of it. It is read for each login, so it may be replaced at any time. A relative path
// is of the working directory at the time of the call here.
// Threads: immutable. Cheap to copy.
class Credentials {
 public:
  // Nobody; or whom the TLS certificate names.
  Credentials() = default;

  // The client logs in, and again whenever the store asks for it.
  static Credentials Password(std::string user, std::string password);
  static Credentials PasswordFile(std::string user, std::string path);
  // A token that somebody else got or signed. The client cannot renew it; it reads the file again
  // when the store refuses the token.
  static Credentials Token(std::string token);
  static Credentials TokenFile(std::string path);

  bool given() const { return kind_ != Kind::kNone; }
  // Empty for a token.
  const std::string& user() const { return user_; }
  // Opens no file.
  absl::Status Validate() const;

 private:
  friend struct internal::CredentialsAccess;
  enum class Kind { kNone, kPassword, kToken };

  Kind kind_ = Kind::kNone;
  std::string user_;
  std::shared_ptr<const base::Secret> secret_;  // null: it is in the file
  std::string path_;
};

}  // namespace holdfast
