#include "ctl/command_line/rollout_options.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/strings/numbers.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/command_line/changes_options.h"
#include "ctl/output/shown_values.h"
#include "protocol/labels.h"

namespace holdfast::ctl {
namespace {

// This limit is the same as the server's.
constexpr int64_t kPastRolloutsMax = 100;

// Rejects a blank value, so that an unset shell variable cannot select the default or disable the
// check.
std::string ErrorIfBlank(const std::string& text) {
  return base::Trim(text).empty() ? "it is empty" : base::IsUtf8(text) ? "" : "it is not UTF-8";
}

void AddDuration(CLI::App& command, const char* name, const char* help,
                 const std::function<void(absl::Duration)>& store) {
  const auto parse = [name, store](const std::string& text) {
    absl::Duration time;
    if (!base::ParseDuration(text, &time) || time < absl::ZeroDuration() ||
        time > absl::Hours(24)) {
      throw CLI::ValidationError(
          name, fmt::format("'{}' is not a duration of up to 24h, such as 30s or 5m",
                            base::EscapeForMessage(text)));
    }
    store(time);
  };
  command.add_option_function<std::string>(name, parse, help)->type_name("DURATION");
}

void AddStagedPrefix(CLI::App& command, RolloutArgs& args, const char* help) {
  const auto check_not_empty = [](const std::string& text) {
    return text.empty() ? "it is empty" : "";
  };
  command.add_option("PREFIX", args.prefix, help)->check(check_not_empty)->required();
}

void AddStagedWrite(CLI::App& write, Common::Staging& staging) {
  CLI::Option* const staged = write.add_flag(
      "--staged", staging.propose,
      "Propose the change to a staged prefix, and wait until its rollout commits or halts it");
  write.add_flag("--no-wait", staging.no_wait, "With --staged, do not wait for the rollout")
      ->needs(staged);
  write.add_flag(
      "--accept", staging.accept,
      "Let the change pass a rule's guards against mass deletion and growth, or delete all "
      "keys; with --staged, also pass the guards of mirrors");
  write
      .add_flag("--retry", staging.retry,
                "With --staged, try the change even if it has failed before")
      ->needs(staged);
  AddPush(write, staging)->excludes(staged);
}

void AddStepOptions(CLI::App& set, RolloutArgs& args) {
  v1::Rule& rule = args.rule;
  set.add_flag_callback(
      "--staged", [&rule] { rule.set_staged(true); },
      "Changes under the prefix reach a few mirrors first, and are then committed for everyone; "
      "--steps and the options below it imply this");
  set.add_option(
         "--steps", *rule.mutable_steps(),
         "How many mirrors serve a change by the end of each step, optionally with a "
         "label, as in 'site=fra1:5%, check=metrics:1, approval, 10%'; default: '1, 1%, 10%'")
      ->check(ErrorIfBlank);
  AddDuration(set, "--step-time", "How long the mirrors of a step must serve it; default: 1m",
              [&rule](absl::Duration time) { rule.set_step_ms(absl::ToInt64Milliseconds(time)); });
  AddDuration(set, "--watch-time",
              "How long after the commit a failure still reverts it; 0 for not at all; default: 5m",
              [&rule](absl::Duration time) { rule.set_watch_ms(absl::ToInt64Milliseconds(time)); });
  AddDuration(
      set, "--give-up-after", "How long a step waits for mirrors; default: 10m",
      [&rule](absl::Duration time) { rule.set_give_up_ms(absl::ToInt64Milliseconds(time)); });
  set.add_option_function<uint32_t>(
         "--tolerate", [&args](uint32_t mirrors) { args.tolerate = mirrors; },
         "Number of mirrors that may fail without stopping a rollout; default: 0")
      ->transform(IntegerInRange(0, 1'000'000));
  set.add_option_function<std::string>(
         "--plain-writes",
         [&args](const std::string& way) { args.proposes_plain_writes = way == "propose"; },
         "refuse (the default): a write without --staged fails; propose: it succeeds and becomes a "
         "proposal, so reads show the old value until that is committed")
      ->check(CLI::IsMember({"refuse", "propose"}));
  const auto add_services = [&args](const std::string& list) {
    const std::vector<std::string_view> names = base::SplitCommaList(list);
    if (names.empty()) throw CLI::ValidationError("--services", "it is empty");
    args.services.emplace(names.begin(), names.end());
    if (list == "all") args.services->clear();
  };
  set.add_option_function<std::string>(
         "--services", add_services,
         "The services that take part, by their exact name or label kind, or all (the default)")
      ->type_name("NAME,...")
      ->check(ErrorIfBlank);
}

void AddSchemaOptions(CLI::App& set, RolloutArgs& args) {
  SchemaOptions& schema = args.schema;
  CLI::Option* const type =
      set.add_option("--type", schema.type,
                     "What each value must be; a string is any text in UTF-8")
          ->check(CLI::IsMember({"integer", "number", "boolean", "string", "json"}));
  const auto add_bound = [&set](const char* name, std::string& bound, const char* help) {
    return set.add_option(name, bound, help)->type_name("NUMBER")->check(ErrorIfNoBound);
  };
  CLI::Option* const min = add_bound("--min", schema.minimum, "The smallest integer or number");
  CLI::Option* const max = add_bound("--max", schema.maximum, "The largest integer or number");
  const auto add_words = [&schema](const std::string& list) {
    const std::vector<std::string_view> words = base::SplitCommaList(list);
    if (words.empty() || std::ranges::contains(words, ""))
      throw CLI::ValidationError("--one-of", "a word is empty");
    schema.one_of.assign(words.begin(), words.end());
  };
  CLI::Option* const one_of =
      set.add_option_function<std::string>("--one-of", add_words, "The words that a value may be")
          ->type_name("WORD,...")
          ->check(ErrorIfBlank)
          ->excludes(type, min, max);
  set.add_option("--schema", schema.file,
                 "A file with a JSON Schema of draft 7, or - for standard input")
      ->type_name("FILE")
      ->check(ErrorIfBlank)
      ->excludes(type, min, max, one_of);
  CLI::Option* const must_exist = set.add_flag_callback(
      "--must-exist", [&schema] { schema.must_exist = true; }, "Refuse to delete the key");
  set.add_flag_callback(
         "--may-be-absent", [&schema] { schema.must_exist = false; }, "Allow that again")
      ->excludes(must_exist);
  set.add_flag("--accept", args.accepts_misfits, "Set the schema even if stored values do not fit");
}

absl::StatusOr<int64_t> ParseByteLimit(std::string_view text) {
  return base::ParseSize<int64_t>(text, 1);
}

absl::StatusOr<int64_t> ParseCountLimit(std::string_view text) {
  return base::ParseInteger<int64_t>(text, 1);
}

// The percent sign is required, because 0.3 could mean either 30% or 0.3%.
absl::StatusOr<double> ParseDeleteGuard(std::string_view text) {
  double percent = 100;
  if (text == "off" || (text.ends_with('%') &&
                        absl::SimpleAtod(base::ToAbsl(text.substr(0, text.size() - 1)), &percent) &&
                        percent >= 0 && percent <= 100)) {
    return percent;
  }
  return absl::InvalidArgumentError("write a share from 0% to 100%, such as 30%, or off");
}

absl::StatusOr<double> ParseGrowthGuard(std::string_view text) {
  double factor = 0;
  if (text == "off" || (absl::SimpleAtod(base::ToAbsl(text), &factor) && factor > 1)) return factor;
  return absl::InvalidArgumentError("write a factor above 1, such as 2 or 1.5, or off");
}

void StoreByteRate(RolloutArgs* args, const std::string& text) {
  if (const absl::StatusOr<int64_t> bytes = ParseByteLimit(text); bytes.ok() || text == "none")
    return args->limits.set_max_bytes_per_second(bytes.value_or(-1));
  double& percent = args->byte_rate_percent;
  if (text.ends_with('%') && absl::SimpleAtod(text.substr(0, text.size() - 1), &percent) &&
      percent > 0 && percent <= 100)
    return;
  throw CLI::ValidationError(
      "--max-byte-rate",
      "write a size such as 256K, or a share above 0% and up to 100%; none removes the limit");
}

void AddLimitOptions(CLI::App& limit, RolloutArgs& args) {
  using Limits = v1::PrefixLimits;
  const auto add = [&](const char* name, const char* type, auto parse, auto set, const char* help) {
    const auto store = [=, limits = &args.limits](const std::string& text) {
      const auto value = parse(text);
      if (!value.ok() && text != "none")
        throw CLI::ValidationError(
            name, fmt::format("{}; none removes the limit", base::Message(value.status())));
      (limits->*set)(value.value_or(-1));
    };
    limit.add_option_function<std::string>(name, store, help)->type_name(type);
  };
  add("--max-bytes", "SIZE", ParseByteLimit, &Limits::set_max_bytes,
      "The total size of its keys, values and metadata, such as 100M");
  add("--max-keys", "N", ParseCountLimit, &Limits::set_max_keys, "The number of its keys");
  add("--max-value-bytes", "SIZE", ParseByteLimit, &Limits::set_max_value_bytes,
      "The size of one value");
  add("--max-rate", "N", ParseCountLimit, &Limits::set_max_writes_per_second,
      "Writes per second, at each member");
  limit
      .add_option_function<std::string>("--max-byte-rate", std::bind_front(StoreByteRate, &args),
                                        "Bytes per second at each member, such as 256K. A share "
                                        "such as 25% refers to the rate at "
                                        "which the members' disks keep 15 minutes of history")
      ->type_name("SIZE|PERCENT");
  add("--max-delete", "PERCENT", ParseDeleteGuard, &Limits::set_max_delete_percent,
      "The share of its keys that one write may delete, such as 30%; off also turns this guard off "
      "in mirrors");
  add("--max-growth", "FACTOR", ParseGrowthGuard, &Limits::set_max_growth,
      "The factor by which one write may grow it, such as 2; off also turns this guard off in "
      "mirrors");
}

void AddRuleSet(CLI::App& rules, CommandLine& line) {
  CLI::App& set = *rules.add_subcommand(
      "set",
      "Give a prefix a schema, limits, guards or steps; an option that is omitted keeps its value, "
      "and none removes a limit or a bound");
  AddStagedPrefix(set, line.rollouts,
                  "The prefix; a schema applies to this one key unless it ends with a slash");
  AddWhy(set, line.common);
  AddSchemaOptions(set, line.rollouts);
  AddLimitOptions(set, line.rollouts);
  AddStepOptions(set, line.rollouts);
}

void AddRule(CLI::App& app, CommandLine& line) {
  RolloutArgs& args = line.rollouts;
  CLI::App& rules =
      *app.add_subcommand("rule", "Show and change the schemas, limits and steps of prefixes");
  rules.require_subcommand(1);
  AddRuleSet(rules, line);
  CLI::App& limit = *rules.add_subcommand("limit", "The same as `rule set`, for limits and guards");
  AddStagedPrefix(limit, args, "The prefix");
  AddLimitOptions(limit, args);
  AddWhy(limit, line.common);
  rules.add_subcommand("list", "Print the rules, and the use of limited prefixes");
  CLI::App& remove = *rules.add_subcommand("remove", "Remove parts of the rule of a prefix");
  AddStagedPrefix(remove, args, "The prefix");
  remove.add_flag("--schema", args.removes_schema, "Remove the schema");
  remove.add_flag("--limits", args.removes_limits, "Remove the limits and guards");
  remove.add_flag("--staged", args.removes_steps,
                  "Stop staging the prefix, and drop the changes that are not committed; this is "
                  "the default");
  AddWhy(remove, line.common);
}

void AddRolloutId(CLI::App& command, RolloutArgs& args, const char* help) {
  command.add_option("--id", args.id, help)->transform(IntegerInRange(1));
}

void AddRollout(CLI::App& app, CommandLine& line) {
  RolloutArgs& args = line.rollouts;
  CLI::App& rollout = *app.add_subcommand("rollout", "Show and steer changes to staged prefixes");
  rollout.require_subcommand(1);
  CLI::App& status = *rollout.add_subcommand("status", "Print the rollouts of the staged prefixes");
  status.add_option("PREFIX", args.prefix, "Only this prefix; default: all");
  AddRolloutId(status, args, "Only this rollout");
  status.add_flag("--show-secrets", args.show_secrets, kShowSecretsHelp);
  status.add_option("--past", args.past, "Number of earlier rollouts to list; at most 100")
      ->transform(IntegerInRange(0, kPastRolloutsMax))
      ->excludes("--id");
  status
      .add_flag("--wait", args.wait,
                "Show the progress of the newest rollout until it is committed (exit code 0) or "
                "has failed (5)")
      ->excludes("--past");
  status
      .add_flag("--wait-for-watch", args.waits_for_watch,
                "The same, but also through the watch time after the commit")
      ->excludes("--past");
  const auto add_action = [&](const char* name, v1::SteerRequest::Action action, const char* help) {
    CLI::App& subcommand = *rollout.add_subcommand(name, help);
    AddStagedPrefix(subcommand, args, "The staged prefix");
    AddRolloutId(subcommand, args, "Only if it is this rollout, which may be the waiting one");
    subcommand.callback([&args, action] { args.action = action; });
    return AddWhy(subcommand, line.common);
  };
  add_action(
      "halt", v1::SteerRequest::HALT,
      "Drop the changes that are being tried or waiting, and revert one that was just committed");
  add_action("next", v1::SteerRequest::NEXT, "End the current step now, or approve it");
  CLI::App& next = *rollout.get_subcommand("next");
  next.add_option("--step", args.step, "Only if the rollout is at this step")
      ->transform(IntegerInRange(1, INT32_MAX));
  next.add_flag("--dry-run", args.dry_run, "Show what would follow, without changing anything");
  next.add_flag("-y,--yes", args.yes,
                "Proceed even if that skips the later steps, or ends the watch of another rollout");
  add_action("confirm", v1::SteerRequest::CONFIRM,
             "End the watch after the commit now, so that the change stays");
  add_action("push", v1::SteerRequest::PUSH, "In an emergency, commit the change for everyone now")
      ->check(ErrorIfBlank)
      ->required();
}

void AddCanary(CLI::App& app, RolloutArgs& args) {
  CLI::App& canary = *app.add_subcommand(
      "canary", "Try each change to a staged prefix with a command, until interrupted");
  AddStagedPrefix(canary, args, "The prefix");
  canary
      .add_option("--check", args.check,
                  "A shell command that exits with 0 if the change is good. {} stands for a "
                  "directory with a file for each key, as in 'nginx -t -c {}/nginx.conf'")
      ->type_name("COMMAND")
      ->check(ErrorIfBlank)
      ->required();
  AddDuration(canary, "--check-timeout", "A check that takes longer has failed; default: 30s",
              [&args](absl::Duration time) { args.check_time = time; });
  const auto add_labels = [&args](const std::vector<std::string>& labels) {
    for (const std::string& label : labels) {
      const size_t equal = label.find('=');
      const std::string name = label.substr(0, equal);
      if (args.labels.contains(name))
        throw CLI::ValidationError("--label", base::EscapeForMessage(name) + " is given twice");
      args.labels[name] = equal == std::string::npos ? "" : label.substr(equal + 1);
      if (const absl::Status status = protocol::CheckLabel(name, args.labels[name]); !status.ok()) {
        throw CLI::ValidationError("--label", std::string(base::Message(status)));
      }
    }
  };
  canary
      .add_option_function<std::vector<std::string>>(
          "--label", add_labels, "A label for the steps of the rule, in addition to canary=yes")
      ->type_name("NAME=VALUE")
      ->allow_extra_args(false);
}

}  // namespace

CLI::Option* AddPush(CLI::App& write, Common::Staging& staging) {
  return write
      .add_option("--push", staging.push,
                  "In an emergency, write to a staged prefix at once; the reason is recorded")
      ->type_name("REASON")
      ->check(ErrorIfBlank)
      ->check(CheckReasonOption);
}

void DeclareRollouts(CLI::App& app, CommandLine& line) {
  for (const char* name : {"put", "del", "txn"}) {
    AddStagedWrite(*app.get_subcommand(name), line.common.staging);
  }
  for (const char* name : {"put", "del", "txn", "apply"})
    AddWaitServedFlag(*app.get_subcommand(name), line.common);
  AddRule(app, line);
  AddRollout(app, line);
  AddCanary(app, line.rollouts);
}

}  // namespace holdfast::ctl
