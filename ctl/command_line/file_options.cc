#include "ctl/command_line/file_options.h"

#include <map>
#include <string>

#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/command_line/changes_options.h"
#include "ctl/command_line/rollout_options.h"
#include "ctl/files/source_tree.h"
#include "ctl/output/shown_values.h"

namespace holdfast::ctl {
namespace {

void AddPrefixAndPath(CLI::App& command, FilesArgs& args, const char* path, const char* help) {
  // Without the slash, --prune for /config would also remove /config-old/.
  const auto check_prefix = [](const std::string& text) {
    return text.ends_with('/') ? "" : "it must end with a slash, as in /config/";
  };
  command.add_option("PREFIX", args.prefix, "The prefix, which ends with a slash")
      ->check(check_prefix)
      ->required();
  const auto check_path = [](const std::string& text) { return text.empty() ? "it is empty" : ""; };
  command.add_option(path, args.path, help)->check(check_path)->required();
  command.add_flag("--permanent-only")
      ->description("Has no effect, because keys with a lease or an expiry are always skipped");
  const std::map<std::string, FileFormat> formats = {{"dir", FileFormat::kDirectory},
                                                     {"json", FileFormat::kJson},
                                                     {"yaml", FileFormat::kYaml},
                                                     {"toml", FileFormat::kToml},
                                                     {"env", FileFormat::kEnv},
                                                     {"consul", FileFormat::kConsul},
                                                     {"properties", FileFormat::kProperties}};
  command
      .add_option_function<std::string>(
          "--format", [&args, formats](const std::string& name) { args.format = formats.at(name); },
          "The format, if the name does not tell it")
      ->check(CLI::IsMember({"dir", "json", "yaml", "toml", "env", "properties", "consul"}));
}

void AddApply(CLI::App& app, CommandLine& line) {
  FilesArgs& args = line.files;
  Common::Staging& staging = line.common.staging;
  CLI::App& apply = *app.add_subcommand(
      "apply", "Write a directory or a configuration file to a prefix, in one revision");
  AddPrefixAndPath(apply, args, "SOURCE",
                   "A directory, a JSON, YAML, TOML, .env or .properties file, the output of "
                   "`consul kv export`, or - for standard input");
  apply.add_flag("--prune", args.prune,
                 "Remove the keys that the source does not have, and with --schemas the schemas");
  apply
      .add_option("--schemas", args.schemas,
                  "Also set the schemas in this JSON file, which maps each key without the prefix "
                  "to its schema, or to the name of a file with it")
      ->type_name("FILE")
      ->check([](const std::string& path) {
        return path.empty() || path == "-" ? "it must name a file" : "";
      });
  apply
      .add_option("--exclude", args.excluded,
                  "Leave out the files and directories with this name or path, such as '*.md'; can "
                  "be repeated")
      ->type_name("PATTERN")
      ->allow_extra_args(false);
  apply.add_flag("--yes,-y", args.yes, "Do not ask for confirmation");
  apply.add_flag("--dry-run", args.dry_run,
                 "Only show the differences, and exit with 5 if the change would be refused");
  apply.add_flag("--exit-code", args.exit_code,
                 "Only show the differences, and exit with 1 if there are any");
  apply.add_flag("--refuse-reversal")
      ->description("Has no effect, because this is what happens without --retry");
  apply
      .add_option("--document", args.document,
                  "Read this document of a YAML or .properties file; the first one is 1. With "
                  "all, #--- in a .properties file is only a comment")
      ->transform([](const std::string& text) {
        if (text == "all") return std::to_string(DocumentChoice::kAll);
        if (base::ParseInteger<int64_t>(text, 1, INT32_MAX).ok()) return text;
        throw CLI::ValidationError("give one number, counting from 1, or all");
      });
  apply.add_flag("--allow-empty", args.allow_empty, "Accept a source that has no keys");
  apply.add_flag("--in-batches", args.in_batches,
                 "Commit at most 1 MiB and 10,000 keys in each revision; readers can then see the "
                 "change partly done");
  apply.add_flag("--keys-only", args.keys_only, "Show which keys differ, but no values");
  apply.add_flag("--show-secrets", args.show_secrets, kShowSecretsHelp);
  apply.add_flag("--accept", staging.accept,
                 "Let the change pass the guards against mass deletion and growth, and set schemas "
                 "that other stored values do not fit");
  apply.add_flag("--retry", staging.retry,
                 "Make the change even if it reverses an undo, a rollback or a push, gives an "
                 "account more access, or has failed in a rollout");
  CLI::Option* const no_wait = apply.add_flag("--no-wait", staging.no_wait,
                                              "On a staged prefix, do not wait for the rollout");
  apply
      .add_flag("--wait-for-watch", args.wait_for_watch,
                "On a staged prefix, also wait until the change can no longer be reverted")
      ->excludes(no_wait);
  AddPush(apply, staging)
      ->excludes(apply.add_flag("--staged", staging.propose,
                                "Propose the change even if no rule is seen to cover the prefix"));
  AddWhy(apply, line.common);
}

void AddExport(CLI::App& app, FilesArgs& args) {
  CLI::App& command = *app.add_subcommand(
      "export", "Write a prefix to a directory or a configuration file, for `apply` to read");
  AddPrefixAndPath(command, args, "DESTINATION",
                   "A directory, a JSON, YAML, TOML, .env or .properties file, or - for standard "
                   "output");
  CLI::Option* const overwrite = command.add_flag(
      "--overwrite", args.overwrite, "Replace the file, or files in the directory, if they exist");
  command.add_flag("--prune", args.prune, "Remove the other files from the directory")
      ->needs(overwrite);
  const auto parse = [&args](const std::string& text) {
    const auto options = ParseConsistency(text);
    if (!options.ok()) throw CLI::ValidationError(std::string(base::Message(options.status())));
    args.consistency = *options;
  };
  command.add_option_function<std::string>(
      "--consistency", parse, "As for get: linearizable, stale, bounded=DURATION or stale-if-down");
}

}  // namespace

void DeclareFiles(CLI::App& app, CommandLine& line) {
  AddApply(app, line);
  AddExport(app, line.files);
}

}  // namespace holdfast::ctl
