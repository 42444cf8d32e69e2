#include "agent/config/files_config.h"

#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <filesystem>

#include "base/user_text.h"
#include "client/config/config_fields.h"

namespace holdfast::agent {
namespace {

void ParseFileCommand(internal::ConfigFields& files, const char* name,
                      std::vector<std::string>* command) {
  if (files.Texts(name, command) && (command->empty() || command->front().empty())) {
    files.Fail(name, R"(must be a program and its arguments, such as ["nginx", "-t"])");
  }
}

void ParseFileMode(internal::ConfigFields& files, mode_t* mode) {
  std::string text;
  if (!files.Text("mode", &text)) return;
  const char* const end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data(), end, *mode, 8);
  if (error != std::errc() || stop != end || *mode > ACCESSPERMS || (*mode & S_IRUSR) == 0) {
    files.Fail("mode", R"(must be octal digits that let the owner read, such as "0640")");
  }
}

// Parses a user or group, given as a numeric id or as a name that `look_up` can resolve to an
// Account.
template <class Id, class Account>
std::optional<Id> ParseFileOwner(internal::ConfigFields& files, const char* field,
                                 int (*look_up)(const char*, Account*, char*, size_t, Account**),
                                 Id Account::*id) {
  constexpr size_t kAccountBytesMax = size_t{1} << 20;  // A group's record lists all its members.
  const nlohmann::json* const value = files.Find(field);
  if (value == nullptr) return std::nullopt;
  const std::string name = value->is_string() ? value->get<std::string>() : value->dump();
  std::vector<char> buffer(kAccountBytesMax);
  Account account = {};
  Account* found = nullptr;
  if (value->is_string()) look_up(name.c_str(), &account, buffer.data(), buffer.size(), &found);
  if (found != nullptr) return found->*id;
  const auto number = base::ParseInteger<int64_t>(name, 0, UINT32_MAX - 1);
  if (number.ok()) return static_cast<Id>(*number);
  files.Fail(field, "must be a numeric id, or a name that this machine knows");
  return std::nullopt;
}

void ParseFileTime(internal::ConfigFields& files, const char* field, absl::Duration min,
                   absl::Duration* time) {
  constexpr absl::Duration kFileTimeMax = absl::Hours(1);
  if (files.Duration(field, time) && (*time < min || *time > kFileTimeMax))
    files.Fail(field, "must be between " + absl::FormatDuration(min) + " and 1h");
}

void ParseFileDirectory(internal::ConfigFields& files, const std::vector<std::string>& taken,
                        std::string* directory) {
  files.Text("directory", directory);
  const bool plain =
      directory->starts_with('/') && base::DescribeStrayCharacters(*directory).empty();
  *directory = (std::filesystem::path(*directory) / "").lexically_normal();
  const auto overlaps = [directory](const std::string& other) {
    return directory->starts_with(other + "/") || other.starts_with(*directory);
  };
  if (!plain || *directory == "/") {
    files.Fail("directory", R"(must be an absolute path, such as "/etc/nginx/holdfast")");
  } else if (std::ranges::any_of(taken, overlaps)) {
    files.Fail("directory", "overlaps the directory of an earlier prefix");
  } else {
    directory->pop_back();
  }
}

// Returns why the prefix cannot be kept as files, or an empty string if it can.
std::string_view WhyFilesAreUnsupported(const PrefixOptions& prefix) {
  if (!prefix.prefix.ends_with('/')) return "needs a prefix that ends with a slash";
  if (prefix.policy.rule() != Policy::Rule::kFailStatic) {
    return R"(needs the policy "fail-static" or "latest", because files cannot expire)";
  }
  if (prefix.policy.memory_only() || prefix.policy.forget_when_denied().has_value()) {
    return R"(keeps the data on disk, which "memory_only" and "forget_when_denied" rule out)";
  }
  return "";
}

}  // namespace

std::optional<FilesConfig> ParseFilesConfig(internal::ConfigFields& fields,
                                            const PrefixOptions& prefix,
                                            const std::vector<std::string>& taken) {
  const nlohmann::json* const object = fields.Find("files");
  if (object == nullptr) return std::nullopt;
  internal::ConfigFields files = fields.Inner(*object, "files");
  FilesConfig config;
  ParseFileDirectory(files, taken, &config.directory);
  ParseFileCommand(files, "check", &config.check);
  ParseFileCommand(files, "reload", &config.reload);
  ParseFileMode(files, &config.access.mode);
  config.access.owner = ParseFileOwner(files, "owner", getpwnam_r, &passwd::pw_uid);
  config.access.group = ParseFileOwner(files, "group", getgrnam_r, &group::gr_gid);
  ParseFileTime(files, "check_timeout", absl::Milliseconds(1), &config.check_timeout);
  ParseFileTime(files, "reload_timeout", absl::Milliseconds(1), &config.reload_timeout);
  ParseFileTime(files, "reload_delay", absl::ZeroDuration(), &config.reload_delay);
  // No previous version is kept any more, so every value is accepted without effect.
  if (files.Has("keep_previous")) files.Fixed("keep_previous", object->at("keep_previous"), "");
  fields.MergeStatus(files.Status());
  if (const std::string_view why = WhyFilesAreUnsupported(prefix); !why.empty())
    fields.Fail("files", why);
  return config;
}

std::string DirectoryForChecks() {
  const char* const variable = std::getenv("TMPDIR");
  return variable != nullptr && *variable == '/' ? variable : "/tmp";
}

}  // namespace holdfast::agent
