// Reads passwords for holdfastctl from an option, an environment variable, a file, a pipe or a
// prompt on the terminal. Errors are InvalidArgument, and never include the password.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "base/secret.h"
#include "ctl/common/commands.h"

namespace holdfast::ctl {

// The login options. An empty string means that the option was not given.
struct LoginArgs {
  std::string user;  // NAME, or NAME:PASSWORD if no other option gives a password.
  std::string password;
  std::string password_file;
  std::string token_file;
};

// Fills in the missing options from HOLDFAST_USER and the related environment variables.
LoginArgs WithEnvironmentDefaults(LoginArgs options);

// Returns the credentials that `args` describe, and prompts for the password if a user has none.
// `option_prefix` is "--" or "--from-", for error messages. `input_is_data` means that the command
// reads its data from io.in, so the password can only be read from the terminal. Without a user or
// a token file, the credentials are empty.
absl::StatusOr<Credentials> CredentialsOf(LoginArgs args, const std::string& option_prefix,
                                          bool input_is_data, Io io);

// Reads a password from the terminal, without echo. If io.in is not a terminal, reads its next
// line.
absl::StatusOr<base::Secret> AskPassword(const std::string& prompt, Io io);

// Where a new password comes from. If both `file` and `text` are empty, the user is prompted.
struct PasswordSource {
  std::string file = {};
  std::string text = {};  // The password itself. Ignored if `file` is set.
  bool confirm = true;    // Whether a password from the terminal must be typed twice.
};
// Returns a new password for `user`, which is never empty. Reads a file in the same way as a login
// does, so that the same file works for both.
absl::StatusOr<base::Secret> ReadNewPassword(const std::string& user, PasswordSource from, Io io);

// Splits "NAME:PASSWORD" in `*name` at the first colon, and leaves only NAME in `*name`. Returns
// false, and changes nothing, if there is no colon.
bool SplitPassword(std::string* name, std::string* password);

}  // namespace holdfast::ctl
