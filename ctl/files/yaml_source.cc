// Parses YAML into a SourceNode tree. A scalar keeps the text that was written, so `no` and `010`
// are not converted. It has a type only inside a list, which becomes JSON.
#include <yaml.h>

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_replace.h"
#include "base/strings.h"
#include "ctl/files/lookalikes.h"
#include "ctl/files/source_tree.h"
#include "ctl/files/yaml_scalars.h"

namespace holdfast::ctl {
namespace {

std::string_view TextOfYaml(const yaml_char_t* text) {
  return text != nullptr ? reinterpret_cast<const char*>(text) : "";
}

// Uses libyaml's event API, because only that can reject a file before all of it is parsed.
class YamlTreeReader {
 public:
  explicit YamlTreeReader(int document) : documents_(document) {}

  absl::Status HandleEvent(const yaml_event_t& event) {
    line_ = event.start_mark.line + 1;
    if (event.type == YAML_DOCUMENT_START_EVENT) documents_.Begin();
    if (event.type == YAML_STREAM_END_EVENT) return documents_.CheckFound();
    if (!documents_.IsWanted()) return Skip(event.type);
    switch (event.type) {
      case YAML_SCALAR_EVENT:
        return HandleScalar(event);
      case YAML_ALIAS_EVENT:
        return HandleAlias(TextOfYaml(event.data.alias.anchor));
      case YAML_MAPPING_START_EVENT:
        return Open(SourceNode::Kind::kMap, event.data.mapping_start.anchor,
                    event.data.mapping_start.tag);
      case YAML_SEQUENCE_START_EVENT:
        return Open(SourceNode::Kind::kList, event.data.sequence_start.anchor,
                    event.data.sequence_start.tag);
      case YAML_MAPPING_END_EVENT:
      case YAML_SEQUENCE_END_EVENT:
        return Close();
      default:
        return absl::OkStatus();
    }
  }

  const SourceNode::Ref& root() const { return tree_.last(); }

 private:
  // Skips an event of another document. The depth limit applies here too, because the parser's time
  // grows with the square of the depth.
  absl::Status Skip(yaml_event_type_t type) {
    if (type == YAML_MAPPING_START_EVENT || type == YAML_SEQUENCE_START_EVENT) ++skipped_depth_;
    if (type == YAML_MAPPING_END_EVENT || type == YAML_SEQUENCE_END_EVENT) --skipped_depth_;
    if (skipped_depth_ <= kSourceDepthMax) return absl::OkStatus();
    return ErrorAtLine(line_,
                       fmt::format("it is nested more than {} levels deep", kSourceDepthMax));
  }

  absl::Status CheckStart(std::string_view tag) const {
    if (absl::Status status = documents_.CheckChosen(line_); !status.ok()) return status;
    if (tag.empty() || tag == "!" || tag.starts_with("tag:yaml.org,2002:")) return absl::OkStatus();
    // The message omits the tag, which may be a password that lacks its quotes.
    return ErrorAtLine(line_, "a value begins with !, which is an unknown tag: quote it");
  }

  absl::Status RecordAnchor(std::string_view anchor, absl::Status added) {
    if (!anchor.empty()) anchors_[std::string(anchor)] = tree_.last();
    return added;
  }

  absl::Status Open(SourceNode::Kind kind, const yaml_char_t* anchor, const yaml_char_t* tag) {
    open_anchors_.emplace_back(TextOfYaml(anchor));
    const absl::Status status = CheckStart(TextOfYaml(tag));
    return status.ok() ? tree_.Open(kind, line_) : status;
  }

  absl::Status Close() {
    const std::string anchor = std::move(open_anchors_.back());
    open_anchors_.pop_back();
    return RecordAnchor(anchor, tree_.Close());
  }

  absl::Status HandleAlias(std::string_view anchor) {
    const auto found = anchors_.find(anchor);
    if (found != anchors_.end()) return tree_.Add(found->second);
    return ErrorAtLine(line_, "a value begins with *, but names no earlier value: quote it");
  }

  absl::Status HandleScalar(const yaml_event_t& event) {
    const auto& scalar = event.data.scalar;
    std::string text(reinterpret_cast<const char*>(scalar.value), scalar.length);
    const std::string_view tag = TextOfYaml(scalar.tag);
    const bool plain = scalar.style == YAML_PLAIN_SCALAR_STYLE && tag.empty();
    // Ignores an empty document, such as the one after a final "---".
    if (plain && text.empty() && open_anchors_.empty()) return absl::OkStatus();
    if (absl::Status status = CheckStart(tag); !status.ok()) return status;
    if (const absl::Status status = CheckUnquotedText(plain ? text : "", /*is_yaml=*/true);
        !status.ok()) {
      return ErrorAtLine(line_, status);
    }
    if (tree_.expects_name()) {
      const bool merges = plain && text == "<<";
      tree_.AddName(std::move(text), line_, merges);
      return absl::OkStatus();
    }
    if (tag == "tag:yaml.org,2002:binary" &&
        !absl::Base64Unescape(absl::StrReplaceAll(text, {{"\n", ""}, {" ", ""}}), &text)) {
      return ErrorAtLine(line_, "the binary value is not base64");
    }
    const bool has_type = (plain && !HasLeadingZero(text)) || tag.ends_with(":int") ||
                          tag.ends_with(":float") || tag.ends_with(":bool") ||
                          tag.ends_with(":null");
    std::string json = has_type ? JsonOfYamlScalar(text).value_or("") : "";
    const auto kind = json.empty() ? SourceNode::Kind::kString : SourceNode::Kind::kLiteral;
    const auto node = std::make_shared<SourceNode>(
        SourceNode{.kind = kind, .line = line_, .text = std::move(text), .json = std::move(json)});
    return RecordAnchor(TextOfYaml(scalar.anchor), tree_.Add(node));
  }

  SourceTreeBuilder tree_;
  std::map<std::string, SourceNode::Ref, std::less<>> anchors_;
  std::vector<std::string> open_anchors_;  // One for each open map or list.
  DocumentChoice documents_;
  size_t skipped_depth_ = 0;
  size_t line_ = 0;
};

absl::Status YamlParseError(const yaml_parser_t& parser, std::string_view text) {
  const std::string_view context = parser.context != nullptr ? parser.context : "";
  std::string_view problem = parser.problem != nullptr ? parser.problem : "out of memory";
  size_t line = parser.problem_mark.line;
  const size_t at = parser.problem_mark.index;
  if (parser.error == YAML_READER_ERROR) {
    line = std::ranges::count(text.substr(0, parser.problem_offset), '\n');
  } else if (at < text.size() && text[at] == '\t') {
    problem = "it is indented with a tab";
  } else if (context.ends_with("quoted scalar") && problem.starts_with("found unexpected")) {
    line = parser.context_mark.line;
    problem = "a quote is not closed";
  } else if (context.ends_with("simple key")) {
    line = parser.context_mark.line;
    problem = "a name needs a colon and a space after it";
  }
  return ErrorAtLine(line + 1, fmt::format("it is not YAML: {}", problem));
}

}  // namespace

absl::StatusOr<SourceNode::Ref> ParseYamlTree(std::string_view text, int document) {
  yaml_parser_t parser;
  if (yaml_parser_initialize(&parser) == 0) return absl::ResourceExhaustedError("out of memory");
  const absl::Cleanup end_parser = [&parser] { yaml_parser_delete(&parser); };
  yaml_parser_set_input_string(&parser, reinterpret_cast<const unsigned char*>(text.data()),
                               text.size());
  for (YamlTreeReader reader(document);;) {
    yaml_event_t event;
    if (yaml_parser_parse(&parser, &event) == 0) return YamlParseError(parser, text);
    const absl::Cleanup end_event = [&event] { yaml_event_delete(&event); };
    if (absl::Status status = reader.HandleEvent(event); !status.ok()) return status;
    if (event.type == YAML_STREAM_END_EVENT) return reader.root();
  }
}

}  // namespace holdfast::ctl
