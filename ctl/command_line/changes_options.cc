#include "ctl/command_line/changes_options.h"

#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/strings/ascii.h"
#include "absl/time/clock.h"
#include "base/shell_line.h"
#include "base/strings.h"
#include "client/call/wire.h"
#include "ctl/common/moment.h"
#include "ctl/common/revoking_commands.h"
#include "ctl/output/shown_values.h"

namespace holdfast::ctl {
namespace {

// These limits are the same as the server's.
constexpr int64_t kHistoryLimitMax = 1000;
constexpr int64_t kHistoryKeysMax = 100;

constexpr char kMomentHelp[] =
    "a revision, a time with its zone (2025-11-18T11:20Z), or a relative time (10m, '2 hours ago')";

v1::Moment MomentOrThrow(const char* name, const std::string& text) {
  const auto moment = ParseMoment(text, absl::Now());
  if (!moment.ok()) throw CLI::ValidationError(name, std::string(base::Message(moment.status())));
  return *moment;
}

// Adds PREFIX and --one-key. The flag cannot be called --key, because that option names the TLS
// private key and may follow any command.
CLI::Option* AddScope(CLI::App& command, ChangesArgs& args, const char* help) {
  CLI::Option* const prefix = command.add_option("PREFIX", args.prefix, help);
  command.add_flag("--one-key", args.one_key, "Treat PREFIX as one exact key, not as a prefix");
  return prefix;
}

void CheckScope(const ChangesArgs& args) {
  if (args.one_key && args.prefix.empty()) {
    throw CLI::ValidationError("--one-key", "the key is missing, or empty");
  }
}

void AddShowSecrets(CLI::App& command, ChangesArgs& args) {
  command.add_flag("--show-secrets", args.show_secrets, kShowSecretsHelp);
}

void AddRevertOptions(CLI::App& command, CommandLine& line) {
  AddShowSecrets(command, line.changes);
  command.add_flag("--dry-run", line.changes.dry_run,
                   "Show what would change, without changing anything");
  command.add_flag("-y,--yes", line.changes.yes,
                   "Do not ask for confirmation; required without a terminal");
  AddWhy(command, line.common);
  AddWaitServedFlag(command, line.common);
  v1::Grouping& grouping = line.changes.grouping;
  CLI::Option* const apart = command.add_flag_callback(
      "--key-by-key", [&grouping] { grouping = v1::KEY_BY_KEY; },
      "Write each key in a revision of its own; the default under /registry/, for Kubernetes");
  command
      .add_flag_callback(
          "--keys-together", [&grouping] { grouping = v1::KEYS_TOGETHER; },
          "Use as few revisions as possible, also under /registry/")
      ->excludes(apart);
}

void AddHistory(CLI::App& app, ChangesArgs& args) {
  CLI::App& history =
      *app.add_subcommand("history", "Print who changed what, when and why, newest first");
  AddScope(history, args, "Only keys with this prefix; default: all keys");
  history.add_option("--limit", args.limit, "Number of revisions to show; at most 1000")
      ->transform(IntegerInRange(1, kHistoryLimitMax))
      ->capture_default_str();
  history.add_option("--before", args.before, "Only revisions before this one")
      ->transform(IntegerInRange(1));
  const auto since = [&args](const std::string& text) {
    args.since = MomentOrThrow("--since", text);
    if (args.since.at_case() == v1::Moment::AT_NOT_SET) {
      args.since.set_unix_ms(absl::ToUnixMillis(absl::Now()));
    }
  };
  history
      .add_option_function<std::string>("--since", since,
                                        std::string("Only revisions from then on: ") + kMomentHelp)
      ->type_name("WHEN");
  history.add_option("--keys", args.keys, "Number of keys to list for each revision; at most 100")
      ->transform(IntegerInRange(1, kHistoryKeysMax))
      ->capture_default_str();
  history.callback([&args] { CheckScope(args); });
}

// Returns true if `word` cannot be a revision or a time, not even a mistyped one.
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
                  "Same forms as FROM; default: now. May be omitted before a PREFIX that contains "
                  "a / and does not begin with a digit");
  const CLI::Option* const prefix =
      AddScope(diff, args, "Only keys with this prefix; default: all keys");
  AddShowSecrets(diff, args);
  diff.callback([&args, &diff, from, to, prefix] {
    if (const std::string order = CanOnlyBePrefix(*from) ? RightOrderOf(diff, {}) : "";
        !order.empty())
      throw CLI::ValidationError(order);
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
      "rollback",
      "Restore keys to their earlier values, as a new revision; shows a preview and asks first");
  AddScope(rollback, args, "The prefix to roll back; '' for all keys")->required();
  const auto parse = [&args](const std::string& text) {
    args.to = MomentOrThrow("--to", text);
    if (args.to.at_case() == v1::Moment::AT_NOT_SET) {
      throw CLI::ValidationError("--to",
                                 "cannot roll back to now: give an earlier revision or time");
    }
  };
  CLI::Option* const to =
      rollback
          .add_option_function<std::string>("--to", parse,
                                            std::string("The state to restore: ") + kMomentHelp)
          ->type_name("WHEN");
  AddRevertOptions(rollback, line);
  rollback
      .add_flag("--resume", args.resume,
                "Finish an interrupted rollback or undo that runs in batches")
      ->excludes("--to", "--one-key", "--key-by-key", "--keys-together");
  rollback
      .add_flag("--abandon", args.abandon,
                "Abandon an interrupted rollback or undo; the keys stay as they are")
      ->excludes("--to", "--one-key", "--resume", "--dry-run", "--wait-served");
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
      "undo",
      "Revert the changes of one revision, as a new revision; shows a preview and asks first");
  undo.add_option("REV", args.undo, "The revision, as `history` shows it")
      ->transform(IntegerInRange(1))
      ->required();
  AddScope(undo, args, "Only keys with this prefix; default: all keys of the revision");
  undo.add_flag("--force", args.force, "Also revert keys that were changed again later");
  AddRevertOptions(undo, line);
  undo.callback([&args] { CheckScope(args); });
}

}  // namespace

std::string RightOrderOf(const CLI::App& command, const std::vector<std::string>& extras) {
  const bool is_diff = command.get_name() == "diff";
  if (!is_diff && (command.get_name() != "rollback" || command.count("--to") > 0)) return "";
  std::vector<std::string> words;
  for (const CLI::Option* const option : command.get_options()) {
    if (option->get_positional()) words.append_range(option->results());
  }
  for (const std::string& extra : extras) {
    if (extra.starts_with("--to=")) {
      words.push_back(extra.substr(extra.find('=') + 1));
    } else if (extra != "--to") {
      words.push_back(extra);
    }
  }
  std::vector<std::string> moments;
  std::vector<std::string> prefixes;
  for (const std::string& word : words) {
    if (!CanOnlyBePrefix(word) && !ParseMoment(word, absl::Now()).ok()) return "";
    (CanOnlyBePrefix(word) ? prefixes : moments).push_back(base::ShellWord(word));
  }
  if (moments.empty() || moments.size() > (is_diff ? 2U : 1U) || prefixes.size() > 1) return "";
  if (!is_diff) {
    return fmt::format(
        "rollback takes its revision or time with --to: holdfastctl rollback {} --to {}",
        prefixes.empty() ? "PREFIX" : prefixes.front(), moments.front());
  }
  moments.append_range(prefixes);
  return fmt::format(
      "diff takes its revisions or times first, without an option: holdfastctl diff {}",
      fmt::join(moments, " "));
}

std::string CheckReasonOption(const std::string& text) {
  // `--why $UNSET --dry-run` must not take --dry-run as the reason and make a real change.
  if (text.starts_with("--") && text.find(' ') == text.npos)
    return "it needs a value; use '' for none";
  return std::string(base::Message(internal::CheckWhy(text)));
}

CLI::Option* AddWhy(CLI::App& command, Common& common) {
  return command
      .add_option("--why", common.why, "Reason to record in the history; at most 256 bytes")
      ->check(CheckReasonOption);
}

// It is a flag, so that it never takes the key that follows it for its duration.
CLI::Option* AddWaitServedFlag(CLI::App& command, Common& common, std::string_view condition) {
  return command.add_flag("--wait-served{1m}")
      ->description(fmt::format(
          "Wait until {}, or exit with 6; --wait-served=DURATION sets the time limit (default: 1m)",
          condition))
      ->each([&common](const std::string& text) {
        absl::Duration& wait = common.wait_served.emplace();
        if (!base::ParseDuration(text, &wait) || wait <= absl::ZeroDuration())
          throw CLI::ValidationError("it needs a duration above zero, such as 30s");
      });
}

void DeclareRevocationOptions(CLI::App& app, Common& common) {
  for (const std::string_view words : kRevokingCommands) {
    const std::string group(words.substr(0, words.find(' ')));
    CLI::App& command =
        *app.get_subcommand(group)->get_subcommand(std::string(words.substr(group.size() + 1)));
    CLI::Option* const why = AddWhy(command, common);
    if (group == "accounts") {
      AddWaitServedFlag(command, common);
      continue;
    }
    why->description("Reason to record in the member's log and audit log; at most 256 bytes");
    CLI::Option* const wait = AddWaitServedFlag(command, common, "all members enforce the change");
    if (CLI::Option* const offline = command.get_option_no_throw("--offline"))
      offline->excludes(why, wait);
  }
}

void DeclareChanges(CLI::App& app, CommandLine& line) {
  for (const char* name : {"put", "del", "txn"}) AddWhy(*app.get_subcommand(name), line.common);
  AddHistory(app, line.changes);
  AddDiff(app, line.changes);
  AddRollback(app, line);
  AddUndo(app, line);
  CLI::App& accept = *app.add_subcommand("accept",
                                         "Approve the current content of a prefix, so that the "
                                         "guards of all mirrors accept it; validators still apply");
  accept.add_option("PREFIX", line.changes.prefix, "The prefix to approve; '' for all keys")
      ->required();
  AddWhy(accept, line.common);
}

}  // namespace holdfast::ctl
