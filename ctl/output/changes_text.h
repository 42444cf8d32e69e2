// Formats the results of history, diff, rollback and undo as text. Keys, values, reasons and names
// are untrusted, so terminal control sequences and invisible characters are escaped
// (base::Legible).
//
// Results that consist of whole lines end with a newline.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

#include "ctl/common/commands.h"
#include "ctl/output/shown_values.h"
#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// The keys that a command applies to: all keys under `prefix`, or only that key if `one_key` is
// set.
struct Scope {
  std::string_view prefix;
  bool one_key = false;
};

// Returns text such as "/config/", "key /config/a" or "all keys".
std::string ScopeText(const Scope& scope);
// Returns a count with its noun, such as "1 key" or "2 keys".
std::string Pluralize(int64_t count, std::string_view noun);
// Returns text such as "1 key added, 2 changed, 0 removed".
std::string TallyText(const v1::Tally& tally);

// Returns a line with a revision's time, kind, author and client address, and a second line with
// its reason, if it has one. `revision_info` is null if the cluster has no such record for the
// revision.
std::string RevisionMetadataText(int64_t revision, const command::v1::Note* revision_info);
// Returns the lines of RevisionMetadataText, followed by a line for each changed key.
std::string RevisionText(const v1::Revision& revision);
// Returns a unified diff of one key's value, whose hunks are cut after `lines_max` lines. One more
// line then says how many were omitted. Binary values are shown only by their size and SHA-256.
// With hidden values, the result is one line, such as "change  /config/limits".
std::string DifferenceText(const v1::Difference& difference, Values values,
                           size_t lines_max = std::numeric_limits<size_t>::max());
// Returns an indented line with a key and what there is to say about it.
std::string KeyReasonText(std::string_view key, std::string_view why);
// Returns such a line for each key of the list, with the revision that last changed it.
std::string KeyListText(const v1::KeyList& list);
// Returns a line for standard error for each of a member's warnings.
std::string WarningsText(const google::protobuf::RepeatedPtrField<std::string>& warnings);
// Describes an unfinished rollback or undo, with the commands that resume or abandon it. It uses
// `common` as SuggestedCommand does.
std::string UnfinishedRollbackText(const Common& common, const v1::Repair& rollback);

// These return a holdfastctl command for the user to copy and run, without a newline. It begins
// with `common.program`, the program's name with the options that reach the same cluster. `command`
// is a subcommand such as "history", and `options` is appended without quoting.
std::string SuggestedCommand(const Common& common, std::string_view command, const Scope& scope,
                             std::string_view options = "");
std::string SuggestedRollback(const Common& common, const Scope& scope, int64_t to_revision);

}  // namespace holdfast::ctl
