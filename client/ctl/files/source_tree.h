// What JSON, YAML and TOML have in common: maps, lists and scalars, with their lines. Pure.
#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "client/ctl/files/formats.h"

namespace holdfast::ctl {

// InvalidArgument.
absl::Status FlawInLine(size_t line, std::string_view what);

struct SourceNode {
  // A literal is a JSON number, true, false or null, and so has no quotes inside a list.
  enum class Kind { kString, kLiteral, kList, kMap };
  // Shared, because a YAML alias names a node again.
  using Ref = std::shared_ptr<const SourceNode>;
  struct Member {
    std::string name;  // empty in a list
    size_t line = 0;
    Ref value = nullptr;
    bool merges = false;  // YAML's "<<"
  };

  Kind kind = Kind::kString;
  size_t line = 0;
  std::string text = {};
  std::string json = {};  // Of a literal, if JSON spells it differently.
  std::vector<Member> members = {};
  size_t depth = 0;
};

// Takes a document piece by piece, and refuses it as soon as it exceeds a limit.
class SourceTreeBuilder {
 public:
  absl::Status Open(SourceNode::Kind kind, size_t line);
  absl::Status Close();
  // Whether a map is open, and the next piece must be a name.
  bool expects_name() const;
  void Name(std::string name, size_t line, bool merges = false);
  absl::Status AddScalar(SourceNode::Kind kind, std::string text, size_t line);
  absl::Status Add(SourceNode::Ref node);

  // The node that was completed last, which in the end is the whole document. Null: there is none.
  const SourceNode::Ref& last() const { return last_; }

 private:
  absl::Status Merge(SourceNode* map);
  absl::Status Count(size_t line);

  std::vector<SourceNode> open_;
  SourceNode::Ref last_;
  size_t values_ = 0;
};

// Follows the documents of a file, of which one is read. `wanted` is as for DecodeFile.
class DocumentChoice {
 public:
  explicit DocumentChoice(int wanted) : wanted_(wanted) {}

  void Begin() { ++count_; }
  bool IsWanted() const { return wanted_ == 0 || wanted_ == count_; }
  // For each setting that is read: it fails in a later document if the user has not chosen one.
  absl::Status CheckChosen(size_t line) const;
  // For the end of the file.
  absl::Status CheckFound() const;

 private:
  const int wanted_;
  int count_ = 0;
};

// Null for a text without a document.
absl::StatusOr<SourceNode::Ref> ParseJsonTree(std::string_view text);
absl::StatusOr<SourceNode::Ref> ParseYamlTree(std::string_view text, int document);
absl::StatusOr<SourceNode::Ref> ParseTomlTree(std::string_view text);

// Joins the names of nested maps with "/". A list becomes one value, as JSON.
absl::StatusOr<FileValues> FlattenTree(const SourceNode& root);

// In double quotes, as JSON, YAML and TOML all read it. REQUIRES: it is UTF-8.
std::string QuotedForFile(std::string_view text);

}  // namespace holdfast::ctl
