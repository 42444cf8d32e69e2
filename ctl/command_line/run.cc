#include "ctl/command_line/run.h"

#include <ostream>
#include <string>
#include <string_view>
#include <vector>

#include <CLI/CLI.hpp>

#include "base/command_line.h"
#include "base/strings.h"
#include "client/config/tls_files.h"
#include "ctl/backup/backup_directory.h"
#include "ctl/backup/restore_point.h"
#include "ctl/clients/clients_command.h"
#include "ctl/clients/doctor_command.h"
#include "ctl/command_line/command_line.h"
#include "ctl/command_line/usage_text.h"
#include "ctl/command_line/variables.h"
#include "ctl/common/piped_secrets.h"
#include "ctl/keys/key_commands.h"
#include "ctl/members/member_commands.h"
#include "ctl/members/status_commands.h"

namespace holdfast::ctl {
namespace {

ExitCode RunSnapshot(const CLI::App& snapshot, const CommandLine& line, Io io) {
  const Common& common = line.common;
  if (snapshot.got_subcommand("save")) return SnapshotSave(common, line.path, io);
  if (snapshot.got_subcommand("restore")) return SnapshotRestore(common, line.restore, io);
  if (snapshot.got_subcommand("drill")) return SnapshotDrill(common, line.restore, line.drill, io);
  const TableStyle style = line.output == "table" ? TableStyle::kTable : TableStyle::kSimple;
  return SnapshotStatus(common, line.path, style, io);
}

ExitCode RunBackup(const CLI::App& backup, const CommandLine& line, Io io) {
  if (backup.got_subcommand("verify")) {
    return BackupVerify(line.common, line.backup.dir, io);
  }
  if (line.backup.lists_files)
    return ListRestoreFiles(line.common, line.backup.dir, line.restore.point, io);
  if (backup.got_subcommand("list")) return BackupList(line.common, line.backup.dir, io);
  if (line.backup.dir.empty()) {
    io.err << "holdfastctl: backup needs a DIR, or verify or list\n";
    return kUsage;
  }
  return Backup(line.common, line.backup, io);
}

ExitCode RunCache(const CLI::App& cache, const CommandLine& line, Io io) {
  if (cache.got_subcommand("override")) {
    return CacheOverride(line.common, line.cache, io);
  }
  const auto machine = internal::Surroundings::OfThisMachine();
  if (cache.got_subcommand("verify")) {
    return CacheVerify(line.common, line.cache, machine, io);
  }
  if (cache.got_subcommand("export")) {
    return CacheExport(line.common, line.cache, machine, io);
  }
  return CacheShow(line.common, line.cache, machine, io);
}

ExitCode RunMember(const CLI::App& member, const CommandLine& line, Io io) {
  const Common& common = line.common;
  const std::string& id = line.member_id;
  if (member.got_subcommand("add")) {
    return AddMember(common, line.member_name, line.peer_urls, line.learner, io);
  }
  if (member.got_subcommand("replace")) {
    return ReplaceMember(common, id, line.peer_urls, io);
  }
  if (member.got_subcommand("remove")) return RemoveMember(common, id, io);
  if (member.got_subcommand("promote")) return PromoteMember(common, id, io);
  if (member.got_subcommand("demote")) return DemoteMember(common, id, io);
  if (member.got_subcommand("update")) return UpdateMember(common, id, line.peer_urls, io);
  return ListMembers(common, io);
}

ExitCode RunRollouts(const std::string& command, const CommandLine& line, Io io) {
  const auto run = command == "set" || command == "limit" ? SetRule
                   : command == "remove"                  ? RemoveRule
                   : command == "list"                    ? ListRules
                   : command == "status"                  ? ShowRollouts
                                                          : SteerRollout;
  return run(line.common, line.rollouts, io);
}

bool IsAuthRecover(const CLI::App& app) {
  return app.get_subcommand("auth")->got_subcommand("recover");
}

ExitCode RunSelectedCommand(const CLI::App& app, CommandLine& line, Io io) {
  if (IsAuthRecover(app)) return RecoverRoot(line.common, line.recover, io);
  if (app.got_subcommand("get")) return Get(line.common, line.get, io);
  if (app.got_subcommand("put")) return Put(line.common, line.key, line.value, io, line.attributes);
  if (app.got_subcommand("del")) return Delete(line.common, line.key, line.prefix, io);
  if (app.got_subcommand("txn")) return RunTxn(line.common, io);
  if (app.got_subcommand("watch")) return Watch(line.common, line.watch, io);
  if (app.got_subcommand("apply")) return ApplyFiles(line.common, line.files, io);
  if (app.got_subcommand("export")) return ExportFiles(line.common, line.files, io);
  if (app.got_subcommand("history")) return ShowHistory(line.common, line.changes, io);
  if (app.got_subcommand("diff")) return ShowDiff(line.common, line.changes, io);
  if (app.got_subcommand("accept")) return AcceptPrefix(line.common, line.changes, io);
  if (app.got_subcommand("rollback") || app.got_subcommand("undo")) {
    return (line.changes.abandon ? AbandonRollback : RunRevert)(line.common, line.changes, io);
  }
  if (app.got_subcommand("canary")) return RunCanary(line.common, line.rollouts, io);
  if (app.got_subcommand("doctor")) return RunDoctor(line.common, io);
  if (app.got_subcommand("clients")) return Clients(line.common, io);
  if (app.got_subcommand("status")) return Status(line.common, io);
  if (app.got_subcommand("move-leader")) {
    return MoveLeaderTo(line.common, line.member_id, io);
  }
  if (app.got_subcommand("snapshot")) return RunSnapshot(*app.get_subcommand("snapshot"), line, io);
  if (app.got_subcommand("backup")) return RunBackup(*app.get_subcommand("backup"), line, io);
  if (app.got_subcommand("cache")) return RunCache(*app.get_subcommand("cache"), line, io);
  if (app.got_subcommand("migrate")) return Migrate(line.common, line.migrate, io);
  if (app.got_subcommand("endpoint")) return Health(line.common, io);
  if (app.got_subcommand("compact")) return CompactHistory(line.common, line.maintenance, io);
  if (app.got_subcommand("defrag")) return DefragmentMembers(line.common, line.maintenance, io);
  const CLI::App& group = *app.get_subcommands().front();
  if (group.get_name() == "alarm") {
    return (group.got_subcommand("list") ? ListAlarms : DisarmAlarms)(line.common, io);
  }
  if (group.get_name() == "rule" || group.get_name() == "rollout") {
    return RunRollouts(group.get_subcommands().front()->get_name(), line, io);
  }
  if (group.get_name() == "member") return RunMember(group, line, io);
  if (group.get_name() == "store") {
    return RunStore(group.get_subcommands().front()->get_name(), line.common, line.store, io);
  }
  if (group.get_name() == "service") {
    return (group.got_subcommand("add") ? AddService : RemoveService)(line.common, line.service,
                                                                      io);
  }
  if (group.get_name() == "cluster") {
    return RunCluster(group.get_subcommands().front()->get_name(), line.common, line.cluster, io);
  }
  if (group.get_name() == "certs") {
    return RunCerts(group.get_subcommands().front()->get_name(), line.common, line.certs, io);
  }
  if (group.get_name() == "accounts") {
    return RunAccounts(group.get_subcommands().front()->get_name(), line.common, line.accounts, io);
  }
  return RunAuthCommand(group.get_name() + " " + group.get_subcommands().front()->get_name(),
                        line.common, line.auth, io);
}

// Returns whether the command connects to a server. Commands that work only on local files need no
// TLS key and no password, even if the environment names one.
bool ConnectsToServer(const CLI::App& app) {
  const CLI::App& command = *app.get_subcommands().front();
  if (IsAuthRecover(app)) return command.get_subcommand("recover")->count("--new") > 0;
  if (command.get_name() == "store") return !command.got_subcommand("undo");
  if (command.get_name() == "snapshot") return command.got_subcommand("save");
  if (command.get_name() == "backup") return command.get_subcommands().empty();
  if (command.get_name() == "certs") return LoginOfRevoke(app) == RevokeLogin::kUsual;
  return command.get_name() != "cache";
}

// Returns whether the TLS options and their files are valid. Prints the error if they are not.
bool TlsIsUsable(std::string_view whose, const std::vector<std::string>& endpoints,
                 const TlsOptions& tls, Io io) {
  if (!tls.given()) return true;
  absl::Status status = ClientOptions{.endpoints = endpoints, .tls = tls}.Validate();
  if (status.ok()) status = internal::TlsFiles(tls).Read().problem;
  if (!status.ok()) io.err << "holdfastctl: " << whose << base::Message(status) << "\n";
  return status.ok();
}

bool InputIsData(const CLI::App& app, const CommandLine& line) {
  return app.got_subcommand("txn") ||
         (app.got_subcommand("put") && line.value.value_or("-") == "-") ||
         line.restore.source == "-";
}

// Copies the secrets that come from pipes. On failure, prints the error and returns false.
bool ReadPipes(const CLI::App& app, CommandLine& line, Io io) {
  std::vector<std::string*> paths = {&line.auth.password_file, &line.accounts.password_file,
                                     &line.recover.password_file, &line.restore.root_password_file};
  if (ConnectsToServer(app)) {
    for (TlsOptions* const tls : {&line.common.tls, &line.migrate.from_tls}) {
      paths.insert(paths.end(), {&tls->ca_file, &tls->cert_file, &tls->key_file});
    }
    for (LoginArgs* const login : {&line.login, &line.from_login}) {
      paths.insert(paths.end(), {&login->password_file, &login->token_file});
    }
  }
  const absl::Status status = CopyPipedSecrets(paths, InputIsData(app, line));
  if (!status.ok()) io.err << "holdfastctl: " << base::Message(status) << "\n";
  return status.ok();
}

// Returns whether the command supports `-w table`. `status` always prints a table.
bool HasTable(const CLI::App& app) {
  return app.got_subcommand("status") || app.get_subcommand("member")->got_subcommand("list") ||
         app.get_subcommand("snapshot")->got_subcommand("status");
}

// Reads the credentials, prompting if necessary. On failure, prints the error and returns false.
bool FindCredentials(const CLI::App& app, CommandLine& line, Io io) {
  if (IsAuthRecover(app)) return true;  // The environment holds the lost password.
  const bool input_is_data = InputIsData(app, line);
  const auto find = [&](const LoginArgs& args, const char* lead, Credentials& credentials) {
    const auto found = CredentialsOf(args, lead, input_is_data, io);
    if (!found.ok()) io.err << "holdfastctl: " << base::Message(found.status()) << "\n";
    credentials = found.value_or(Credentials());
    return found.ok();
  };
  return find(line.login, "--", line.common.credentials) &&
         find(line.from_login, "--from-", line.migrate.from_credentials);
}

}  // namespace

int RunCommandLine(int argc, char** argv, Io io) {
  CLI::App app;
  CommandLine line;
  DeclareCommandLine(app, line);
  try {
    RejectEmptyOptionValues(argc, argv);
    base::ParseCommandLine(app, {argv + 1, argv + argc});
    FinishCommandLine(app, line);
    if (!ApplyServiceDir(app, line.service, line.common)) {
      if (ConnectsToServer(app)) CheckVariables(app);
      if (!IsAuthRecover(app)) line.login = WithEnvironmentDefaults(line.login);
    }
  } catch (const CLI::ParseError& error) {
    if (error.get_exit_code() == 0) return app.exit(error, io.out, io.err);  // --help
    io.err << UsageText(app, error);
    return kUsage;
  }
  if (line.common.table && !HasTable(app)) {
    io.err << "holdfastctl: warning: this command has no table, so -w table has no effect\n";
  }
  if (!ReadPipes(app, line, io)) return kUsage;
  if (ConnectsToServer(app) &&
      !(TlsIsUsable("", line.common.endpoints, line.common.tls, io) &&
        TlsIsUsable("the source: ", line.migrate.from, line.migrate.from_tls, io) &&
        FindCredentials(app, line, io))) {
    return kUsage;
  }
  return RunSelectedCommand(app, line, io);
}

}  // namespace holdfast::ctl
