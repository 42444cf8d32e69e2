#include "ctl/certs/service_command.h"

#include <algorithm>
#include <array>
#include <filesystem>
#include <set>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include "base/prefix_end.h"
#include "base/shell_line.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/accounts/names.h"
#include "client/config/endpoint.h"
#include "client/config/service_dir.h"
#include "ctl/certs/cluster_directory.h"
#include "ctl/remote/admin.h"
#include "ctl/writes/served.h"
#include "etcd/auth.grpc.pb.h"
#include "holdfast/account_records.h"
#include "protocol/site_agents.h"

namespace holdfast::ctl {
namespace {

using internal::ServicePrefixes;

// Returns true if the arguments ask for the permission to read `prefix`.
bool AsksToRead(const ServiceArgs& args, const std::string& prefix) {
  return std::ranges::count(args.read, prefix) + std::ranges::count(args.accounts, prefix) > 0;
}

// Returns the prefixes that the writes of Accounts need. They exclude the signers, with which the
// service could forge login sessions, and the key that ends the reports of lost revocations.
std::vector<std::string> PrefixesToManageAccounts(const ServiceArgs& args) {
  std::vector<std::string> prefixes;
  for (const std::string& prefix : args.managed_accounts) {
    const std::string users = accounts::UserPath(prefix, "");
    const std::string keys = accounts::ApiKeyPath(prefix, "");
    prefixes.append_range(std::array{users, keys, accounts::FieldsPath(prefix, ""),
                                     accounts::RemovalPath(prefix, users),
                                     accounts::RemovalPath(prefix, keys)});
  }
  return prefixes;
}

// Each key has one policy, so accounts cannot be a part of another mirror.
absl::Status CheckAccountsAreApart(const ServicePrefixes& prefixes) {
  for (const PrefixOptions& outer : prefixes.Mirrors()) {
    for (const std::string& accounts : prefixes.accounts) {
      if (accounts == outer.prefix || !accounts.starts_with(outer.prefix)) continue;
      return absl::InvalidArgumentError(fmt::format(
          R"(the accounts "{}" need a mirror of their own, but the service would also mirror )"
          R"("{}": let it read narrower prefixes instead of that one)",
          base::EscapeForMessage(accounts), base::EscapeForMessage(outer.prefix)));
    }
  }
  return absl::OkStatus();
}

class ServiceAccount {
 public:
  ServiceAccount(const Common& common, const std::string& name) : common_(common), name_(name) {}

  // Returns what the service mirrors from now on. `recorded` is what it has mirrored so far. The
  // role gets its permissions last, so an interrupted call leaves no role that looks foreign.
  absl::StatusOr<ServicePrefixes> Create(const ServiceArgs& args, const ServicePrefixes& recorded) {
    const bool has_role = HasName(Call(&Stub::RoleList, [](auto&) {}).roles());
    if (has_role) role_ = Call(&Stub::RoleGet, [this](auto& request) { request.set_role(name_); });
    const ServicePrefixes mirrored = PrefixesToMirror(args, recorded);
    status_.Update(CheckAccountsAreApart(mirrored));
    AddUserAndRole(args, has_role);
    for (const std::string& prefix : args.write)
      Grant(prefix, base::PrefixEnd(prefix), Permission::READWRITE);
    for (const auto* const prefixes : {&args.read, &args.accounts}) {
      for (const std::string& prefix : *prefixes) {
        if (std::ranges::count(args.write, prefix) == 0)
          Grant(prefix, base::PrefixEnd(prefix), Permission::READ);
      }
    }
    for (const std::string& prefix : PrefixesToManageAccounts(args))
      Grant(prefix, base::PrefixEnd(prefix), Permission::WRITE);
    if (!args.site_agents.empty()) Grant(protocol::kReadersKey, "", Permission::READ);
    if (!status_.ok()) return status_;
    return mirrored;
  }

  // Deletes the user, and before that its role, unless another user has that. `was_added` says that
  // `service add` has made the role of this name. Returns whether there was a user.
  absl::StatusOr<bool> Delete(bool was_added, Io io) {
    const auto users = Call(&Stub::UserList, [](auto&) {}).users();
    bool is_own_role = was_added && HasName(Call(&Stub::RoleList, [](auto&) {}).roles());
    std::vector<std::string> others;
    for (const std::string& user : users) {
      if (!HasName(
              Call(&Stub::UserGet, [&user](auto& request) { request.set_name(user); }).roles()))
        continue;
      if (user == name_) is_own_role = true;
      if (user != name_) others.push_back(base::EscapeForMessage(user));
    }
    if (is_own_role && others.empty()) {
      Call(&Stub::RoleDelete, [this](auto& request) { request.set_role(name_); });
    } else if (is_own_role) {
      io.err << fmt::format("holdfastctl: the role {} stays, because these users have it: {}\n",
                            name_, fmt::join(others, ", "));
    }
    if (HasName(users)) Call(&Stub::UserDelete, [this](auto& request) { request.set_name(name_); });
    if (!status_.ok()) return status_;
    return HasName(users);
  }

  bool has_changed = false;

 private:
  using Stub = etcdserverpb::Auth::Stub;
  using Permission = etcdserverpb::Permission;

  // Does nothing after a failure.
  template <class Request, class Response>
  Response Call(grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&, Response*),
                const auto& fill) {
    Request request;
    Response response;
    fill(request);
    if (!status_.ok()) return response;
    status_ = SendOnce(common_, common_.endpoints, [&](const auto& channel, auto* context) {
      return (Stub(channel).*method)(context, request, &response);
    });
    return response;
  }

  bool HasName(const google::protobuf::RepeatedPtrField<std::string>& names) const {
    return std::count(names.begin(), names.end(), name_) > 0;
  }

  // The result follows the role, so it lacks a prefix whose permission has been revoked. A prefix
  // that the service can write may hold locks or counters, and is mirrored only on request.
  ServicePrefixes PrefixesToMirror(const ServiceArgs& args, const ServicePrefixes& recorded) const {
    ServicePrefixes mirrored = {.read = {args.read.begin(), args.read.end()},
                                .accounts = {args.accounts.begin(), args.accounts.end()}};
    std::set<std::string> written(args.write.begin(), args.write.end());
    for (const Permission& one : role_.perm()) {
      const std::string& prefix = one.key();
      if (one.permtype() == Permission::WRITE || one.range_end() != base::PrefixEnd(prefix) ||
          !base::DescribeStrayCharacters(prefix).empty()) {
        continue;
      }
      if (recorded.accounts.contains(prefix)) mirrored.accounts.insert(prefix);
      const bool is_read = one.permtype() == Permission::READ || recorded.read.contains(prefix);
      (is_read ? mirrored.read : written).insert(prefix);
    }
    for (const std::string& prefix : mirrored.accounts) {
      mirrored.read.erase(prefix);
      if (const std::string signing = accounts::SigningPrefixOf(prefix); written.contains(signing))
        mirrored.read.insert(signing);
    }
    return mirrored;
  }

  void AddUserAndRole(const ServiceArgs& args, bool has_role) {
    const auto named = [this](auto& request) { request.set_name(name_); };
    const bool has_user = HasName(Call(&Stub::UserList, [](auto&) {}).users());
    if (has_user && HasName(Call(&Stub::UserGet, named).roles())) return;
    const auto is_asked_for = [&args](const Permission& one) {
      return one.range_end() == base::PrefixEnd(one.key()) &&
             (std::ranges::count(args.write, one.key()) > 0 ||
              std::ranges::contains(PrefixesToManageAccounts(args), one.key()) ||
              (one.permtype() == Permission::READ && AsksToRead(args, one.key())));
    };
    if (!std::ranges::all_of(role_.perm(), is_asked_for)) {
      status_.Update(absl::FailedPreconditionError(fmt::format(
          "the role {0} already has permissions. Choose another name, or give them to this service "
          "with `user add {0} --no-password` and `user grant-role {0} {0}`",
          name_)));
    }
    if (!has_user) {
      Call(&Stub::UserAdd, [this](auto& request) {
        request.set_name(name_);
        request.mutable_options()->set_no_password(true);
      });
    }
    if (!has_role) Call(&Stub::RoleAdd, named);
    Call(&Stub::UserGrantRole, [this](auto& request) {
      request.set_user(name_);
      request.set_role(name_);
    });
    has_changed = true;
  }

  void Grant(const std::string& key, const std::string& end, Permission::Type type) {
    for (const Permission& one : role_.perm()) {
      if (one.key() != key || one.range_end() != end) continue;
      if (one.permtype() == type || one.permtype() == Permission::READWRITE) return;
      type = Permission::READWRITE;
    }
    Call(&Stub::RoleGrantPermission, [&](auto& request) {
      request.set_name(name_);
      request.mutable_perm()->set_key(key);
      request.mutable_perm()->set_range_end(end);
      request.mutable_perm()->set_permtype(type);
    });
    has_changed = true;
  }

  const Common& common_;
  const std::string& name_;
  absl::Status status_;
  etcdserverpb::AuthRoleGetResponse role_;
};

absl::Status CheckServiceArgs(const ServiceArgs& args) {
  if (args.name == "root") return absl::InvalidArgumentError("a service cannot be named root");
  if (args.read.empty() && args.write.empty() && args.accounts.empty() &&
      args.site_agents.empty()) {
    return absl::InvalidArgumentError(
        "name its keys with --read PREFIX, --write PREFIX or --accounts PREFIX");
  }
  for (const auto* const prefixes : {&args.read, &args.write}) {
    for (const std::string& prefix : *prefixes) {
      if (prefix.ends_with('/') && prefix.find_first_of("*,") == prefix.npos) continue;
      return absl::InvalidArgumentError(
          fmt::format("the prefix {} must end with a slash, and have no * or comma: repeat the "
                      "option for each prefix, or grant other keys with `role grant-permission`",
                      base::EscapeForMessage(prefix)));
    }
  }
  for (const std::string& prefix : args.accounts) {
    const std::string flaw =
        internal::AccountPrefixesError(prefix, accounts::SigningPrefixOf(prefix));
    if (!flaw.empty()) return absl::InvalidArgumentError(flaw);
  }
  return CheckCertifiedName(args.name);
}

// Returns the URLs at which the service is a site agent from now on, which include those in `urls`.
absl::StatusOr<std::vector<std::string>> SiteUrlsAfter(const ClusterDirectory& directory,
                                                       const ServiceArgs& args,
                                                       std::vector<std::string> urls) {
  if (!(args.write.empty() && args.managed_accounts.empty()) &&
      !(urls.empty() && args.site_agents.empty())) {
    return absl::InvalidArgumentError(
        fmt::format("a site agent writes nothing, so remove {}",
                    args.write.empty() ? "--manage-accounts" : "--write"));
  }
  if (args.site_agents.empty()) return urls;
  std::error_code ignored;
  if (urls.empty() && std::filesystem::exists(
                          directory.path() + "/clients/" + args.name + "/client.crt", ignored)) {
    return absl::InvalidArgumentError(fmt::format(
        "{} is a service, whose machines must not be able to act as a site agent: choose another "
        "name",
        args.name));
  }
  if (urls.empty() && args.read.empty() && args.accounts.empty())
    return absl::InvalidArgumentError("name its keys with --read PREFIX or --accounts PREFIX");
  const auto port_of = [](const std::string& url) { return url.substr(url.rfind(':')); };
  for (const std::string& host : args.site_agents) {
    const absl::StatusOr<std::string> url = SiteAgentUrlOf(host);
    if (!url.ok()) return url.status();
    if (!urls.empty() && port_of(*url) != port_of(urls.front())) {
      return absl::InvalidArgumentError(
          "the site agents of one name share their settings, so give them the same port");
    }
    if (!std::ranges::contains(urls, *url)) urls.push_back(*url);
  }
  if (urls.size() <= internal::kEndpointsMax) return urls;
  return absl::InvalidArgumentError(
      fmt::format("a client can list at most {} site agents", internal::kEndpointsMax));
}

void WarnOfUnlistedSiteAgents(const ClusterDirectory& directory, const std::string& name,
                              const std::vector<std::string>& urls, Io io) {
  const auto listed =
      internal::ReadOptionalUrls(directory.path() + "/clients/root", internal::kSiteAgentsFile);
  if (!listed.ok() || listed->size() < internal::kEndpointsMax || urls.empty()) return;
  io.err << fmt::format(
      "holdfastctl: a service's directory lists at most {} site agents, and may lack those of {}: "
      "give each machine those of its own site in the setting site_agents\n",
      internal::kEndpointsMax, name);
}

// Warns about the service `name`, or about all services if `name` is that of a site agent.
void WarnOfPrefixesWithoutSiteAgent(const ClusterDirectory& directory, const std::string& name,
                                    bool is_site_agent, Io io) {
  const auto lacking = directory.PrefixesWithoutSiteAgent();
  if (!lacking.ok()) return;  // Each service's own command reports a damaged file.
  for (const auto& [service, prefixes] : *lacking) {
    if (!is_site_agent && service != name) continue;
    io.err << fmt::format(
        "holdfastctl: a new machine of {} cannot start in an outage until the site agents mirror "
        "{}: add that to them with `service add`\n",
        base::EscapeForMessage(service),
        base::EscapeForMessage(fmt::format("{}", fmt::join(prefixes, " and "))));
  }
}

// The members may not know of the revocation yet, so the service can still be working.
void WarnOfRevokedCertificate(const ClusterDirectory& directory, const std::string& name, Io io) {
  if (!directory.IsRevoked("clients/" + name).value_or(false)) return;
  io.err << fmt::format(
      "holdfastctl: warning: the certificate of {0} is revoked in {1}, so the members reject it "
      "after the next `cluster` command at the latest. To keep {0}, run `certs client`, and copy "
      "its directory again\n",
      name, base::EscapeForMessage(directory.path()));
}

// The certificates go first, because they can be revoked without a quorum. The directory goes last.
// `root` gets the directory's login.
absl::Status Withdraw(Common& root, const ServiceArgs& args, Io io) {
  if (args.name == "root") return absl::InvalidArgumentError("root cannot be removed");
  if (absl::Status status = CheckCertifiedName(args.name); !status.ok()) return status;
  auto directory = OpenClusterDirectory(args.certs);
  if (!directory.ok()) return directory.status();
  const std::string owner = "clients/" + args.name;
  const bool has_certificates = directory->HasIssued(owner);
  absl::Status status = LogInAsRoot(*directory, root);
  if (status.ok() && has_certificates) status = RevokeAllOf(owner, *directory, root, io);
  if (!status.ok()) return status;
  std::error_code ignored;
  const bool was_added = std::filesystem::exists(
      std::filesystem::path(directory->path()) / owner / ServicePrefixes::kFile, ignored);
  const absl::StatusOr<bool> had_user = ServiceAccount(root, args.name).Delete(was_added, io);
  if (!had_user.ok()) {
    const ExitCode code = ExitCodeOf(had_user.status());
    // The text of these errors would say that nothing was changed.
    const absl::Status why = has_certificates && code == kUnavailable
                                 ? absl::UnavailableError("the cluster is unavailable")
                                 : had_user.status();
    if (has_certificates) WarnOfRevokedCertificate(*directory, args.name, io);
    return About("the removal is unfinished, so run it again", why);
  }
  if (*had_user || has_certificates) return directory->Remove(owner);
  return absl::InvalidArgumentError(
      fmt::format("there is no user {}, and no certificate was issued for that name", args.name));
}

}  // namespace

absl::Status LogInFrom(const std::string& dir, Common& common) {
  ClientOptions options = {.endpoints = common.endpoints, .tls = common.tls};
  absl::Status status = internal::UseServiceLogin(dir, &options);
  common.endpoints = options.endpoints;
  common.tls = options.tls;
  return status;
}

absl::Status LogInAsRoot(ClusterDirectory& directory, Common& common) {
  absl::Status status = directory.Distribute();
  if (status.ok() && !common.tls.given())
    status = LogInFrom(directory.path() + "/clients/root", common);
  return status.ok() ? internal::TlsFiles(common.tls).Read().problem : status;
}

void DeclareService(CLI::App& app, ServiceArgs& args) {
  const auto check = [](const std::string& text) -> std::string {
    if (text.starts_with("--")) return "its value is missing";
    return text.empty() ? "it is empty" : base::DescribeStrayCharacters(text);
  };
  app.add_option("--service-dir", args.login_dir,
                 "Take the endpoints and certificates from this directory of `service add` or "
                 "`certs`, instead of from the environment")
      ->type_name("DIR")
      ->check(check);
  CLI::App* const group =
      app.add_subcommand("service", "Give services and people access to a secure cluster")
          ->require_subcommand(1);
  CLI::App* const add = group->add_subcommand(
      "add",
      "Create a service's user, role and certificate, or add permissions; logs in as "
      "DIR/clients/root");
  CLI::App* const remove = group->add_subcommand(
      "remove",
      "Revoke the certificates of a service or person, and delete its user, role and directory; "
      "logs in as DIR/clients/root");
  for (CLI::App* const command : {add, remove}) {
    command->add_option("DIR", args.certs.dir, "The directory that holds the cluster's CAs")
        ->required()
        ->check(check);
    command->add_option("NAME", args.name, "The name of the service, its user and its role")
        ->required();
  }
  for (CLI::Option* const option :
       {add->add_option("--read", args.read,
                        "It may read this prefix, and mirrors it; can be repeated"),
        add->add_option("--write", args.write,
                        "It may read and write this prefix; can be repeated"),
        add->add_option("--accounts", args.accounts,
                        "It may read the accounts under this prefix, and mirrors them fail-closed "
                        "for 24 hours; can be repeated"),
        add->add_option("--manage-accounts", args.managed_accounts,
                        "As --accounts, and it may also write the accounts and API keys; can be "
                        "repeated")})
    option->type_name("PREFIX")->check(check)->allow_extra_args(false);
  add->add_option(
         "--site-agent", args.site_agents,
         "It is a site agent on this machine, and feeds the mirrors of all other services; "
         "can be repeated")
      ->type_name("HOST[:PORT]")
      ->check(check)
      ->allow_extra_args(false);
  AddDaysOption(*add, args.certs);
}

bool ApplyServiceDir(const CLI::App& app, const ServiceArgs& args, Common& common) {
  const bool names_cluster = app.got_subcommand("service") || app.got_subcommand("cluster") ||
                             LoginOfRevoke(app) == RevokeLogin::kOfDirectory;
  if (args.login_dir.empty() && !names_cluster) return false;
  const auto keep_if_typed = [&app](const char* name, auto& value) {
    if (std::ranges::count(app.parse_order(), app.get_option(name)) == 0) value.clear();
  };
  keep_if_typed("--endpoints", common.endpoints);
  keep_if_typed("--cacert", common.tls.ca_file);
  keep_if_typed("--cert", common.tls.cert_file);
  keep_if_typed("--key", common.tls.key_file);
  if (args.login_dir.empty()) return true;
  if (const absl::Status status = LogInFrom(args.login_dir, common); !status.ok())
    throw CLI::ValidationError(std::string(base::Message(status)));
  common.program += " --service-dir " + base::ShellWord(args.login_dir);
  return true;
}

ExitCode AddService(const Common& common, const ServiceArgs& given, Io io) {
  ServiceArgs args = given;
  args.accounts.append_range(args.managed_accounts);
  if (const absl::Status status = CheckServiceArgs(args); !status.ok())
    return Complain(status, io.err);
  auto directory = OpenClusterDirectory(args.certs);
  if (!directory.ok()) return Complain(directory.status(), io.err);
  const std::string path = std::filesystem::path(args.certs.dir) / "clients" / args.name;
  Common root = common;
  ServiceAccount account(root, args.name);
  absl::Status status = LogInAsRoot(*directory, root);
  if (!status.ok()) return Complain(status, io.err);
  const absl::StatusOr<ServicePrefixes> recorded = ServicePrefixes::Read(path);
  if (!recorded.ok()) return Complain(recorded.status(), io.err);
  const auto old_urls = directory->SiteUrlsOf(args.name);
  const auto urls = old_urls.ok() ? SiteUrlsAfter(*directory, args, *old_urls) : old_urls;
  if (!urls.ok()) return Complain(urls.status(), io.err);
  const bool has_new_hosts = *urls != *old_urls;
  const absl::StatusOr<ServicePrefixes> mirrored = account.Create(args, *recorded);
  if (!mirrored.ok()) return Complain(mirrored.status(), io.err);
  const bool has_new_prefixes = *mirrored != *recorded;
  status = directory->RecordPrefixes(args.name, *mirrored);
  std::error_code ignored;
  const bool is_new = !std::filesystem::exists(path + "/client.crt", ignored);
  if (status.ok() && has_new_hosts) status = directory->PutSiteAgent(args.name, *urls);
  if (status.ok() && is_new) status = directory->IssueClient(args.name);
  if (!status.ok()) return Complain(status, io.err);
  WarnOfPrefixesWithoutSiteAgent(*directory, args.name, !urls->empty(), io);
  WarnOfUnlistedSiteAgents(*directory, args.name, *urls, io);
  WarnOfRevokedCertificate(*directory, args.name, io);
  if (common.json) {
    // A service whose directory had no record names its prefixes itself, and needs no new copy.
    const bool mirrors_others = has_new_prefixes && *recorded != ServicePrefixes();
    const nlohmann::json result = {
        {"service_dir", path},
        {"changed", is_new || account.has_changed || mirrors_others || has_new_hosts}};
    io.out << result.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) << "\n";
  } else if (has_new_hosts) {
    io.out << path
           << ": copy this directory to each site agent, and set service_dir to it. Then copy the "
              "directory of each other service again, and restart that\n";
  } else if (is_new) {
    io.out << path << ": copy this directory to the service, and set service_dir to it\n";
  } else if (has_new_prefixes) {
    io.out << path << ": mirrors other prefixes now; "
           << (urls->empty() ? "copy it to the service again, and restart that\n"
                             : "copy it to each site agent again, and reload that\n");
  } else {
    io.out << path << (account.has_changed ? ": has new permissions" : ": is unchanged")
           << "; to renew its certificate, use `certs client`\n";
  }
  return kOk;
}

ExitCode RemoveService(const Common& common, const ServiceArgs& args, Io io) {
  Common root = common;
  if (const absl::Status status = Withdraw(root, args, io); !status.ok()) {
    const ExitCode code = Complain(status, io.err);
    return absl::IsAborted(status) ? kMaybeCommitted : code;
  }
  io.out << (common.json ? nlohmann::json{{"removed", args.name}}.dump()
                         : args.name + " is removed, and its certificates are revoked")
         << "\n"
         << std::flush;
  return AwaitMembers(root, io);
}

}  // namespace holdfast::ctl
