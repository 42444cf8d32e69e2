#include "base/pem.h"

#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::base {

std::optional<std::vector<PemBlock>> SplitPem(std::string_view text) {
  constexpr std::string_view kEnd = "-----END ";
  constexpr std::string_view kDashes = "-----";
  std::vector<PemBlock> blocks;
  while (true) {
    const size_t begin = text.find(kPemBegin);
    const size_t end = text.find(kEnd);
    if (begin == end) return blocks;
    if (end == std::string_view::npos || end < begin) return std::nullopt;
    const std::string_view block = text.substr(0, end).substr(begin + kPemBegin.size());
    const size_t label = block.find(kDashes);
    if (label == std::string_view::npos || block.find(kPemBegin) != std::string_view::npos) {
      return std::nullopt;
    }
    blocks.push_back({block.substr(0, label), block.substr(label + kDashes.size())});
    text.remove_prefix(end + kEnd.size());
  }
}

absl::StatusOr<std::string> NormalizePem(std::string_view bytes) {
  const absl::StatusOr<std::string> text = DecodeText(bytes);
  if (!text.ok()) return text.status();
  const std::string apart =
      absl::StrReplaceAll(*text, {{"-----BEGIN ", "\n-----BEGIN "}, {"\xEF\xBB\xBF", ""}});
  std::string pem;
  for (const absl::string_view line :
       absl::StrSplit(apart, absl::ByAnyChar("\r\n"), absl::SkipWhitespace())) {
    pem.append(Trim(ToStd(line))).push_back('\n');
  }
  return pem;
}

}  // namespace holdfast::base
