#include <algorithm>
#include <filesystem>
#include <string>
#include <system_error>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/claim.h"
#include "ctl/files/directory_tree.h"
#include "ctl/files/file_commands.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/changes_text.h"
#include "ctl/output/output.h"

namespace holdfast::ctl {
namespace {

absl::StatusOr<FileFormat> FormatToExport(const FilesArgs& args) {
  std::error_code error;
  const bool is_stream = args.path == "-";
  const bool is_directory = !is_stream && std::filesystem::is_directory(args.path, error);
  const FileFormat format =
      args.format.value_or(is_directory ? FileFormat::kDirectory
                                        : FormatOfName(args.path).value_or(FileFormat::kDirectory));
  if (is_stream && format == FileFormat::kDirectory) {
    return absl::InvalidArgumentError("standard output needs a --format other than dir");
  }
  if (args.prune && format != FileFormat::kDirectory) {
    return absl::InvalidArgumentError("--prune applies only to a directory");
  }
  const std::filesystem::file_status there = std::filesystem::status(args.path, error);
  if (is_stream || !exists(there)) return format;
  if (format == FileFormat::kDirectory ? !is_directory : !is_regular_file(there)) {
    return absl::InvalidArgumentError(
        fmt::format("{} exists, and is not a {}: name another destination, or - with a --format",
                    base::EscapeForMessage(args.path),
                    format == FileFormat::kDirectory ? "directory" : "regular file"));
  }
  if (args.overwrite || std::filesystem::is_empty(args.path, error)) return format;
  return absl::InvalidArgumentError(fmt::format(
      "{} is not empty; nothing was written: add --overwrite", base::EscapeForMessage(args.path)));
}

absl::StatusOr<TreeChanges> WriteExport(FileFormat format, const FileValues& values,
                                        const FilesArgs& args, Io io) {
  if (format == FileFormat::kDirectory) return WriteDirectoryTree(args.path, values, args.prune);
  const absl::StatusOr<std::string> bytes = EncodeFile(format, values);
  if (!bytes.ok()) return bytes.status();
  if (args.path != "-") return ReplaceOneFile(args.path, *bytes);
  if (!(io.out << *bytes << std::flush)) return absl::InternalError("cannot write the output");
  return TreeChanges{.written = 1};
}

// Warns about values that python-dotenv would misread. No quoting suits both it and a shell.
void WarnOfDotenv(const FileValues& values, Io io) {
  for (const auto& [key, value] : values) {
    const auto has = [&value = value](const char* text) {
      return value.find(text) != std::string::npos;
    };
    const bool is_double_quoted = has("'") || has("\r");
    if (!has("${") &&
        !(is_double_quoted ? has("$") || has("`") : has("\\\\") || value.ends_with('\\')))
      continue;
    io.err << fmt::format(
        "holdfastctl: warning: {} is quoted for a shell, and python-dotenv would misread it\n",
        base::EscapeForMessage(key));
  }
}

}  // namespace

ExitCode ExportFiles(const Common& common, const FilesArgs& args, Io io) {
  const absl::StatusOr<FileFormat> format = FormatToExport(args);
  if (!format.ok()) return Complain(format.status(), io.err);
  const auto client = OpenClient(common);
  if (!client.ok()) return Complain(client.status(), io.err);
  ReadOptions options = args.consistency;
  auto read =
      (*client)->Scan(args.prefix, options.Deadline(common.timeout).MaxEntries(kSourceKeysMax));
  if (internal::IsTooManyEntries(read.status())) {
    io.err << fmt::format(
        "holdfastctl: {} has more than {} keys; nothing was written: export longer prefixes\n",
        ScopeText({args.prefix}), kSourceKeysMax);
    return kRefused;
  }
  if (!read.ok()) return Complain(read.status(), io.err);
  if (const size_t skipped = std::erase_if(read->value, IsTemporary); skipped > 0) {
    io.err << fmt::format("holdfastctl: skipped {} with a lease or an expiry\n",
                          Pluralize(static_cast<int64_t>(skipped), "key"));
  }
  if (read->value.empty()) {
    io.err << fmt::format("holdfastctl: {} has no keys; nothing was written\n",
                          ScopeText({args.prefix}));
    return kNotFound;
  }
  FileValues values;
  int64_t with_metadata = 0;
  for (Entry& entry : read->value) {
    with_metadata += entry.metadata.empty() ? 0 : 1;
    values[entry.key.substr(args.prefix.size())] = std::move(entry.value);
  }
  const absl::StatusOr<TreeChanges> done = WriteExport(*format, values, args, io);
  if (!done.ok()) {
    io.err << "holdfastctl: " << base::Message(done.status()) << "\n";
    return kRefused;
  }
  for (const std::string& file : done->removed)
    io.err << "removed " << base::EscapeForMessage(file) << "\n";
  for (const std::string& file : done->owner_changed) {
    io.err << fmt::format(
        "holdfastctl: warning: {} now has another owner or group, which only root could have "
        "kept\n",
        base::EscapeForMessage(file));
  }
  if (*format == FileFormat::kEnv) WarnOfDotenv(values, io);
  if (with_metadata > 0) {
    io.err << fmt::format("holdfastctl: warning: the metadata of {} is not exported\n",
                          Pluralize(with_metadata, "key"));
  }
  if (done->extra_files > 0) {
    io.err << fmt::format("holdfastctl: warning: the directory also has {}; --prune removes them\n",
                          Pluralize(static_cast<int64_t>(done->extra_files), "other file"));
  }
  if (read->fresh.trial() || read->fresh.superseded() || !read->fresh.Within(common.timeout)) {
    io.err << "holdfastctl: warning: this may not be the current data: "
           << FreshnessText(read->fresh) << "\n";
  }
  if (args.path == "-") return kOk;
  io.out << (common.json ? SafeJson({{"revision", read->fresh.revision()},
                                     {"keys", values.size()},
                                     {"files_written", done->written},
                                     {"files_removed", done->removed.size()}})
                         : fmt::format("Exported {} at revision {}: {} written, {} removed.",
                                       Pluralize(std::ssize(values), "key"), read->fresh.revision(),
                                       Pluralize(static_cast<int64_t>(done->written), "file"),
                                       done->removed.size()))
         << "\n"
         << std::flush;
  return kOk;
}

}  // namespace holdfast::ctl
