#include "ctl/files/source_tree.h"

#include <algorithm>
#include <array>
#include <map>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/numbers.h"
#include "base/user_text.h"
#include "client/common/cord.h"

namespace holdfast::ctl {
namespace {

using NodeKind = SourceNode::Kind;

constexpr const char* kErrorLineUrl = "holdfast/line";

absl::Status TooDeep(size_t line) {
  return ErrorAtLine(line, fmt::format("it is nested more than {} levels deep", kSourceDepthMax));
}

absl::Status TooManyValues(size_t line) {
  return ErrorAtLine(line, fmt::format("the file has more than {} values", kSourceValuesMax));
}

bool IsSameScalar(const SourceNode& one, const SourceNode& other) {
  return one.depth == 0 && one.kind == other.kind && one.text == other.text;
}

absl::Status GivenTwice(std::string_view name, size_t line, size_t first_line) {
  return ErrorAtLine(line, fmt::format("'{}' is given twice; see also line {}",
                                       base::EscapeForMessage(name), first_line));
}

class Flattener {
 public:
  absl::Status AddMap(const SourceNode& map, const std::string& path) {
    for (const SourceNode::Member& member : map.members) {
      const std::string key = path + member.name;
      absl::Status status = ChargeToLimits(key.size(), member.line);
      if (status.ok()) {
        status = member.value->kind == NodeKind::kMap ? AddMap(*member.value, key + "/")
                                                      : AddValue(key, member);
      }
      if (!status.ok()) return status;
    }
    return absl::OkStatus();
  }

  FileValues Take() && { return std::move(values_); }

 private:
  // Counts a value and its bytes against the limits, because aliases can expand a small file into a
  // huge one.
  absl::Status ChargeToLimits(size_t bytes, size_t line) {
    if (++visited_ > kSourceValuesMax) return TooManyValues(line);
    bytes_ += bytes;
    if (bytes_ <= kSourceBytesMax) return absl::OkStatus();
    return ErrorAtLine(line,
                       fmt::format("the keys and values exceed {} MiB", kSourceBytesMax >> 20));
  }

  absl::Status AddValue(const std::string& key, const SourceNode::Member& member) {
    const auto [first, is_new] = lines_.try_emplace(key, member.line);
    if (!is_new) return GivenTwice(key, member.line, first->second);
    if (lines_.size() > kSourceKeysMax) {
      return ErrorAtLine(member.line,
                         fmt::format("the file has more than {} keys", kSourceKeysMax));
    }
    if (member.value->kind == NodeKind::kList) return AppendJson(*member.value, &values_[key]);
    values_[key] = member.value->text;
    return ChargeToLimits(member.value->text.size(), member.line);
  }

  absl::Status AppendJson(const SourceNode& node, std::string* out) {
    absl::Status status = ChargeToLimits(node.text.size(), node.line);
    if (!status.ok()) return status;
    if (node.kind == NodeKind::kLiteral || node.kind == NodeKind::kString) {
      if (!base::IsUtf8(node.text)) return ErrorAtLine(node.line, "a list cannot hold binary data");
      const std::string& literal = node.json.empty() ? node.text : node.json;
      *out += node.kind == NodeKind::kLiteral ? literal : QuotedForFile(node.text);
      return status;
    }
    const bool is_map = node.kind == NodeKind::kMap;
    *out += is_map ? '{' : '[';
    for (const SourceNode::Member& member : node.members) {
      if (&member != node.members.data()) *out += ',';
      if (is_map) *out += QuotedForFile(member.name) + ":";
      bytes_ += member.name.size();
      if (status = AppendJson(*member.value, out); !status.ok()) return status;
    }
    *out += is_map ? '}' : ']';
    return status;
  }

  FileValues values_;
  std::map<std::string, size_t> lines_;
  size_t visited_ = 0;
  size_t bytes_ = 0;
};

// Returns the character at the start of `text` and its length, if YAML or TOML forbid it or treat
// it as a line break. Otherwise the length is 0.
std::pair<unsigned, size_t> CharacterToEscape(std::string_view text) {
  constexpr std::array<std::pair<std::string_view, unsigned>, 5> kOthers = {
      {{"\u2028", 0x2028},
       {"\u2029", 0x2029},
       {"\xEF\xBB\xBF", 0xFEFF},
       {"\xEF\xBF\xBE", 0xFFFE},
       {"\xEF\xBF\xBF", 0xFFFF}}};
  const auto byte = [text](size_t at) { return static_cast<unsigned char>(text[at]); };
  if (byte(0) < 0x20 || byte(0) == 0x7F) return {byte(0), 1};
  if (byte(0) == 0xC2 && byte(1) < 0xA0) return {byte(1), 2};
  for (const auto& [bytes, character] : kOthers) {
    if (text.starts_with(bytes)) return {character, bytes.size()};
  }
  return {0, 0};
}

}  // namespace

absl::Status ErrorAtLine(size_t line, std::string_view what) {
  absl::Status error = absl::InvalidArgumentError(fmt::format("line {}: {}", line, what));
  error.SetPayload(kErrorLineUrl, internal::CordOf(std::to_string(line)));
  return error;
}

absl::Status ErrorAtLine(size_t line, const absl::Status& cause) {
  absl::Status error = ErrorAtLine(line, base::Message(cause));
  cause.ForEachPayload([&](auto url, const absl::Cord& value) { error.SetPayload(url, value); });
  return error;
}

size_t LineOfError(const absl::Status& error) {
  const auto payload = error.GetPayload(kErrorLineUrl);
  size_t line = 0;
  return payload.has_value() && absl::SimpleAtoi(std::string(*payload), &line) ? line : 0;
}

absl::Status DocumentChoice::CheckChosen(size_t line) const {
  if (wanted_ != 0 || count_ <= 1) return absl::OkStatus();
  return ErrorAtLine(line,
                     "a second document begins, and only one can be read: choose it by its number, "
                     "as in --document 1");
}

absl::Status DocumentChoice::CheckFound() const {
  if (wanted_ <= count_) return absl::OkStatus();
  return absl::InvalidArgumentError(
      fmt::format("there is no document {}, because the file has only {}", wanted_, count_));
}

absl::Status SourceTreeBuilder::CountValue(size_t line) {
  return ++values_ <= kSourceValuesMax ? absl::OkStatus() : TooManyValues(line);
}

absl::Status SourceTreeBuilder::Open(SourceNode::Kind kind, size_t line) {
  if (expects_name()) return ErrorAtLine(line, "a name must be a text");
  if (open_.size() == kSourceDepthMax) return TooDeep(line);
  open_.push_back({.kind = kind, .line = line, .depth = 1});
  return absl::OkStatus();
}

absl::Status SourceTreeBuilder::Close() {
  SourceNode node = std::move(open_.back());
  open_.pop_back();
  if (node.kind == NodeKind::kMap) {
    if (absl::Status status = Merge(&node); !status.ok()) return status;
  }
  return Add(std::make_shared<SourceNode>(std::move(node)));
}

// Resolves YAML merge keys. The map's own names take precedence, and then those of the earlier
// merged maps.
absl::Status SourceTreeBuilder::Merge(SourceNode* map) {
  std::map<std::string, size_t> places;  // In `own`.
  std::vector<SourceNode::Member> own;
  std::vector<SourceNode::Ref> merged;
  for (const SourceNode::Member& member : map->members) {
    if (!member.merges) {
      const auto [place, is_new] = places.try_emplace(member.name, own.size());
      if (is_new) {
        own.push_back(member);
      } else if (const auto& first = own[place->second];
                 !IsSameScalar(*first.value, *member.value)) {
        return GivenTwice(member.name, member.line, first.line);
      }
    } else if (member.value->kind != NodeKind::kList) {
      merged.push_back(member.value);
    } else {
      for (const SourceNode::Member& item : member.value->members) merged.push_back(item.value);
      values_ += member.value->members.size();
    }
    if (values_ > kSourceValuesMax) return TooManyValues(member.line);
  }
  map->members = std::move(own);
  for (const SourceNode::Ref& other : merged) {
    if (other->kind != NodeKind::kMap) return ErrorAtLine(map->line, "<< can only merge maps");
    for (const SourceNode::Member& member : other->members) {
      values_ += member.name.size() / 64;  // This also limits copies of long names.
      if (absl::Status status = CountValue(map->line); !status.ok()) return status;
      if (places.try_emplace(member.name).second) map->members.push_back(member);
    }
  }
  return absl::OkStatus();
}

bool SourceTreeBuilder::expects_name() const {
  if (open_.empty() || open_.back().kind != NodeKind::kMap) return false;
  return open_.back().members.empty() || open_.back().members.back().value != nullptr;
}

void SourceTreeBuilder::AddName(std::string name, size_t line, bool merges) {
  open_.back().members.push_back({.name = std::move(name), .line = line, .merges = merges});
}

absl::Status SourceTreeBuilder::AddScalar(SourceNode::Kind kind, std::string text, size_t line) {
  return Add(std::make_shared<SourceNode>(
      SourceNode{.kind = kind, .line = line, .text = std::move(text)}));
}

absl::Status SourceTreeBuilder::Add(SourceNode::Ref node) {
  last_ = std::move(node);
  if (open_.empty()) return absl::OkStatus();
  if (expects_name()) return ErrorAtLine(last_->line, "a name must be a text");
  SourceNode& parent = open_.back();
  parent.depth = std::max(parent.depth, last_->depth + 1);
  if (parent.depth > kSourceDepthMax) return TooDeep(parent.line);
  if (parent.kind == NodeKind::kList) AddName("", last_->line);
  parent.members.back().value = last_;
  return CountValue(last_->line);
}

absl::StatusOr<FileValues> FlattenTree(const SourceNode& root) {
  if (root.kind != NodeKind::kMap) {
    return ErrorAtLine(root.line, "the file must be a map of names to values");
  }
  Flattener flattener;
  if (absl::Status status = flattener.AddMap(root, ""); !status.ok()) return status;
  return std::move(flattener).Take();
}

std::string QuotedForFile(std::string_view text) {
  constexpr std::string_view kSpecial = "\"\\\n\r\t";
  constexpr std::string_view kLetters = "\"\\nrt";
  std::string out = "\"";
  while (!text.empty()) {
    const auto [character, length] = CharacterToEscape(text);
    if (const size_t special = kSpecial.find(text.front()); special != std::string_view::npos) {
      out += {'\\', kLetters[special]};
    } else if (length > 0) {
      out += fmt::format("\\u{:04x}", character);
    } else {
      out += text.front();
    }
    text.remove_prefix(std::max<size_t>(length, 1));
  }
  return out + '"';
}

}  // namespace holdfast::ctl
