// Where holdfastctl gets a password from: an option, a variable, a file, a pipe, or whoever sits at
// the terminal. Errors are InvalidArgument, and show nothing of it.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "base/secret.h"
#include "client/ctl/commands.h"

namespace holdfast::ctl {

// Empty: not given.
struct LoginArgs {
  std::string user;  // NAME, or NAME:PASSWORD if no password is given otherwise
  std::string password;
  std::string password_file;
  std::string token_file;
};

// What the options leave open comes from HOLDFAST_USER and its like.
LoginArgs WithVariables(LoginArgs options);

// Asks for the password if none is given. `lead`: what the options' names begin with.
// `input_is_data`: the command reads io.in itself, so only the terminal can be asked.
absl::StatusOr<Credentials> CredentialsOf(LoginArgs args, const std::string& lead,
                                          bool input_is_data, Io io);

// From the terminal, without echo; if io.in is none, its next line.
absl::StatusOr<base::Secret> AskPassword(const std::string& prompt, Io io);

// If neither a file nor a text is given, it is asked for.
struct PasswordSource {
  std::string file = {};
  std::string text = {};
  bool confirm = true;  // one that is typed is asked for twice
};
// Never empty. Read as a login reads it, so that the same file serves for both.
absl::StatusOr<base::Secret> NewPasswordOf(const std::string& user, PasswordSource from, Io io);

// "NAME:PASSWORD" becomes NAME; false if there is no colon.
bool SplitPassword(std::string* name, std::string* password);

}  // namespace holdfast::ctl
