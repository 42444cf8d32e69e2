#include "bench/cluster/connect.h"

#include <grpcpp/create_channel.h>
#include <grpcpp/security/credentials.h>

#include <map>
#include <optional>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "base/check.h"
#include "client/call/credentials.h"
#include "client/call/grpc_internals.h"
#include "client/call/handshake_errors.h"
#include "client/config/tls_files.h"

namespace holdfast::bench {
namespace {

// Entries are never removed. Their number is bounded by the endpoints on the command line and the
// ports of this machine.
struct KnownEndpoints {
  static KnownEndpoints& Get() {
    static auto* const known = new KnownEndpoints;
    return *known;
  }

  absl::Mutex mutex;
  std::map<std::string, std::shared_ptr<internal::TlsFiles>> files ABSL_GUARDED_BY(mutex);
  std::map<std::string, EndpointLogin> logins ABSL_GUARDED_BY(mutex);
};

std::shared_ptr<internal::TlsFiles> FilesOf(const std::string& endpoint) {
  KnownEndpoints& known = KnownEndpoints::Get();
  absl::MutexLock lock(&known.mutex);
  const auto found = known.files.find(endpoint);
  if (found != known.files.end()) return found->second;
  return std::make_shared<internal::TlsFiles>(TlsOptions{});
}

}  // namespace

absl::Status SetTlsOf(const std::string& endpoint, const TlsOptions& tls) {
  if (!endpoint.starts_with(kHttps)) return absl::OkStatus();
  if (absl::Status status = tls.Validate(); !status.ok()) return status;
  auto files = std::make_shared<internal::TlsFiles>(tls);
  if (absl::Status problem = files->Read().problem; !problem.ok()) return problem;
  KnownEndpoints& known = KnownEndpoints::Get();
  absl::MutexLock lock(&known.mutex);
  known.files[endpoint] = std::move(files);
  return absl::OkStatus();
}

TlsOptions TlsOf(const std::string& endpoint) { return FilesOf(endpoint)->options(); }

std::vector<std::string> TlsFlagsOf(const std::string& endpoint, const std::string& prefix) {
  const TlsOptions tls = TlsOf(endpoint);
  std::vector<std::string> flags;
  if (!tls.ca_file.empty()) flags.push_back(prefix + "cacert=" + tls.ca_file);
  if (!tls.cert_file.empty()) flags.push_back(prefix + "cert=" + tls.cert_file);
  if (!tls.key_file.empty()) flags.push_back(prefix + "key=" + tls.key_file);
  return flags;
}

std::string ExplainFailedCall(const std::string& endpoint, std::string_view message) {
  const bool is_tls = endpoint.starts_with(kHttps);
  const std::string address = endpoint.substr(is_tls ? kHttps.size() : 0);
  const std::shared_ptr<internal::TlsFiles> files = is_tls ? FilesOf(endpoint) : nullptr;
  const std::optional<std::string> cause =
      internal::ExplainHandshake({.name = address, .target = address, .tls = files}, message);
  std::string text = cause.value_or(std::string(message));
  // gRPC can report the alert of a server that requires a certificate as a corrupt stream.
  if (is_tls ? files->options().cert_file.empty() : cause.has_value())
    text += ". A secured cluster needs --service-dir, or --cacert, --cert and --key";
  return text;
}

void SetLoginOf(const std::vector<std::string>& endpoints, const EndpointLogin& login) {
  KnownEndpoints& known = KnownEndpoints::Get();
  absl::MutexLock lock(&known.mutex);
  for (const std::string& endpoint : endpoints) known.logins[endpoint] = login;
}

EndpointLogin LoginOf(const std::string& endpoint) {
  KnownEndpoints& known = KnownEndpoints::Get();
  absl::MutexLock lock(&known.mutex);
  return known.logins[endpoint];
}

std::shared_ptr<grpc::Channel> ConnectChannel(const std::string& endpoint,
                                              const grpc::ChannelArguments& arguments) {
  internal::FinishAbseilSetup();
  if (!endpoint.starts_with(kHttps)) {
    return grpc::CreateCustomChannel(endpoint, grpc::InsecureChannelCredentials(), arguments);
  }
  const std::string address = endpoint.substr(kHttps.size());
  const auto credentials =
      internal::CredentialsFor({.name = address, .target = address, .tls = FilesOf(endpoint)});
  CHECK(credentials.ok());  // SetTlsOf() registers only files that were valid once.
  return grpc::CreateCustomChannel(address, *credentials, arguments);
}

}  // namespace holdfast::bench
