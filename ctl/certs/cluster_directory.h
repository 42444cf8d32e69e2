// The directory in which `holdfastctl certs` keeps a cluster's CAs and what they have issued.
//
//   cluster-token            written last, so it marks the directory as complete
//   root.password            the generated password of the user root
//   hosts                    the name and the host of each member
//   restore-unfinished       exists while the members may have different data after a restore
//   client-ca/, member-ca/   ca.crt, ca.key, revoked.crl
//   members/NAME/            everything that belongs in /etc/holdfast on that machine
//   clients/NAME/            ca.crt, client.crt, client.key, endpoints, name, env, prefixes, and
//                            site_agents, or for a site agent site_urls, server.crt, server.key
//   issued/                  a copy of every certificate, so that a replaced one can be revoked
//
// The members are the directories under members/, and their hosts are read from their peer.crt.
// Every file is replaced atomically, and an interrupted call other than Create can be repeated.
//
// The class is not thread-safe. An open directory is locked against other processes. Methods return
// InvalidArgument if the caller's request is invalid.
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/certificate.h"
#include "base/file.h"
#include "client/config/service_dir.h"
#include "ctl/certs/member_settings.h"
#include "ctl/certs/settings_text.h"

namespace holdfast::ctl {

// Reads a file of certificates, a key or revocation lists.
absl::StatusOr<std::string> ReadPemFile(const std::string& path);

// Returns 16 random hexadecimal digits.
std::string RandomToken();

// An `owner` is "members/NAME" or "clients/NAME".
class ClusterDirectory {
 public:
  static constexpr int kCaDays = 3650;  // How long the two CAs are valid.

  // Creates the CAs in `path`, which must be empty or absent, and issues certificates for `members`
  // and for the user root. Certificates are valid for `days`, counted from `now`.
  static absl::StatusOr<ClusterDirectory> Create(const std::string& path,
                                                 const std::vector<PlannedMember>& members,
                                                 absl::Time now, int days);
  // Opens a directory that Create has completed. `now` and `days` apply to the certificates that
  // this object issues.
  static absl::StatusOr<ClusterDirectory> Open(const std::string& path, absl::Time now, int days);

  const std::string& path() const { return path_; }
  const std::string& token() const { return token_; }
  absl::StatusOr<std::vector<PlannedMember>> Members() const;
  absl::StatusOr<SettingsText> SettingsOf(const std::string& member) const;
  // Returns whether the owner has ever got a certificate.
  bool HasIssued(const std::string& owner) const;
  // Returns whether the directory's lists have a certificate that the owner has now.
  absl::StatusOr<bool> IsRevoked(const std::string& owner) const;

  // Writes all files of a member, in the place of any that it has.
  absl::Status PutMember(const PlannedMember& member, const SettingsText& settings);
  // Deletes the owner's files, except those under issued/.
  absl::Status Remove(const std::string& owner);
  // Lists the members in the settings of each, as those of a cluster that exists. A member then
  // rejoins after the loss of its disk, and never starts an empty cluster. Returns the names of the
  // members whose settings have changed.
  absl::StatusOr<std::vector<std::string>> RecordMembers();
  bool IsRestoreUnfinished() const;
  absl::Status SetRestoreUnfinished(bool is_unfinished);

  struct Renewal {
    std::vector<std::string> renewed;  // Owners.
    std::vector<std::string> revoked;  // The owners that were left out.
  };
  // Renews the certificates that end within `period`. It leaves out revoked ones, because the new
  // key would go to the machine that was locked out. Root's stays here, so it is renewed then.
  absl::StatusOr<Renewal> Renew(absl::Duration period);

  // Renews a member's certificates and keeps its settings, or adds a member that will join.
  // `member.hosts` may be empty for a renewal. Returns whether the member is new.
  absl::StatusOr<bool> IssueMember(PlannedMember member);
  // Issues or renews the certificate in clients/NAME/, which logs in as the user `name`.
  absl::Status IssueClient(const std::string& name);
  // Returns the URLs at which the service `name` is a site agent, if it is one.
  absl::StatusOr<std::vector<std::string>> SiteUrlsOf(const std::string& name) const;
  // Makes the service a site agent at these URLs, and issues its server certificate for them.
  absl::Status PutSiteAgent(const std::string& name, const std::vector<std::string>& urls);
  // Returns the prefixes of each service that no site agent mirrors. Without site agents, it is
  // empty.
  absl::StatusOr<std::map<std::string, std::vector<std::string>>> PrefixesWithoutSiteAgent() const;
  // Replaces the record of what the service `name` mirrors.
  absl::Status RecordPrefixes(const std::string& name, const internal::ServicePrefixes& prefixes);
  // Returns the revocation lists that change if these certificates are added, or with `takes_back`
  // removed. It fails unless every file holds a certificate from one of the two CAs.
  using Lists = std::map<std::string, std::string>;  // The PEM text by file name.
  absl::StatusOr<Lists> ListsAfter(const std::vector<std::string>& certificate_files,
                                   bool takes_back) const;
  absl::Status WriteLists(const Lists& lists);
  // Returns the paths of the certificates under members/ and clients/, without those of the CAs.
  absl::StatusOr<std::vector<std::string>> CurrentCertificates() const;
  // Copies the CAs and revocation lists to members and clients, and rewrites `hosts` and each
  // client's endpoints and site agents. The methods above do this too.
  absl::Status Distribute();

 private:
  struct Ca {
    std::string name;
    base::CertifiedKey pair = {};
    absl::Time end = {};
    std::set<std::string> revoked = {};  // The ids in its list.
  };

  ClusterDirectory(std::string path, absl::Time now, int days);

  absl::Status Lock();
  absl::Status CreateCa(Ca& ca);
  absl::Status LoadCa(Ca& ca);
  // `stem` is the path of the new files within the directory, without their extension.
  absl::Status Issue(const Ca& ca, base::CertificateRequest request, const std::string& stem);
  absl::Status IssueClientCertificate(const std::string& name);
  absl::Status IssueSiteCertificate(const std::string& name, const std::vector<std::string>& urls);
  absl::Status DistributeSiteAgents(const std::vector<std::string>& clients) const;
  absl::Status IssueMemberCertificates(const PlannedMember& member);
  absl::Status WriteSettings(const PlannedMember& member, const std::vector<PlannedMember>& all,
                             bool joins);
  absl::StatusOr<bool> EndsWithin(const std::string& owner, absl::Duration period) const;
  // Returns the names of the owner's certificate files that exist.
  std::vector<std::string> CertificatesOf(const std::string& owner) const;
  absl::StatusOr<std::vector<std::string>> Owners() const;
  absl::StatusOr<std::vector<std::string>> Subdirectories(const std::string& name) const;
  bool Has(const std::string& name) const;
  absl::StatusOr<std::string> Read(const std::string& name) const;
  absl::Status Write(const std::string& name, std::string_view bytes) const;
  absl::Status Copy(const std::string& from, const std::string& to) const;

  std::string path_;
  absl::Time now_;
  int days_;
  base::OwnedFd lock_;
  std::string token_;
  Ca client_ca_{"client-ca"};
  Ca member_ca_{"member-ca"};
};

}  // namespace holdfast::ctl
