#include "ctl/command_line/command_line.h"

#include <charconv>
#include <cstdint>
#include <cstdlib>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "base/version.h"
#include "ctl/command_line/changes_options.h"
#include "ctl/command_line/file_options.h"
#include "ctl/command_line/rollout_options.h"
#include "ctl/common/moment.h"
#include "ctl/common/shell_line.h"
#include "ctl/keys/attribute_options.h"

namespace holdfast::ctl {
namespace {

constexpr char kFooter[] =
    "Exit codes:\n"
    "  0  success\n"
    "  1  nothing was found; txn: the compares did not hold; doctor, apply --exit-code: there is "
    "a problem or a difference\n"
    "  2  usage error, or a change was not confirmed; nothing was changed\n"
    "  3  unavailable: no quorum, no endpoint reachable, or data older than the bound; a write or "
    "membership change had no effect\n"
    "  4  outcome unknown: the write or change was sent and may have taken effect, or a rollback "
    "is partly done\n"
    "  5  rejected by the server, or another error\n"
    "  6  the write succeeded, but mirrors reject the change of an apply, or --wait-served could "
    "not confirm it";

// The allowed range of `auth limit --max-age`, which limits the age of permissions.
constexpr absl::Duration kPermissionAgeMin = absl::Seconds(1);
constexpr absl::Duration kPermissionAgeMax = absl::Hours(10 * 365 * 24);

// Splits each comma-separated value into its items. A repeated option adds to the same list.
void SplitLists(std::vector<std::string>& given) {
  std::vector<std::string> items;
  for (const std::string& text : given) {
    for (const std::string_view item : base::SplitCommaList(text)) items.emplace_back(item);
  }
  given = std::move(items);
}

// Adds the TLS options under etcdctl's names, each preceded by `option_prefix`.
void AddTlsOptions(CLI::App& app, const std::string& option_prefix, const std::string& server,
                   TlsOptions& tls) {
  const auto file = [&](const char* name, std::string& path, const std::string& help) {
    // Rejects an empty path, so that an unset shell variable cannot silently turn TLS off.
    const auto named = [](const std::string& text) {
      return text.empty() ? "it is empty: name a file" : "";
    };
    app.add_option(option_prefix + name, path, help)->type_name("FILE")->check(named);
  };
  file("cacert", tls.ca_file,
       "TLS: CA certificates for verifying " + server + "; default: the system's CAs");
  file("cert", tls.cert_file, "TLS: client certificate to present to " + server);
  file("key", tls.key_file, "TLS: private key of the client certificate");
  app.add_flag(option_prefix + "insecure-skip-tls-verify", tls.insecure_skip_verify,
               "TLS: accept any certificate. Insecure: an attacker can impersonate " + server);
}

// Validates a name, a password or the path of a password file, and returns the error or "". An
// empty value is an error, so that an unset shell variable cannot mean "no user" or "no password".
// The message never includes the value.
std::string CheckTextOption(const std::string& text) {
  return text.empty() ? "it is empty" : base::IsUtf8(text) ? "" : "it is not UTF-8";
}

CLI::Option* AddTextOption(CLI::App& app, const std::string& name, const char* type,
                           std::string& value, const std::string& help) {
  return app.add_option(name, value, help)->type_name(type)->check(CheckTextOption);
}

// WithEnvironmentDefaults, not CLI11, reads the environment variables of these options, because one
// option can override several variables.
void AddLoginOptions(CLI::App& app, const std::string& option_prefix, const std::string& server,
                     LoginArgs& login) {
  const auto add = [&](const char* name, const char* type, std::string& value,
                       const std::string& help, const std::string& variable) {
    AddTextOption(app, option_prefix + name, type, value,
                  option_prefix == "--" ? help + "; environment variable: " + variable : help);
  };
  add("user", "NAME[:PASSWORD]", login.user,
      "User for logging in to " + server + "; prompts for the password if none is given",
      "HOLDFAST_USER");
  add("password", "TEXT", login.password, "The user's password", "HOLDFAST_PASSWORD");
  add("password-file", "FILE", login.password_file,
      "File with the user's password, read at each login", "HOLDFAST_PASSWORD_FILE");
  add("token-file", "FILE", login.token_file,
      "File with a token to use instead of a user and password", "HOLDFAST_TOKEN_FILE");
}

void AddCommonOptions(CLI::App& app, CommandLine& line) {
  line.common.endpoints = {"127.0.0.1:2379"};
  app.add_option("--endpoints", line.common.endpoints,
                 "Servers to connect to: host:port[,host:port...]; environment variable: "
                 "HOLDFAST_ENDPOINTS")
      ->allow_extra_args(false)
      ->envname("HOLDFAST_ENDPOINTS")
      ->capture_default_str();
  app.add_option(
         "-w,--write-out", line.output,
         "Output format: simple or json; `member list` and `snapshot status` also support table")
      ->check(CLI::IsMember({"simple", "json", "table"}))
      ->capture_default_str();
  app.add_option("--timeout", line.timeout,
                 "Timeout for each request, such as 500ms or 5s. The default is 1m for history, "
                 "diff, rollback and undo, and 30m for compact and defrag")
      ->capture_default_str();
  AddTlsOptions(app, "--", "the server", line.common.tls);
  app.get_option("--cacert")->envname("HOLDFAST_CACERT");
  app.get_option("--cert")->envname("HOLDFAST_CERT");
  app.get_option("--key")->envname("HOLDFAST_KEY");
  AddLoginOptions(app, "--", "the server", line.login);
}

void AddGet(CLI::App& app, CommandLine& line) {
  CLI::App* get = app.add_subcommand("get", "Print a key, or a range of keys");
  get->add_option("KEY", line.get.key, "The key, or the first key of the range")->required();
  CLI::Option* prefix = get->add_flag("--prefix", line.get.prefix, "All keys that begin with KEY");
  CLI::Option* range_end = get->add_option("--range-end", line.get.range_end,
                                           "All keys from KEY up to, but not including, this key")
                               ->excludes(prefix);
  get->add_option("--consistency", line.consistency,
                  "linearizable: confirmed by a quorum; bounded=5s: from any member, proven to be "
                  "at most that old; stale: from any member, of any age; stale-if-down: "
                  "linearizable if possible, otherwise stale")
      ->capture_default_str();
  get->add_option("--rev", line.get.revision, "Read the keys as of this revision")
      ->transform(IntegerInRange(0));
  get->add_option("--limit", line.get.limit, "Maximum number of keys; 0 for no limit")
      ->transform(IntegerInRange(0));
  CLI::Option* keys = get->add_flag("--keys-only", line.get.keys_only, "Print only the keys");
  CLI::Option* count =
      get->add_flag("--count-only", line.get.count_only, "Print the number of keys only");
  CLI::Option* values = get->add_flag("--print-value-only", line.get.print_value_only,
                                      "Print only the values, each followed by a newline")
                            ->excludes(keys);
  get->add_flag("--raw", line.get.raw, "Print the value of KEY byte for byte, and nothing else")
      ->excludes(prefix, range_end, keys, count, values);
  get->add_flag("--freshness", line.get.freshness,
                "Also print revision, age, proof and source, to standard error");
  get->footer(kFooter);
}

void AddWrites(CLI::App& app, CommandLine& line) {
  CLI::App* put = app.add_subcommand("put", "Write a key");
  put->add_option("KEY", line.key, "The key")->required();
  // CLI11 would store an empty argument in a std::optional as nullopt.
  put->add_option_function<std::string>(
      "VALUE", [&line](const std::string& value) { line.value = value; },
      "The value. If it is '-' or omitted, it is read from standard input, byte for byte; if it is "
      "omitted, empty input is an error");
  AddAttributeOptions(*put, line.attributes);
  put->footer(kFooter);
  CLI::App* del = app.add_subcommand("del", "Delete keys, and print how many were deleted");
  del->add_option("KEY", line.key, "The key")->required();
  del->add_flag("--prefix", line.prefix, "All keys that begin with KEY");
  del->footer(kFooter);
  CLI::App* txn = app.add_subcommand(
      "txn",
      "Run a transaction from standard input: compares, a blank line, the operations to run if all "
      "compares hold, a blank line, the operations to run otherwise");
  txn->footer(
      std::string("Example:\n"
                  "  mod(\"/config/a\") = \"7\"\n\n"
                  "  put /config/a \"new value\"\n\n"
                  "  get /config/a\n\n"
                  "Compares: version, create, mod, value, lease of (\"KEY\") with = != > <.\n"
                  "Operations: put KEY VALUE, get KEY [--prefix], del KEY [--prefix].\n\n") +
      kFooter);
}

void AddWatch(CLI::App& app, CommandLine& line) {
  CLI::App* watch = app.add_subcommand("watch", "Print changes as they happen, until interrupted");
  watch->add_option("KEY", line.watch.key, "The key, or the first key of the range")->required();
  CLI::Option* prefix =
      watch->add_flag("--prefix", line.watch.prefix, "All keys that begin with KEY");
  watch
      ->add_option("--range-end", line.watch.range_end,
                   "All keys from KEY up to, but not including, this key")
      ->excludes(prefix);
  watch->add_option("--rev", line.watch.revision, "Start at this revision; 0 to start now")
      ->transform(IntegerInRange(0));
  watch->add_flag("--prev-kv", line.watch.prev_kv, "Also print the previous key and value");
  watch->add_flag("--age", line.watch.age,
                  "Every second, print to standard error the revision up to which all changes were "
                  "shown, and the maximum age of a change not yet shown");
  watch->footer(kFooter);
}

void AddId(CLI::App* command, CommandLine& line) {
  command->add_option("ID", line.member_id, "The member's id, as `member list` shows it")
      ->required();
  command->footer(kFooter);
}

CLI::Option* AddPeerUrls(CLI::App* command, CommandLine& line, const std::string& help) {
  return command->add_option("--peer-urls", line.peer_urls, help)
      ->allow_extra_args(false)
      ->type_name("URL,...");
}

void AddMemberCommands(CLI::App& app, CommandLine& line) {
  CLI::App* member = app.add_subcommand("member", "Show and change the members of the cluster");
  member->require_subcommand(1);
  member->footer(kFooter);
  member
      ->add_subcommand(
          "list",
          "Print id, state, name, peer and client addresses, learner, and role: voter, learner, or "
          "joining (a learner that becomes a voter once it has caught up)")
      ->footer(kFooter);
  CLI::App* add = member->add_subcommand(
      "add", "Add a member, and print how to start it; it becomes a voter once it has caught up");
  add->add_option("NAME", line.member_name, "The new member's name")->required();
  AddPeerUrls(add, line, "The URLs at which other members reach it: http[s]://HOST:PORT")
      ->required();
  add->add_flag("--learner", line.learner, "A non-voting standby: it stays a learner");
  add->footer(kFooter);
  CLI::App* replace = member->add_subcommand("replace",
                                             "Replace a member whose machine or data is lost, in "
                                             "one step, and print how to start the new one");
  AddPeerUrls(replace, line, "Peer URLs of the new member; default: those of the old member");
  AddId(replace, line);
  AddId(member->add_subcommand("remove", "Remove a member; its process then exits"), line);
  AddId(member->add_subcommand("promote", "Make a learner that has caught up a voter"), line);
  AddId(member->add_subcommand("demote", "Make a voter a learner"), line);
  CLI::App* update = member->add_subcommand("update", "Change a member's peer URLs");
  AddPeerUrls(update, line, "The new addresses: http[s]://HOST:PORT")->required();
  AddId(update, line);
  AddId(app.add_subcommand("move-leader", "Transfer leadership to another voter"), line);
}

CLI::Option* AddIntervalOption(CLI::App& app, const std::string& name, absl::Duration& value,
                               const std::string& help) {
  const auto parse = [name, &value](const std::string& text) {
    if (!base::ParseDuration(text, &value) || value <= absl::ZeroDuration()) {
      throw CLI::ValidationError(name, "'" + text + "' is not a duration above zero, such as 1m");
    }
  };
  return app.add_option_function<std::string>(name, parse, help);
}

void AddRestorePoint(CLI::App& command, RestorePoint& point) {
  command
      .add_option("--revision", point.revision,
                  "Restore this revision; 0 for the newest in the backup")
      ->transform(IntegerInRange(0));
  // A relative time would mean another revision on each member, so there is no time to count from.
  const auto parse = [&point](const std::string& text) {
    point.unix_ms = ParseMoment(text, absl::UnixEpoch()).value_or(v1::Moment()).unix_ms();
    if (point.unix_ms == 0) {
      throw CLI::ValidationError(
          "--at", "'" + text + "' is not a date with a time and a zone, such as 2025-11-18T11:20Z");
    }
  };
  command
      .add_option_function<std::string>("--at", parse,
                                        "Restore the data of this time, such as 2025-11-18T11:20Z")
      ->type_name("TIME")
      ->excludes("--revision");
  command
      .add_option("--generation", point.generation,
                  "Restore from this generation, even if the directory has newer files")
      ->transform(IntegerInRange(1, INT32_MAX));
}

void AddSkipRoomCheck(CLI::App& command, RestoreArgs& args) {
  command.add_flag("--skip-room-check", args.skip_room_check,
                   "Try even if the disk reports too little room, as one that compresses may");
}

void AddDrillCommand(CLI::App& snapshot, CommandLine& line) {
  CLI::App* drill = snapshot.add_subcommand(
      "drill", "Restore a temporary copy on this machine, verify it, and report the time");
  drill
      ->add_option("SOURCE", line.restore.source,
                   "A backup file or directory; '-' for standard input")
      ->required();
  AddRestorePoint(*drill, line.restore.point);
  AddTextOption(*drill, "--run", "COMMAND", line.drill.command,
                "Shell command in which holdfastctl uses the copy");
  AddTextOption(*drill, "--work-dir", "DIR", line.drill.work_dir,
                "Where the copy is stored during the drill")
      ->capture_default_str();
  AddTextOption(*drill, "--holdfastd", "FILE", line.drill.server,
                "The server to run; by default the one beside holdfastctl, or in PATH");
  AddSkipRoomCheck(*drill, line.restore);
  drill->footer(kFooter);
}

void AddSnapshotCommands(CLI::App& app, CommandLine& line) {
  CLI::App* snapshot = app.add_subcommand("snapshot", "Save, inspect and restore a full backup");
  snapshot->require_subcommand(1);
  snapshot->footer(kFooter);
  CLI::App* save = snapshot->add_subcommand(
      "save", "Write all keys, leases and users at one revision to a file, atomically");
  save->add_option("FILE", line.path, "The backup file; '-' for standard output")->required();
  save->footer(kFooter);
  CLI::App* status =
      snapshot->add_subcommand("status", "Verify a backup, and print what it contains");
  status->add_option("FILE", line.path, "The backup file; '-' for standard input")->required();
  status->footer(kFooter);
  CLI::App* restore = snapshot->add_subcommand(
      "restore",
      "Create the data directory for one member of a new cluster; run it once for each member");
  RestoreArgs& args = line.restore;
  restore
      ->add_option("SOURCE", args.source,
                   "A backup file ('-' for standard input), or a directory written by `backup`")
      ->required();
  restore
      ->add_option("--data-dir", args.data_dir, "The member's data directory; must be new or empty")
      ->required();
  restore->add_option("--name", args.name, "The member's name")->capture_default_str();
  restore
      ->add_option("--initial-cluster", args.initial_cluster,
                   "The members of the new cluster: NAME=URL[,NAME=URL...]")
      ->capture_default_str();
  restore
      ->add_option("--initial-cluster-token", args.initial_cluster_token,
                   "Token of the new cluster; must differ from that of the old cluster")
      ->capture_default_str();
  restore
      ->add_option("--initial-advertise-peer-urls", args.initial_advertise_peer_urls,
                   "The URLs at which other members reach this member")
      ->capture_default_str();
  AddRestorePoint(*restore, args.point);
  restore
      ->add_option(
          "--bump-revision", args.bump_revision,
          "Raise the revision by this amount and mark all earlier revisions as compacted, so that "
          "no client mistakes the new cluster for the old one; 0 keeps the revision. By default, "
          "the first revision comes from the clock, so that no two restores use the same revisions")
      ->transform(IntegerInRange(0, INT64_MAX / 2))
      ->each([&args](const std::string& /*value*/) { args.revision_from_clock = false; });
  restore->add_flag("--mark-compacted", args.mark_compacted,
                    "Accepted for compatibility with etcdutl; --bump-revision always does this");
  restore->add_flag(
      "--without-users", args.without_users,
      "Do not restore users and roles; if auth was on, this needs --root-password-file");
  AddTextOption(*restore, "--root-password-file", "FILE", args.root_password_file,
                "File with a new password for root; creates root if necessary, and turns auth on");
  restore->add_flag(
      "--replace-source", args.replace_source,
      "The new cluster replaces the one that the backup is of: that cluster's members "
      "stop, and clients refuse it. Either this or --copy is required");
  restore->add_flag("--copy", args.copy,
                    "The new cluster is an independent copy, as for a test, and stops no member");
  AddSkipRoomCheck(*restore, args);
  restore->footer(kFooter);
  AddDrillCommand(*snapshot, line);
}

void AddBackupCommands(CLI::App& app, CommandLine& line) {
  CLI::App* backup = app.add_subcommand(
      "backup",
      "Back up to a directory: a full backup first, then incremental backups of what is new");
  BackupArgs& args = line.backup;
  backup->add_flag("--full", args.full,
                   "Start with a full backup, even if an incremental one is possible");
  AddIntervalOption(*backup, "--every", args.every,
                    "Keep running, and back up at this interval, such as 1m");
  backup
      ->add_option(
          "--keep", args.keep,
          "Number of generations to keep, each a full backup with its increments; 0 keeps all")
      ->transform(IntegerInRange(0, 1'000'000));
  backup
      ->add_option("--increments", args.increments_max,
                   "Start a new generation after this many increments")
      ->transform(IntegerInRange(1, 1'000'000))
      ->capture_default_str();
  backup
      ->add_option("--keep-days", args.keep_days,
                   "Keep what is needed to restore any time in this many days")
      ->transform(IntegerInRange(1, 1'000'000));
  AddTextOption(*backup, "--after", "COMMAND", args.after,
                "Shell command to run after each round, such as an upload of $BACKUP_DIR; the "
                "round fails if it does");
  AddIntervalOption(*backup, "--after-timeout", args.after_timeout,
                    "Kill that command after this time; 1h by default")
      ->needs("--after");
  backup->add_flag("--no-report", args.no_report,
                   "Do not count this backup for the alert on overdue backups");
  backup->require_subcommand(0, 1);
  backup->footer(kFooter);
  for (const auto& [name, help] :
       {std::pair("verify", "Read every file in a backup directory, and report corrupt ones"),
        std::pair("list", "Show which revisions and times a backup directory contains")}) {
    CLI::App* command = backup->add_subcommand(name, help);
    command->add_option("DIR", args.dir, "The backup directory")->required();
    command->footer(kFooter);
  }
  CLI::App& list = *backup->get_subcommand("list");
  list.add_flag("--files", args.lists_files,
                "Print only the paths of the files that a restore needs");
  AddRestorePoint(list, line.restore.point);
  for (const char* const name : {"--revision", "--at", "--generation"})
    list.get_option(name)->needs("--files");
  // This comes last, because newer releases of CLI11 refuse a name that the parent already has.
  backup->add_option("DIR", args.dir, "The backup directory; created if it is missing");
}

void AddCacheCommands(CLI::App& app, CommandLine& line) {
  CLI::App* cache = app.add_subcommand(
      "cache",
      "Inspect the disk caches of services on this machine, and set overrides; needs no server");
  cache->require_subcommand(1);
  cache->footer(kFooter);
  CacheArgs& args = line.cache;
  const auto add = [&](const std::string& name, const std::string& help) {
    CLI::App* command = cache->add_subcommand(name, help);
    command->add_option("DIR", args.dir, "The service's disk cache directory")->required();
    command->add_option("--prefix", args.prefix,
                        "The mirrored prefix, exactly as the service configures it");
    command->footer(kFooter);
    return command;
  };
  add("show", "Show each cache file: state, revision, size, age and the proof of that age");
  add("verify", "Read every byte; exit code 5 if a file is damaged, 1 if there are no files");
  add("export", "Print the records that a service would start with, one line of JSON each");
  CLI::App* override_command = add(
      "override",
      "Make services serve different values than the store's, immediately, even during an outage");
  override_command->add_option("--put", args.put, "Serve this value; adds to the existing override")
      ->type_name("KEY=VALUE")
      ->allow_extra_args(false);
  override_command->add_option("--delete", args.del, "Serve as if this key did not exist")
      ->type_name("KEY")
      ->allow_extra_args(false);
  override_command->add_flag("--clear", args.clear,
                             "Remove the override, so that the store's values are served again");
  override_command->add_option("--note", args.note,
                               "Reason for the override, shown to other operators");
  override_command->add_flag("--force", args.force,
                             "Proceed although the directory has no disk cache of this prefix");
}

void AddMigrate(CLI::App& app, CommandLine& line) {
  CLI::App* migrate = app.add_subcommand(
      "migrate",
      "Copy a running etcd (3.4 or later) or Holdfast into this store, and follow its changes");
  MigrateArgs& args = line.migrate;
  migrate->add_option("--from", args.from, "The source: host:port[,host:port...]")
      ->allow_extra_args(false)
      ->required();
  AddTlsOptions(*migrate, "--from-", "the source", args.from_tls);
  AddLoginOptions(*migrate, "--from-", "the source", line.from_login);
  migrate->add_option("--prefix", args.prefix, "Copy only keys with this prefix");
  migrate->add_flag(
      "--until-caught-up", args.until_caught_up,
      "Exit once the target has caught up; by default, follow the source until interrupted");
  migrate->add_flag("--verify", args.verify,
                    "When done, compare all keys, values, leases, expiries and metadata");
  migrate->add_flag(
      "--finish", args.finish,
      "Verify, and remove the progress marker. The migration cannot be resumed afterwards");
  migrate
      ->add_option("--bump-revision", args.bump_revision,
                   "With --finish, raise the target's revision this far above the source's and "
                   "mark all earlier revisions as compacted; 0 keeps the revision")
      ->transform(IntegerInRange(0, INT64_MAX / 4))
      ->capture_default_str();
  migrate->add_flag("--force", args.force,
                    "Start over, even if the target is not empty: keys with the same name are "
                    "overwritten, and other keys are kept");
  CLI::Option* users = migrate->add_flag(
      "--users", args.users,
      "Also copy users, passwords and roles; --finish turns auth on if the source has it on");
  AddTextOption(
      *migrate, "--etcd-snapshot", "FILE", args.etcd_snapshot,
      "A current snapshot of the source, to read the passwords from; by default one is fetched")
      ->needs(users);
  migrate
      ->add_option("--max-txn-ops", args.max_txn_ops,
                   "The --max-txn-ops setting of the target's members")
      ->transform(IntegerInRange(2, 100'000))
      ->capture_default_str();
  migrate->footer(kFooter);
}

CLI::App& AddCommand(CLI::App& parent, const char* name, const char* help) {
  return *parent.add_subcommand(name, help)->footer(kFooter);
}

void AddClusterCommands(CLI::App& app, ClusterArgs& args) {
  CLI::App& cluster = AddCommand(
      app, "cluster", "Start, change and restore a cluster that has a directory of `certs init`");
  DeclareCluster(cluster, args);
  CLI::App& restore = *cluster.get_subcommand("restore");
  AddRestorePoint(restore, args.restore.point);
  AddSkipRoomCheck(restore, args.restore);
}

void AddStoreCommands(CLI::App& app, StoreArgs& args) {
  CLI::App& store =
      *AddCommand(app, "store", "Choose between a store and its replacement").require_subcommand(1);
  AddCommand(store, "list", "Print the store that each endpoint belongs to");
  CLI::App& keep = AddCommand(
      store, "keep", "Make a running store the newest, so that clients use it and the others stop");
  keep.add_option("ID", args.id, "The store to keep")->required();
  keep.add_option("--over", args.over, "A store to give up whose time may be in the future")
      ->allow_extra_args(false)
      ->type_name("ID");
  CLI::App& undo =
      AddCommand(store, "undo", "Let a member start again that a mistaken replacement has stopped");
  undo.add_option("ID", args.id, "The store that has replaced it, whose writes are lost")
      ->required();
  AddTextOption(undo, "--data-dir", "DIR", args.data_dir, "The stopped member's data directory")
      ->required();
}

void AddMaintenanceCommands(CLI::App& app, MaintenanceArgs& args) {
  CLI::App& alarm = *AddCommand(app, "alarm", "Show and clear alarms").require_subcommand(1);
  AddCommand(alarm, "list", "Print the active alarms");
  AddCommand(alarm, "disarm", "Clear all alarms; an alarm is raised again if its cause remains");
  CLI::App& compact =
      AddCommand(app, "compact", "Drop the history before a revision, and free its space");
  compact.add_option("REVISION", args.revision, "The oldest revision that stays readable")
      ->transform(IntegerInRange(1));
  compact.add_flag("--all", args.all, "Keep only the newest revision");
  AddCommand(app, "defrag", "Free the space of deleted keys, on one endpoint at a time");
}

CLI::App& AddUserArgument(CLI::App& command, AuthArgs& args) {
  command.add_option("USER", args.user, "The user's name")->check(CheckTextOption)->required();
  return command;
}

CLI::App& AddRoleArgument(CLI::App& command, AuthArgs& args) {
  command.add_option("ROLE", args.role, "The role's name")->check(CheckTextOption)->required();
  return command;
}

ReadOptions ConsistencyOrThrow(const std::string& text) {
  const auto consistency = ParseConsistency(text);
  if (consistency.ok()) return *consistency;
  throw CLI::ValidationError(std::string(base::Message(consistency.status())));
}

CLI::App& AddAuthRead(CLI::App& parent, const char* name, const char* help, AuthArgs& args) {
  CLI::App& command = AddCommand(parent, name, help);
  command
      .add_option_function<std::string>(
          "--consistency",
          [&args](const std::string& text) { args.consistency = ConsistencyOrThrow(text); },
          "As for get: linearizable, bounded=5s, stale or stale-if-down")
      ->default_str("stale-if-down");
  command.add_flag(
      "--freshness", args.freshness,
      "Print the result's age to standard error; without a quorum it is always printed");
  return command;
}

void AddNewPassword(CLI::App& command, AuthArgs& args) {
  CLI::Option* text =
      AddTextOption(command, "--new-user-password", "TEXT", args.password, "The new password");
  CLI::Option* file = AddTextOption(command, "--new-user-password-file", "FILE", args.password_file,
                                    "File with the new password")
                          ->excludes(text);
  AddTextOption(command, "--password-hash", "HASH", args.password_hash,
                "The new password's bcrypt hash")
      ->excludes(text, file);
  command.add_flag("--interactive", args.interactive,
                   "With =false, do not ask to type the password a second time");
}

void AddUserCommands(CLI::App& app, AuthArgs& args) {
  CLI::App& user = *AddCommand(app, "user", "Show and change users").require_subcommand(1);
  CLI::App& add = AddCommand(
      user, "add",
      "Add USER or USER:PASSWORD; without a password, prompts for one or reads it from a pipe");
  AddNewPassword(AddUserArgument(add, args), args);
  add.add_flag("--no-password", args.no_password,
               "Set no password, for a user who logs in with a TLS certificate")
      ->excludes("--new-user-password", "--new-user-password-file", "--password-hash");
  AddNewPassword(
      AddUserArgument(
          AddCommand(user, "passwd", "Change a password, which invalidates the user's tokens"),
          args),
      args);
  AddUserArgument(AddCommand(user, "delete", "Delete a user"), args);
  AddUserArgument(AddAuthRead(user, "get", "Print a user's roles", args), args)
      .add_flag("--detail", args.detail, "Also print the permissions of each role");
  AddAuthRead(user, "list", "Print the names of all users", args);
  AddRoleArgument(AddUserArgument(AddCommand(user, "grant-role", "Grant a role to a user"), args),
                  args);
  AddRoleArgument(
      AddUserArgument(AddCommand(user, "revoke-role", "Revoke a role from a user"), args), args);
}

void AddPermittedKeys(CLI::App& command, AuthArgs& args) {
  command.add_option("KEY", args.key, "The key, or the first key of the range")->required();
  CLI::Option* end = command.add_option("ENDKEY", args.range_end, "The range ends before this key");
  CLI::Option* prefix =
      command.add_flag("--prefix", args.prefix, "All keys that begin with KEY")->excludes(end);
  command.add_flag("--from-key", args.from_key, "All keys from KEY on")->excludes(end, prefix);
}

void AddRoleCommands(CLI::App& app, AuthArgs& args) {
  CLI::App& role = *AddCommand(app, "role", "Show and change roles").require_subcommand(1);
  AddRoleArgument(AddCommand(role, "add", "Add a role without permissions"), args);
  AddRoleArgument(AddCommand(role, "delete", "Delete a role, and revoke it from all users"), args);
  AddRoleArgument(AddAuthRead(role, "get", "Print a role's permissions", args), args);
  AddAuthRead(role, "list", "Print the names of all roles", args);
  CLI::App& grant =
      AddRoleArgument(AddCommand(role, "grant-permission", "Let a role read or write keys"), args);
  grant.add_option("TYPE", args.permission, "read, write or readwrite")
      ->check(CLI::IsMember({"read", "write", "readwrite"}, CLI::ignore_case))
      ->required();
  AddPermittedKeys(grant, args);
  CLI::App& revoke =
      AddCommand(role, "revoke-permission",
                 "Revoke a permission; give the key or range exactly as it was granted");
  AddPermittedKeys(AddRoleArgument(revoke, args), args);
}

void AddAuthCommands(CLI::App& app, AuthArgs& args) {
  CLI::App& auth =
      *AddCommand(app, "auth",
                  "Turn auth on and off, manage tokens, and limit the age of permissions")
           .require_subcommand(1);
  AddCommand(auth, "enable", "Require every client to log in; the user root must exist");
  AddCommand(auth, "disable", "Give every client full access; users and roles are kept");
  AddAuthRead(auth, "status", "Print whether auth is on, and its revision", args);
  CLI::App& limit =
      *AddCommand(auth, "limit",
                  "Limit how long a member that is cut off from the quorum honours permissions")
           .require_subcommand(1);
  const auto parse = [&args](const std::string& text) {
    absl::Duration& age = args.max_age;
    if (base::ParseDuration(text, &age) &&
        (age == absl::ZeroDuration() || (age >= kPermissionAgeMin && age <= kPermissionAgeMax))) {
      return;
    }
    throw CLI::ValidationError(
        "--max-age",
        fmt::format("'{}' is not a duration from {} to {}, such as 15m or 4h; 0 removes the limit",
                    base::EscapeForMessage(text), absl::FormatDuration(kPermissionAgeMin),
                    absl::FormatDuration(kPermissionAgeMax)));
  };
  for (CLI::App* of :
       {&AddUserArgument(AddCommand(limit, "user", "Set the limit for a user's logins and tokens"),
                         args),
        &AddRoleArgument(
            AddCommand(limit, "role", "Set the limit for the permissions that a role grants"),
            args)}) {
    of->add_option_function<std::string>("--max-age", parse,
                                         "Maximum age, such as 15m or 4h; 0 for no limit")
        ->required();
  }
  AddAuthRead(auth, "limits", "Print the users and roles that have a limit", args);
  AddCommand(auth, "whoami", "Print the user that the server identifies you as");
  AddCommand(auth, "token", "Log in and print the token, for --token-file or for HTTP");
  CLI::App& end =
      AddCommand(auth, "end-tokens", "Invalidate a user's tokens now; the password stays valid");
  CLI::Option* user = end.add_option("USER", args.user, "The user's name")->check(CheckTextOption);
  end.add_flag("--all", args.all, "Invalidate the tokens of all users")->excludes(user);
  AddCommand(auth, "rotate-key", "Sign new tokens with a new key; existing tokens stay valid");
}

void AddRecover(CLI::App& auth, RecoverArgs& args) {
  CLI::App& recover = AddCommand(
      auth, "recover",
      "Replace a lost root password; needs access to a majority of the members' machines");
  AddTextOption(recover, "--request", "FILE", args.request,
                "The request file; use the same one for all members")
      ->required();
  CLI::Option* make = recover.add_flag("--new", args.create,
                                       "Step 1: create the request for the cluster at --endpoints");
  AddTextOption(recover, "--new-user-password-file", "FILE", args.password_file,
                "File with root's new password; by default it is prompted for")
      ->needs(make);
  AddTextOption(recover, "--data-dir", "DIR", args.data_dir,
                "Step 2: submit the request to the member that runs on this data directory")
      ->excludes(make);
}

// Returns how the commands that holdfastctl suggests begin: the program's name, and the options
// that select the cluster and identify the user. Omits options that came from the environment,
// which will supply them again, and never includes a password.
std::string ProgramInvocation(const CLI::App& app, const CommandLine& line) {
  std::string out = app.get_name();
  const auto add = [&](const std::string& name, const std::string& value) {
    const CLI::Option& option = *app.get_option(name);
    const char* const variable = std::getenv(option.get_envname().c_str());
    if (option.empty() || (variable != nullptr && option.results() == CLI::results_t{variable})) {
      return;
    }
    out += fmt::format(" {} {}", name, ShellWord(value));
  };
  const TlsOptions& tls = line.common.tls;
  add("--endpoints", fmt::to_string(fmt::join(line.common.endpoints, ",")));
  add("--cacert", tls.ca_file);
  add("--cert", tls.cert_file);
  add("--key", tls.key_file);
  if (tls.insecure_skip_verify) out += " --insecure-skip-tls-verify";
  const LoginArgs& login = line.login;
  add("--user",
      login.password_file.empty() ? login.user.substr(0, login.user.find(':')) : login.user);
  add("--password-file", login.password_file);
  add("--token-file", login.token_file);
  return out;
}

}  // namespace

CLI::Validator IntegerInRange(int64_t min, int64_t max) {
  return CLI::Validator(
      [min, max](std::string& text) {
        if (text.starts_with("0x") || text.starts_with("0X")) {
          uint64_t value = 0;
          const char* const end = text.data() + text.size();
          const auto read = std::from_chars(text.data() + 2, end, value, /*base=*/16);
          if (read.ec == std::errc() && read.ptr == end) text = fmt::to_string(value);
        }
        const auto number = base::ParseInteger<int64_t>(text, min, max);
        if (!number.ok()) return std::string(base::Message(number.status()));
        text = fmt::to_string(*number);
        return std::string();
      },
      "");
}

void DeclareCommandLine(CLI::App& app, CommandLine& line) {
  app.name("holdfastctl");
  app.description("Command-line client for Holdfast and etcd v3 clusters.");
  app.set_version_flag("--version", std::string("holdfastctl ") + base::Version());
  app.require_subcommand(1);
  app.fallthrough();  // The common options may also follow the subcommand.
  app.footer(kFooter);
  AddCommonOptions(app, line);
  AddGet(app, line);
  AddWrites(app, line);
  AddWatch(app, line);
  DeclareFiles(app, line);
  DeclareChanges(app, line);
  DeclareRollouts(app, line);
  app.add_subcommand("doctor",
                     "List the problems of the cluster and its clients with their cures, and show "
                     "how long each service would survive an outage")
      ->footer(
          "Exit codes:\n  0  no problem\n  1  there are problems\n  2  usage error\n  3  no member "
          "responds\n  5  access is denied, or the endpoint is etcd");
  app.add_subcommand("status", "Show the status of each endpoint, and the age of its data")
      ->footer(kFooter);
  app.add_subcommand(
         "clients",
         "Show what clients with mirrors report: id, name, peer, prefix, link state, source, "
         "revision, the revision they rejected and why, and the time since their last report")
      ->footer(kFooter);
  AddCommand(*AddCommand(app, "endpoint", "Check each endpoint").require_subcommand(1), "health",
             "Check that there is no alarm and that each endpoint responds to a linearizable read "
             "(`permission denied` is a response too)");
  AddMemberCommands(app, line);
  AddStoreCommands(app, line.store);
  AddMaintenanceCommands(app, line.maintenance);
  AddUserCommands(app, line.auth);
  AddRoleCommands(app, line.auth);
  AddAuthCommands(app, line.auth);
  AddRecover(*app.get_subcommand("auth"), line.recover);
  DeclareAccounts(AddCommand(app, "accounts",
                             "Manage the users, API keys and session signers of your own services"),
                  line.accounts);
  DeclareCerts(AddCommand(app, "certs", "Create the certificates and settings of a secure cluster"),
               line.certs);
  AddClusterCommands(app, line.cluster);
  DeclareService(app, line.service);
  DeclareRevocationOptions(app, line.common);
  AddSnapshotCommands(app, line);
  AddBackupCommands(app, line);
  AddCacheCommands(app, line);
  AddMigrate(app, line);
}

void RejectEmptyOptionValues(int argc, char** argv) {
  for (int i = 1; i < argc && std::string_view(argv[i]) != "--"; ++i) {
    const std::string_view word = argv[i];
    if (!word.starts_with("--") || word.find('=') != word.size() - 1) continue;
    if (word.ends_with("-password=") || word.ends_with("-user=") || word == "--why=" ||
        word == "--push=" || word == "--steps=" || word == "--check=" || word == "--max-bytes=" ||
        word == "--max-keys=" || word == "--max-value-bytes=" || word == "--max-rate=" ||
        word == "--max-byte-rate=" || word == "--max-delete=" || word == "--max-growth=" ||
        word == "--service-dir=" || word == "--read=" || word == "--write=" ||
        word == "--accounts=" || word == "--members=") {
      throw CLI::ValidationError(std::string(word.substr(0, word.size() - 1)), CheckTextOption(""));
    }
  }
}

void FinishCommandLine(const CLI::App& app, CommandLine& line) {
  for (auto* list : {&line.common.endpoints, &line.peer_urls, &line.migrate.from}) {
    SplitLists(*list);
  }
  line.common.json = line.output == "json";
  line.common.table = line.output == "table";
  if (!base::ParseDuration(line.timeout, &line.common.timeout) ||
      line.common.timeout <= absl::ZeroDuration()) {
    throw CLI::ValidationError(
        "--timeout", "'" + line.timeout + "' is not a duration above zero, such as 500ms or 5s");
  }
  if (app.count("--timeout") > 0)
    line.changes.call_timeout = line.maintenance.call_timeout = line.common.timeout;
  line.common.program = ProgramInvocation(app, line);
  line.get.consistency = ConsistencyOrThrow(line.consistency);
}

}  // namespace holdfast::ctl
