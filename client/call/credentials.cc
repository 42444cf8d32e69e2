#include "client/call/credentials.h"

#include <vector>

#include <grpcpp/security/tls_credentials_options.h>

#include "client/config/tls_files.h"

namespace holdfast::internal {
namespace {

std::shared_ptr<grpc::ChannelCredentials> Verifying(const TlsMaterial& material) {
  grpc::SslCredentialsOptions options;
  options.pem_root_certs = material.roots;
  if (material.identity.has_value()) {
    options.pem_cert_chain = material.identity->chain;
    options.pem_private_key = material.identity->key;
  }
  return grpc::SslCredentials(options);
}

// Only gRPC's experimental classes can leave the checks out.
std::shared_ptr<grpc::ChannelCredentials> TrustingAnybody(const TlsMaterial& material) {
  namespace tls = grpc::experimental;
  tls::TlsChannelCredentialsOptions options;
  options.set_verify_server_certs(false);
  options.set_check_call_host(false);
  options.set_certificate_verifier(std::make_shared<tls::NoOpCertificateVerifier>());
  if (material.identity.has_value()) {
    const std::vector<tls::IdentityKeyCertPair> pairs = {
        {.private_key = material.identity->key, .certificate_chain = material.identity->chain}};
    options.set_certificate_provider(std::make_shared<tls::StaticDataCertificateProvider>(pairs));
    options.watch_identity_key_cert_pairs();
  }
  return tls::TlsCredentials(options);
}

}  // namespace

absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(const Endpoint& endpoint) {
  if (endpoint.tls == nullptr) return grpc::InsecureChannelCredentials();
  const TlsFiles::State files = endpoint.tls->Read();
  if (files.material == nullptr) return files.problem;
  return endpoint.tls->options().insecure_skip_verify ? TrustingAnybody(*files.material)
                                                      : Verifying(*files.material);
}

absl::StatusOr<std::shared_ptr<grpc::ChannelCredentials>> CredentialsFor(std::string_view endpoint,
                                                                         const TlsOptions& tls) {
  if (absl::Status status = tls.Validate(); !status.ok()) return status;
  const absl::StatusOr<Endpoint> parsed = ParseEndpoint(endpoint, std::make_shared<TlsFiles>(tls));
  if (!parsed.ok()) return parsed.status();
  return CredentialsFor(*parsed);
}

}  // namespace holdfast::internal
