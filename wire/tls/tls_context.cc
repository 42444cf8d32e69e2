#include "wire/tls/tls_context.h"

#include <fmt/format.h>

#include <algorithm>
#include <span>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "wire/tls/cipher_suites.h"
#include "wire/tls/tls_file.h"

namespace holdfast::server {
namespace {

using Certificates = std::vector<openssl::Owned<X509>>;
using RevocationLists = std::vector<openssl::Owned<X509_CRL>>;

// As ALPN writes them, the best first.
constexpr std::string_view kWithHttp2 = "\2h2\10http/1.1\10http/1.0";
constexpr std::string_view kWithoutHttp2 = kWithHttp2.substr(3);
constexpr size_t kShownNameBytesMax = 256;

// Where a session keeps which of the two it offers.
int ProtocolsSlot() {
  static const int slot = SSL_get_ex_new_index(0, nullptr, nullptr, nullptr, nullptr);
  return slot;
}

int ChooseProtocol(SSL* session, const unsigned char** chosen, unsigned char* chosen_size,
                   const unsigned char* asked, unsigned asked_size, void* /*unused*/) {
  const auto* ours = static_cast<std::string_view*>(SSL_get_ex_data(session, ProtocolsSlot()));
  const int found = SSL_select_next_proto(const_cast<unsigned char**>(chosen), chosen_size,
                                          reinterpret_cast<const unsigned char*>(ours->data()),
                                          ours->size(), asked, asked_size);
  return found == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

// In printable ASCII, whatever a stranger wrote there.
std::string Shown(const X509_NAME* name) {
  char text[kShownNameBytesMax] = "";
  X509_NAME_oneline(name, text, sizeof(text));
  return text;
}

// TLS T4. Not OpenSSL's own check, which refuses everybody whose CA has no list or one that is
// overdue.
bool AnyListed(const STACK_OF(X509) * chain, const RevocationLists& lists) {
  for (int i = 0; i < sk_X509_num(chain); ++i) {
    for (const auto& list : lists) {
      X509_REVOKED* entry = nullptr;
      if (X509_CRL_get0_by_cert(list.get(), &entry, sk_X509_value(chain, i)) == 1) return true;
    }
  }
  return false;
}

// Whoever asks for a check that cannot be made must not get an open port (TLS T2).
absl::Status CheckComplete(const TlsOptions& options) {
  if (options.cert_file.empty() || options.key_file.empty()) {
    return absl::InvalidArgumentError(
        "an https:// URL needs both --cert-file and --key-file, or --auto-tls without them");
  }
  for (const auto& [flag, given] :
       {std::pair("client-cert-auth", options.client_cert_auth),
        std::pair("client-crl-file", !options.crl_file.empty()),
        std::pair("client-cert-allowed-hostname", !options.allowed_hostnames.empty())}) {
    if (given && options.trusted_ca_file.empty()) {
      return absl::InvalidArgumentError(fmt::format(
          "--{} needs --trusted-ca-file: name the CA that issues the clients' certificates", flag));
    }
  }
  return absl::OkStatus();
}

bool SetProtocol(SSL_CTX* context, const std::string& tls12_suites, TlsVersion max) {
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION |
                                   SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  // An idle connection keeps no buffers. The clients' CAs are no part of our own chain.
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_alpn_select_cb(context, ChooseProtocol, nullptr);
  const int least = tls12_suites.empty() ? TLS1_3_VERSION : TLS1_2_VERSION;
  const int most = max == TlsVersion::kTls13 ? TLS1_3_VERSION : TLS1_2_VERSION;
  return SSL_CTX_set_num_tickets(context, 0) == 1 &&
         SSL_CTX_set_min_proto_version(context, least) == 1 &&
         SSL_CTX_set_max_proto_version(context, most) == 1 &&
         SSL_CTX_set_ciphersuites(context, kTls13Suites) == 1 &&
         (tls12_suites.empty() || SSL_CTX_set_cipher_list(context, tls12_suites.c_str()) == 1);
}

bool SetIdentity(SSL_CTX* context, const Certificates& chain, EVP_PKEY* key) {
  return SSL_CTX_use_certificate(context, chain.front().get()) == 1 &&
         SSL_CTX_use_PrivateKey(context, key) == 1 &&
         std::ranges::all_of(std::span(chain).subspan(1), [context](const auto& above) {
           return SSL_CTX_add1_chain_cert(context, above.get()) == 1;
         });
}

bool DemandCertificates(SSL_CTX* context, const Certificates& authorities) {
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  SSL_CTX_set_verify_depth(context, TlsContext::kIntermediatesMax);
  SSL_CTX_set_max_cert_list(context, TlsContext::kClientChainBytesMax);
  X509_STORE* store = SSL_CTX_get_cert_store(context);
  const bool named = authorities.size() <= TlsContext::kNamedAuthoritiesMax;
  // As in Go, what stands in the file is trusted, be it a root or not.
  return X509_STORE_set_flags(store, X509_V_FLAG_PARTIAL_CHAIN) == 1 &&
         std::ranges::all_of(authorities, [&](const auto& authority) {
           return X509_STORE_add_cert(store, authority.get()) == 1 &&
                  (!named || SSL_CTX_add_client_CA(context, authority.get()) == 1);
         });
}

bool HasTls12SuiteFor(const SSL_CTX* context, const EVP_PKEY* key) {
  const bool rsa = EVP_PKEY_is_a(key, "RSA") == 1 || EVP_PKEY_is_a(key, "RSA-PSS") == 1;
  const STACK_OF(SSL_CIPHER)* suites = SSL_CTX_get_ciphers(context);
  for (int i = 0; i < sk_SSL_CIPHER_num(suites); ++i) {
    const int needs = SSL_CIPHER_get_auth_nid(sk_SSL_CIPHER_value(suites, i));
    if (needs == (rsa ? NID_auth_rsa : NID_auth_ecdsa)) return true;
  }
  return false;
}

void Narrow(const Certificates& certificates, TlsContext::Validity* validity) {
  for (const auto& one : certificates) {
    validity->begin = std::max(validity->begin, openssl::TimeOf(X509_get0_notBefore(one.get())));
    validity->end = std::min(validity->end, openssl::TimeOf(X509_get0_notAfter(one.get())));
  }
}

// What was read from a file, and by what to tell that the file is still the same.
template <class T>
struct Loaded {
  std::shared_ptr<const T> all = std::make_shared<T>();
  std::string digest;
};

}  // namespace

// Never changed once it is in use: a reload makes another, which shares what has stayed.
struct TlsContext::State {
  Loaded<Certificates> chain;  // its digest is of the key's file too
  std::shared_ptr<EVP_PKEY> key;
  bool others_may_read_key = false;
  Loaded<Certificates> authorities;
  Loaded<RevocationLists> revocations;
  std::shared_ptr<SSL_CTX> context;
};

TlsContext::TlsContext(TlsOptions options, std::string tls12_suites)
    : options_(std::move(options)),
      tls12_suites_(std::move(tls12_suites)),
      state_(std::make_shared<State>()) {}

absl::StatusOr<std::shared_ptr<TlsContext>> TlsContext::Open(const TlsOptions& options) {
  if (absl::Status status = CheckComplete(options); !status.ok()) return status;
  absl::StatusOr<std::string> suites = Tls12Suites(options);
  if (!suites.ok()) return suites.status();
  std::shared_ptr<TlsContext> context(new TlsContext(options, *std::move(suites)));
  if (absl::Status status = context->Reload(); !status.ok()) return status;
  return context;
}

std::shared_ptr<const TlsContext::State> TlsContext::state() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

ssl_st* TlsContext::NewSession(bool offers_http2) const {
  openssl::Owned<SSL> session(SSL_new(state()->context.get()));
  auto* protocols = const_cast<std::string_view*>(offers_http2 ? &kWithHttp2 : &kWithoutHttp2);
  if (session == nullptr || SSL_set_ex_data(session.get(), ProtocolsSlot(), protocols) != 1) {
    ERR_clear_error();
    return nullptr;
  }
  SSL_set_accept_state(session.get());
  return session.release();
}

absl::Status TlsContext::Reload() {
  const std::lock_guard reloading(reload_mutex_);
  const std::shared_ptr<const State> before = state();
  const auto next = std::make_shared<State>(*before);
  std::vector<std::string> faults;
  for (const absl::Status& status :
       {LoadAuthorities(next.get()), LoadIdentity(next.get()), LoadRevocations(next.get())}) {
    if (!status.ok()) faults.emplace_back(status.message());
  }
  {
    const std::lock_guard lock(mutex_);
    state_ = next;
  }
  const auto tell = [&](auto part, const std::string& file) {
    if (before->context == nullptr || (*before.*part).all == (*next.*part).all) return false;
    LOG_INFO("TLS: {} has changed, and is in use", file);
    return true;
  };
  tell(&State::chain, options_.cert_file);
  tell(&State::authorities, options_.trusted_ca_file);
  if (tell(&State::revocations, options_.crl_file)) ++revocations_version_;
  if (faults.empty()) return absl::OkStatus();
  return absl::InvalidArgumentError(fmt::format("{}", fmt::join(faults, "; ")));
}

absl::Status TlsContext::LoadIdentity(State* state) const {
  const TlsFile cert_file("cert-file", options_.cert_file);
  const TlsFile key_file("key-file", options_.key_file);
  state->others_may_read_key = key_file.others_may_read();
  const std::string digest = cert_file.Digest() + key_file.Digest();
  if (digest == state->chain.digest) return absl::OkStatus();
  auto chain = cert_file.Certificates();
  if (!chain.ok()) return chain.status();
  auto key = key_file.Key();
  if (!key.ok()) return key.status();
  const auto own = std::ranges::find_if(*chain, [&key](const auto& one) {
    return X509_check_private_key(one.get(), key->get()) == 1;
  });
  ERR_clear_error();
  if (own == chain->end()) {
    return absl::InvalidArgumentError(
        fmt::format("{} is not the key of {}: name the two files that were made together",
                    key_file.name(), cert_file.name()));
  }
  std::rotate(chain->begin(), own, own + 1);  // some write the CA first
  State next = *state;
  next.chain = {std::make_shared<Certificates>(*std::move(chain)), digest};
  next.key = *std::move(key);
  return Rebuild(std::move(next), state);
}

absl::Status TlsContext::LoadAuthorities(State* state) const {
  if (options_.trusted_ca_file.empty()) return absl::OkStatus();
  const TlsFile file("trusted-ca-file", options_.trusted_ca_file);
  if (file.Digest() == state->authorities.digest) return absl::OkStatus();
  auto authorities = file.Certificates();
  if (!authorities.ok()) return authorities.status();
  State next = *state;
  next.authorities = {std::make_shared<Certificates>(*std::move(authorities)), file.Digest()};
  return Rebuild(std::move(next), state);
}

absl::Status TlsContext::LoadRevocations(State* state) const {
  if (options_.crl_file.empty()) return absl::OkStatus();
  const TlsFile file("client-crl-file", options_.crl_file);
  if (file.Digest() == state->revocations.digest) return absl::OkStatus();
  auto lists = file.RevocationLists();
  if (!lists.ok()) return lists.status();
  // Else the first look-up sorts it, on a thread that serves, while others read it.
  for (const auto& list : *lists) sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(list.get()));
  state->revocations = {std::make_shared<RevocationLists>(*std::move(lists)), file.Digest()};
  return absl::OkStatus();
}

absl::Status TlsContext::Rebuild(State next, State* state) const {
  next.context = openssl::Owned<SSL_CTX>(SSL_CTX_new(TLS_server_method()));
  SSL_CTX* context = next.context.get();
  if (context == nullptr || !SetProtocol(context, tls12_suites_, options_.max_version) ||
      (!options_.trusted_ca_file.empty() && !DemandCertificates(context, *next.authorities.all))) {
    return absl::InvalidArgumentError(
        fmt::format("cannot set up TLS: {}: check OpenSSL's configuration (openssl.cnf)",
                    openssl::TakeError()));
  }
  // Open reads the CAs before there is a key.
  if (next.key != nullptr && !SetIdentity(context, *next.chain.all, next.key.get())) {
    return absl::InvalidArgumentError(fmt::format(
        "--cert-file={} is refused by OpenSSL ({}): have one issued for a key of P-256, "
        "or of RSA with 2048 bits or more, and signed with SHA-256",
        options_.cert_file, openssl::TakeError()));
  }
  SSL_CTX_set_cert_verify_callback(context, VerifyClient, const_cast<TlsContext*>(this));
  *state = std::move(next);
  return absl::OkStatus();
}

// The error that is left in `verification` chooses the alert.
int TlsContext::VerifyClient(x509_store_ctx_st* verification, void* context) {
  const auto* self = static_cast<const TlsContext*>(context);
  X509* client = X509_STORE_CTX_get0_cert(verification);
  if (X509_verify_cert(verification) == 1) {
    const std::vector<std::string>& hosts = self->options_.allowed_hostnames;
    const auto is_for = [client](const std::string& host) { return openssl::IsFor(client, host); };
    if (AnyListed(X509_STORE_CTX_get0_chain(verification), *self->state()->revocations.all)) {
      X509_STORE_CTX_set_error(verification, X509_V_ERR_CERT_REVOKED);
    } else if (!hosts.empty() && std::ranges::none_of(hosts, is_for)) {
      X509_STORE_CTX_set_error(verification, X509_V_ERR_HOSTNAME_MISMATCH);
    } else {
      return 1;
    }
  }
  static base::LogLimit limit;
  if (const auto left_out = limit.Pass()) {
    LOG_WARN("TLS: refused the client certificate {}, issued by {}: {}{}",
             Shown(X509_get_subject_name(client)), Shown(X509_get_issuer_name(client)),
             X509_verify_cert_error_string(X509_STORE_CTX_get_error(verification)),
             base::LeftOut(*left_out));
  }
  return 0;
}

bool TlsContext::IsRevoked(const ssl_st* session) const {
  return AnyListed(SSL_get0_verified_chain(session), *state()->revocations.all);
}

std::vector<TlsContext::Validity> TlsContext::validities() const {
  const std::shared_ptr<const State> now = state();
  std::vector<Validity> files = {{.file = options_.cert_file}};
  Narrow(*now->chain.all, &files.back());
  if (!options_.trusted_ca_file.empty() && options_.trusted_ca_file != options_.cert_file) {
    files.push_back({.file = options_.trusted_ca_file});
    Narrow(*now->authorities.all, &files.back());
  }
  return files;
}

std::vector<std::string> TlsContext::Warnings() const {
  const std::shared_ptr<const State> now = state();
  std::vector<std::string> warnings;
  if (now->others_may_read_key) {
    warnings.push_back(fmt::format("every user of this machine may read the key: chmod o-r {}",
                                   options_.key_file));
  }
  X509* own = now->chain.all->front().get();
  if (X509_check_purpose(own, X509_PURPOSE_SSL_SERVER, 0) != 1 ||
      X509_get_ext_by_NID(own, NID_subject_alt_name, -1) < 0) {
    warnings.push_back(
        fmt::format("clients will refuse --cert-file={}: a server's certificate needs the usage "
                    "serverAuth, and "
                    "the member's names or addresses in subjectAltName",
                    options_.cert_file));
  }
  if (!tls12_suites_.empty() && !HasTls12SuiteFor(now->context.get(), now->key.get())) {
    warnings.push_back(fmt::format(
        "no client of TLS 1.2 gets in: add one to --cipher-suites that fits the {} key in {}",
        EVP_PKEY_get0_type_name(now->key.get()), options_.key_file));
  }
  for (const auto& list : *now->revocations.all) {
    const X509_NAME* issuer = X509_CRL_get_issuer(list.get());
    if (std::ranges::none_of(*now->authorities.all, [issuer](const auto& authority) {
          return X509_NAME_cmp(issuer, X509_get_subject_name(authority.get())) == 0;
        })) {
      warnings.push_back(
          fmt::format("--client-crl-file={} has a list of {}, which is not in --trusted-ca-file: "
                      "unless that is "
                      "an intermediate CA, the list revokes nobody",
                      options_.crl_file, Shown(issuer)));
    }
  }
  return warnings;
}

}  // namespace holdfast::server
