// The history and its differences, for people. Keys, values, reasons and names are anybody's text:
// nothing that a terminal would obey, or that nobody can see, comes out of here (base::Legible).
//
// What is a whole line ends with a newline.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

#include "client/ctl/commands.h"
#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// The keys that a command is about.
struct Scope {
  std::string_view prefix;
  bool one_key = false;
};

// "/config/", "key /config/a", "all keys".
std::string ScopeText(const Scope& scope);
// "1 key", "2 keys".
std::string Counted(int64_t count, std::string_view thing);
// "1 key added, 2 changed, 0 removed".
std::string TallyText(const v1::Tally& tally);

// A line of when, what kind, who and from where; and one of why. `note` may be null.
std::string NoteText(int64_t revision, const command::v1::Note* note);
// The same, and a line for each key.
std::string RevisionText(const v1::Revision& revision);
// `lines_max`: as for UnifiedDiff.
std::string DifferenceText(const v1::Difference& difference,
                           size_t lines_max = std::numeric_limits<size_t>::max());
// What is unfinished, and how to go on.
std::string RepairText(const Common& common, const v1::Repair& repair);

// Command lines to copy, without a newline.
std::string LineAbout(const Common& common, std::string_view command, const Scope& scope,
                      std::string_view options = "");
std::string RollbackLine(const Common& common, const Scope& scope, int64_t to_revision);

}  // namespace holdfast::ctl
