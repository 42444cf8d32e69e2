#include "client/call/credentials.h"

#include <functional>
#include <utility>
#include <vector>

#include <grpcpp/security/tls_credentials_options.h>

#include "base/endpoint.h"
#include "client/call/server_check.h"
#include "client/config/tls_files.h"

namespace holdfast::internal {
namespace {

std::shared_ptr<grpc::ChannelCredentials> StandardTlsCredentials(const TlsMaterial& material) {
  grpc::SslCredentialsOptions options;
  options.pem_root_certs = material.roots;
  if (material.identity.has_value()) {
    options.pem_cert_chain = material.identity->chain;
    options.pem_private_key = material.identity->key;
  }
  return grpc::SslCredentials(options);
}

namespace tls = grpc::experimental;

// Returns credentials that verify the server with `verifier`. Only gRPC's experimental API can
// replace the built-in checks.
std::shared_ptr<grpc::ChannelCredentials> CredentialsWithVerifier(
    std::shared_ptr<tls::CertificateVerifier> verifier, const TlsMaterial& material) {
  tls::TlsChannelCredentialsOptions options;
  options.set_verify_server_certs(false);
  options.set_check_call_host(false);
  options.set_certificate_verifier(std::move(verifier));
  std::vector<tls::IdentityKeyCertPair> pairs;
  if (material.identity.has_value()) {
    pairs = {
        {.private_key = material.identity->key, .certificate_chain = material.identity->chain}};
    options.watch_identity_key_cert_pairs();
  }
  // Without root certificates, gRPC would look for the system's, although it does not use them.
  if (!material.roots.empty()) options.watch_root_certs();
  if (!pairs.empty() || !material.roots.empty()) {
    options.set_certificate_provider(
        std::make_shared<tls::StaticDataCertificateProvider>(material.roots, pairs));
  }
  return tls::TlsCredentials(options);
}

class ServerVerifier final : public tls::ExternalCertificateVerifier {
 public:
  ServerVerifier(std::string roots, std::string host)
      : roots_(std::move(roots)), host_(std::move(host)) {}

  bool Verify(tls::TlsCustomVerificationCheckRequest* request, std::function<void(grpc::Status)>,
              grpc::Status* verdict) override {
    const grpc::string_ref chain = request->peer_cert_full_chain();
    const absl::Status status = CheckServer(roots_, {chain.data(), chain.size()}, host_);
    *verdict = status.ok() ? grpc::Status::OK
                           : grpc::Status(grpc::UNAUTHENTICATED, std::string(status.message()));
    return true;  // The callback is not needed.
  }
  void Cancel(tls::TlsCustomVerificationCheckRequest*) override {}

 private:
  const std::string roots_;
  const std::string host_;
};

// Returns the endpoint's host in the form in which a certificate lists it.
std::string CertifiedHostOf(const Endpoint& endpoint) {
  if (endpoint.target.starts_with("unix:")) return "localhost";
  std::string host(base::WithoutPort(endpoint.name));
  if (host.starts_with('[')) return host.substr(1, host.find_first_of("%]") - 1);
  if (host.ends_with('.')) host.pop_back();
  return host;
}

}  // namespace

absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(const Endpoint& endpoint) {
  if (endpoint.tls == nullptr) return grpc::InsecureChannelCredentials();
  const TlsFiles::State files = endpoint.tls->Read();
  if (files.material == nullptr) return files.problem;
  const TlsMaterial& material = *files.material;
  if (endpoint.tls->options().insecure_skip_verify) {
    return CredentialsWithVerifier(std::make_shared<tls::NoOpCertificateVerifier>(), material);
  }
  const std::string host = CertifiedHostOf(endpoint);
  if (!NeedsOwnServerCheck(material, host)) return StandardTlsCredentials(material);
  return CredentialsWithVerifier(
      tls::ExternalCertificateVerifier::Create<ServerVerifier>(material.roots, host), material);
}

absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(std::string_view endpoint,
                                                                         const TlsOptions& tls) {
  if (absl::Status status = tls.Validate(); !status.ok()) return status;
  const absl::StatusOr<Endpoint> parsed = ParseEndpoint(endpoint, std::make_shared<TlsFiles>(tls));
  if (!parsed.ok()) return parsed.status();
  return CredentialsFor(*parsed);
}

}  // namespace holdfast::internal
