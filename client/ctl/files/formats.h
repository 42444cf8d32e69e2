// The formats of configuration files, as keys and values and back (docs/run/files.md). Pure.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast::ctl {

// Of one source. The bytes count both as it is stored, and with its aliases expanded.
inline constexpr size_t kSourceBytesMax = size_t{64} << 20;
inline constexpr size_t kSourceKeysMax = 200'000;
inline constexpr size_t kSourceValuesMax = 1'000'000;  // The items of lists count too.
inline constexpr size_t kSourceDepthMax = 64;

// By what follows the prefix in each key.
using FileValues = std::map<std::string, std::string>;

enum class FileFormat { kDirectory, kJson, kYaml, kToml, kEnv, kConsul, kProperties };

// By its name alone. nullopt: the name does not tell.
std::optional<FileFormat> FormatOfName(std::string_view path);

// REQUIRES of both: the format is not kDirectory.
// InvalidArgument begins with the line, if there is one. JSON that is a list is read as kConsul.
// `document` counts from 1. With 0, the file must have only one.
absl::StatusOr<FileValues> DecodeFile(FileFormat format, std::string_view bytes, int document = 0);
// DecodeFile gives the same values back. InvalidArgument names a key that the format cannot hold.
absl::StatusOr<std::string> EncodeFile(FileFormat format, const FileValues& values);

}  // namespace holdfast::ctl
