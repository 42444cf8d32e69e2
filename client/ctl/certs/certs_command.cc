#include "client/ctl/certs/certs_command.h"

#include <algorithm>
#include <filesystem>
#include <set>

#include <fmt/format.h>
#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include "absl/time/clock.h"
#include "base/user_text.h"
#include "client/ctl/certs/cluster_directory.h"

namespace holdfast::ctl {
namespace {

// A file or directory that a command has written.
struct CertsOutput {
  std::string path;  // Relative to the cluster's directory.
  std::string advice;
};
using CertsResult = absl::StatusOr<std::vector<CertsOutput>>;

absl::StatusOr<std::vector<PlannedMember>> PlannedMembersOf(const CertsArgs& args) {
  std::vector<PlannedMember> members;
  for (const std::string& item : args.items) {
    const absl::StatusOr<PlannedMember> member = ParsePlannedMember(item);
    if (!member.ok()) return member.status();
    members.push_back(*member);
  }
  return members;
}

CertsOutput OutputForNewMember(const PlannedMember& member) {
  return {"members/" + member.name, "copy its files to /etc/holdfast on " + member.hosts.front()};
}

CertsOutput OutputForClient(const std::string& name) {
  return {"clients/" + name, "logs in as the user " + name +
                                 (name == "root" ? "" : ", which `user add` creates if it is new")};
}

CertsResult InitCerts(const CertsArgs& args, Io io) {
  if (std::filesystem::path(args.dir).filename().string().find('=') != std::string::npos) {
    return absl::InvalidArgumentError(
        "the first argument is the directory to create: certs init DIR NAME=HOST...");
  }
  const auto members = PlannedMembersOf(args);
  if (!members.ok()) return members.status();
  const auto directory = ClusterDirectory::Create(args.dir, *members, absl::Now(), args.days);
  if (!directory.ok()) return directory.status();
  if (members->size() < 3) {
    io.err << "holdfastctl: warning: with fewer than three members, losing one stops all writes\n";
  }
  std::vector<CertsOutput> written;
  for (const PlannedMember& member : *members) written.push_back(OutputForNewMember(member));
  written.push_back(OutputForClient("root"));
  return written;
}

CertsResult IssueMemberCerts(ClusterDirectory& directory, const std::string& text) {
  const absl::StatusOr<PlannedMember> member = ParsePlannedMember(text);
  if (!member.ok()) return member.status();
  const absl::StatusOr<bool> is_new = directory.IssueMember(*member);
  if (!is_new.ok()) return is_new.status();
  if (*is_new && !member->hosts.empty()) return std::vector{OutputForNewMember(*member)};
  return std::vector{CertsOutput{"members/" + member->name,
                                 "renewed; copy its .crt and .key files to the member"}};
}

// Returns the certificate files that `args` name. A directory stands for the certificates in it.
absl::StatusOr<std::set<std::string>> CertificateFilesOf(const CertsArgs& args) {
  std::set<std::string> files;
  for (const std::string& item : args.items) {
    std::error_code error;
    bool found = false;
    for (std::filesystem::directory_iterator entry(item, error), end; !error && entry != end;
         entry.increment(error)) {
      if (entry->path().extension() != ".crt") continue;
      files.insert(entry->path());
      found = true;
    }
    if (found) continue;
    if (!std::filesystem::exists(item, error) || std::filesystem::is_directory(item, error)) {
      return absl::InvalidArgumentError(
          fmt::format("there is no certificate at \"{0}\"; name a file, {1}/issued/clients/NAME or "
                      "{1}/issued/members/NAME",
                      base::EscapeForMessage(item), base::EscapeForMessage(args.dir)));
    }
    files.insert(item);
  }
  return files;
}

CertsResult RevokeCerts(ClusterDirectory& directory, const CertsArgs& args, Io io) {
  const absl::StatusOr<std::set<std::string>> files = CertificateFilesOf(args);
  if (!files.ok()) return files.status();
  if (absl::Status status = directory.Revoke({files->begin(), files->end()}); !status.ok()) {
    return status;
  }
  for (const std::string& file : *files)
    io.err << "Revoked " << base::EscapeForMessage(file) << "\n";
  if (std::ranges::any_of(*files, [](auto& file) { return file.find("issued/") == file.npos; })) {
    io.err << "holdfastctl: warning: earlier certificates of the same name stay valid; to revoke "
              "them too, name their directory under "
           << base::EscapeForMessage(args.dir) << "/issued\n";
  }
  return std::vector{CertsOutput{
      "members", "the revocation takes effect when you copy the .crl files to every member"}};
}

CertsResult RunCertsCommand(std::string_view command, const CertsArgs& args, Io io) {
  if (command == "init") return InitCerts(args, io);
  auto directory = OpenClusterDirectory(args);
  if (!directory.ok()) return directory.status();
  const std::string& first = args.items.front();
  if (command == "member") return IssueMemberCerts(*directory, first);
  if (command == "client") {
    if (absl::Status status = directory->IssueClient(first); !status.ok()) return status;
    return std::vector{OutputForClient(first)};
  }
  return RevokeCerts(*directory, args, io);
}

}  // namespace

absl::StatusOr<ClusterDirectory> OpenClusterDirectory(const CertsArgs& args) {
  return ClusterDirectory::Open(args.dir, absl::Now(), args.days);
}

void DeclareCerts(CLI::App& group, CertsArgs& args) {
  group.require_subcommand(1);
  group.footer(
      "Example:\n"
      "  holdfastctl certs init prod a=10.0.0.1 b=10.0.0.2 c=10.0.0.3\n"
      "  holdfastctl certs client prod edge\n"
      "  holdfastctl certs revoke prod prod/issued/clients/edge\n\n"
      "Exit codes:\n  0  success\n  2  invalid arguments\n  5  a file cannot be read or written");
  const auto add = [&](const std::string& name, const std::string& help, const std::string& item,
                       const std::string& item_help) {
    CLI::App* command = group.add_subcommand(name, help);
    command->footer(group.get_footer());
    command->add_option("DIR", args.dir, "The directory that holds the cluster's CAs")
        ->required()
        ->check([](const std::string& text) { return text.empty() ? "it is empty" : ""; });
    if (name != "revoke") {
      command->add_option("--days", args.days, "How long the certificates are valid, up to 3650")
          ->check(CLI::Range(1, ClusterDirectory::kCaDays).description(""))
          ->capture_default_str();
    }
    return command->add_option(item, args.items, item_help)->required();
  };
  add("init", "Create the CAs, each member's certificates and settings, and a client for root",
      "MEMBER", "NAME=HOST for each member; further hosts for its certificates follow a comma");
  add("member", "Renew a member's certificates, or prepare a member that joins the cluster",
      "MEMBER", "NAME for a renewal, or NAME=HOST")
      ->expected(1)
      ->allow_extra_args(false);
  add("client", "Issue or renew a client certificate", "USER", "The user as which it logs in")
      ->expected(1)
      ->allow_extra_args(false);
  add("revoke", "Add certificates to the revocation lists", "FILE",
      "A certificate, or a directory of them such as DIR/issued/clients/NAME");
}

ExitCode RunCerts(std::string_view command, const Common& common, const CertsArgs& args, Io io) {
  const CertsResult written = RunCertsCommand(command, args, io);
  if (!written.ok()) return Complain(written.status(), io.err);
  nlohmann::json paths = nlohmann::json::array();
  for (const CertsOutput& output : *written) {
    const std::string path = args.dir + (args.dir.ends_with('/') ? "" : "/") + output.path;
    paths.push_back(path);
    if (!common.json) io.out << path << ": " << output.advice << "\n";
  }
  if (common.json) {
    io.out << nlohmann::json{{"written", paths}}.dump(-1, ' ', false,
                                                      nlohmann::json::error_handler_t::replace)
           << "\n";
  }
  return kOk;
}

}  // namespace holdfast::ctl
