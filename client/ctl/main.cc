// holdfastctl: keys and members of a Holdfast (or etcd v3) store from the command line.
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <string>
#include <string_view>
#include <vector>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "base/command_line.h"
#include "base/grpc_log_sink.h"
#include "base/standard_output.h"
#include "base/strings.h"
#include "client/config/tls_files.h"
#include "client/ctl/clients/clients_command.h"
#include "client/ctl/command_line.h"
#include "client/ctl/members/member_commands.h"
#include "client/ctl/piped_secrets.h"

namespace holdfast::ctl {
namespace {

Io::Sink SinkOfOutput() {
  if (isatty(STDOUT_FILENO) == 1) return Io::Sink::kTerminal;
  struct stat output = {};
  const bool file = fstat(STDOUT_FILENO, &output) == 0 && S_ISREG(output.st_mode);
  return file ? Io::Sink::kFile : Io::Sink::kPipe;
}

Io Console() { return {std::cin, std::cout, std::cerr, isatty(STDIN_FILENO) == 1, SinkOfOutput()}; }

ExitCode RunSnapshot(const CLI::App& snapshot, const CommandLine& line) {
  const Common& common = line.common;
  if (snapshot.got_subcommand("save")) return SnapshotSave(common, line.path, Console());
  if (snapshot.got_subcommand("restore")) return SnapshotRestore(common, line.restore, Console());
  const TableStyle style = line.output == "table" ? TableStyle::kTable : TableStyle::kSimple;
  return SnapshotStatus(common, line.path, style, Console());
}

ExitCode RunBackup(const CLI::App& backup, const CommandLine& line) {
  if (backup.got_subcommand("verify")) {
    return BackupVerify(line.common, line.backup.dir, Console());
  }
  if (backup.got_subcommand("list")) return BackupList(line.common, line.backup.dir, Console());
  if (line.backup.dir.empty()) {
    std::cerr << "holdfastctl: backup needs a DIR, or verify or list\n";
    return kUsage;
  }
  return Backup(line.common, line.backup, Console());
}

ExitCode RunCache(const CLI::App& cache, const CommandLine& line) {
  if (cache.got_subcommand("override")) {
    return CacheOverride(line.common, line.cache, Console());
  }
  const auto machine = internal::Surroundings::OfThisMachine();
  if (cache.got_subcommand("verify")) {
    return CacheVerify(line.common, line.cache, machine, Console());
  }
  if (cache.got_subcommand("export")) {
    return CacheExport(line.common, line.cache, machine, Console());
  }
  return CacheShow(line.common, line.cache, machine, Console());
}

ExitCode RunMember(const CLI::App& member, const CommandLine& line) {
  const Common& common = line.common;
  const std::string& id = line.member_id;
  if (member.got_subcommand("add")) {
    return AddMember(common, line.member_name, line.peer_urls, line.learner, Console());
  }
  if (member.got_subcommand("replace")) {
    return ReplaceMember(common, id, line.peer_urls, Console());
  }
  if (member.got_subcommand("remove")) return RemoveMember(common, id, Console());
  if (member.got_subcommand("promote")) return PromoteMember(common, id, Console());
  if (member.got_subcommand("demote")) return DemoteMember(common, id, Console());
  if (member.got_subcommand("update")) return UpdateMember(common, id, line.peer_urls, Console());
  return ListMembers(common, Console());
}

ExitCode RunRollouts(const std::string& command, const CommandLine& line) {
  const auto run = command == "set"      ? SetRule
                   : command == "remove" ? RemoveRule
                   : command == "list"   ? ListRules
                   : command == "status" ? ShowRollouts
                                         : SteerRollout;
  return run(line.common, line.rollouts, Console());
}

bool Recovers(const CLI::App& app) { return app.get_subcommand("auth")->got_subcommand("recover"); }

ExitCode RunChosen(const CLI::App& app, CommandLine& line) {
  if (Recovers(app)) return RecoverRoot(line.common, line.recover, Console());
  if (app.got_subcommand("get")) return Get(line.common, line.get, Console());
  if (app.got_subcommand("put"))
    return Put(line.common, line.key, line.value, Console(), line.attributes);
  if (app.got_subcommand("del")) return Delete(line.common, line.key, line.prefix, Console());
  if (app.got_subcommand("txn")) return RunTxn(line.common, Console());
  if (app.got_subcommand("watch")) return Watch(line.common, line.watch, Console());
  if (app.got_subcommand("apply")) return ApplyFiles(line.common, line.files, Console());
  if (app.got_subcommand("export")) return ExportFiles(line.common, line.files, Console());
  if (app.got_subcommand("history")) return ShowHistory(line.common, line.changes, Console());
  if (app.got_subcommand("diff")) return ShowDiff(line.common, line.changes, Console());
  if (app.got_subcommand("accept")) return AcceptPrefix(line.common, line.changes, Console());
  if (app.got_subcommand("rollback") || app.got_subcommand("undo")) {
    return (line.changes.abandon ? AbandonRollback : TakeBack)(line.common, line.changes,
                                                               Console());
  }
  if (app.got_subcommand("canary")) return RunCanary(line.common, line.rollouts, Console());
  if (app.got_subcommand("clients")) return Clients(line.common, Console());
  if (app.got_subcommand("status")) return Status(line.common, Console());
  if (app.got_subcommand("move-leader")) {
    return MoveLeaderTo(line.common, line.member_id, Console());
  }
  if (app.got_subcommand("snapshot")) return RunSnapshot(*app.get_subcommand("snapshot"), line);
  if (app.got_subcommand("backup")) return RunBackup(*app.get_subcommand("backup"), line);
  if (app.got_subcommand("cache")) return RunCache(*app.get_subcommand("cache"), line);
  if (app.got_subcommand("migrate")) return Migrate(line.common, line.migrate, Console());
  if (app.got_subcommand("endpoint")) return Health(line.common, Console());
  if (app.got_subcommand("compact"))
    return CompactHistory(line.common, line.maintenance, Console());
  if (app.got_subcommand("defrag"))
    return DefragmentMembers(line.common, line.maintenance, Console());
  const CLI::App& group = *app.get_subcommands().front();
  if (group.get_name() == "alarm") {
    return (group.got_subcommand("list") ? ListAlarms : DisarmAlarms)(line.common, Console());
  }
  if (group.get_name() == "rule" || group.get_name() == "rollout") {
    return RunRollouts(group.get_subcommands().front()->get_name(), line);
  }
  if (group.get_name() == "member") return RunMember(group, line);
  if (group.get_name() == "certs") {
    return RunCerts(group.get_subcommands().front()->get_name(), line.common, line.certs,
                    Console());
  }
  if (group.get_name() == "accounts") {
    return RunAccounts(group.get_subcommands().front()->get_name(), line.common, line.accounts,
                       Console());
  }
  return RunAuthCommand(group.get_name() + " " + group.get_subcommands().front()->get_name(),
                        line.common, line.auth, Console());
}

// What works on files alone needs no key and no password, whatever the environment names.
bool Dials(const CLI::App& app) {
  const CLI::App& command = *app.get_subcommands().front();
  if (Recovers(app)) return command.get_subcommand("recover")->count("--new") > 0;
  if (command.get_name() == "snapshot") return command.got_subcommand("save");
  if (command.get_name() == "backup") return command.get_subcommands().empty();
  return command.get_name() != "cache" && command.get_name() != "certs";
}

// Says why not.
bool TlsIsUsable(std::string_view whose, const std::vector<std::string>& endpoints,
                 const TlsOptions& tls) {
  if (!tls.given()) return true;
  absl::Status status = ClientOptions{.endpoints = endpoints, .tls = tls}.Validate();
  if (status.ok()) status = internal::TlsFiles(tls).Read().problem;
  if (!status.ok()) std::cerr << "holdfastctl: " << whose << base::Message(status) << "\n";
  return status.ok();
}

bool InputIsData(const CLI::App& app, const CommandLine& line) {
  return app.got_subcommand("txn") ||
         (app.got_subcommand("put") && line.value.value_or("-") == "-") ||
         line.restore.source == "-";
}

// Says why not.
bool ReadPipes(const CLI::App& app, CommandLine& line) {
  std::vector<std::string*> paths = {&line.auth.password_file, &line.accounts.password_file,
                                     &line.recover.password_file, &line.restore.root_password_file};
  if (Dials(app)) {
    for (TlsOptions* const tls : {&line.common.tls, &line.migrate.from_tls}) {
      paths.insert(paths.end(), {&tls->ca_file, &tls->cert_file, &tls->key_file});
    }
    for (LoginArgs* const login : {&line.login, &line.from_login}) {
      paths.insert(paths.end(), {&login->password_file, &login->token_file});
    }
  }
  const absl::Status status = CopyPipedSecrets(paths, InputIsData(app, line));
  if (!status.ok()) std::cerr << "holdfastctl: " << base::Message(status) << "\n";
  return status.ok();
}

// `status` prints a table in any case.
bool HasTable(const CLI::App& app) {
  return app.got_subcommand("status") || app.get_subcommand("member")->got_subcommand("list") ||
         app.get_subcommand("snapshot")->got_subcommand("status");
}

// Says why not.
bool FindCredentials(const CLI::App& app, CommandLine& line) {
  if (Recovers(app)) return true;  // what the environment names is the password that was lost
  const bool input_is_data = InputIsData(app, line);
  const auto find = [&](const LoginArgs& args, const char* lead, Credentials& credentials) {
    const auto found = CredentialsOf(args, lead, input_is_data, Console());
    if (!found.ok()) std::cerr << "holdfastctl: " << base::Message(found.status()) << "\n";
    credentials = found.value_or(Credentials());
    return found.ok();
  };
  return find(line.login, "--", line.common.credentials) &&
         find(line.from_login, "--from-", line.migrate.from_credentials);
}

// gRPC writes up to three lines for each handshake that fails, and calls a refusal "corruption".
// Only the server's alert adds to our own message.
void LogOfGrpc(const base::GrpcLogLine& line) {
  static std::atomic<bool> alert_told = false;
  const std::string_view file = line.file;
  const std::string_view text = line.text;
  const size_t alert = text.find(" alert ");
  if (!file.ends_with("ssl_transport_security.cc") && !file.ends_with("secure_endpoint.cc")) {
    if (line.is_error) std::fputs(fmt::format("holdfastctl: gRPC: {}\n", text).c_str(), stderr);
  } else if (alert != text.npos && !alert_told.exchange(true)) {
    std::fputs(fmt::format("holdfastctl: a server sent the TLS{}\n", text.substr(alert)).c_str(),
               stderr);
  }
}

int Main(int argc, char** argv) {
  CLI::App app;
  CommandLine line;
  Declare(app, line);
  try {
    RefuseEmptyLogins(argc, argv);
    base::ParseCommandLine(app, {argv + 1, argv + argc});
    FinishCommandLine(app, line);
  } catch (const CLI::ParseError& error) {
    if (error.get_exit_code() == 0) return app.exit(error, std::cout, std::cerr);  // --help
    std::cerr << UsageText(app, error);
    return kUsage;
  }
  if (line.common.table && !HasTable(app)) {
    std::cerr << "holdfastctl: warning: this command has no table, so -w table has no effect\n";
  }
  if (!Recovers(app)) line.login = WithVariables(line.login);
  if (!ReadPipes(app, line)) return kUsage;
  if (Dials(app) && !(TlsIsUsable("", line.common.endpoints, line.common.tls) &&
                      TlsIsUsable("the source: ", line.migrate.from, line.migrate.from_tls) &&
                      FindCredentials(app, line))) {
    return kUsage;
  }
  if (std::getenv("GRPC_VERBOSITY") == nullptr) base::SetGrpcLogSink(LogOfGrpc);
  return RunChosen(app, line);
}

}  // namespace
}  // namespace holdfast::ctl

int main(int argc, char** argv) {
  holdfast::base::StandardOutput output("holdfastctl");
  const int code = holdfast::ctl::Main(argc, argv);
  // 0 and 1 say that the result is on standard output.
  return output.Finish() || code > holdfast::ctl::kNotFound ? code : holdfast::ctl::kRefused;
}
