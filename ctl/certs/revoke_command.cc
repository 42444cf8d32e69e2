#include "ctl/certs/revoke_command.h"

#include <algorithm>
#include <filesystem>
#include <ranges>
#include <set>
#include <span>

#include <fmt/format.h>
#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include "absl/time/clock.h"
#include "base/certificate_id.h"
#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/certs/certs_command.h"
#include "ctl/certs/service_command.h"
#include "ctl/remote/admin.h"
#include "ctl/writes/served.h"
#include "holdfast/access.grpc.pb.h"

namespace holdfast::ctl {
namespace {

using CertificateIds = std::set<std::string>;

constexpr absl::Duration kRevokeRetryPause = absl::Milliseconds(200);

bool IsCertificateFile(const std::string& path) {
  std::error_code error;
  return std::filesystem::is_regular_file(path, error);
}

absl::StatusOr<base::CertificateIdsOfFile> IdsOfFile(const std::string& path) {
  const absl::StatusOr<std::string> bytes = ReadPemFile(path);
  if (!bytes.ok()) return bytes.status();
  auto ids = base::ReadCertificateIds(*bytes);
  if (!ids.ok()) return About(base::EscapeForMessage(path), ids.status());
  return ids;
}

// A CA in a file is only a part of the chain.
absl::StatusOr<CertificateIds> IdsNamedBy(const std::vector<std::string>& files) {
  CertificateIds all;
  for (const std::string& file : files) {
    const auto ids = IdsOfFile(file);
    if (!ids.ok()) return ids.status();
    if (ids->leaves.empty() && !ids->has_list) {
      return absl::InvalidArgumentError(fmt::format(
          "{} is a CA, not the certificate of a client or a member", base::EscapeForMessage(file)));
    }
    all.insert_range(ids->leaves);
    all.insert_range(ids->listed);
  }
  return all;
}

// Returns the certificate files that `items` name. A directory stands for the certificates in it.
absl::StatusOr<std::vector<std::string>> CertificateFilesOf(const std::string& dir,
                                                            std::span<const std::string> items) {
  if (items.empty()) return absl::InvalidArgumentError("name a certificate after the directory");
  std::set<std::string> files;
  for (const std::string& item : items) {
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
                      base::EscapeForMessage(item), base::EscapeForMessage(dir)));
    }
    files.insert(item);
  }
  return std::vector(files.begin(), files.end());
}

// Removes the files whose certificate a client or a member of the directory has now.
absl::Status LeaveOutCurrent(const ClusterDirectory& directory, std::vector<std::string>* files) {
  const auto current_files = directory.CurrentCertificates();
  if (!current_files.ok()) return current_files.status();
  const absl::StatusOr<CertificateIds> current = IdsNamedBy(*current_files);
  if (!current.ok()) return current.status();
  std::erase_if(*files, [&current](const std::string& file) {
    return std::ranges::any_of(IdsNamedBy({file}).value_or(CertificateIds()),
                               [&current](const std::string& id) { return current->contains(id); });
  });
  if (!files->empty()) return absl::OkStatus();
  return absl::InvalidArgumentError(
      "these certificates are all current: first renew them with `certs client` or `certs member`");
}

absl::Status CheckCallerStays(const TlsOptions& tls, const CertificateIds& ids) {
  for (const std::string& file : {tls.cert_file, tls.ca_file}) {
    if (file.empty()) continue;
    const auto own = IdsOfFile(file);
    if (!own.ok()) return own.status();
    const auto is_named = [&ids](const std::string& id) { return ids.contains(id); };
    if (std::ranges::any_of(own->leaves, is_named) ||
        std::ranges::any_of(own->authorities, is_named)) {
      return absl::FailedPreconditionError(fmt::format(
          "this would lock you out, because you connect with {}. Issue a new certificate first, "
          "and leave that one out, as --keep-current does",
          base::EscapeForMessage(file)));
    }
  }
  return absl::OkStatus();
}

// The change can be repeated, so it is sent until the time is up. The errors are those of SendOnce.
absl::Status SendRevocations(const Common& common, const CertificateIds& ids, bool takes_back) {
  bool may_have_effect = false;
  for (const auto batch : ids | std::views::chunk(base::kCertificateIdsPerChangeMax)) {
    v1::RevokeCertificatesRequest request;
    for (const std::string& id : batch) request.add_ids(id);
    request.set_take_back(takes_back);
    for (const absl::Duration deadline = base::SteadyNow() + common.timeout;;) {
      v1::RevokeCertificatesResponse response;
      absl::Status status = SendOnce(common, common.endpoints, [&](const auto& to, auto* context) {
        return v1::Access::Stub(to).RevokeCertificates(context, request, &response);
      });
      if (status.ok()) break;
      if (absl::IsUnimplemented(status)) {
        return absl::UnavailableError(
            "the cluster stores revoked certificates only once all its members run a release after "
            "1.0.0");
      }
      may_have_effect = may_have_effect || absl::IsAborted(status);
      if (!absl::IsAborted(status) && !absl::IsUnavailable(status)) return status;
      if (base::SteadyNow() >= deadline)
        return may_have_effect ? absl::AbortedError(status.message()) : status;
      absl::SleepFor(kRevokeRetryPause);
    }
    may_have_effect = true;
  }
  return absl::OkStatus();
}

absl::Status ChangeCluster(const Common& common, const CertificateIds& ids, bool takes_back) {
  const absl::Status status = takes_back ? absl::OkStatus() : CheckCallerStays(common.tls, ids);
  return status.ok() ? SendRevocations(common, ids, takes_back) : status;
}

// Returns the number of certificates.
absl::StatusOr<size_t> RevokeFiles(const Common& common, const RevokeArgs& args, bool takes_back) {
  if (args.is_offline || args.keeps_current) {
    return absl::InvalidArgumentError(
        "--offline and --keep-current need a directory of `certs init` as the first argument");
  }
  const absl::StatusOr<CertificateIds> ids = IdsNamedBy(args.paths);
  if (!ids.ok()) return ids.status();
  if (absl::Status status = ChangeCluster(common, *ids, takes_back); !status.ok()) return status;
  return ids->size();
}

bool IsUnconfirmed(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsAborted(status);
}

// Changes the directory's lists, and the cluster unless `root` is null. Returns the number of
// certificates. After an error that IsUnconfirmed, the lists are written.
absl::StatusOr<size_t> ChangeListsAndCluster(ClusterDirectory& directory, const Common* root,
                                             const std::vector<std::string>& files,
                                             bool takes_back) {
  const auto lists = directory.ListsAfter(files, takes_back);
  if (!lists.ok()) return lists.status();
  const absl::StatusOr<CertificateIds> ids = IdsNamedBy(files);
  if (!ids.ok()) return ids.status();
  const absl::Status status =
      root == nullptr ? absl::OkStatus() : ChangeCluster(*root, *ids, takes_back);
  // The members' files must have lost a certificate before the cluster takes it back.
  if (!status.ok() && !IsUnconfirmed(status) && !takes_back) return status;
  if (absl::Status written = directory.WriteLists(*lists); !written.ok()) return written;
  if (IsUnconfirmed(status)) {
    return About(takes_back ? "the directory's lists are written, but the cluster has not confirmed"
                            : "the cluster has not confirmed the revocation. `cluster install` "
                              "gives the members the new lists, and needs no quorum",
                 status);
  }
  if (!status.ok()) return status;
  return ids->size();
}

// `common` gets the directory's login.
absl::StatusOr<size_t> RevokeInDirectory(Common& common, const RevokeArgs& args, bool takes_back,
                                         Io io) {
  const std::string& dir = args.paths.front();
  auto directory = OpenClusterDirectory({.dir = dir});
  if (!directory.ok()) return directory.status();
  auto files = CertificateFilesOf(dir, std::span(args.paths).subspan(1));
  if (!files.ok()) return files.status();
  absl::Status status =
      args.keeps_current ? LeaveOutCurrent(*directory, &*files) : absl::OkStatus();
  if (status.ok() && !args.is_offline) status = LogInAsRoot(*directory, common);
  if (!status.ok()) return status;
  absl::StatusOr<size_t> count =
      ChangeListsAndCluster(*directory, args.is_offline ? nullptr : &common, *files, takes_back);
  if (!count.ok()) return count;
  for (const std::string& file : *files)
    io.err << (takes_back ? "Unrevoked " : "Revoked ") << base::EscapeForMessage(file) << "\n";
  const auto is_single = [](const std::string& file) { return !file.contains("issued/"); };
  if (!takes_back && std::ranges::any_of(*files, is_single)) {
    io.err << "holdfastctl: warning: earlier certificates of the same name stay valid; to revoke "
              "them too, name their directory under "
           << base::EscapeForMessage(dir) << "/issued\n";
  }
  return count;
}

}  // namespace

void DeclareRevoke(CLI::App& certs, RevokeArgs& args) {
  const auto add = [&](const std::string& name, const std::string& help) {
    CLI::App* const command = certs.add_subcommand(name, help);
    command->footer(certs.get_footer());
    command
        ->add_option("PATH", args.paths,
                     "DIR, followed by certificates or by directories such as "
                     "DIR/issued/clients/NAME; for your own CA, only certificates and CRL files")
        ->required()
        ->check([](const std::string& text) { return text.empty() ? "it is empty" : ""; });
    command->add_flag("--offline", args.is_offline,
                      "Only write the revocation lists in DIR, for you to copy to the members");
    return command;
  };
  add("revoke", "Revoke certificates in the whole cluster; with DIR, logs in as DIR/clients/root")
      ->add_flag("--keep-current", args.keeps_current,
                 "Leave out the certificates that the clients and members in DIR have now");
  add("unrevoke", "Take back the revocation of certificates");
}

RevokeLogin LoginOfRevoke(const CLI::App& app) {
  const CLI::App& certs = *app.get_subcommand("certs");
  for (const char* const name : {"revoke", "unrevoke"}) {
    const std::vector<std::string>& paths =
        certs.get_subcommand(name)->get_option("PATH")->results();
    if (!paths.empty())
      return IsCertificateFile(paths.front()) ? RevokeLogin::kUsual : RevokeLogin::kOfDirectory;
  }
  return RevokeLogin::kNotThisCommand;
}

absl::Status RevokeAllOf(const std::string& owner, ClusterDirectory& directory, const Common& root,
                         Io io) {
  const std::string issued = directory.path() + "/issued/" + owner;
  const auto files = CertificateFilesOf(directory.path(), std::span(&issued, 1));
  if (!files.ok()) return files.status();
  absl::Status status =
      ChangeListsAndCluster(directory, &root, *files, /*takes_back=*/false).status();
  if (!IsUnconfirmed(status)) return status;
  io.err << "holdfastctl: warning: the directory's revocation lists are written, but the cluster "
            "has not confirmed the revocation. `cluster install` needs no quorum to install them\n";
  return absl::OkStatus();
}

ExitCode RunRevoke(const Common& common, const RevokeArgs& args, bool takes_back, Io io) {
  const std::string& first = args.paths.front();
  const bool has_directory = !IsCertificateFile(first);
  Common caller = common;
  const absl::StatusOr<size_t> count = has_directory
                                           ? RevokeInDirectory(caller, args, takes_back, io)
                                           : RevokeFiles(common, args, takes_back);
  if (!count.ok()) {
    const ExitCode code = Complain(count.status(), io.err);
    return absl::IsAborted(count.status()) ? kMaybeCommitted : code;
  }
  const std::string members = std::filesystem::path(first) / "members";
  if (common.json) {
    const nlohmann::json result = {
        {"written", has_directory ? std::vector{members} : std::vector<std::string>()},
        {"certificates", *count}};
    io.out << result.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) << "\n";
  } else if (args.is_offline) {
    io.out << members << ": `cluster install` copies the new .crl files to the members\n";
  } else {
    io.out << fmt::format("The cluster {} {} certificate{}\n", takes_back ? "accepts" : "rejects",
                          *count, *count == 1 ? "" : "s");
  }
  io.out << std::flush;
  return takes_back || args.is_offline ? kOk : AwaitMembers(caller, io);
}

}  // namespace holdfast::ctl
