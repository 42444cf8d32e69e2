// Parses JSON, which may have comments, into a SourceNode tree. Numbers keep their spelling.
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <string>
#include <utility>

#include <nlohmann/json.hpp>

#include "base/user_text.h"
#include "client/ctl/files/source_tree.h"

namespace holdfast::ctl {
namespace {

// An iterator that counts the lines that the parser has read, because the parser reports its
// position only with an error.
struct LineCountingInput {
  using iterator_category = std::input_iterator_tag;
  using value_type = char;
  using difference_type = std::ptrdiff_t;
  using pointer = const char*;
  using reference = const char&;

  reference operator*() const { return *at; }
  LineCountingInput& operator++() {
    *line += *at++ == '\n' ? 1 : 0;
    return *this;
  }
  bool operator==(const LineCountingInput&) const = default;

  const char* at;
  size_t* line;
};

class JsonTreeReader final : public nlohmann::json::json_sax_t {
 public:
  absl::StatusOr<SourceNode::Ref> Read(std::string_view text) && {
    nlohmann::json::sax_parse(LineCountingInput{text.data(), &line_},
                              LineCountingInput{text.data() + text.size(), &line_}, this,
                              nlohmann::json::input_format_t::json, /*strict=*/true,
                              /*ignore_comments=*/true);
    if (!status_.ok()) return status_;
    return tree_.last();
  }

  bool null() override { return Literal("null"); }
  bool boolean(bool value) override { return Literal(value ? "true" : "false"); }
  bool number_integer(int64_t value) override { return Literal(std::to_string(value)); }
  bool number_unsigned(uint64_t value) override { return Literal(std::to_string(value)); }
  bool number_float(double /*value*/, const std::string& text) override { return Literal(text); }
  bool string(std::string& text) override {
    return RecordStatus(tree_.AddScalar(SourceNode::Kind::kString, std::move(text), line_));
  }
  bool binary(binary_t& /*bytes*/) override { return false; }
  bool start_object(size_t /*size*/) override {
    return RecordStatus(tree_.Open(SourceNode::Kind::kMap, line_));
  }
  bool key(std::string& name) override {
    tree_.AddName(std::move(name), line_);
    return true;
  }
  bool end_object() override { return RecordStatus(tree_.Close()); }
  bool start_array(size_t /*size*/) override {
    return RecordStatus(tree_.Open(SourceNode::Kind::kList, line_));
  }
  bool end_array() override { return RecordStatus(tree_.Close()); }
  bool parse_error(size_t /*position*/, const std::string& /*token*/,
                   const nlohmann::json::exception& error) override {
    // Omits the library's name for the error, and the token, which may be a secret.
    std::string_view what = error.what();
    what = what.substr(0, what.find("; last read"));
    const size_t dash = what.find(" - ");
    what.remove_prefix(dash != std::string_view::npos ? dash + 3 : what.find("] ") + 2);
    return RecordStatus(ErrorAtLine(line_, "it is not JSON: " + base::EscapeForMessage(what)));
  }

 private:
  bool RecordStatus(const absl::Status& status) {
    status_.Update(status);
    return status_.ok();
  }
  bool Literal(std::string text) {
    return RecordStatus(tree_.AddScalar(SourceNode::Kind::kLiteral, std::move(text), line_));
  }

  SourceTreeBuilder tree_;
  size_t line_ = 1;
  absl::Status status_;
};

}  // namespace

absl::StatusOr<SourceNode::Ref> ParseJsonTree(std::string_view text) {
  if (base::Trim(text).empty()) return SourceNode::Ref();
  return JsonTreeReader().Read(text);
}

}  // namespace holdfast::ctl
