#include "client/ctl/command_line.h"

#include <cstdint>
#include <cstdlib>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/ctl/changes/changes_options.h"
#include "client/ctl/shell_line.h"

namespace holdfast::ctl {
namespace {

constexpr char kFooter[] =
    "Exit codes:\n"
    "  0  done\n"
    "  1  get: no such key; txn: the compares did not hold\n"
    "  2  wrong usage, nothing was sent\n"
    "  3  unavailable: no quorum, no endpoint reachable, or too old for the bound; a write or a "
    "change of members had no effect\n"
    "  4  outcome unknown: the write or the change was sent and may have taken effect; a rollback "
    "is half done\n"
    "  5  refused by the server, or another error";

// Of the age of rights.
constexpr absl::Duration kLimitMin = absl::Seconds(1);
constexpr absl::Duration kLimitMax = absl::Hours(10 * 365 * 24);

// An option given twice adds to its list.
void SplitLists(std::vector<std::string>& given) {
  std::vector<std::string> items;
  for (const std::string& text : given) {
    for (const std::string_view item : base::ListItems(text)) items.emplace_back(item);
  }
  given = std::move(items);
}

// etcdctl's names, behind `lead`.
void AddTlsOptions(CLI::App& app, const std::string& lead, const std::string& server,
                   TlsOptions& tls) {
  const auto file = [&](const char* name, std::string& path, const std::string& help) {
    // A variable that was not set must not come to mean plain text.
    const auto named = [](const std::string& text) {
      return text.empty() ? "it is empty: name a file" : "";
    };
    app.add_option(lead + name, path, help)->type_name("FILE")->check(named)->take_last();
  };
  file("cacert", tls.ca_file, "TLS: the CAs that " + server + " is verified by; else the system's");
  file("cert", tls.cert_file, "TLS: the certificate that is shown to " + server);
  file("key", tls.key_file, "TLS: the key of that certificate");
  app.add_flag(lead + "insecure-skip-tls-verify", tls.insecure_skip_verify,
               "TLS: accept any certificate, so that anybody can pose as " + server);
}

// For names, passwords and their files. A variable that was not set must not come to mean nobody,
// or no password. It does not show what it refuses.
std::string FlawOfWord(const std::string& text) {
  return text.empty() ? "it is empty" : base::IsUtf8(text) ? "" : "it is not UTF-8";
}

CLI::Option* AddWord(CLI::App& app, const std::string& name, const char* type, std::string& value,
                     const std::string& help) {
  return app.add_option(name, value, help)->type_name(type)->check(FlawOfWord)->take_last();
}

// The variables are read by WithVariables: an option overrides more than its own.
void AddLoginOptions(CLI::App& app, const std::string& lead, const std::string& server,
                     LoginArgs& login) {
  const auto add = [&](const char* name, const char* type, std::string& value,
                       const std::string& help, const std::string& variable) {
    AddWord(app, lead + name, type, value,
            lead == "--" ? help + "; or the environment's " + variable : help);
  };
  add("user", "NAME[:PASSWORD]", login.user,
      "Who logs in to " + server + "; a password that is not given is asked for", "HOLDFAST_USER");
  add("password", "TEXT", login.password, "That user's password", "HOLDFAST_PASSWORD");
  add("password-file", "FILE", login.password_file,
      "Holds that user's password, and is read for each login", "HOLDFAST_PASSWORD_FILE");
  add("token-file", "FILE", login.token_file, "Holds a token, in place of user and password",
      "HOLDFAST_TOKEN_FILE");
}

void AddCommonOptions(CLI::App& app, CommandLine& line) {
  line.common.endpoints = {"127.0.0.1:2379"};
  app.add_option("--endpoints", line.common.endpoints,
                 "The servers: host:port[,host:port...], or the environment's HOLDFAST_ENDPOINTS")
      ->allow_extra_args(false)
      ->envname("HOLDFAST_ENDPOINTS")
      ->capture_default_str();
  app.add_option("-w,--write-out", line.output,
                 "Output: simple or json; for `snapshot status` also table")
      ->check(CLI::IsMember({"simple", "json", "table"}))
      ->take_last()  // an alias may have one already
      ->capture_default_str();
  app.add_option("--timeout", line.timeout,
                 "For one request, such as 500ms or 5s; history, diff, rollback and undo wait 1m "
                 "without it, compact and defrag 30m")
      ->take_last()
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
  CLI::Option* range_end =
      get->add_option("--range-end", line.get.range_end, "All keys from KEY to before this one")
          ->excludes(prefix);
  get->add_option("--consistency", line.consistency,
                  "linearizable; bounded=5s: any member's answer proven to be at most so old; "
                  "stale: any answer; stale-if-down: linearizable, else stale")
      ->capture_default_str();
  get->add_option("--rev", line.get.revision, "As of this revision of the store")
      ->transform(Whole(0));
  get->add_option("--limit", line.get.limit, "At most so many keys; 0: all")->transform(Whole(0));
  CLI::Option* keys = get->add_flag("--keys-only", line.get.keys_only, "Print no values");
  CLI::Option* count =
      get->add_flag("--count-only", line.get.count_only, "Print the number of keys only");
  CLI::Option* values = get->add_flag("--print-value-only", line.get.print_value_only,
                                      "Print no keys; a newline follows each value")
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
  // An std::optional would take an empty text for none.
  put->add_option_function<std::string>(
      "VALUE", [&line](const std::string& value) { line.value = value; },
      "The value; '-' or nothing: read from standard input, byte for byte. With "
      "nothing, an empty input is an error");
  put->footer(kFooter);
  CLI::App* del = app.add_subcommand("del", "Delete keys; prints how many there were");
  del->add_option("KEY", line.key, "The key")->required();
  del->add_flag("--prefix", line.prefix, "All keys that begin with KEY");
  del->footer(kFooter);
  CLI::App* txn = app.add_subcommand(
      "txn",
      "Run a transaction from standard input: compares, a blank line, what to do if all "
      "hold, a blank line, what to do otherwise");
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
  watch->add_option("--range-end", line.watch.range_end, "All keys from KEY to before this one")
      ->excludes(prefix);
  watch->add_option("--rev", line.watch.revision, "From this revision on; 0: from now on")
      ->transform(Whole(0));
  watch->add_flag("--prev-kv", line.watch.prev_kv, "Also print what was there before");
  watch->add_flag("--age", line.watch.age,
                  "Each second, to standard error: up to which revision everything was shown, and "
                  "how long ago a change could have happened that was not");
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
          "Print id, state, name, peer and client addresses, learner, and role: voter, "
          "learner, or joining (a learner that votes as soon as it keeps up)")
      ->footer(kFooter);
  CLI::App* add = member->add_subcommand(
      "add", "Make room for a new member, and print how to start it; it gets its vote by itself");
  add->add_option("NAME", line.member_name, "The new member's name")->required();
  AddPeerUrls(add, line, "Where the others reach it: http[s]://HOST:PORT")->required();
  add->add_flag("--learner", line.learner, "A non-voting standby: it stays a learner");
  add->footer(kFooter);
  CLI::App* replace = member->add_subcommand(
      "replace",
      "Put a new member in the place of one whose machine or data is lost, in one step; print how "
      "to start it");
  AddPeerUrls(replace, line, "Of the new member; without it: those of the old one");
  AddId(replace, line);
  AddId(member->add_subcommand("remove", "Remove a member; its process stops by itself"), line);
  AddId(member->add_subcommand("promote", "Give a learner that keeps up a vote"), line);
  AddId(member->add_subcommand("demote", "Make a voter a learner"), line);
  CLI::App* update = member->add_subcommand("update", "Change where the others reach a member");
  AddPeerUrls(update, line, "The new addresses: http[s]://HOST:PORT")->required();
  AddId(update, line);
  AddId(app.add_subcommand("move-leader", "Have the leader hand over to another voter"), line);
}

void AddSnapshotCommands(CLI::App& app, CommandLine& line) {
  CLI::App* snapshot =
      app.add_subcommand("snapshot", "Save, examine and restore a backup of everything");
  snapshot->require_subcommand(1);
  snapshot->footer(kFooter);
  CLI::App* save = snapshot->add_subcommand(
      "save", "Write all keys, leases and users of one revision to a file, whole or not at all");
  save->add_option("FILE", line.path, "The file; '-': standard output")->required();
  save->footer(kFooter);
  CLI::App* status = snapshot->add_subcommand("status", "Verify a backup, and say what it holds");
  status->add_option("FILE", line.path, "The file; '-': standard input")->required();
  status->footer(kFooter);
  CLI::App* restore = snapshot->add_subcommand(
      "restore",
      "Lay down a data directory with which a member of a new cluster starts; once per member");
  RestoreArgs& args = line.restore;
  restore
      ->add_option("SOURCE", args.source,
                   "A backup ('-': from standard input), or a directory of `backup`")
      ->required();
  restore->add_option("--data-dir", args.data_dir, "Of the member: new or empty")->required();
  restore->add_option("--name", args.name, "Of the member")->capture_default_str();
  restore
      ->add_option("--initial-cluster", args.initial_cluster,
                   "The members of the new cluster: NAME=URL[,NAME=URL...]")
      ->capture_default_str();
  restore
      ->add_option("--initial-cluster-token", args.initial_cluster_token,
                   "Another than that of the old cluster")
      ->capture_default_str();
  restore
      ->add_option("--initial-advertise-peer-urls", args.initial_advertise_peer_urls,
                   "Where the others reach this member")
      ->capture_default_str();
  restore->add_option("--revision", args.revision, "As of this revision; 0: the newest there is")
      ->transform(Whole(0));
  restore
      ->add_option("--bump-revision", args.bump_revision,
                   "Go on so many revisions further, with everything before marked compacted, so "
                   "that no client takes the new cluster for the old one; 0: go on where it was")
      ->transform(Whole(0, INT64_MAX / 2))
      ->capture_default_str();
  restore->add_flag("--mark-compacted", args.mark_compacted,
                    "What --bump-revision does anyway; for etcdutl's users");
  restore->add_flag(
      "--without-users", args.without_users,
      "Leave out all users and roles; auth is off then, unless root is given a password");
  AddWord(*restore, "--root-password-file", "FILE", args.root_password_file,
          "Holds a new password for root, who is made if need be; turns auth on");
  restore->footer(kFooter);
}

void AddBackupCommands(CLI::App& app, CommandLine& line) {
  CLI::App* backup = app.add_subcommand(
      "backup", "Add what is new to a directory of backups: increments behind a full one");
  BackupArgs& args = line.backup;
  backup->add_option("DIR", args.dir, "The directory; made if it is missing");
  backup->add_flag("--full", args.full, "Begin with a full backup in any case");
  backup->add_option("--every", line.every, "Go on for ever, each so often, such as 1m");
  backup
      ->add_option("--keep", args.keep,
                   "So many generations, each a full backup with its increments; 0: all")
      ->transform(Whole(0, 1'000'000));
  backup
      ->add_option("--increments", args.increments_max,
                   "Begin a new generation after so many increments")
      ->transform(Whole(1, 1'000'000))
      ->capture_default_str();
  backup->require_subcommand(0, 1);
  backup->footer(kFooter);
  for (const auto& [name, help] :
       {std::pair("verify", "Read everything in a directory of backups, and say what is unsound"),
        std::pair("list", "Show which revisions a directory of backups holds")}) {
    CLI::App* command = backup->add_subcommand(name, help);
    command->add_option("DIR", args.dir, "The directory")->required();
    command->footer(kFooter);
  }
}

void AddCacheCommands(CLI::App& app, CommandLine& line) {
  CLI::App* cache = app.add_subcommand(
      "cache", "Services' copies on this machine's disk, and overrides; no server is asked");
  cache->require_subcommand(1);
  cache->footer(kFooter);
  CacheArgs& args = line.cache;
  const auto add = [&](const std::string& name, const std::string& help) {
    CLI::App* command = cache->add_subcommand(name, help);
    command->add_option("DIR", args.dir, "The services' disk directory")->required();
    command->add_option("--prefix", args.prefix, "Of this mirrored prefix, exactly");
    command->footer(kFooter);
    return command;
  };
  add("show", "Show each copy: state, revision, size, age, and what that rests on");
  add("verify", "Read every byte; exit code 5 if something is damaged, 1 if nothing is there");
  add("export", "Print the records a service would begin with, a line of JSON each");
  CLI::App* override_command =
      add("override", "Serve other values than the store's, at once, whatever is down");
  override_command
      ->add_option("--put", args.put, "Serve this value; later ones add to earlier ones")
      ->type_name("KEY=VALUE")
      ->allow_extra_args(false);
  override_command->add_option("--delete", args.del, "Serve as if this key were not there")
      ->type_name("KEY")
      ->allow_extra_args(false);
  override_command->add_flag("--clear", args.clear, "Serve what the store has again");
  override_command->add_option("--note", args.note, "Why; shown to whoever looks");
}

void AddMigrate(CLI::App& app, CommandLine& line) {
  CLI::App* migrate = app.add_subcommand(
      "migrate", "Copy a live etcd (3.4 or later) or Holdfast into this store, and follow it");
  MigrateArgs& args = line.migrate;
  migrate->add_option("--from", args.from, "The source: host:port[,host:port...]")
      ->allow_extra_args(false)
      ->required();
  AddTlsOptions(*migrate, "--from-", "the source", args.from_tls);
  AddLoginOptions(*migrate, "--from-", "the source", line.from_login);
  migrate->add_option("--prefix", args.prefix, "Only keys that begin so");
  migrate->add_flag("--until-caught-up", args.until_caught_up,
                    "End once nothing is missing; otherwise follow until interrupted");
  migrate->add_flag("--verify", args.verify, "At the end compare all keys, values and leases");
  migrate->add_flag("--finish", args.finish,
                    "At the end remove the marker: this migration cannot be gone on with");
  migrate
      ->add_option("--bump-revision", args.bump_revision,
                   "With --finish the target goes on so many revisions beyond the source, with "
                   "everything before marked compacted; 0: leave its revision as it is")
      ->transform(Whole(0, INT64_MAX / 4))
      ->capture_default_str();
  migrate->add_flag("--force", args.force,
                    "Begin anew, even if the target is not empty: keys of the same name are "
                    "overwritten, others are left alone");
  CLI::Option* users = migrate->add_flag(
      "--users", args.users,
      "Also users with their passwords, and roles; --finish turns auth on if the source has it on");
  AddWord(*migrate, "--etcd-snapshot", "FILE", args.etcd_snapshot,
          "A current snapshot of the source, for the passwords; without it one is fetched")
      ->needs(users);
  migrate->add_option("--max-txn-ops", args.max_txn_ops, "As the target has it")
      ->transform(Whole(2, 100'000))
      ->capture_default_str();
  migrate->footer(kFooter);
}

CLI::App& AddCommand(CLI::App& parent, const char* name, const char* help) {
  return *parent.add_subcommand(name, help)->footer(kFooter);
}

void AddMaintenanceCommands(CLI::App& app, MaintenanceArgs& args) {
  CLI::App& alarm = *AddCommand(app, "alarm", "Show and clear alarms").require_subcommand(1);
  AddCommand(alarm, "list", "Print the alarms that are in force");
  AddCommand(alarm, "disarm", "Clear all alarms; one whose cause remains comes back");
  CLI::App& compact =
      AddCommand(app, "compact", "Drop the history before a revision, and free its space");
  compact.add_option("REVISION", args.revision, "The oldest revision that stays readable")
      ->transform(Whole(1));
  compact.add_flag("--all", args.all, "Keep only the newest revision");
  AddCommand(app, "defrag", "Free the space of deleted keys, on one endpoint after the other");
}

CLI::App& OfUser(CLI::App& command, AuthArgs& args) {
  command.add_option("USER", args.user, "The user's name")->check(FlawOfWord)->required();
  return command;
}

CLI::App& OfRole(CLI::App& command, AuthArgs& args) {
  command.add_option("ROLE", args.role, "The role's name")->check(FlawOfWord)->required();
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
  command.add_flag("--freshness", args.freshness,
                   "Print the answer's age to standard error, as is always done without a quorum");
  return command;
}

void AddNewPassword(CLI::App& command, AuthArgs& args) {
  CLI::Option* text =
      AddWord(command, "--new-user-password", "TEXT", args.password, "The new password");
  CLI::Option* file = AddWord(command, "--new-user-password-file", "FILE", args.password_file,
                              "Holds the new password")
                          ->excludes(text);
  AddWord(command, "--password-hash", "HASH", args.password_hash, "The new password's bcrypt hash")
      ->excludes(text, file);
  command.add_flag("--interactive", args.interactive,
                   "With =false a password that is typed is not asked for a second time");
}

void AddUserCommands(CLI::App& app, AuthArgs& args) {
  CLI::App& user = *AddCommand(app, "user", "Show and change users").require_subcommand(1);
  CLI::App& add = AddCommand(
      user, "add",
      "Add USER or USER:PASSWORD; a password that is not given is asked for, or read from a pipe");
  AddNewPassword(OfUser(add, args), args);
  add.add_flag("--no-password", args.no_password, "For a user whom a TLS certificate names")
      ->excludes("--new-user-password", "--new-user-password-file", "--password-hash");
  AddNewPassword(
      OfUser(AddCommand(user, "passwd", "Change a password, which ends the user's tokens"), args),
      args);
  OfUser(AddCommand(user, "delete", "Delete a user"), args);
  OfUser(AddAuthRead(user, "get", "Print a user's roles", args), args)
      .add_flag("--detail", args.detail, "With the permissions of each");
  AddAuthRead(user, "list", "Print the names of all users", args);
  OfRole(OfUser(AddCommand(user, "grant-role", "Give a user a role"), args), args);
  OfRole(OfUser(AddCommand(user, "revoke-role", "Take a role from a user"), args), args);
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
  OfRole(AddCommand(role, "add", "Add a role without permissions"), args);
  OfRole(AddCommand(role, "delete", "Delete a role, and take it from all users"), args);
  OfRole(AddAuthRead(role, "get", "Print a role's permissions", args), args);
  AddAuthRead(role, "list", "Print the names of all roles", args);
  CLI::App& grant =
      OfRole(AddCommand(role, "grant-permission", "Let a role read or write keys"), args);
  grant.add_option("TYPE", args.permission, "read, write or readwrite")
      ->check(CLI::IsMember({"read", "write", "readwrite"}, CLI::ignore_case))
      ->required();
  AddPermittedKeys(grant, args);
  CLI::App& revoke =
      AddCommand(role, "revoke-permission", "Take back a permission, named as it was granted");
  AddPermittedKeys(OfRole(revoke, args), args);
}

void AddAuthCommands(CLI::App& app, AuthArgs& args) {
  CLI::App& auth = *AddCommand(app, "auth", "Turn auth on and off; tokens, and the age of rights")
                        .require_subcommand(1);
  AddCommand(auth, "enable", "From now on every caller must log in; needs a user root");
  AddCommand(auth, "disable", "From now on anybody may do everything; users and roles stay");
  AddAuthRead(auth, "status", "Print whether auth is on, and its revision", args);
  CLI::App& limit =
      *AddCommand(auth, "limit", "For how long a member that is cut off honours rights")
           .require_subcommand(1);
  const auto parse = [&args](const std::string& text) {
    absl::Duration& age = args.max_age;
    if (absl::ParseDuration(text, &age) &&
        (age == absl::ZeroDuration() || (age >= kLimitMin && age <= kLimitMax))) {
      return;
    }
    throw CLI::ValidationError(
        "--max-age",
        fmt::format("'{}' is not a duration from {} to {}, such as 15m or 4h; 0 removes the limit",
                    base::Legible(text), absl::FormatDuration(kLimitMin),
                    absl::FormatDuration(kLimitMax)));
  };
  for (CLI::App* of : {&OfUser(AddCommand(limit, "user", "A user's logins and tokens"), args),
                       &OfRole(AddCommand(limit, "role", "What a role grants"), args)}) {
    of->add_option_function<std::string>("--max-age", parse, "Such as 15m or 4h; 0: no limit")
        ->required();
  }
  AddAuthRead(auth, "limits", "Print the users and roles that have a limit", args);
  AddCommand(auth, "whoami", "Print whom the server takes the caller for");
  AddCommand(auth, "token", "Log in and print the token, for --token-file or for HTTP");
  CLI::App& end = AddCommand(auth, "end-tokens", "End a user's logins now; the password stays");
  CLI::Option* user = end.add_option("USER", args.user, "The user's name")->check(FlawOfWord);
  end.add_flag("--all", args.all, "Those of all users")->excludes(user);
  AddCommand(auth, "rotate-key", "Sign tokens with a new key; nobody is logged out");
}

void AddRecover(CLI::App& auth, RecoverArgs& args) {
  CLI::App& recover = AddCommand(
      auth, "recover", "Replace root's lost password, on a majority of the members' machines");
  AddWord(recover, "--request", "FILE", args.request, "The same for all members")->required();
  CLI::Option* make = recover.add_flag("--new", args.make,
                                       "First: write the request, for the cluster at --endpoints");
  AddWord(recover, "--new-user-password-file", "FILE", args.password_file,
          "Holds root's new password; without it that is asked for")
      ->needs(make);
  AddWord(recover, "--data-dir", "DIR", args.data_dir,
          "Then: hand the request to the member that runs on this directory")
      ->excludes(make);
}

// The command that the line came to, such as `member add`.
const CLI::App& Chosen(const CLI::App& app) {
  const CLI::App* chosen = &app;
  while (!chosen->get_subcommands().empty()) chosen = chosen->get_subcommands().front();
  return *chosen;
}

std::string NameOf(const CLI::App& command) {
  const CLI::App* const parent = command.get_parent();
  return parent == nullptr ? command.get_name() : NameOf(*parent) + " " + command.get_name();
}

std::vector<std::string> CommandsOf(const CLI::App& command) {
  std::vector<std::string> names;
  for (const CLI::App* one : command.get_subcommands([](const CLI::App*) { return true; })) {
    names.push_back(one->get_name());
  }
  return names;
}

// With those of the commands above it, which may stand behind it too.
std::vector<std::string> OptionsOf(const CLI::App& command) {
  std::vector<std::string> names;
  for (const CLI::App* at = &command; at != nullptr; at = at->get_parent()) {
    for (const CLI::Option* option : at->get_options()) {
      for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
    }
  }
  return names;
}

// A word that has no place on the line may be a password.
std::string ShownOfExtra(const CLI::App& app, const std::string& extra) {
  if (extra.starts_with("--")) {
    const size_t equal = extra.find('=');
    return base::Legible(extra.substr(0, equal)) + (equal == std::string::npos ? "" : "=...");
  }
  const CLI::App& command = Chosen(app);
  const bool logs_in = app.count("--user") + app.count("--password") > 0 ||
                       (command.get_name() == "migrate" && command.count("--from-user") > 0);
  const bool sets_one = command.get_option_no_throw("--new-user-password-file") != nullptr;
  return logs_in || sets_one ? "..." : base::Legible(extra);
}

std::string TextOfExtra(const CLI::App& app, const std::string& extra) {
  const CLI::App& command = Chosen(app);
  const std::string name = NameOf(command);
  const std::string shown = ShownOfExtra(app, extra);
  if (extra.size() > 1 && extra.front() == '-') {
    const std::vector<std::string> options = OptionsOf(command);
    const std::string_view meant =
        extra.starts_with("--") ? base::Nearest(extra.substr(0, extra.find('=')), options) : "";
    if (!meant.empty()) return fmt::format("unknown option '{}': did you mean {}?", shown, meant);
    if (command.get_require_subcommand_min() > 0) return fmt::format("unknown option '{}'", shown);
    return fmt::format(
        "unknown option '{}'. If it is a key or a value, write -- before it: {} -- {}", shown, name,
        shown);
  }
  if (command.get_require_subcommand_min() > 0) {
    const std::vector<std::string> commands = CommandsOf(command);
    const std::string_view meant = base::Nearest(extra, commands);
    return fmt::format("unknown command '{}': {}", shown,
                       meant.empty() ? fmt::format("{} has {}", name, fmt::join(commands, ", "))
                                     : fmt::format("did you mean '{} {}'?", name, meant));
  }
  return fmt::format(
      "'{}' is one argument too many for {}: a text with blanks, or a list with blanks behind its "
      "commas, is written in quotes",
      shown, name);
}

// With the options that say which store is meant, and who calls; what the environment says, it
// will say again. Never with a password.
std::string ProgramOf(const CLI::App& app, const CommandLine& line) {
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

CLI::Validator Whole(int64_t min, int64_t max) {
  return CLI::Validator(
      [min, max](std::string& text) {
        const auto number = base::ParseWhole<int64_t>(text, min, max);
        if (!number.ok()) return std::string(base::Message(number.status()));
        text = fmt::to_string(*number);
        return std::string();
      },
      "");
}

void Declare(CLI::App& app, CommandLine& line) {
  app.name("holdfastctl");
  app.description("Keys and members of a Holdfast (or etcd v3) store.");
  app.set_version_flag("--version", "holdfastctl " HOLDFAST_VERSION);
  app.require_subcommand(1);
  app.fallthrough();  // the common options may stand behind the command too
  app.footer(kFooter);
  AddCommonOptions(app, line);
  AddGet(app, line);
  AddWrites(app, line);
  AddWatch(app, line);
  DeclareChanges(app, line);
  app.add_subcommand("status", "Show what each endpoint says about itself, and the age of its data")
      ->footer(kFooter);
  app.add_subcommand("clients",
                     "Show what the services that mirror prefixes say of themselves: id, name, "
                     "peer, prefix, link, source, revision, what they refuse and why, heard ago")
      ->footer(kFooter);
  AddCommand(*AddCommand(app, "endpoint", "Check each endpoint").require_subcommand(1), "health",
             "Whether there is no alarm, and each answers a linearizable read, if only with "
             "`permission denied`");
  AddMemberCommands(app, line);
  AddMaintenanceCommands(app, line.maintenance);
  AddUserCommands(app, line.auth);
  AddRoleCommands(app, line.auth);
  AddAuthCommands(app, line.auth);
  AddRecover(*app.get_subcommand("auth"), line.recover);
  DeclareAccounts(AddCommand(app, "accounts", "A service's own users, API keys and signers"),
                  line.accounts);
  AddSnapshotCommands(app, line);
  AddBackupCommands(app, line);
  AddCacheCommands(app, line);
  AddMigrate(app, line);
}

void RefuseEmptyLogins(int argc, char** argv) {
  for (int i = 1; i < argc && std::string_view(argv[i]) != "--"; ++i) {
    const std::string_view word = argv[i];
    if (!word.starts_with("--") || word.find('=') != word.size() - 1) continue;
    if (word.ends_with("-password=") || word.ends_with("-user=") || word == "--why=") {
      throw CLI::ValidationError(std::string(word.substr(0, word.size() - 1)), FlawOfWord(""));
    }
  }
}

void FinishCommandLine(const CLI::App& app, CommandLine& line) {
  for (auto* list : {&line.common.endpoints, &line.peer_urls, &line.migrate.from}) {
    SplitLists(*list);
  }
  line.common.json = line.output == "json";
  if (!absl::ParseDuration(line.timeout, &line.common.timeout) ||
      line.common.timeout <= absl::ZeroDuration()) {
    throw CLI::ValidationError(
        "--timeout", "'" + line.timeout + "' is not a duration above zero, such as 500ms or 5s");
  }
  if (app.count("--timeout") > 0) line.changes.work = line.maintenance.work = line.common.timeout;
  line.common.program = ProgramOf(app, line);
  line.get.consistency = ConsistencyOrThrow(line.consistency);
  const bool repeats = app.get_subcommand("backup")->count("--every") > 0;
  if (repeats && (!absl::ParseDuration(line.every, &line.backup.every) ||
                  line.backup.every <= absl::ZeroDuration())) {
    throw CLI::ValidationError("--every",
                               "'" + line.every + "' is not a duration above zero, such as 1m");
  }
}

std::string UsageText(const CLI::App& app, const CLI::ParseError& error) {
  const CLI::App& command = Chosen(app);
  const std::string name = NameOf(command);
  const bool extras = dynamic_cast<const CLI::ExtrasError*>(&error) != nullptr;
  // One that is taken for an option leaves its place empty.
  const bool missing = dynamic_cast<const CLI::RequiredError*>(&error) != nullptr;
  const std::vector<std::string> unknown = app.remaining(true);
  std::string text = error.what();
  if ((extras || missing) && !unknown.empty()) {
    text = TextOfExtra(app, unknown.front());
  } else if (missing && command.get_require_subcommand_min() > 0) {
    text =
        fmt::format("a command is missing: {} has {}", name, fmt::join(CommandsOf(command), ", "));
  }
  return fmt::format("holdfastctl: {}\n`{} --help` says more.\n", text, name);
}

}  // namespace holdfast::ctl
