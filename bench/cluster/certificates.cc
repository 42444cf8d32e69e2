#include "bench/cluster/certificates.h"

#include <filesystem>
#include <fstream>
#include <sstream>
#include <utility>

#include "absl/time/clock.h"
#include "base/certificate.h"
#include "base/check.h"

namespace holdfast::test {
namespace {

CertificateSpec AuthoritySpec() { return {.hosts = {}, .usage = ""}; }

}  // namespace

Authority::Authority(std::string dir, const std::string& name) : dir_(std::move(dir)) {
  std::filesystem::create_directories(dir_);
  credentials_ = Issue(name, AuthoritySpec());
  cert_ = ContentOf(credentials_.cert_file);
  key_ = ContentOf(credentials_.key_file);
}

Authority::Authority(const Authority& parent, const std::string& name)
    : dir_(parent.dir_),
      credentials_(parent.Issue(name, AuthoritySpec())),
      cert_(ContentOf(credentials_.cert_file)),
      key_(ContentOf(credentials_.key_file)),
      intermediate_(true) {}

Credentials Authority::Issue(const std::string& name, const CertificateSpec& spec) const {
  const absl::Time now = absl::Now();
  const base::CertifiedKey issuer{cert_, base::Secret(key_)};
  const absl::StatusOr<base::CertifiedKey> pair = base::IssueCertificate(
      {name, spec.hosts, spec.usage, now + spec.not_before, now + spec.not_after, spec.rsa_bits},
      cert_.empty() ? nullptr : &issuer);
  CHECK_OK(pair.status());
  Credentials made{.cert_file = dir_ + "/" + name + ".crt", .key_file = dir_ + "/" + name + ".key"};
  ReplaceContent(made.key_file, std::string(pair->key.Reveal()));
  ReplaceContent(made.cert_file, pair->certificate + (intermediate_ ? cert_ : ""));
  return made;
}

Credentials Authority::Server(const std::string& name) const { return Issue(name); }

Credentials Authority::Client(const std::string& name) const {
  return Issue(name, {.hosts = {name}, .usage = "clientAuth"});
}

Credentials Authority::Expired(const std::string& name) const {
  return Issue(name, {.not_after = -absl::Hours(24)});
}

std::string Authority::Revoke(const std::vector<Credentials>& revoked, const std::string& name,
                              absl::Duration next_update) const {
  std::vector<std::string> certificates;
  certificates.reserve(revoked.size());
  for (const Credentials& one : revoked) certificates.push_back(ContentOf(one.cert_file));
  const absl::Time now = absl::Now();
  const absl::StatusOr<std::string> list =
      base::RevokeCertificates({cert_, base::Secret(key_)}, "", certificates,
                               now + CertificateSpec().not_before, now + next_update);
  CHECK_OK(list.status());
  std::string path = dir_ + "/" + name + ".crl";
  ReplaceContent(path, *list);
  return path;
}

std::string ContentOf(const std::string& path) {
  const std::ifstream file(path, std::ios::binary);
  CHECK_MSG(file.is_open(), path);
  std::ostringstream content;
  content << file.rdbuf();
  return content.str();
}

void ReplaceContent(const std::string& path, const std::string& content) {
  namespace fs = std::filesystem;
  const std::string next = path + ".next";
  std::ofstream file(next, std::ios::binary);
  fs::permissions(next, fs::perms::owner_read | fs::perms::owner_write);
  CHECK_MSG((file << content).flush().good(), next);
  fs::rename(next, path);
}

}  // namespace holdfast::test
