#include "agent/config/file_terms.h"

#include <sys/stat.h>

#include <algorithm>
#include <charconv>
#include <filesystem>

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

void ParseFileDirectory(internal::ConfigFields& files, const std::vector<std::string>& taken,
                        std::string* directory) {
  files.Text("directory", directory);
  const bool plain = directory->starts_with('/') && base::FlawOf(*directory).empty();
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

// Empty: nothing.
std::string_view ObstacleToFiles(const PrefixOptions& prefix) {
  if (!prefix.prefix.ends_with('/')) return "needs a prefix that ends with a slash";
  if (prefix.policy.rule() != Policy::Rule::kFailStatic) {
    return R"(needs the policy "fail-static", because files cannot expire)";
  }
  if (prefix.policy.memory_only() || prefix.policy.forget_when_denied().has_value()) {
    return R"(keeps the data on disk, which "memory_only" and "forget_when_denied" rule out)";
  }
  return "";
}

}  // namespace

std::optional<FileTerms> ParseFileTerms(internal::ConfigFields& fields, const PrefixOptions& prefix,
                                        const std::vector<std::string>& taken) {
  const nlohmann::json* const object = fields.Find("files");
  if (object == nullptr) return std::nullopt;
  internal::ConfigFields files = fields.Inner(*object, "files");
  FileTerms terms;
  ParseFileDirectory(files, taken, &terms.directory);
  ParseFileCommand(files, "check", &terms.check);
  ParseFileCommand(files, "reload", &terms.reload);
  ParseFileMode(files, &terms.mode);
  fields.Adopt(files.Status());
  if (const std::string_view why = ObstacleToFiles(prefix); !why.empty()) fields.Fail("files", why);
  return terms;
}

}  // namespace holdfast::agent
