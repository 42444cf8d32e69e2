// Reads the settings of a client from the directory that `holdfastctl service add` makes.
#include <algorithm>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/named_file.h"
#include "holdfast/options.h"

namespace holdfast {

absl::Status ClientOptions::UseServiceDir(const std::string& dir) {
  constexpr size_t kFileBytesMax = size_t{1} << 20;
  const auto invalid = [&dir](std::string_view why) {
    return absl::InvalidArgumentError(fmt::format("cannot use the service directory \"{}\": {}",
                                                  base::EscapeForMessage(dir), why));
  };
  if (dir.empty()) return invalid("its name is empty");
  if (tls.given()) return invalid("it has its own certificates, so remove the other TLS settings");
  if (endpoints.empty()) {
    absl::StatusOr<std::string> text =
        internal::ReadNamedFile(dir + "/endpoints", kFileBytesMax, "a list of endpoints");
    if (text.ok()) text = base::DecodeText(*text);
    if (!text.ok())
      return invalid(fmt::format("its file `endpoints`: {}", base::Message(text.status())));
    std::ranges::replace_if(
        *text, [](char one) { return one == '\n' || one == '\r'; }, ',');
    for (const std::string_view item : base::SplitCommaList(*text)) {
      if (item.find('#') != std::string_view::npos) {
        endpoints.clear();
        return invalid("its file `endpoints` may have only URLs, so remove the comment");
      }
      if (!item.empty()) endpoints.emplace_back(item);
    }
    if (endpoints.empty()) return invalid("its file `endpoints` is empty");
  }
  // Without it, every Python service would have the name python3.
  if (const auto text = internal::ReadNamedFile(dir + "/name", kFileBytesMax, "a name");
      text.ok() && name.empty())
    name = base::Trim(base::DecodeText(*text).value_or(""));
  tls = {.ca_file = dir + "/ca.crt",
         .cert_file = dir + "/client.crt",
         .key_file = dir + "/client.key"};
  return absl::OkStatus();
}

}  // namespace holdfast
