#include "ctl/certs/certs_command.h"

#include <filesystem>

#include <fmt/format.h>
#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include "absl/time/clock.h"
#include "base/user_text.h"
#include "ctl/certs/cluster_directory.h"

namespace holdfast::ctl {
namespace {

// A file or directory that a command has written.
struct CertsOutput {
  std::string path;  // Relative to the cluster's directory.
  std::string advice;
};
using CertsResult = absl::StatusOr<std::vector<CertsOutput>>;

constexpr const char* kMemberIsRenewed = "renewed; `cluster install` copies it to the member";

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
  return {"members/" + member.name, "its files belong in /etc/holdfast on " + member.hosts.front()};
}

CertsOutput OutputForClient(const std::string& name) {
  return {
      "clients/" + name,
      "logs in as the user " + name +
          (name == "root" ? "" : "; copy it to that user, whom `user add` creates if it is new")};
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
  return std::vector{CertsOutput{"members/" + member->name, kMemberIsRenewed}};
}

CertsResult RenewCerts(ClusterDirectory& directory, const CertsArgs& args, Io io) {
  const auto renewal = directory.Renew(args.within_days ? absl::Hours(24) * *args.within_days
                                                        : absl::InfiniteDuration());
  if (!renewal.ok()) return renewal.status();
  for (const std::string& owner : renewal->revoked) {
    io.err << fmt::format(
        "holdfastctl: {} is revoked, and was left out; `certs {}` would let it in again\n",
        base::EscapeForMessage(owner), owner.starts_with("members/") ? "member" : "client");
  }
  std::vector<CertsOutput> written;
  for (const std::string& owner : renewal->renewed) {
    written.push_back({owner, owner.starts_with("members/") ? kMemberIsRenewed
                              : owner == "clients/root"     ? "renewed"
                                                        : "renewed; copy it to its user again"});
  }
  return written;
}

CertsResult RunCertsCommand(std::string_view command, const CertsArgs& args, Io io) {
  if (command == "init") return InitCerts(args, io);
  auto directory = OpenClusterDirectory(args);
  if (!directory.ok()) return directory.status();
  if (command == "renew") return RenewCerts(*directory, args, io);
  const std::string& first = args.items.front();
  if (command == "member") return IssueMemberCerts(*directory, first);
  if (absl::Status status = directory->IssueClient(first); !status.ok()) return status;
  return std::vector{OutputForClient(first)};
}

}  // namespace

absl::StatusOr<ClusterDirectory> OpenClusterDirectory(const CertsArgs& args) {
  return ClusterDirectory::Open(args.dir, absl::Now(), args.days);
}

void AddDirectoryArgument(CLI::App& command, CertsArgs& args) {
  command.add_option("DIR", args.dir, "The directory that holds the cluster's CAs")
      ->required()
      ->check([](const std::string& text) { return text.empty() ? "it is empty" : ""; });
}

void AddDaysOption(CLI::App& command, CertsArgs& args) {
  command.add_option("--days", args.days, "How long new certificates are valid, up to 3650")
      ->check(CLI::Range(1, ClusterDirectory::kCaDays).description(""))
      ->capture_default_str();
}

void DeclareCerts(CLI::App& group, CertsArgs& args) {
  group.require_subcommand(1);
  group.footer(
      "Example:\n"
      "  holdfastctl certs init prod a=10.0.0.1 b=10.0.0.2 c=10.0.0.3\n"
      "  holdfastctl certs client prod edge\n"
      "  holdfastctl certs revoke prod prod/issued/clients/edge\n\n"
      "Exit codes:\n  0  success\n  2  invalid arguments\n"
      "  3  the cluster has not stored a revocation\n  4  it is unknown whether it has\n"
      "  5  a file cannot be read or written, or the revocation is refused");
  const auto add = [&](const std::string& name, const std::string& help, const std::string& item,
                       const std::string& item_help) {
    CLI::App* command = group.add_subcommand(name, help);
    command->footer(group.get_footer());
    AddDirectoryArgument(*command, args);
    AddDaysOption(*command, args);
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
  CLI::App& renew = *group.add_subcommand(
      "renew", "Renew the certificates of all members and clients, except revoked ones");
  renew.footer(group.get_footer());
  AddDirectoryArgument(renew, args);
  AddDaysOption(renew, args);
  renew.add_option("--within", args.within_days, "Renew only those that end within so many days")
      ->type_name("DAYS")
      ->check(CLI::Range(0, ClusterDirectory::kCaDays).description(""));
  DeclareRevoke(group, args.revoke);
}

ExitCode RunCerts(std::string_view command, const Common& common, const CertsArgs& args, Io io) {
  if (command.ends_with("revoke")) return RunRevoke(common, args.revoke, command == "unrevoke", io);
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
