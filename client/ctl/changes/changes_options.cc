#include "client/ctl/changes/changes_options.h"

#include <memory>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/time/clock.h"
#include "base/strings.h"
#include "client/call/wire.h"
#include "client/ctl/changes/moment.h"

namespace holdfast::ctl {
namespace {

// As the server has them.
constexpr int64_t kHistoryLimitMax = 1000;
constexpr int64_t kHistoryKeysMax = 100;

constexpr char kMomentHelp[] =
    "a revision, a time with its zone (2025-11-18T11:20Z), or how long ago (10m, '2 hours ago')";

v1::Moment MomentOrThrow(const char* name, const std::string& text) {
  const auto moment = ParseMoment(text, absl::Now());
  if (!moment.ok()) throw CLI::ValidationError(name, std::string(base::Message(moment.status())));
  return *moment;
}

void AddWhy(CLI::App& command, Common& common) {
  const auto flaw = [](const std::string& text) -> std::string {
    // `--why $UNSET --dry-run` must not be a run.
    if (text.starts_with("--") && text.find(' ') == text.npos) return "it has no text; '' is none";
    return std::string(base::Message(internal::CheckWhy(text)));
  };
  command.add_option("--why", common.why, "The reason, for the history; 256 bytes at most")
      ->check(flaw)
      ->take_last();
}

// Not --key: that is the key of the TLS certificate, and may stand behind any command.
CLI::Option* AddScope(CLI::App& command, ChangesArgs& args, const char* help) {
  CLI::Option* const prefix = command.add_option("PREFIX", args.prefix, help);
  command.add_flag("--one-key", args.one_key,
                   "PREFIX is one key; those that begin with it are not meant");
  return prefix;
}

void CheckScope(const ChangesArgs& args) {
  if (args.one_key && args.prefix.empty()) {
    throw CLI::ValidationError("--one-key", "the key is missing, or empty");
  }
}

void AddShowSecrets(CLI::App& command, ChangesArgs& args) {
  command.add_flag("--show-secrets", args.show_secrets,
                   "Print password hashes and private keys, which are otherwise hidden");
}

void AddQuestion(CLI::App& command, CommandLine& line) {
  AddShowSecrets(command, line.changes);
  command.add_flag("--dry-run", line.changes.dry_run, "Only show what would be done");
  command.add_flag("-y,--yes", line.changes.yes, "Do not ask; needed where there is no terminal");
  AddWhy(command, line.common);
}

void AddHistory(CLI::App& app, ChangesArgs& args) {
  CLI::App& history =
      *app.add_subcommand("history", "Print who changed what, when and why; the newest first");
  AddScope(history, args, "Of the keys that begin so; without it: of all");
  history.add_option("--limit", args.limit, "So many revisions; 1000 at most")
      ->transform(Whole(1, kHistoryLimitMax))
      ->capture_default_str();
  history.add_option("--before", args.before, "Only revisions below this one")->transform(Whole(1));
  history.add_option("--keys", args.keys, "So many keys of each revision are named; 100 at most")
      ->transform(Whole(1, kHistoryKeysMax))
      ->capture_default_str();
  history.callback([&args] { CheckScope(args); });
}

// No revision and no time looks so, and neither does a slip in typing one.
bool CanOnlyBePrefix(const std::string& word) {
  return word.find('/') != word.npos && !absl::ascii_isdigit(static_cast<unsigned char>(word[0]));
}

void AddDiff(CLI::App& app, ChangesArgs& args) {
  CLI::App& diff =
      *app.add_subcommand("diff", "Print how keys differ between two revisions or times");
  const auto from = std::make_shared<std::string>();
  const auto to = std::make_shared<std::string>("now");
  diff.add_option("FROM", *from, std::string("now, ") + kMomentHelp)->required();
  diff.add_option("TO", *to,
                  "The same; default: now. May be left out before a PREFIX that has a / in it and "
                  "begins with no digit");
  const CLI::Option* const prefix =
      AddScope(diff, args, "Of the keys that begin so; without it: of all");
  AddShowSecrets(diff, args);
  diff.callback([&args, from, to, prefix] {
    args.from = MomentOrThrow("FROM", *from);
    const bool has_prefix = prefix->count() > 0;
    if (!has_prefix && CanOnlyBePrefix(*to)) {
      args.prefix = *to;
    } else {
      args.to = MomentOrThrow(has_prefix ? "TO" : "TO (for a prefix: diff FROM now PREFIX)", *to);
    }
    CheckScope(args);
  });
}

void AddRollback(CLI::App& app, CommandLine& line) {
  ChangesArgs& args = line.changes;
  CLI::App& rollback = *app.add_subcommand(
      "rollback", "Give keys the values that they had, as a new revision; shows it, and asks");
  AddScope(rollback, args, "The keys that begin so; '': all")->required();
  const auto take = [&args](const std::string& text) {
    args.to = MomentOrThrow("--to", text);
    if (args.to.at_case() == v1::Moment::AT_NOT_SET) {
      throw CLI::ValidationError("--to", "now is nothing to go back to");
    }
  };
  CLI::Option* const to =
      rollback.add_option_function<std::string>("--to", take, std::string("As of ") + kMomentHelp)
          ->type_name("WHEN");
  AddQuestion(rollback, line);
  rollback.add_flag("--resume", args.resume, "Finish one in parts, or an undo, that was cut short")
      ->excludes("--to", "--one-key");
  rollback.add_flag("--abandon", args.abandon, "Forget such a one; the keys stay as they are")
      ->excludes("--to", "--one-key", "--resume", "--dry-run");
  rollback.callback([&args, to] {
    CheckScope(args);
    if (to->count() == 0 && !args.resume && !args.abandon) {
      throw CLI::ValidationError("rollback needs --to, --resume or --abandon");
    }
  });
}

void AddUndo(CLI::App& app, CommandLine& line) {
  ChangesArgs& args = line.changes;
  CLI::App& undo = *app.add_subcommand(
      "undo", "Take back what one revision did, as a new revision; shows it, and asks");
  undo.add_option("REV", args.undo, "The revision, as `history` shows it")
      ->transform(Whole(1))
      ->required();
  AddScope(undo, args, "Only its keys that begin so; without it: all");
  undo.add_flag("--force", args.force, "Also keys that were changed again since");
  AddQuestion(undo, line);
  undo.callback([&args] { CheckScope(args); });
}

}  // namespace

void DeclareChanges(CLI::App& app, CommandLine& line) {
  for (const char* name : {"put", "del", "txn"}) AddWhy(*app.get_subcommand(name), line.common);
  AddHistory(app, line.changes);
  AddDiff(app, line.changes);
  AddRollback(app, line);
  AddUndo(app, line);
  CLI::App& accept = *app.add_subcommand(
      "accept",
      "Let what a prefix holds now past the guards of all mirrors; validators still judge");
  accept.add_option("PREFIX", line.changes.prefix, "The keys that begin so; '': all")->required();
  AddWhy(accept, line.common);
}

}  // namespace holdfast::ctl
