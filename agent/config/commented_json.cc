#include "agent/config/commented_json.h"

#include <algorithm>
#include <sstream>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

// These limits are far above any real configuration. They bound the length of a path, which grows
// with the nesting depth.
constexpr size_t kDepthMax = 16;
constexpr size_t kNameBytesMax = 256;

// A SAX handler that records the line of each value. It finds the line from the read position of
// the parser's input stream.
class LineFinder final : public nlohmann::json_sax<nlohmann::json> {
 public:
  LineFinder(const std::string& text, std::map<std::string, int>* lines)
      : text_(text), in_(text), lines_(*lines) {}

  // Returns an empty string if the text is valid. Otherwise returns the error, whose position is
  // line().
  std::string Run() {
    nlohmann::json::sax_parse(in_, this, nlohmann::json::input_format_t::json, /*strict=*/true,
                              /*ignore_comments=*/true);
    return error_;
  }
  int line() const { return line_; }

  bool null() override { return Value(); }
  bool boolean(bool) override { return Value(); }
  bool number_integer(number_integer_t) override { return Value(); }
  bool number_unsigned(number_unsigned_t) override { return Value(); }
  bool number_float(number_float_t, const string_t&) override { return Value(); }
  bool string(string_t&) override { return Value(); }
  bool binary(binary_t&) override { return Value(); }
  bool start_object(size_t) override { return Enter(/*list=*/false); }
  bool start_array(size_t) override { return Enter(/*list=*/true); }
  bool end_object() override { return Leave(); }
  bool end_array() override { return Leave(); }

  bool key(string_t& name) override {
    const std::string& parent = levels_.back().path;
    path_ = parent.empty() ? name : parent + "." + name;
    if (lines_.emplace(path_, Advance()).second) return true;
    error_ = fmt::format("{} appears twice: first on line {}", base::EscapeForMessage(path_),
                         lines_[path_]);
    return false;
  }

  bool parse_error(size_t, const std::string&, const nlohmann::json::exception& error) override {
    Advance();
    std::string_view what = error.what();
    // Remove the JSON library's prefix, and also the text that it read last, which may be a
    // password.
    if (const size_t at = what.find(" - "); at != what.npos) what.remove_prefix(at + 3);
    error_ = "invalid JSON: " + base::EscapeForMessage(what.substr(0, what.find("; last read")));
    return false;
  }

 private:
  struct Level {
    std::string path;
    bool list = false;
    size_t items = 0;
  };

  // Returns the line of the last character that the parser has read.
  int Advance() {
    const auto read = static_cast<size_t>(in_.rdbuf()->pubseekoff(0, std::ios::cur, std::ios::in));
    for (; counted_ + 1 < std::min(read, text_.size()); ++counted_) {
      line_ += text_[counted_] == '\n' ? 1 : 0;
    }
    return line_;
  }
  bool Value() {
    if (levels_.empty() || !levels_.back().list) return true;
    path_ = fmt::format("{}[{}]", levels_.back().path, levels_.back().items++);
    lines_.emplace(path_, Advance());
    return true;
  }
  bool Enter(bool list) {
    Value();
    if (levels_.size() == kDepthMax || path_.size() > kNameBytesMax) {
      Advance();
      error_ = "a setting is nested too deeply, or its name is too long";
      return false;
    }
    levels_.push_back({path_, list});
    return true;
  }
  bool Leave() {
    levels_.pop_back();
    return true;
  }

  const std::string& text_;
  std::istringstream in_;
  std::map<std::string, int>& lines_;
  std::vector<Level> levels_;
  std::string path_;  // The path of the next value.
  size_t counted_ = 0;
  int line_ = 1;
  std::string error_;
};

}  // namespace

int CommentedJson::LineOf(std::string path) const {
  for (;;) {
    if (const auto it = lines.find(path); it != lines.end()) return it->second;
    const size_t step = path.find_last_of(".[");
    if (step == std::string::npos) return 1;
    path.resize(step);
  }
}

absl::StatusOr<CommentedJson> CommentedJson::Parse(std::string_view bytes,
                                                   const std::string& name) {
  const absl::StatusOr<std::string> text = base::DecodeText(bytes);
  if (!text.ok()) {
    return absl::InvalidArgumentError(fmt::format("{}: {}", name, base::Message(text.status())));
  }
  CommentedJson parsed;
  LineFinder finder(*text, &parsed.lines);
  if (const std::string parse_failure = finder.Run(); !parse_failure.empty()) {
    return absl::InvalidArgumentError(fmt::format("{}:{}: {}", name, finder.line(), parse_failure));
  }
  parsed.root = nlohmann::json::parse(*text, nullptr, /*allow_exceptions=*/false,
                                      /*ignore_comments=*/true);
  return parsed;
}

}  // namespace holdfast::agent
