// What members and holdfastctl must understand alike about schemas (docs/internals/schemas.md).
#pragma once

#include <cstddef>
#include <string_view>

namespace holdfast::protocol {

// Holdfast's own keyword, at the top of a schema. If it is true, the key cannot be deleted.
inline constexpr const char* kMustExistKeyword = "mustExist";
inline constexpr size_t kSchemaBytesMax = size_t{256} << 10;
// How deeply the arrays and objects of a schema, or of a value under one, may be nested.
inline constexpr size_t kSchemaDepthMax = 64;

// A schema's key stands for all keys with that prefix if it ends with a slash.
constexpr bool IsSchemaPrefix(std::string_view schema_key) { return schema_key.ends_with('/'); }
constexpr bool SchemaCovers(std::string_view schema_key, std::string_view key) {
  return IsSchemaPrefix(schema_key) ? key.starts_with(schema_key) : key == schema_key;
}

}  // namespace holdfast::protocol
