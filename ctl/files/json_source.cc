// Parses JSON, which may have comments, into a SourceNode tree. Numbers keep their spelling.
#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "base/json_reader.h"
#include "base/user_text.h"
#include "ctl/files/source_tree.h"

namespace holdfast::ctl {
namespace {

class JsonTreeReader final : public base::JsonEventReader {
 public:
  absl::StatusOr<SourceNode::Ref> ReadTree(std::string_view text) && {
    if (const auto error = Read(text, base::JsonComments::kAllowed))
      return ErrorAtLine(error->line, error->what);
    if (!status_.ok()) return status_;
    return tree_.last();
  }

  bool null() override { return Literal("null"); }
  bool boolean(bool value) override { return Literal(value ? "true" : "false"); }
  bool number_integer(int64_t value) override { return Literal(std::to_string(value)); }
  bool number_unsigned(uint64_t value) override { return Literal(std::to_string(value)); }
  bool number_float(double /*value*/, const std::string& text) override { return Literal(text); }
  bool string(std::string& text) override {
    return RecordStatus(tree_.AddScalar(SourceNode::Kind::kString, std::move(text), line()));
  }
  bool start_object(size_t /*size*/) override {
    return RecordStatus(tree_.Open(SourceNode::Kind::kMap, line()));
  }
  bool key(std::string& name) override {
    tree_.AddName(std::move(name), line());
    return true;
  }
  bool end_object() override { return RecordStatus(tree_.Close()); }
  bool start_array(size_t /*size*/) override {
    return RecordStatus(tree_.Open(SourceNode::Kind::kList, line()));
  }
  bool end_array() override { return RecordStatus(tree_.Close()); }

 private:
  bool RecordStatus(const absl::Status& status) {
    status_.Update(status);
    return status_.ok();
  }
  bool Literal(std::string text) {
    return RecordStatus(tree_.AddScalar(SourceNode::Kind::kLiteral, std::move(text), line()));
  }

  SourceTreeBuilder tree_;
  absl::Status status_;
};

}  // namespace

absl::StatusOr<SourceNode::Ref> ParseJsonTree(std::string_view text) {
  if (base::Trim(text).empty()) return SourceNode::Ref();
  return JsonTreeReader().ReadTree(text);
}

}  // namespace holdfast::ctl
