#include "ctl/output/changes_text.h"

#include <fmt/format.h>

#include "absl/strings/escaping.h"
#include "base/user_text.h"
#include "ctl/common/moment.h"
#include "ctl/common/sha256.h"
#include "ctl/common/shell_line.h"
#include "ctl/output/line_diff.h"

namespace holdfast::ctl {
namespace {

constexpr size_t kNameBytesShown = 1000;

std::string NameText(std::string_view name) {
  return base::EscapeForMessage(name, kNameBytesShown);
}

std::string KindText(const command::v1::Note& revision_info) {
  using Note = command::v1::Note;
  switch (revision_info.kind()) {
    case Note::WRITE:
      return "write";
    case Note::LEASE_END:
      return "end of a lease";
    case Note::EXPIRY:
      return "expiry";
    case Note::ROLLBACK:
      return fmt::format("rollback to {}", revision_info.revision());
    case Note::UNDO:
      return fmt::format("undo of {}", revision_info.revision());
    case Note::ACCEPT:
      return "accept";
    case Note::ABANDON:
      return "rollback abandoned";
    case Note::RULE:
      return "rule";
    case Note::PROPOSAL:
      return "proposal";
    case Note::ROLLOUT:
      return fmt::format("step of rollout {}", revision_info.revision());
    case Note::ROLLOUT_COMMIT:
      return fmt::format("commit of rollout {}", revision_info.revision());
    case Note::ROLLOUT_REVERT:
      return fmt::format("revert of rollout {}", revision_info.revision());
    case Note::PUSH:
      return revision_info.revision() != 0
                 ? fmt::format("push of rollout {}", revision_info.revision())
                 : "push";
    default:
      return "change";  // A kind that a later release has added.
  }
}

std::string KeyLine(const v1::Revision::Key& key) {
  const char* const verb = key.deleted() ? "removed" : key.existed() ? "changed" : "added";
  const std::string sizes = key.deleted() ? "had " + Pluralize(key.size_before(), "byte")
                            : key.existed()
                                ? fmt::format("{} -> {} bytes", key.size_before(), key.size())
                                : Pluralize(key.size(), "byte");
  return fmt::format("    {:<7}  {}  ({}{})\n", verb, NameText(key.key()), sizes,
                     key.leased() ? ", with a lease" : "");
}

bool IsText(std::string_view value) {
  return value.find('\0') == value.npos && base::IsUtf8(value);
}

std::string SideText(bool present, const v1::Difference::Side& side, bool with_digest) {
  if (!present) return "no such key";
  std::string out = Pluralize(side.size(), "byte");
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

std::string Pluralize(int64_t count, std::string_view noun) {
  return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
}

std::string TallyText(const v1::Tally& tally) {
  return fmt::format("{} added, {} changed, {} removed", Pluralize(tally.added(), "key"),
                     tally.changed(), tally.removed());
}

std::string RevisionMetadataText(int64_t revision, const command::v1::Note* revision_info) {
  std::string out = fmt::format("revision {}", revision);
  if (revision_info == nullptr) return out + "  (no record of who and when)\n";
  if (revision_info->at_ms() != 0) out += "  " + TimeText(revision_info->at_ms());
  // For a revision that changed none of the requested keys, the server returns only the time.
  const bool only_time = revision_info->kind() == command::v1::Note::WRITE &&
                         revision_info->from().empty() && revision_info->user().empty() &&
                         revision_info->why().empty();
  if (!only_time) out += "  " + KindText(*revision_info);
  if (!revision_info->user().empty()) out += "  by " + NameText(revision_info->user());
  if (!revision_info->certificate().empty())
    out += "  by certificate " + NameText(revision_info->certificate());
  if (!revision_info->from().empty()) out += "  from " + NameText(revision_info->from());
  if (!revision_info->why().empty()) out += "\n    why: " + NameText(revision_info->why());
  return out + "\n";
}

std::string RevisionText(const v1::Revision& revision) {
  std::string out =
      RevisionMetadataText(revision.revision(), revision.has_note() ? &revision.note() : nullptr);
  for (const v1::Revision::Key& key : revision.keys()) out += KeyLine(key);
  if (const int64_t more = revision.count() - revision.keys_size(); more > 0) {
    out += fmt::format("    and {}\n", Pluralize(more, "more key"));
  }
  return out;
}

std::string DifferenceText(const v1::Difference& difference, Values values, size_t lines_max) {
  if (values == Values::kHidden) {
    const char* const verb = !difference.has_before() ? "add"
                             : difference.has_after() ? "change"
                                                      : "remove";
    return fmt::format("{:<6}  {}\n", verb, NameText(difference.key()));
  }
  const std::string& before = difference.before().value();
  const std::string& after = difference.after().value();
  const bool text = IsText(before) && IsText(after);
  return fmt::format("--- {0}  ({1})\n+++ {0}  ({2})\n{3}", NameText(difference.key()),
                     SideText(difference.has_before(), difference.before(), !text),
                     SideText(difference.has_after(), difference.after(), !text),
                     text ? UnifiedDiff(before, after, lines_max) : "");
}

std::string KeyReasonText(std::string_view key, std::string_view why) {
  return fmt::format("    {}: {}\n", NameText(key), NameText(why));
}

std::string KeyListText(const v1::KeyList& list) {
  std::string out;
  for (const v1::KeyList::Key& one : list.keys())
    out += KeyReasonText(one.key(), fmt::format("{} (revision {})", one.why(), one.revision()));
  if (const int64_t more = list.count() - list.keys_size(); more > 0)
    out += fmt::format("    and {}\n", Pluralize(more, "more key"));
  return out;
}

std::string WarningsText(const google::protobuf::RepeatedPtrField<std::string>& warnings) {
  std::string out;
  for (const std::string& warning : warnings)
    out += fmt::format("holdfastctl: warning: {}\n", NameText(warning));
  return out;
}

std::string UnfinishedRollbackText(const Common& common, const v1::Repair& rollback) {
  const Scope scope = {rollback.prefix()};
  std::string out = rollback.undo() ? fmt::format("Unfinished undo of revision {} in {}",
                                                  rollback.to_revision() + 1, ScopeText(scope))
                                    : fmt::format("Unfinished rollback of {} to revision {}",
                                                  ScopeText(scope), rollback.to_revision());
  out += fmt::format(": {} done, the last at {}\n", Pluralize(rollback.keys_done(), "key"),
                     TimeText(rollback.at_ms()));
  if (!rollback.why().empty()) out += "    why: " + NameText(rollback.why()) + "\n";
  if (rollback.lost())
    out += "    It cannot be resumed: the history no longer has that revision.\n";
  // A shell would truncate the prefix at the zero byte, so the command would name another prefix.
  if (rollback.prefix().find('\0') != std::string::npos) {
    return out +
           "    Its prefix has a zero byte, which a command line cannot pass: use "
           "/v3/holdfast/change/.\n";
  }
  if (!rollback.lost()) {
    out += "    To resume: " + SuggestedCommand(common, "rollback", scope, "--resume") + "\n";
  }
  return out + "    To abandon: " + SuggestedCommand(common, "rollback", scope, "--abandon") + "\n";
}

std::string SuggestedCommand(const Common& common, std::string_view command, const Scope& scope,
                             std::string_view options) {
  const std::string all = fmt::format("{}{}", scope.one_key ? "--one-key " : "", options);
  return ShellLine(fmt::format("{} {}", common.program, command), scope.prefix, base::Trim(all));
}

std::string SuggestedRollback(const Common& common, const Scope& scope, int64_t to_revision) {
  return SuggestedCommand(common, "rollback", scope, fmt::format("--to {}", to_revision));
}

}  // namespace holdfast::ctl
