#include "workers_kv/form.h"

#include <fmt/format.h>

#include <cstring>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_split.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/key_attributes.h"
#include "workers_kv/errors.h"

namespace holdfast::workers_kv {
namespace {

constexpr size_t kBoundaryBytesMax = 70;  // RFC 2046, 5.1.1.
constexpr size_t kFieldsMax = 512;
constexpr size_t kFieldHeadBytesMax = 8 << 10;
constexpr size_t kFieldNamesBytesMax = 16 << 10;  // For all fields together.
constexpr std::string_view kLineEnd = "\r\n";
constexpr std::string_view kHeadEnd = "\r\n\r\n";
constexpr std::string_view kMetadataField = "metadata";

struct FormField {
  std::string_view name;
  std::string_view content;
};

// Returns a parameter of a header such as `form-data; name="value"`. It handles no escapes, because
// clients write a quote inside a name as %22.
std::optional<std::string_view> ParameterOf(std::string_view header, std::string_view wanted) {
  for (size_t at = header.find(';'); at != std::string_view::npos; at = header.find(';')) {
    const size_t equals = header.find('=', at);
    if (equals == std::string_view::npos) break;
    const std::string_view name = base::Trim(header.substr(at + 1, equals - at - 1));
    header.remove_prefix(equals + 1);
    const bool quoted = header.starts_with('"');
    if (quoted) header.remove_prefix(1);
    const std::string_view value = header.substr(0, header.find(quoted ? '"' : ';'));
    if (server::EqualsIgnoringCase(name, wanted)) return quoted ? value : base::Trim(value);
    header.remove_prefix(value.size());
  }
  return std::nullopt;
}

std::string_view NameInHead(std::string_view head) {
  for (const absl::string_view line : absl::StrSplit(base::ToAbsl(head), "\r\n")) {
    if (absl::StartsWithIgnoreCase(line, "Content-Disposition:")) {
      return ParameterOf(base::ToStd(line), "name").value_or("");
    }
  }
  return {};
}

// Unlike string_view::find, memmem takes linear time whatever the text is.
size_t FindIn(std::string_view text, std::string_view wanted) {
  const void* const found = memmem(text.data(), text.size(), wanted.data(), wanted.size());
  return found == nullptr ? std::string_view::npos
                          : static_cast<size_t>(static_cast<const char*>(found) - text.data());
}

absl::StatusOr<std::vector<FormField>> SplitForm(std::string_view boundary, std::string_view body) {
  const std::string delimiter = fmt::format("\r\n--{}", boundary);
  const std::string_view first = std::string_view(delimiter).substr(kLineEnd.size());
  const absl::Status malformed = BadRequest("the form is malformed or cut off");
  const size_t start = FindIn(body, first);
  if (start == std::string_view::npos) return malformed;
  body.remove_prefix(start + first.size());
  std::vector<FormField> fields;
  while (!body.starts_with("--")) {
    const size_t end = FindIn(body, delimiter);
    if (end == std::string_view::npos) return malformed;
    const std::string_view part = body.substr(0, end);
    const size_t head_end = part.substr(0, kFieldHeadBytesMax).find(kHeadEnd);
    if (head_end == std::string_view::npos) return malformed;
    if (fields.size() == kFieldsMax) {
      return HttpError(413, fmt::format("the form has more than {} fields", kFieldsMax));
    }
    fields.push_back(
        {NameInHead(part.substr(0, head_end)), part.substr(head_end + kHeadEnd.size())});
    body.remove_prefix(end + delimiter.size());
  }
  return fields;
}

// `path` is the part of a field's name after "metadata", such as "[list][]".
bool SetAtPath(std::string_view path, std::string_view text, Json* node) {
  for (size_t depth = 0; !path.empty(); ++depth) {
    const size_t close = path.find(']');
    if (!path.starts_with('[') || close == std::string_view::npos || depth == kJsonDepthMax) {
      return false;
    }
    const std::string step(path.substr(1, close - 1));
    path.remove_prefix(close + 1);
    if (!node->is_null() && !(step.empty() ? node->is_array() : node->is_object())) return false;
    if (!step.empty()) {
      node = &(*node)[step];
      continue;
    }
    // Field names do not show where an object in a list ends, so a repeated member starts a new
    // one.
    const std::string next(path.empty() ? "" : path.substr(1, path.find(']') - 1));
    const bool continues =
        !next.empty() && !node->empty() && node->back().is_object() && !node->back().contains(next);
    if (!continues) node->push_back(nullptr);
    node = &node->back();
  }
  if (!node->is_null()) return false;
  *node = text;
  return true;
}

}  // namespace

bool IsForm(std::string_view content_type) {
  return absl::StartsWithIgnoreCase(base::ToAbsl(content_type), "multipart/form-data");
}

absl::Status ParseForm(std::string_view content_type, std::string_view body, Pair* pair) {
  const std::string_view boundary = ParameterOf(content_type, "boundary").value_or("");
  if (boundary.empty() || boundary.size() > kBoundaryBytesMax) {
    return BadRequest("the Content-Type of the form has no valid boundary");
  }
  const absl::StatusOr<std::vector<FormField>> fields = SplitForm(boundary, body);
  if (!fields.ok()) return fields.status();
  bool has_value = false;
  size_t name_bytes = 0;
  Json rebuilt;
  for (const auto& [name, content] : *fields) {
    name_bytes += name.size();
    if (name_bytes > kFieldNamesBytesMax) return HttpError(413, "the form's metadata is too large");
    if (name == "value") {
      has_value = true;
      pair->value = content;
    } else if (name.starts_with(kMetadataField)) {
      const std::string_view path = name.substr(kMetadataField.size());
      if (path.empty() || content.size() > protocol::kMetadataBytesMax) {
        if (absl::Status status = pair->SetMetadata(content); !status.ok()) return status;
      } else if (!SetAtPath(path, content, &rebuilt)) {
        return BadRequest(
            fmt::format("the form's field '{}' does not fit the other metadata: send "
                        "the metadata as one field of JSON",
                        base::Printable(name)));
      }
    }
  }
  if (!has_value) return BadRequest("the form has no field 'value'");
  return rebuilt.is_null() ? absl::OkStatus() : pair->SetMetadata(Dump(rebuilt));
}

}  // namespace holdfast::workers_kv
