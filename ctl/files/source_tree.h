// The tree into which `holdfastctl apply` parses JSON, YAML and TOML files before it flattens them
// into keys. It consists of maps, lists and scalars, each with its line number. Does no I/O.
#pragma once

#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/files/formats.h"

namespace holdfast::ctl {

// Returns InvalidArgument with the message "line N: WHAT".
absl::Status ErrorAtLine(size_t line, std::string_view what);
// The same for the message of `cause`, whose payloads it keeps.
absl::Status ErrorAtLine(size_t line, const absl::Status& cause);
// Returns the line of such an error, or 0 for any other status.
size_t LineOfError(const absl::Status& error);

struct SourceNode {
  // A literal is a JSON number, true, false or null. It gets no quotes when a list is written as
  // JSON.
  enum class Kind { kString, kLiteral, kList, kMap };
  // Nodes are shared, because a YAML alias refers to an earlier node.
  using Ref = std::shared_ptr<const SourceNode>;
  struct Member {
    std::string name;  // Empty for an item of a list.
    size_t line = 0;
    Ref value = nullptr;
    bool merges = false;  // Whether this is YAML's merge key, "<<".
  };

  Kind kind = Kind::kString;
  size_t line = 0;
  std::string text = {};  // The value of a string or a literal.
  std::string json = {};  // A literal's JSON spelling, which overrides `text` in a list.
  std::vector<Member> members = {};
  // The levels of maps and lists in this node, including itself. It is 0 for a scalar.
  size_t depth = 0;
};

// Builds a tree from a parser's events, and rejects the document as soon as it exceeds
// kSourceDepthMax or kSourceValuesMax (formats.h). Errors are those of ErrorAtLine.
class SourceTreeBuilder {
 public:
  // Open starts a map or a list, and Close completes the innermost one. Close must match an earlier
  // Open, and fails if a map has the same name twice.
  absl::Status Open(SourceNode::Kind kind, size_t line);
  absl::Status Close();
  // Returns whether a map is open and the next event must be a name.
  bool expects_name() const;
  // Starts a member of the open map. The next node that is added becomes its value. With `merges`,
  // that value must be a map or a list of maps, and Close replaces the member with those of their
  // members whose names the open map lacks. REQUIRES: a map is open.
  void AddName(std::string name, size_t line, bool merges = false);
  // These add a value to the open map or list, and fail if a name is expected. Add takes a finished
  // node, such as the target of a YAML alias, which must not be null.
  absl::Status AddScalar(SourceNode::Kind kind, std::string text, size_t line);
  absl::Status Add(SourceNode::Ref node);

  // Returns the node that was completed last, or null if there is none. After the last event, this
  // is the whole document.
  const SourceNode::Ref& last() const { return last_; }

 private:
  absl::Status Merge(SourceNode* map);
  absl::Status CountValue(size_t line);

  std::vector<SourceNode> open_;
  SourceNode::Ref last_;
  size_t values_ = 0;
};

// Counts the documents of a file, and selects the one to read. `wanted` counts from 1. If it is 0,
// the file must have only one document.
class DocumentChoice {
 public:
  static constexpr int kAll = -1;

  explicit DocumentChoice(int wanted) : wanted_(wanted) {}

  // Call this at the start of each document. IsWanted then refers to that document.
  void Begin() { ++count_; }
  bool IsWanted() const { return wanted_ <= 0 || wanted_ == count_; }
  // Call this for each setting that is read. It fails after the first document if the user has not
  // chosen one.
  absl::Status CheckChosen(size_t line) const;
  // Call this at the end of the file. It fails if the wanted document does not exist.
  absl::Status CheckFound() const;

 private:
  const int wanted_;
  int count_ = 0;
};

// These return the root node, or null if the text has no document. `document` is the `wanted` of
// DocumentChoice.
absl::StatusOr<SourceNode::Ref> ParseJsonTree(std::string_view text);
absl::StatusOr<SourceNode::Ref> ParseYamlTree(std::string_view text, int document);
absl::StatusOr<SourceNode::Ref> ParseTomlTree(std::string_view text);

// Converts a tree into keys by joining the names of nested maps with "/". A list becomes one value,
// in JSON. Returns InvalidArgument if `root` is not a map, if two values get the same key, or if
// the result exceeds a limit of formats.h.
absl::StatusOr<FileValues> FlattenTree(const SourceNode& root);

// Returns `text` in double quotes, escaped so that JSON, YAML and TOML all read it correctly.
// REQUIRES: `text` is UTF-8.
std::string QuotedForFile(std::string_view text);

}  // namespace holdfast::ctl
