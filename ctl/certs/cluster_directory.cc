#include "ctl/certs/cluster_directory.h"

#include <fcntl.h>
#include <openssl/rand.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/certificate_id.h"
#include "base/check.h"
#include "base/endpoint.h"
#include "base/pem.h"
#include "base/user_text.h"
#include "client/config/endpoint.h"
#include "ctl/common/exit_code.h"
#include "ctl/common/shell_line.h"

namespace holdfast::ctl {
namespace {

// Certificates are backdated so that they are valid at once, even on a machine whose clock is
// behind.
constexpr absl::Duration kBackdatedBy = absl::Hours(24);

constexpr const char* kRestoreMark = "restore-unfinished";

std::string RandomHex(size_t bytes) {
  std::vector<unsigned char> random(bytes);
  CHECK(RAND_bytes(random.data(), static_cast<int>(bytes)) == 1);
  return fmt::format("{:02x}", fmt::join(random, ""));
}

absl::Status CreatePrivateDirectories(const std::string& path) {
  if (access(path.c_str(), F_OK) == 0) return absl::OkStatus();
  const std::string parent = base::DirectoryOf(path);
  if (parent != path) {
    if (absl::Status status = CreatePrivateDirectories(parent); !status.ok()) return status;
  }
  if (mkdir(path.c_str(), 0700) != 0) return base::DiskError("create", path, errno);
  return base::SyncDirectory(parent, base::DiskError);
}

}  // namespace

absl::StatusOr<std::string> ReadPemFile(const std::string& path) {
  const base::OwnedFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.valid()) return base::DiskError("read", path, errno);
  return base::ReadAll(file.get(), path, base::kPemFileBytesMax, base::DiskError);
}

std::string RandomToken() { return RandomHex(8); }

ClusterDirectory::ClusterDirectory(std::string path, absl::Time now, int days)
    : path_(std::move(path)), now_(now), days_(days) {
  while (path_.size() > 1 && path_.ends_with('/')) path_.pop_back();
}

absl::StatusOr<ClusterDirectory> ClusterDirectory::Create(const std::string& path,
                                                          const std::vector<PlannedMember>& members,
                                                          absl::Time now, int days) {
  ClusterDirectory made(path, now, days);
  absl::Status status = CheckPlannedMembers(members);
  if (status.ok()) status = CreatePrivateDirectories(made.path_);
  if (status.ok()) status = made.Lock();
  if (!status.ok()) return status;
  if (std::error_code error; !std::filesystem::is_empty(path, error)) {
    return absl::InvalidArgumentError(
        fmt::format("{} is not empty. To issue more certificates from it, use `certs member` or "
                    "`certs client`; for another cluster, choose a new directory",
                    base::EscapeForMessage(path)));
  }
  made.token_ = RandomToken();
  status = made.CreateCa(made.client_ca_);
  if (status.ok()) status = made.CreateCa(made.member_ca_);
  if (status.ok()) status = made.Write("root.password", RandomHex(24) + "\n");
  for (const PlannedMember& member : members) {
    if (status.ok()) status = made.IssueMemberCertificates(member);
    if (status.ok()) status = made.WriteSettings(member, members, /*joins=*/false);
    if (status.ok())
      status = made.Copy("root.password", "members/" + member.name + "/root.password");
  }
  if (status.ok()) status = made.IssueClient("root");
  if (status.ok()) status = made.Write("cluster-token", made.token_ + "\n");
  if (!status.ok()) return About("the directory is incomplete; remove it and try again", status);
  return made;
}

absl::StatusOr<ClusterDirectory> ClusterDirectory::Open(const std::string& path, absl::Time now,
                                                        int days) {
  ClusterDirectory opened(path, now, days);
  const absl::StatusOr<std::string> token = opened.Read("cluster-token");
  if (absl::IsNotFound(token.status())) {
    return absl::InvalidArgumentError(
        fmt::format("{} is not a directory that `holdfastctl certs init` has completed",
                    base::EscapeForMessage(path)));
  }
  if (!token.ok()) return token.status();
  opened.token_ = base::Trim(*token);
  absl::Status status = About("cluster-token", CheckCertifiedName(opened.token_));
  if (status.ok()) status = opened.Lock();
  if (status.ok()) status = opened.LoadCa(opened.client_ca_);
  if (status.ok()) status = opened.LoadCa(opened.member_ca_);
  if (!status.ok()) return status;
  return opened;
}

absl::StatusOr<bool> ClusterDirectory::IssueMember(PlannedMember member) {
  absl::StatusOr<std::vector<PlannedMember>> all = Members();
  if (!all.ok()) return all.status();
  const auto known = std::ranges::find(*all, member.name, &PlannedMember::name);
  if (known == all->end()) {
    all->push_back(member);
  } else if (member.hosts.empty()) {
    member = *known;
  } else if (member.hosts.front() != known->hosts.front()) {
    return absl::InvalidArgumentError(fmt::format(
        "member {0} has the address {1}, which cannot change. To give it another one, "
        "use `cluster replace`. Before the cluster's first start or a `cluster restore`, move "
        "{2}/members/{0} elsewhere instead, and run this again",
        member.name, known->hosts.front(), base::EscapeForMessage(path_)));
  }
  const bool is_new = !Read("members/" + member.name + "/holdfastd.toml").ok();
  absl::Status status = CheckPlannedMembers(*all);
  if (status.ok()) status = IssueMemberCertificates(member);
  if (status.ok() && is_new) status = WriteSettings(member, *all, /*joins=*/true);
  if (status.ok()) status = Distribute();
  if (!status.ok()) return status;
  return is_new;
}

absl::Status ClusterDirectory::IssueClient(const std::string& name) {
  absl::Status status = CheckCertifiedName(name);
  if (status.ok()) status = IssueClientCertificate(name);
  return status.ok() ? Distribute() : status;
}

absl::StatusOr<SettingsText> ClusterDirectory::SettingsOf(const std::string& member) const {
  const std::string file = "members/" + member + "/holdfastd.toml";
  const absl::StatusOr<std::string> text = Read(file);
  if (!text.ok()) return text.status();
  absl::StatusOr<SettingsText> settings = SettingsText::Parse(*text);
  return settings.ok() ? settings
                       : About(base::EscapeForMessage(path_ + "/" + file), settings.status());
}

bool ClusterDirectory::HasIssued(const std::string& owner) const { return Has("issued/" + owner); }

absl::StatusOr<bool> ClusterDirectory::IsRevoked(const std::string& owner) const {
  for (const std::string& file : CertificatesOf(owner)) {
    const Ca& ca = file.ends_with("/peer.crt") ? member_ca_ : client_ca_;
    const absl::StatusOr<std::string> certificate = Read(file);
    if (!certificate.ok()) return certificate.status();
    const auto ids = base::ReadCertificateIds(*certificate);
    if (!ids.ok()) return About(base::EscapeForMessage(file), ids.status());
    const auto is_listed = [&ca](const std::string& id) { return ca.revoked.contains(id); };
    if (std::ranges::any_of(ids->leaves, is_listed)) return true;
  }
  return false;
}

absl::Status ClusterDirectory::PutMember(const PlannedMember& member,
                                         const SettingsText& settings) {
  absl::Status status = Write("members/" + member.name + "/holdfastd.toml", settings.text());
  if (status.ok()) status = IssueMemberCertificates(member);
  return status.ok() ? Distribute() : status;
}

absl::Status ClusterDirectory::Remove(const std::string& owner) {
  const std::string path = path_ + "/" + owner;
  std::error_code error;
  // Without this file, what an interruption leaves of a member no longer counts as one.
  std::filesystem::remove(path + "/peer.crt", error);
  if (!error) std::filesystem::remove_all(path, error);
  if (error) return base::DiskError("remove", path, error.value());
  const absl::Status status = base::SyncDirectory(base::DirectoryOf(path), base::DiskError);
  return status.ok() ? Distribute() : status;
}

absl::StatusOr<std::vector<std::string>> ClusterDirectory::RecordMembers() {
  const absl::StatusOr<std::vector<PlannedMember>> all = Members();
  if (!all.ok()) return all.status();
  std::vector<std::string> changed;
  for (const PlannedMember& member : *all) {
    absl::StatusOr<SettingsText> settings = SettingsOf(member.name);
    if (!settings.ok()) return settings.status();
    const std::string before = settings->text();
    const SettingsText joining = JoiningSettings(member, *all, token_);
    settings->CopyFrom(joining, "initial-cluster");
    settings->CopyFrom(joining, "initial-cluster-state");
    if (settings->text() == before) continue;
    const absl::Status status =
        Write("members/" + member.name + "/holdfastd.toml", settings->text());
    if (!status.ok()) return status;
    changed.push_back(member.name);
  }
  return changed;
}

bool ClusterDirectory::IsRestoreUnfinished() const { return Has(kRestoreMark); }

absl::Status ClusterDirectory::SetRestoreUnfinished(bool is_unfinished) {
  if (is_unfinished) return Write(kRestoreMark, "Run `holdfastctl cluster restore` again.\n");
  const std::string path = path_ + "/" + kRestoreMark;
  if (unlink(path.c_str()) != 0) return base::DiskError("remove", path, errno);
  return base::SyncDirectory(path_, base::DiskError);
}

absl::StatusOr<ClusterDirectory::Renewal> ClusterDirectory::Renew(absl::Duration period) {
  const absl::StatusOr<std::vector<PlannedMember>> members = Members();
  if (!members.ok()) return members.status();
  const absl::StatusOr<std::vector<std::string>> owners = Owners();
  if (!owners.ok()) return owners.status();
  Renewal renewal;
  for (const std::string& owner : *owners) {
    const absl::StatusOr<bool> is_revoked = IsRevoked(owner);
    if (!is_revoked.ok()) return is_revoked.status();
    if (*is_revoked && owner != "clients/root") {
      renewal.revoked.push_back(owner);
      continue;
    }
    const absl::StatusOr<bool> is_due = *is_revoked ? true : EndsWithin(owner, period);
    if (!is_due.ok()) return is_due.status();
    if (!*is_due) continue;
    const std::string name = std::filesystem::path(owner).filename();
    const auto member = std::ranges::find(*members, name, &PlannedMember::name);
    const absl::Status status = owner.starts_with("clients/") ? IssueClientCertificate(name)
                                                              : IssueMemberCertificates(*member);
    if (!status.ok()) return status;
    renewal.renewed.push_back(owner);
  }
  if (absl::Status status = Distribute(); !status.ok()) return status;
  return renewal;
}

absl::Status ClusterDirectory::RecordPrefixes(const std::string& name,
                                              const internal::ServicePrefixes& prefixes) {
  return Write(fmt::format("clients/{}/{}", name, internal::ServicePrefixes::kFile),
               prefixes.ToText());
}

absl::StatusOr<ClusterDirectory::Lists> ClusterDirectory::ListsAfter(
    const std::vector<std::string>& certificate_files, bool takes_back) const {
  std::vector<std::string> of_clients;
  std::vector<std::string> of_members;
  for (const std::string& file : certificate_files) {
    const absl::StatusOr<std::string> text = ReadPemFile(file);
    if (!text.ok()) return text.status();
    const absl::Status readable = base::DescribeCertificate(*text).status();
    if (!readable.ok()) return About(base::EscapeForMessage(file), readable);
    if (base::WasIssuedBy(*text, *text)) {
      return absl::InvalidArgumentError(fmt::format(
          "{} is a CA, not the certificate of a client or a member", base::EscapeForMessage(file)));
    }
    if (base::WasIssuedBy(*text, client_ca_.pair.certificate)) {
      of_clients.push_back(*text);
    } else if (base::WasIssuedBy(*text, member_ca_.pair.certificate)) {
      of_members.push_back(*text);
    } else {
      return absl::InvalidArgumentError(fmt::format("{} was not issued by a CA in {}",
                                                    base::EscapeForMessage(file),
                                                    base::EscapeForMessage(path_)));
    }
  }
  Lists lists;
  const auto extend = [&](const Ca& ca, const std::vector<std::string>& certificates) {
    if (certificates.empty()) return absl::OkStatus();
    const std::string name = ca.name + "/revoked.crl";
    absl::StatusOr<std::string> list = Read(name);
    if (list.ok()) {
      list = base::RevokeCertificates(ca.pair, *list, certificates, now_ - kBackdatedBy, ca.end,
                                      takes_back);
    }
    if (!list.ok()) return About(name, list.status());
    lists[name] = *std::move(list);
    return absl::OkStatus();
  };
  absl::Status status = extend(client_ca_, of_clients);
  if (status.ok()) status = extend(member_ca_, of_members);
  if (!status.ok()) return status;
  return lists;
}

absl::Status ClusterDirectory::WriteLists(const Lists& lists) {
  for (const auto& [name, list] : lists) {
    if (absl::Status status = Write(name, list); !status.ok()) return status;
  }
  absl::Status status = LoadCa(client_ca_);
  if (status.ok()) status = LoadCa(member_ca_);
  return status.ok() ? Distribute() : status;
}

absl::StatusOr<std::vector<std::string>> ClusterDirectory::CurrentCertificates() const {
  const absl::StatusOr<std::vector<std::string>> owners = Owners();
  if (!owners.ok()) return owners.status();
  std::vector<std::string> paths;
  for (const std::string& owner : *owners) {
    for (const std::string& file : CertificatesOf(owner)) paths.push_back(path_ + "/" + file);
  }
  return paths;
}

absl::Status ClusterDirectory::Lock() {
  lock_ = base::OwnedFd(open(path_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (lock_.valid() && flock(lock_.get(), LOCK_EX) == 0) return absl::OkStatus();
  return base::DiskError("open the directory", path_, errno);
}

absl::Status ClusterDirectory::CreateCa(Ca& ca) {
  ca.end = now_ + absl::Hours(24) * kCaDays;
  absl::StatusOr<base::CertifiedKey> pair =
      base::IssueCertificate({.common_name = fmt::format("Holdfast {} {}", ca.name, token_),
                              .begin = now_ - kBackdatedBy,
                              .end = ca.end},
                             nullptr);
  if (!pair.ok()) return pair.status();
  ca.pair = *std::move(pair);
  // Members start with an empty list, so that the first revocation needs no restart.
  const auto list = base::RevokeCertificates(ca.pair, "", {}, now_ - kBackdatedBy, ca.end);
  absl::Status status = list.status();
  if (status.ok()) status = Write(ca.name + "/ca.key", ca.pair.key.Reveal());
  if (status.ok()) status = Write(ca.name + "/ca.crt", ca.pair.certificate);
  return status.ok() ? Write(ca.name + "/revoked.crl", *list) : status;
}

absl::Status ClusterDirectory::LoadCa(Ca& ca) {
  const absl::StatusOr<std::string> certificate = Read(ca.name + "/ca.crt");
  if (!certificate.ok()) return certificate.status();
  const absl::StatusOr<base::CertificateInfo> facts = base::DescribeCertificate(*certificate);
  if (!facts.ok()) return About(ca.name + "/ca.crt", facts.status());
  absl::StatusOr<std::string> key = Read(ca.name + "/ca.key");
  if (!key.ok()) return key.status();
  ca.pair = {*certificate, base::Secret(*key)};
  ca.end = facts->end;
  base::Wipe(&*key);
  // A list that is lost or damaged must not reach the members: it would undo revocations.
  const std::string name = ca.name + "/revoked.crl";
  const absl::StatusOr<std::string> list = Read(name);
  if (!list.ok()) return list.status();
  if (!base::IsRevocationListOf(*list, *certificate)) {
    return absl::InvalidArgumentError(
        fmt::format("{} is damaged or belongs to another CA; replace it with a member's {}.crl",
                    name, ca.name));
  }
  const auto ids = base::ReadCertificateIds(*list);
  if (!ids.ok()) return About(name, ids.status());
  ca.revoked = {ids->listed.begin(), ids->listed.end()};
  return absl::OkStatus();
}

absl::Status ClusterDirectory::Issue(const Ca& ca, base::CertificateRequest request,
                                     const std::string& stem) {
  if (ca.end <= now_) {
    return absl::FailedPreconditionError(fmt::format(
        "{}/ca.crt has expired; docs/run/tls.md explains how to replace a CA", ca.name));
  }
  request.begin = now_ - kBackdatedBy;
  request.end = std::min(now_ + absl::Hours(24) * days_, ca.end);
  const absl::StatusOr<base::CertifiedKey> pair = base::IssueCertificate(request, &ca.pair);
  if (!pair.ok()) return About(ca.name, pair.status());
  const absl::StatusOr<base::CertificateInfo> facts = base::DescribeCertificate(pair->certificate);
  if (!facts.ok()) return facts.status();
  absl::Status status =
      Write(fmt::format("issued/{}-{}.crt", stem, facts->serial), pair->certificate);
  if (status.ok()) status = Write(stem + ".key", pair->key.Reveal());
  return status.ok() ? Write(stem + ".crt", pair->certificate) : status;
}

absl::Status ClusterDirectory::IssueClientCertificate(const std::string& name) {
  const absl::StatusOr<std::vector<std::string>> urls = SiteUrlsOf(name);
  if (!urls.ok()) return urls.status();
  absl::Status status = Issue(client_ca_, {.common_name = name, .usage = "clientAuth"},
                              "clients/" + name + "/client");
  return status.ok() && !urls->empty() ? IssueSiteCertificate(name, *urls) : status;
}

absl::Status ClusterDirectory::IssueSiteCertificate(const std::string& name,
                                                    const std::vector<std::string>& urls) {
  std::vector<std::string> hosts;
  for (const std::string& url : urls) {
    const std::optional<base::EndpointParts> parts = base::SplitEndpoint(url);
    const auto host = parts.has_value() ? base::ParseHost(parts->host) : std::nullopt;
    if (!host.has_value()) {
      return absl::InvalidArgumentError(
          fmt::format("clients/{}/{} has a line that is no URL", name, internal::kSiteUrlsFile));
    }
    hosts.emplace_back(*host);
  }
  return Issue(client_ca_, {name, std::move(hosts), "serverAuth"}, "clients/" + name + "/server");
}

absl::StatusOr<std::vector<std::string>> ClusterDirectory::SiteUrlsOf(
    const std::string& name) const {
  return internal::ReadOptionalUrls(path_ + "/clients/" + name, internal::kSiteUrlsFile);
}

absl::Status ClusterDirectory::PutSiteAgent(const std::string& name,
                                            const std::vector<std::string>& urls) {
  // The certificate comes first, so that a repeated call issues it again after an interruption.
  absl::Status status = IssueSiteCertificate(name, urls);
  if (status.ok()) {
    status = Write(fmt::format("clients/{}/{}", name, internal::kSiteUrlsFile),
                   fmt::format("{}\n", fmt::join(urls, "\n")));
  }
  return status.ok() ? Distribute() : status;
}

absl::StatusOr<std::map<std::string, std::vector<std::string>>>
ClusterDirectory::PrefixesWithoutSiteAgent() const {
  const absl::StatusOr<std::vector<std::string>> clients = Subdirectories("clients");
  if (!clients.ok()) return clients.status();
  std::map<std::string, std::vector<std::string>> lacking;
  std::vector<std::vector<PrefixOptions>> of_site_agents;
  for (const std::string& name : *clients) {
    const auto prefixes = internal::ServicePrefixes::Read(path_ + "/clients/" + name);
    if (!prefixes.ok()) return prefixes.status();
    if (Has(fmt::format("clients/{}/{}", name, internal::kSiteUrlsFile))) {
      of_site_agents.push_back(prefixes->Mirrors());
    } else {
      for (const PrefixOptions& one : prefixes->Mirrors()) lacking[name].push_back(one.prefix);
    }
  }
  const auto is_at_all_sites = [&of_site_agents](const std::string& prefix) {
    const auto holds_it = [&prefix](const PrefixOptions& one) {
      return prefix.starts_with(one.prefix);
    };
    return std::ranges::all_of(of_site_agents, [&](const auto& mirrors) {
      return std::ranges::any_of(mirrors, holds_it);
    });
  };
  for (auto& [name, prefixes] : lacking) std::erase_if(prefixes, is_at_all_sites);
  std::erase_if(lacking, [](const auto& service) { return service.second.empty(); });
  return lacking;
}

absl::Status ClusterDirectory::DistributeSiteAgents(const std::vector<std::string>& clients) const {
  std::string lines;
  size_t count = 0;
  std::vector<std::string> services;
  for (const std::string& name : clients) {
    const absl::StatusOr<std::vector<std::string>> urls = SiteUrlsOf(name);
    if (!urls.ok()) return urls.status();
    // A longer list would stop each service from starting. `service add` warns of this.
    for (const std::string& url : *urls) {
      if (++count <= internal::kEndpointsMax) lines += url + "\n";
    }
    if (urls->empty()) services.push_back(name);
  }
  absl::Status status;
  for (const std::string& name : services) {
    const std::string file = fmt::format("clients/{}/{}", name, internal::kSiteAgentsFile);
    if (!lines.empty() || Has(file)) status.Update(Write(file, lines));
  }
  return status;
}

absl::Status ClusterDirectory::IssueMemberCertificates(const PlannedMember& member) {
  const std::string directory = "members/" + member.name;
  std::vector<std::string> hosts = member.hosts;
  hosts.insert(hosts.end(), {"localhost", "127.0.0.1", "::1"});
  // Without clientAuth, this certificate cannot log in as a user that has the member's name.
  absl::Status status =
      Issue(client_ca_, {member.name, std::move(hosts), "serverAuth"}, directory + "/server");
  if (!status.ok()) return status;
  return Issue(member_ca_, {member.name, member.hosts, "serverAuth,clientAuth"},
               directory + "/peer");
}

absl::Status ClusterDirectory::WriteSettings(const PlannedMember& member,
                                             const std::vector<PlannedMember>& all, bool joins) {
  return Write("members/" + member.name + "/holdfastd.toml",
               MemberSettings(member, all, token_, joins));
}

absl::Status ClusterDirectory::Distribute() {
  const absl::StatusOr<std::vector<PlannedMember>> members = Members();
  if (!members.ok()) return members.status();
  const absl::StatusOr<std::vector<std::string>> clients = Subdirectories("clients");
  if (!clients.ok()) return clients.status();
  absl::Status status;
  std::vector<std::string> endpoints;
  std::string hosts;
  for (const PlannedMember& member : *members) {
    endpoints.push_back(ClientUrlOf(member));
    hosts += fmt::format("{} {}\n", member.name, member.hosts.front());
    for (const Ca* ca : {&client_ca_, &member_ca_}) {
      const std::string stem = fmt::format("members/{}/{}", member.name, ca->name);
      status.Update(Copy(ca->name + "/ca.crt", stem + ".crt"));
      status.Update(Copy(ca->name + "/revoked.crl", stem + ".crl"));
    }
  }
  status.Update(Write("hosts", hosts));
  status.Update(DistributeSiteAgents(*clients));
  std::error_code error;
  const std::string root = std::filesystem::canonical(path_, error).string();
  if (error) return base::DiskError("resolve", path_, error.value());
  for (const std::string& name : *clients) {
    const std::string directory = "clients/" + name;
    status.Update(Copy("client-ca/ca.crt", directory + "/ca.crt"));
    status.Update(Write(directory + "/name", name + "\n"));
    status.Update(Write(directory + "/endpoints", fmt::format("{}\n", fmt::join(endpoints, "\n"))));
    status.Update(Write(directory + "/env",
                        fmt::format("export HOLDFAST_ENDPOINTS={0}\n"
                                    "export HOLDFAST_CACERT={1}/ca.crt\n"
                                    "export HOLDFAST_CERT={1}/client.crt\n"
                                    "export HOLDFAST_KEY={1}/client.key\n",
                                    ShellWord(fmt::format("{}", fmt::join(endpoints, ","))),
                                    ShellWord(fmt::format("{}/{}", root, directory)))));
  }
  return status;
}

absl::StatusOr<std::vector<PlannedMember>> ClusterDirectory::Members() const {
  const absl::StatusOr<std::vector<std::string>> names = Subdirectories("members");
  if (!names.ok()) return names.status();
  std::vector<PlannedMember> members;
  for (const std::string& name : *names) {
    const std::string file = "members/" + name + "/peer.crt";
    const absl::StatusOr<std::string> certificate = Read(file);
    if (absl::IsNotFound(certificate.status())) continue;  // Left by an interrupted call.
    if (!certificate.ok()) return certificate.status();
    const absl::StatusOr<base::CertificateInfo> facts = base::DescribeCertificate(*certificate);
    if (!facts.ok()) return About(base::EscapeForMessage(file), facts.status());
    const absl::StatusOr<PlannedMember> member =
        ParsePlannedMember(fmt::format("{}={}", name, fmt::join(facts->hosts, ",")));
    if (!member.ok()) return About(base::EscapeForMessage(file), member.status());
    members.push_back(*member);
  }
  return members;
}

absl::StatusOr<bool> ClusterDirectory::EndsWithin(const std::string& owner,
                                                  absl::Duration period) const {
  for (const std::string& file : CertificatesOf(owner)) {
    const absl::StatusOr<std::string> certificate = Read(file);
    if (!certificate.ok()) return certificate.status();
    const absl::StatusOr<base::CertificateInfo> facts = base::DescribeCertificate(*certificate);
    if (!facts.ok()) return About(base::EscapeForMessage(file), facts.status());
    if (facts->end - now_ < period) return true;
  }
  return false;
}

std::vector<std::string> ClusterDirectory::CertificatesOf(const std::string& owner) const {
  std::vector<std::string> files = {owner + "/client.crt", owner + "/server.crt",
                                    owner + "/peer.crt"};
  std::erase_if(files, [this](const std::string& file) { return !Has(file); });
  return files;
}

absl::StatusOr<std::vector<std::string>> ClusterDirectory::Owners() const {
  const absl::StatusOr<std::vector<PlannedMember>> members = Members();
  if (!members.ok()) return members.status();
  const absl::StatusOr<std::vector<std::string>> clients = Subdirectories("clients");
  if (!clients.ok()) return clients.status();
  std::vector<std::string> owners;
  for (const PlannedMember& member : *members) owners.push_back("members/" + member.name);
  for (const std::string& name : *clients) owners.push_back("clients/" + name);
  return owners;
}

absl::StatusOr<std::vector<std::string>> ClusterDirectory::Subdirectories(
    const std::string& name) const {
  const std::string path = path_ + "/" + name;
  std::vector<std::string> names;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(path, error), end; !error && entry != end;
       entry.increment(error)) {
    if (entry->is_directory(error)) names.push_back(entry->path().filename());
  }
  if (error && error.value() != ENOENT) return base::DiskError("list", path, error.value());
  std::ranges::sort(names);
  return names;
}

bool ClusterDirectory::Has(const std::string& name) const {
  return access((path_ + "/" + name).c_str(), F_OK) == 0;
}

absl::StatusOr<std::string> ClusterDirectory::Read(const std::string& name) const {
  return ReadPemFile(path_ + "/" + name);
}

absl::Status ClusterDirectory::Write(const std::string& name, std::string_view bytes) const {
  // Skips an unchanged file. Distribute writes every file again, and most have not changed.
  if (const auto present = Read(name); present.ok() && *present == bytes) return absl::OkStatus();
  const std::string path = path_ + "/" + name;
  const std::string directory = base::DirectoryOf(path);
  if (absl::Status status = CreatePrivateDirectories(directory); !status.ok()) return status;
  return base::ReplaceDurably(path, directory + "/.next", bytes, base::DiskError);
}

absl::Status ClusterDirectory::Copy(const std::string& from, const std::string& to) const {
  const absl::StatusOr<std::string> bytes = Read(from);
  return bytes.ok() ? Write(to, *bytes) : bytes.status();
}

}  // namespace holdfast::ctl
