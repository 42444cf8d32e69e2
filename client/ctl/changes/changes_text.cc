#include "client/ctl/changes/changes_text.h"

#include <fmt/format.h>

#include "absl/strings/escaping.h"
#include "base/user_text.h"
#include "client/ctl/backup/backup_file.h"
#include "client/ctl/changes/line_diff.h"
#include "client/ctl/changes/moment.h"
#include "client/ctl/shell_line.h"

namespace holdfast::ctl {
namespace {

constexpr size_t kNameBytesShown = 1000;

std::string NameText(std::string_view name) { return base::Legible(name, kNameBytesShown); }

std::string KindText(const command::v1::Note& note) {
  using Note = command::v1::Note;
  switch (note.kind()) {
    case Note::WRITE:
      return "write";
    case Note::LEASE_END:
      return "end of a lease";
    case Note::EXPIRY:
      return "expiry";
    case Note::ROLLBACK:
      return fmt::format("rollback to {}", note.revision());
    case Note::UNDO:
      return fmt::format("undo of {}", note.revision());
    case Note::ACCEPT:
      return "accept";
    case Note::ABANDON:
      return "rollback abandoned";
    case Note::RULE:
      return "rule";
    case Note::PROPOSAL:
      return "proposal";
    case Note::ROLLOUT:
      return fmt::format("step of rollout {}", note.revision());
    case Note::ROLLOUT_COMMIT:
      return fmt::format("commit of rollout {}", note.revision());
    case Note::ROLLOUT_REVERT:
      return fmt::format("revert of rollout {}", note.revision());
    case Note::PUSH:
      return note.revision() != 0 ? fmt::format("push of rollout {}", note.revision()) : "push";
    default:
      return "change";  // A kind that a later release has added.
  }
}

std::string KeyLine(const v1::Revision::Key& key) {
  const char* const verb = key.deleted() ? "removed" : key.existed() ? "changed" : "added";
  const std::string sizes = key.deleted() ? "had " + Counted(key.size_before(), "byte")
                            : key.existed()
                                ? fmt::format("{} -> {} bytes", key.size_before(), key.size())
                                : Counted(key.size(), "byte");
  return fmt::format("    {:<7}  {}  ({}{})\n", verb, NameText(key.key()), sizes,
                     key.leased() ? ", with a lease" : "");
}

bool IsText(std::string_view value) {
  return value.find('\0') == value.npos && base::IsUtf8(value);
}

std::string SideText(bool there, const v1::Difference::Side& side, bool with_digest) {
  if (!there) return "no such key";
  std::string out = Counted(side.size(), "byte");
  if (side.mod_revision() != 0) out = fmt::format("revision {}, {}", side.mod_revision(), out);
  if (side.lease() != 0) out += fmt::format(", lease {:x}", static_cast<uint64_t>(side.lease()));
  if (side.expires() != 0) {
    out += absl::FormatTime(", expires %Y-%m-%dT%H:%M:%SZ", absl::FromUnixSeconds(side.expires()),
                            absl::UTCTimeZone());
  }
  if (!side.metadata().empty()) out += ", metadata " + NameText(side.metadata());
  if (!with_digest) return out;
  Sha256 hash;
  hash.Add(side.value());
  return out + ", SHA-256 " + absl::BytesToHexString(hash.Finish());
}

}  // namespace

std::string ScopeText(const Scope& scope) {
  if (scope.prefix.empty()) return "all keys";
  return (scope.one_key ? "key " : "") + ShellWord(scope.prefix);
}

std::string Counted(int64_t count, std::string_view thing) {
  return fmt::format("{} {}{}", count, thing, count == 1 ? "" : "s");
}

std::string TallyText(const v1::Tally& tally) {
  return fmt::format("{} added, {} changed, {} removed", Counted(tally.added(), "key"),
                     tally.changed(), tally.removed());
}

std::string NoteText(int64_t revision, const command::v1::Note* note) {
  std::string out = fmt::format("revision {}", revision);
  if (note == nullptr) return out + "  (no record of who and when)\n";
  if (note->at_ms() != 0) out += "  " + TimeText(note->at_ms());
  // For a revision that changed none of the requested keys, the server returns only the time.
  const bool only_time = note->kind() == command::v1::Note::WRITE && note->from().empty() &&
                         note->user().empty() && note->why().empty();
  if (!only_time) out += "  " + KindText(*note);
  if (!note->user().empty()) out += "  by " + NameText(note->user());
  if (!note->certificate().empty()) out += "  by certificate " + NameText(note->certificate());
  if (!note->from().empty()) out += "  from " + NameText(note->from());
  if (!note->why().empty()) out += "\n    why: " + NameText(note->why());
  return out + "\n";
}

std::string RevisionText(const v1::Revision& revision) {
  std::string out = NoteText(revision.revision(), revision.has_note() ? &revision.note() : nullptr);
  for (const v1::Revision::Key& key : revision.keys()) out += KeyLine(key);
  if (const int64_t more = revision.count() - revision.keys_size(); more > 0) {
    out += fmt::format("    and {}\n", Counted(more, "more key"));
  }
  return out;
}

std::string DifferenceText(const v1::Difference& difference, size_t lines_max) {
  const std::string& before = difference.before().value();
  const std::string& after = difference.after().value();
  const bool text = IsText(before) && IsText(after);
  return fmt::format("--- {0}  ({1})\n+++ {0}  ({2})\n{3}", NameText(difference.key()),
                     SideText(difference.has_before(), difference.before(), !text),
                     SideText(difference.has_after(), difference.after(), !text),
                     text ? UnifiedDiff(before, after, lines_max) : "");
}

std::string RepairText(const Common& common, const v1::Repair& repair) {
  const Scope scope = {repair.prefix()};
  std::string out = repair.undo() ? fmt::format("Unfinished undo of revision {} in {}",
                                                repair.to_revision() + 1, ScopeText(scope))
                                  : fmt::format("Unfinished rollback of {} to revision {}",
                                                ScopeText(scope), repair.to_revision());
  out += fmt::format(": {} done, the last at {}\n", Counted(repair.keys_done(), "key"),
                     TimeText(repair.at_ms()));
  if (!repair.why().empty()) out += "    why: " + NameText(repair.why()) + "\n";
  if (repair.lost()) out += "    It cannot be resumed: the history no longer has that revision.\n";
  // A shell would truncate the prefix at the zero byte, so the command would name another prefix.
  if (repair.prefix().find('\0') != std::string::npos) {
    return out +
           "    Its prefix has a zero byte, which a command line cannot pass: use "
           "/v3/holdfast/change/.\n";
  }
  if (!repair.lost()) {
    out += "    To resume: " + LineAbout(common, "rollback", scope, "--resume") + "\n";
  }
  return out + "    To abandon: " + LineAbout(common, "rollback", scope, "--abandon") + "\n";
}

std::string LineAbout(const Common& common, std::string_view command, const Scope& scope,
                      std::string_view options) {
  const std::string all = fmt::format("{}{}", scope.one_key ? "--one-key " : "", options);
  return ShellLine(fmt::format("{} {}", common.program, command), scope.prefix, base::Trim(all));
}

std::string RollbackLine(const Common& common, const Scope& scope, int64_t to_revision) {
  return LineAbout(common, "rollback", scope, fmt::format("--to {}", to_revision));
}

}  // namespace holdfast::ctl
