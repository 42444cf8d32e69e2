// Converts between configuration files in several formats and flat keys with values, for
// `holdfastctl apply` and `export` (docs/run/files.md). Does no I/O.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::ctl {

// The limits of one source, which is a file or a directory. The byte limit applies both to the
// stored file and to its content after YAML aliases are expanded. Reading a source that exceeds a
// limit fails.
inline constexpr size_t kSourceBytesMax = size_t{64} << 20;
inline constexpr size_t kSourceKeysMax = 200'000;
inline constexpr size_t kSourceValuesMax = 1'000'000;  // The items of lists count too.
inline constexpr size_t kSourceDepthMax = 64;          // Levels of nested maps and lists.

// Maps each key, without its prefix, to its value.
using FileValues = std::map<std::string, std::string>;

// kDirectory has one file for each key, and kConsul is the output of `consul kv export`.
enum class FileFormat { kDirectory, kJson, kYaml, kToml, kEnv, kConsul, kProperties };

// Returns the format that the file's name implies, or nullopt if it implies none.
std::optional<FileFormat> FormatOfName(std::string_view path);

// Parses a file into keys and values. A JSON file that is a list is read as kConsul. `document`
// selects one document of the file, counting from 1. If it is 0, the file must have only one.
// Errors are InvalidArgument, and begin with the line number if there is one.
// REQUIRES: `format` is not kDirectory.
absl::StatusOr<FileValues> DecodeFile(FileFormat format, std::string_view bytes, int document = 0);
// Returns a file from which DecodeFile reads the same values. Returns InvalidArgument, with the
// key's name, if the format cannot hold a key. REQUIRES: `format` is not kDirectory.
absl::StatusOr<std::string> EncodeFile(FileFormat format, const FileValues& values);

}  // namespace holdfast::ctl
