#include "base/json_reader.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/user_text.h"

namespace holdfast::base {
namespace {

// Counts the lines that the parser has read, because it reports its position only with an error.
// The parser reads one character beyond a number, so a line break counts once the next one is read.
struct LineCountingInput {
  using iterator_category = std::input_iterator_tag;
  using value_type = char;
  using difference_type = std::ptrdiff_t;
  using pointer = const char*;
  using reference = const char&;

  reference operator*() const { return *at; }
  LineCountingInput& operator++() {
    *line += std::exchange(follows_break, *at++ == '\n') ? 1 : 0;
    return *this;
  }
  bool operator==(const LineCountingInput& other) const { return at == other.at; }

  const char* at;
  size_t* line;
  bool follows_break = false;
};

// Builds the document. If it is given a path, it also finds the line of that.
class JsonDocumentReader final : public JsonEventReader {
 public:
  JsonDocumentReader(std::string_view text, nlohmann::json* root, size_t depth_max,
                     std::string_view wanted = {})
      : text_(text), root_(root), depth_max_(depth_max), wanted_(wanted) {}

  size_t line_of_wanted() const { return line_of_wanted_; }

  bool null() override { return Add(nullptr); }
  bool boolean(bool value) override { return Add(value); }
  bool number_integer(int64_t value) override { return Add(value); }
  bool number_unsigned(uint64_t value) override { return Add(value); }
  bool number_float(double value, const std::string& /*text*/) override { return Add(value); }
  bool string(std::string& text) override { return Add(std::move(text)); }
  bool start_object(size_t /*size*/) override { return Open(nlohmann::json::object()); }
  bool start_array(size_t /*size*/) override { return Open(nlohmann::json::array()); }
  bool end_object() override { return Close(); }
  bool end_array() override { return Close(); }

  bool key(std::string& name) override {
    Level& level = open_.back();
    level.name = std::move(name);
    if (!level.value->contains(level.name)) return NotePosition();
    if (!wanted_.empty()) return false;
    const std::string path = Path();
    return Fail(fmt::format("{} appears twice: first on line {}", EscapeForMessage(path),
                            LineOfJsonPath(text_, path)));
  }

 private:
  struct Level {
    nlohmann::json* value;
    std::string name = {};  // In an object, that of the member that is being read.
  };

  std::string Path() const {
    std::string path;
    for (const Level& level : open_) {
      path += level.value->is_array() ? fmt::format("[{}]", level.value->size() - 1)
                                      : (path.empty() ? "" : ".") + level.name;
    }
    return path;
  }

  bool NotePosition() {
    if (wanted_.empty()) return true;
    const std::string path = Path();
    if (wanted_ == path || wanted_.starts_with(path + ".") || wanted_.starts_with(path + "["))
      line_of_wanted_ = line();
    return wanted_ != path;
  }

  bool Add(nlohmann::json value) {
    if (open_.empty()) {
      newest_ = &(*root_ = std::move(value));
      return true;
    }
    const Level& level = open_.back();
    if (level.value->is_object()) {
      newest_ = &((*level.value)[level.name] = std::move(value));
      return true;
    }
    newest_ = &level.value->emplace_back(std::move(value));
    return NotePosition();
  }

  bool Open(nlohmann::json container) {
    if (open_.size() == depth_max_)
      return Fail(fmt::format("it is nested more than {} levels deep", depth_max_));
    if (!Add(std::move(container))) return false;
    open_.push_back({newest_});
    return true;
  }

  bool Close() {
    open_.pop_back();
    return true;
  }

  std::string_view text_;
  nlohmann::json* root_;
  size_t depth_max_;
  std::string_view wanted_;
  size_t line_of_wanted_ = 1;
  std::vector<Level> open_;
  nlohmann::json* newest_ = nullptr;
};

}  // namespace

std::optional<JsonError> JsonEventReader::Read(std::string_view text, JsonComments comments) {
  // The parser would take a zero byte for the end of the text.
  if (const size_t zero = text.find('\0'); zero != std::string_view::npos) {
    line_ += static_cast<size_t>(std::ranges::count(text.substr(0, zero), '\n'));
    Fail("it has a zero byte");
    return error_;
  }
  nlohmann::json::sax_parse(LineCountingInput{text.data(), &line_},
                            LineCountingInput{text.data() + text.size(), &line_}, this,
                            nlohmann::json::input_format_t::json, /*strict=*/true,
                            /*ignore_comments=*/comments == JsonComments::kAllowed);
  return error_;
}

bool JsonEventReader::parse_error(size_t /*position*/, const std::string& /*token*/,
                                  const nlohmann::json::exception& error) {
  if (dynamic_cast<const nlohmann::json::out_of_range*>(&error) != nullptr)
    return Fail("a number is too large");
  // Omits the library's name for the error, and the text that it has read last.
  std::string_view what = error.what();
  what = what.substr(0, what.find("; last read"));
  if (const size_t dash = what.find(" - "); dash != std::string_view::npos)
    what.remove_prefix(dash + 3);
  return Fail("it is not valid JSON: " + EscapeForMessage(what));
}

bool JsonEventReader::Fail(std::string what) {
  error_ = {.line = line_, .what = std::move(what)};
  return false;
}

std::expected<nlohmann::json, JsonError> ParseStrictJson(std::string_view text,
                                                         JsonComments comments, size_t depth_max) {
  nlohmann::json root;
  if (std::optional<JsonError> error =
          JsonDocumentReader(text, &root, depth_max).Read(text, comments))
    return std::unexpected(*std::move(error));
  return root;
}

size_t LineOfJsonPath(std::string_view text, std::string_view path) {
  if (path.empty()) return 1;
  nlohmann::json root;
  JsonDocumentReader reader(text, &root, kJsonDepthMax, path);
  reader.Read(text, JsonComments::kAllowed);
  return reader.line_of_wanted();
}

}  // namespace holdfast::base
