#include "ctl/common/passwords.h"

#include <fcntl.h>
#include <termios.h>
#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <utility>

#include <fmt/format.h>

#include "absl/cleanup/cleanup.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/login_secret.h"

namespace holdfast::ctl {
namespace {

std::string VariableOrEmpty(const char* name) {
  const char* const value = std::getenv(name);
  std::string text = value == nullptr ? "" : value;
  if (text.ends_with('\r')) text.pop_back();  // From a file with Windows line endings.
  return text;
}

// Prompts on /dev/tty, because standard input and standard error may both be redirected even though
// a user is at the terminal.
absl::StatusOr<base::Secret> AskTerminal(const std::string& prompt) {
  const int fd = open("/dev/tty", O_RDWR | O_CLOEXEC);
  if (fd < 0) return absl::InvalidArgumentError("there is no terminal to ask for the password");
  const absl::Cleanup closer = [fd] { close(fd); };
  termios usual = {};
  const bool known = tcgetattr(fd, &usual) == 0;
  // Makes Ctrl-C end the line instead of the process, so that echo is restored before the exit.
  termios quiet = usual;
  quiet.c_lflag = (usual.c_lflag & ~tcflag_t{ECHO | ISIG}) | ICANON;
  quiet.c_cc[VEOL] = usual.c_cc[VINTR];
  if (!known || tcsetattr(fd, TCSANOW, &quiet) != 0) {
    return absl::InvalidArgumentError("the terminal cannot hide the password");
  }
  dprintf(fd, "%s", prompt.c_str());
  std::string line(internal::kSecretBytesMax + 1, '\0');
  const absl::Cleanup wiper = [&line] { base::Wipe(&line); };
  const ssize_t size = read(fd, line.data(), line.size());
  tcsetattr(fd, TCSANOW, &usual);
  dprintf(fd, "\n");
  line.resize(size > 0 ? static_cast<size_t>(size) : 0);
  if (line.ends_with(static_cast<char>(usual.c_cc[VINTR]))) std::raise(SIGINT);
  if (!line.ends_with('\n')) return absl::InvalidArgumentError("no password was typed");
  line.pop_back();
  return base::Secret(line);
}

}  // namespace

absl::StatusOr<base::Secret> AskPassword(const std::string& prompt, Io io) {
  if (io.terminal) return AskTerminal(prompt);
  std::string line;
  for (char c = 0; line.size() <= internal::kSecretBytesMax && io.in.get(c) && c != '\n';)
    line += c;
  absl::StatusOr<std::string> text = base::DecodeText(line);
  base::Wipe(&line);
  if (!text.ok()) {
    return absl::InvalidArgumentError(
        fmt::format("standard input: {}", base::Message(text.status())));
  }
  base::Secret password(base::Trim(*text));
  base::Wipe(&*text);
  if (password.empty()) return absl::InvalidArgumentError("standard input contains no password");
  return password;
}

absl::StatusOr<base::Secret> ReadNewPassword(const std::string& user, PasswordSource from, Io io) {
  if (from.file.empty() && from.text.empty()) {
    const auto typed = AskPassword(fmt::format("Password of {}: ", user), io);
    if (!typed.ok()) return typed.status();
    if (from.confirm && io.terminal) {
      const auto again =
          AskPassword(fmt::format("Type password of {} again for confirmation: ", user), io);
      if (!again.ok()) return again.status();
      if (again->Reveal() != typed->Reveal()) {
        return absl::InvalidArgumentError("the two passwords differ; nothing was changed");
      }
    }
    from.text = typed->Reveal();
  }
  const auto read = internal::ReadLoginSecret(
      from.file.empty() ? Credentials::Password(user, std::move(from.text))
                        : Credentials::PasswordFile(user, from.file));
  if (!read.ok()) return read.status();
  return *read->secret;
}

bool SplitPassword(std::string* name, std::string* password) {
  const size_t colon = name->find(':');
  if (colon == std::string::npos) return false;
  *password = name->substr(colon + 1);
  name->resize(colon);
  return true;
}

LoginArgs WithEnvironmentDefaults(LoginArgs options) {
  if (!options.token_file.empty()) return options;
  const std::string user = VariableOrEmpty("HOLDFAST_USER");
  const bool has_password = !options.password.empty() || !options.password_file.empty() ||
                            options.user.find(':') != std::string::npos;
  // The environment's password is not used if --user names another user than the environment.
  if (!has_password && (options.user.empty() || user.empty() || options.user == user)) {
    options.password = VariableOrEmpty("HOLDFAST_PASSWORD");
    options.password_file = VariableOrEmpty("HOLDFAST_PASSWORD_FILE");
  }
  if (options.user.empty()) {
    options.user = user;
    if (!has_password) options.token_file = VariableOrEmpty("HOLDFAST_TOKEN_FILE");
  }
  return options;
}

absl::StatusOr<Credentials> CredentialsOf(LoginArgs args, const std::string& option_prefix,
                                          bool input_is_data, Io io) {
  const auto both = [&](const char* one, const char* other) {
    return absl::InvalidArgumentError(fmt::format(
        "{0}{1} and {0}{2} are both given, as options or environment variables: use only one",
        option_prefix, one, other));
  };
  const bool has_password = !args.password.empty() || !args.password_file.empty();
  if (!args.user.empty() && !args.token_file.empty()) return both("user", "token-file");
  if (!args.password.empty() && !args.password_file.empty()) {
    return both("password", "password-file");
  }
  if (args.user.empty() && has_password) {
    return absl::InvalidArgumentError(fmt::format(
        "an option or environment variable gives a password, but no user: add {}user NAME",
        option_prefix));
  }
  if (args.user.empty() && args.token_file.empty()) return Credentials();
  if (!args.user.empty() && !has_password && !SplitPassword(&args.user, &args.password)) {
    const std::string prompt = option_prefix == "--" ? "Password: " : "Password for the source: ";
    const auto typed = input_is_data ? AskTerminal(prompt) : AskPassword(prompt, io);
    if (!typed.ok()) {
      return absl::InvalidArgumentError(fmt::format("{}; use {}password-file FILE instead",
                                                    base::Message(typed.status()), option_prefix));
    }
    args.password = typed->Reveal();
  }
  Credentials credentials = !args.token_file.empty() ? Credentials::TokenFile(args.token_file)
                            : args.password_file.empty()
                                ? Credentials::Password(args.user, std::move(args.password))
                                : Credentials::PasswordFile(args.user, args.password_file);
  if (const auto read = internal::ReadLoginSecret(credentials); !read.ok()) return read.status();
  return credentials;
}

}  // namespace holdfast::ctl
