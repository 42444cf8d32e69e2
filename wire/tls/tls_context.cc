#include "wire/tls/tls_context.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <span>
#include <utility>

#include "base/certificate_checks.h"
#include "base/log.h"
#include "wire/tls/cipher_suites.h"
#include "wire/tls/rejection_reasons.h"
#include "wire/tls/tls_file.h"

namespace holdfast::server {
namespace {

using Certificates = std::vector<openssl::Owned<X509>>;
using RevocationLists = std::vector<openssl::Owned<X509_CRL>>;

// The protocol lists in ALPN's wire format, the preferred protocol first.
constexpr std::string_view kWithHttp2 = "\2h2\10http/1.1\10http/1.0";
constexpr std::string_view kWithoutHttp2 = kWithHttp2.substr(3);
constexpr size_t kShownNameBytesMax = 256;

// Returns the ex_data index under which a session stores the list that it offers.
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

// Returns the name in printable ASCII, whatever an unauthenticated client has put there.
std::string PrintableX509Name(const X509_NAME* name) {
  char text[kShownNameBytesMax] = "";
  X509_NAME_oneline(name, text, sizeof(text));
  return text;
}

// What a side rejects at one moment.
struct Revocations {
  const RevocationLists& lists;
  std::shared_ptr<const base::CertificateSet> of_cluster;
  std::vector<std::string> allowed_hostnames;

  bool IsForOtherHost(X509* certificate) const {
    const auto is_for = [certificate](const std::string& host) {
      return base::CertificateIsFor(certificate, host);
    };
    return !allowed_hostnames.empty() && std::ranges::none_of(allowed_hostnames, is_for);
  }
  // Returns whether a certificate of the chain is revoked (TLS T4). OpenSSL's own check is not
  // used, because it rejects every certificate whose CA has no list or an expired one.
  bool IsListed(const STACK_OF(X509) * chain) const {
    for (int i = 0; i < sk_X509_num(chain); ++i) {
      for (const auto& list : lists) {
        X509_REVOKED* entry = nullptr;
        if (X509_CRL_get0_by_cert(list.get(), &entry, sk_X509_value(chain, i)) == 1) return true;
      }
    }
    return false;
  }
  bool IsRevokedByCluster(const STACK_OF(X509) * chain) const {
    for (int i = 0; i < sk_X509_num(chain) && !of_cluster->empty(); ++i) {
      const std::string id = base::CertificateId(sk_X509_value(chain, i));
      if (of_cluster->contains(base::NumberOfCertificate(id))) return true;
    }
    return false;
  }
};

void AddToSet(std::string id, base::CertificateSet* set) {
  const uint64_t number = base::NumberOfCertificate(id);
  set->emplace(number, std::move(id));
}

// The names of the flags and of the other end, for use in messages.
struct TlsFlagNames {
  std::string_view other_end, cert, key, ca, cert_auth, crl, hostnames, auto_tls;
};

TlsFlagNames TlsFlagNamesOf(const TlsOptions& options) {
  if (options.between_members) {
    return {"member",
            "peer-cert-file",
            "peer-key-file",
            "peer-trusted-ca-file",
            "peer-client-cert-auth",
            "peer-crl-file",
            "peer-cert-allowed-hostname",
            "peer-auto-tls"};
  }
  return {"client",
          "cert-file",
          "key-file",
          "trusted-ca-file",
          "client-cert-auth",
          "client-crl-file",
          "client-cert-allowed-hostname",
          "auto-tls"};
}

struct IdentityFiles {
  std::string_view cert_flag, key_flag;
  std::string cert, key;
};

// Returns one or two identities. The port presents the first, and outgoing connections present the
// last.
std::vector<IdentityFiles> IdentityFilesOf(const TlsOptions& options) {
  const TlsFlagNames flags = TlsFlagNamesOf(options);
  std::vector<IdentityFiles> files = {{flags.cert, flags.key, options.cert_file, options.key_file}};
  if (!options.client_cert_file.empty()) {
    files.push_back({"peer-client-cert-file", "peer-client-key-file", options.client_cert_file,
                     options.client_key_file});
  }
  return files;
}

// Rejects options that ask for a check that cannot be performed, because they must not result in an
// unprotected port (TLS T2, T11).
absl::Status CheckComplete(const TlsOptions& options) {
  const TlsFlagNames flags = TlsFlagNamesOf(options);
  if (options.cert_file.empty() || options.key_file.empty()) {
    return absl::InvalidArgumentError(
        fmt::format("an https:// {}URL needs both --{} and --{}, or --{} without them",
                    options.between_members ? "peer " : "", flags.cert, flags.key, flags.auto_tls));
  }
  if (options.client_cert_file.empty() != options.client_key_file.empty()) {
    return absl::InvalidArgumentError(
        "--peer-client-cert-file and --peer-client-key-file go together: give both or neither");
  }
  const std::pair<std::string_view, bool> checks[] = {
      {flags.ca, !options.trusted_ca_file.empty()},
      {flags.cert_auth, options.client_cert_auth},
      {flags.crl, !options.crl_file.empty()},
      {flags.hostnames, !options.allowed_hostnames.empty()},
      {"peer-cert-allowed-cn", !options.allowed_common_names.empty()}};
  for (const auto& [flag, given] : checks) {
    if (given && options.skip_verify) {
      return absl::InvalidArgumentError(
          fmt::format("--{} requires certificate verification, which --{} does not do: remove it, "
                      "or use --{} and --{} from a CA",
                      flag, flags.auto_tls, flags.cert, flags.key));
    }
    if (given && options.trusted_ca_file.empty()) {
      return absl::InvalidArgumentError(
          fmt::format("--{} needs --{}: name the CA that issues the {}s' certificates", flag,
                      flags.ca, flags.other_end));
    }
  }
  if (options.between_members && options.trusted_ca_file.empty() && !options.skip_verify) {
    return absl::InvalidArgumentError(
        "--peer-cert-file needs --peer-trusted-ca-file, because any client admitted to the peer "
        "port can read and change everything: name the CA that issues the members' certificates");
  }
  return absl::OkStatus();
}

// Returns why a certificate is rejected, or an empty string if it is accepted. The error that is
// left in `verification` selects the alert. `server_name` is null unless this end has connected to
// a host name.
std::string RejectionReason(X509_STORE_CTX* verification, const TlsOptions& options,
                            const Revocations& revocations, TlsRole role, const char* server_name) {
  if (X509_verify_cert(verification) != 1) return DescribeVerifyFailure(verification, role);
  X509* presented = X509_STORE_CTX_get0_cert(verification);
  if (server_name != nullptr && !base::CertificateIsFor(presented, server_name)) {
    X509_STORE_CTX_set_error(verification, X509_V_ERR_HOSTNAME_MISMATCH);
    return DescribeVerifyFailure(verification, role);
  }
  const auto reject = [verification](int error, std::string_view flag) {
    X509_STORE_CTX_set_error(verification, error);
    return fmt::format("{} (--{})", X509_verify_cert_error_string(error), flag);
  };
  if (revocations.IsListed(X509_STORE_CTX_get0_chain(verification))) {
    return reject(X509_V_ERR_CERT_REVOKED, TlsFlagNamesOf(options).crl);
  }
  if (revocations.IsRevokedByCluster(X509_STORE_CTX_get0_chain(verification))) {
    X509_STORE_CTX_set_error(verification, X509_V_ERR_CERT_REVOKED);
    return "certificate revoked (in the whole cluster)";
  }
  if (revocations.IsForOtherHost(presented)) {
    return reject(X509_V_ERR_HOSTNAME_MISMATCH, TlsFlagNamesOf(options).hostnames);
  }
  const std::vector<std::string>& names = options.allowed_common_names;
  if (!names.empty() && std::ranges::count(names, openssl::CommonNameOf(presented)) == 0) {
    return reject(X509_V_ERR_CERT_REJECTED, "peer-cert-allowed-cn");
  }
  return "";
}

// Returns why `context` would reject `certificate` with the chain `intermediates`, ignoring dates
// and usages.
std::string PredictRejection(X509* certificate, const Certificates& intermediates,
                             const SSL_CTX* context, const TlsOptions& options,
                             const Revocations& revocations) {
  STACK_OF(X509)* untrusted = sk_X509_new_null();
  for (const auto& one : intermediates) sk_X509_push(untrusted, one.get());
  const openssl::Owned<X509_STORE_CTX> verification(X509_STORE_CTX_new());
  std::string rejection = "out of memory";
  if (verification != nullptr &&
      X509_STORE_CTX_init(verification.get(), SSL_CTX_get_cert_store(context), certificate,
                          untrusted) == 1) {
    X509_STORE_CTX_set_flags(verification.get(), X509_V_FLAG_NO_CHECK_TIME);
    rejection =
        RejectionReason(verification.get(), options, revocations, TlsRole::kClient, nullptr);
  }
  sk_X509_free(untrusted);
  ERR_clear_error();
  return rejection;
}

// OpenSSL checks an IP address. VerifyOtherEnd checks a host name, because OpenSSL rejects some
// wildcards.
bool ExpectHost(SSL* session, const std::string& host) {
  if (host.empty() || host.starts_with('.')) return false;
  return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session), host.c_str()) == 1 ||
         SSL_set_tlsext_host_name(session, host.c_str()) == 1;
}

bool SetProtocol(SSL_CTX* context, const std::string& tls12_suites, TlsVersion max) {
  SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION |
                                   SSL_OP_CIPHER_SERVER_PREFERENCE);
  SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  // An idle connection keeps no buffers. The clients' CAs must not be added to our own chain.
  SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_alpn_select_cb(context, ChooseProtocol, nullptr);
  const int min_protocol_version = tls12_suites.empty() ? TLS1_3_VERSION : TLS1_2_VERSION;
  const int max_protocol_version = max == TlsVersion::kTls13 ? TLS1_3_VERSION : TLS1_2_VERSION;
  return SSL_CTX_set_num_tickets(context, 0) == 1 &&
         SSL_CTX_set_min_proto_version(context, min_protocol_version) == 1 &&
         SSL_CTX_set_max_proto_version(context, max_protocol_version) == 1 &&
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

bool RequireCertificates(SSL_CTX* context, const Certificates& authorities) {
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
  SSL_CTX_set_verify_depth(context, TlsContext::kIntermediatesMax);
  SSL_CTX_set_max_cert_list(context, TlsContext::kClientChainBytesMax);
  X509_STORE* store = SSL_CTX_get_cert_store(context);
  X509_STORE_set_get_issuer(store, base::FindTrustedIssuer);
  const bool named = authorities.size() <= TlsContext::kNamedAuthoritiesMax;
  // As in Go, every certificate in the file is trusted, whether or not it is a root.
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

void NarrowValidity(const Certificates& certificates, TlsContext::Validity* validity) {
  for (const auto& one : certificates) {
    validity->begin = std::max(validity->begin, openssl::TimeOf(X509_get0_notBefore(one.get())));
    validity->end = std::min(validity->end, openssl::TimeOf(X509_get0_notAfter(one.get())));
  }
}

void KeepWithSession(SSL* session, std::shared_ptr<void> object) {
  using Held = std::shared_ptr<void>;
  const auto release = [](void*, void* held, CRYPTO_EX_DATA*, int, auto, void*) {
    delete static_cast<Held*>(held);
  };
  static const int kIndex = SSL_get_ex_new_index(0, nullptr, nullptr, nullptr, release);
  auto* const held = new Held(std::move(object));
  if (SSL_get_ex_data(session, kIndex) != nullptr || SSL_set_ex_data(session, kIndex, held) != 1)
    delete held;
}

bool IsValidAt(const X509* certificate, absl::Time now) {
  return openssl::TimeOf(X509_get0_notBefore(certificate)) <= now &&
         now < openssl::TimeOf(X509_get0_notAfter(certificate));
}

// Returns the error for a certificate that is expired or not yet valid. Such a certificate does not
// replace one that works (TLS T5).
absl::Status NotCurrentlyValidError(const TlsFile& file, const X509* certificate) {
  const auto text = [](const ASN1_TIME* time) {
    return absl::FormatTime("%Y-%m-%d %H:%M:%S UTC", openssl::TimeOf(time), absl::UTCTimeZone());
  };
  return absl::InvalidArgumentError(fmt::format(
      "{} is valid only from {} to {}: install a current certificate, or check the clock",
      file.name(), text(X509_get0_notBefore(certificate)), text(X509_get0_notAfter(certificate))));
}

// The content that was read from a file, and a digest to detect whether the file has changed.
template <class T>
struct Loaded {
  std::shared_ptr<const T> all = std::make_shared<T>();
  std::string digest;
};

struct OwnIdentity {
  IdentityFiles files;
  Loaded<Certificates> chain;  // Its digest covers the key file too.
  std::shared_ptr<EVP_PKEY> key;
  bool others_may_read_key = false;
  std::shared_ptr<SSL_CTX> context;

  X509* certificate() const { return chain.all->front().get(); }
};

// The members of a cluster are usually configured alike, so each can predict whether the others
// will reject its certificate.
void WarnOfRejectionByMembers(const std::vector<OwnIdentity>& identities, const TlsOptions& options,
                              const Revocations& revocations, std::vector<std::string>* warnings) {
  const auto warn = [warnings](std::string_view who, const OwnIdentity& own, std::string_view why) {
    warnings->push_back(fmt::format("members {} will refuse --{}={}: {}", who, own.files.cert_flag,
                                    own.files.cert, why));
  };
  const std::string missing = MissingUsage(identities.back().certificate(), TlsRole::kClient);
  if (!missing.empty()) warn("that this one connects to", identities.back(), missing);
  for (const std::string& host : options.own_hosts) {
    if (base::CertificateIsFor(identities.front().certificate(), openssl::BareHost(host))) continue;
    warn("that connect to this one", identities.front(),
         fmt::format("it needs {} in subjectAltName", host));
  }
  for (const OwnIdentity& own : identities) {
    const std::string rejection = PredictRejection(own.certificate(), *own.chain.all,
                                                   own.context.get(), options, revocations);
    if (!rejection.empty()) warn("with the same CAs and flags as this one", own, rejection);
  }
}

}  // namespace

// A State is immutable once it is in use. A reload creates a new one, which shares the unchanged
// parts.
struct TlsContext::State {
  std::vector<OwnIdentity> identities;  // In the order of IdentityFilesOf.
  Loaded<Certificates> authorities;
  Loaded<RevocationLists> revocations;
  std::shared_ptr<const base::CertificateSet> listed = std::make_shared<base::CertificateSet>();
};

TlsContext::TlsContext(TlsOptions options, std::string tls12_suites)
    : options_(std::move(options)), tls12_suites_(std::move(tls12_suites)) {
  const auto empty = std::make_shared<State>();
  for (IdentityFiles& files : IdentityFilesOf(options_))
    empty->identities.emplace_back().files = std::move(files);
  state_ = empty;
}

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
  openssl::Owned<SSL> session(SSL_new(state()->identities.front().context.get()));
  auto* protocols = const_cast<std::string_view*>(offers_http2 ? &kWithHttp2 : &kWithoutHttp2);
  if (session == nullptr || SSL_set_ex_data(session.get(), ProtocolsSlot(), protocols) != 1) {
    ERR_clear_error();
    return nullptr;
  }
  SSL_set_accept_state(session.get());
  return session.release();
}

ssl_st* TlsContext::NewSessionTo(const std::string& host) const {
  openssl::Owned<SSL> session(SSL_new(state()->identities.back().context.get()));
  const bool made = session != nullptr && ExpectHost(session.get(), openssl::BareHost(host));
  ERR_clear_error();
  if (!made) return nullptr;
  // Verify even without a CA, in which case every server is rejected.
  SSL_set_verify(session.get(), SSL_VERIFY_PEER, nullptr);
  SSL_set_connect_state(session.get());
  return session.release();
}

absl::Status TlsContext::Reload(absl::Time now) {
  const std::lock_guard reloading(reload_mutex_);
  const std::shared_ptr<const State> before = state();
  const auto next = std::make_shared<State>(*before);
  std::vector<std::string> errors;
  const auto record_error = [&errors](const absl::Status& status) {
    if (!status.ok()) errors.emplace_back(status.message());
  };
  record_error(LoadAuthorities(now, next.get()));
  for (size_t i = 0; i < next->identities.size(); ++i)
    record_error(LoadIdentity(i, now, next.get()));
  record_error(LoadRevocations(next.get()));
  {
    const std::lock_guard lock(mutex_);
    state_ = next;
  }
  const auto log_if_changed = [](const auto& was, const auto& is, const std::string& file) {
    if (was.digest.empty() || was.all == is.all) return false;
    LOG_INFO("TLS: {} has changed, and is in use", file);
    return true;
  };
  for (size_t i = 0; i < next->identities.size(); ++i) {
    log_if_changed(before->identities[i].chain, next->identities[i].chain,
                   next->identities[i].files.cert);
  }
  log_if_changed(before->authorities, next->authorities, options_.trusted_ca_file);
  if (log_if_changed(before->revocations, next->revocations, options_.crl_file))
    ++revocations_version_;
  if (errors.empty()) return absl::OkStatus();
  return absl::InvalidArgumentError(fmt::format("{}", fmt::join(errors, "; ")));
}

absl::Status TlsContext::LoadIdentity(size_t index, absl::Time now, State* state) const {
  OwnIdentity& identity = state->identities[index];
  const TlsFile cert_file(identity.files.cert_flag, identity.files.cert);
  const TlsFile key_file(identity.files.key_flag, identity.files.key);
  identity.others_may_read_key = key_file.others_may_read();
  const std::string digest = cert_file.Digest() + key_file.Digest();
  if (digest == identity.chain.digest) return absl::OkStatus();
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
        fmt::format("{} is not the key of {}: use a certificate and key that belong together",
                    key_file.name(), cert_file.name()));
  }
  std::rotate(chain->begin(), own, own + 1);  // Some tools write the CA first.
  if (identity.key != nullptr && IsValidAt(identity.certificate(), now) &&
      !IsValidAt(chain->front().get(), now)) {
    return NotCurrentlyValidError(cert_file, chain->front().get());
  }
  State next = *state;
  next.identities[index].chain = {std::make_shared<Certificates>(*std::move(chain)), digest};
  next.identities[index].key = *std::move(key);
  return Rebuild(std::move(next), state);
}

absl::Status TlsContext::LoadAuthorities(absl::Time now, State* state) const {
  if (options_.trusted_ca_file.empty()) return absl::OkStatus();
  const TlsFile file(TlsFlagNamesOf(options_).ca, options_.trusted_ca_file);
  if (file.Digest() == state->authorities.digest) return absl::OkStatus();
  auto authorities = file.Certificates();
  if (!authorities.ok()) return authorities.status();
  const auto valid = [now](const auto& authority) { return IsValidAt(authority.get(), now); };
  if (std::ranges::any_of(*state->authorities.all, valid) &&
      std::ranges::none_of(*authorities, valid)) {
    return NotCurrentlyValidError(file, authorities->front().get());
  }
  State next = *state;
  next.authorities = {std::make_shared<Certificates>(*std::move(authorities)), file.Digest()};
  return Rebuild(std::move(next), state);
}

absl::Status TlsContext::LoadRevocations(State* state) const {
  if (options_.crl_file.empty()) return absl::OkStatus();
  const TlsFile file(TlsFlagNamesOf(options_).crl, options_.crl_file);
  if (file.Digest() == state->revocations.digest) return absl::OkStatus();
  auto lists = file.RevocationLists();
  if (!lists.ok()) return lists.status();
  // Otherwise the first lookup would sort the list on a serving thread, while other threads read
  // it.
  for (const auto& list : *lists) sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(list.get()));
  const auto listed = std::make_shared<base::CertificateSet>();
  for (const auto& list : *lists) {
    for (std::string& id : base::IdsRevokedBy(list.get())) AddToSet(std::move(id), listed.get());
  }
  state->listed = listed;
  state->revocations = {std::make_shared<RevocationLists>(*std::move(lists)), file.Digest()};
  return absl::OkStatus();
}

absl::Status TlsContext::Rebuild(State next, State* state) const {
  const bool requires_certificates = !options_.trusted_ca_file.empty() || options_.between_members;
  for (OwnIdentity& own : next.identities) {
    own.context = openssl::Owned<SSL_CTX>(SSL_CTX_new(TLS_method()));
    SSL_CTX* context = own.context.get();
    if (context == nullptr || !SetProtocol(context, tls12_suites_, options_.max_version) ||
        (requires_certificates && !RequireCertificates(context, *next.authorities.all))) {
      return absl::InvalidArgumentError(
          fmt::format("cannot set up TLS: {}: check OpenSSL's configuration (openssl.cnf)",
                      openssl::TakeError()));
    }
    // Open reads the CAs before there is a key.
    if (own.key != nullptr && !SetIdentity(context, *own.chain.all, own.key.get())) {
      return absl::InvalidArgumentError(
          fmt::format("--{}={} is rejected by OpenSSL ({}): get a certificate for a P-256 key or "
                      "an RSA key of 2048 bits or more, signed with SHA-256",
                      own.files.cert_flag, own.files.cert, openssl::TakeError()));
    }
    SSL_CTX_set_cert_verify_callback(context, VerifyOtherEnd, const_cast<TlsContext*>(this));
  }
  *state = std::move(next);
  return absl::OkStatus();
}

int TlsContext::VerifyOtherEnd(x509_store_ctx_st* verification, void* context) {
  auto* self = static_cast<TlsContext*>(context);
  if (self->options_.skip_verify) return 1;
  auto* session = static_cast<SSL*>(
      X509_STORE_CTX_get_ex_data(verification, SSL_get_ex_data_X509_STORE_CTX_idx()));
  const bool is_client = SSL_is_server(session) == 0;
  const std::string rejection = RejectionReason(
      verification, self->options_,
      {*self->state()->revocations.all, self->revoked_by_cluster(), self->allowed_hostnames()},
      is_client ? TlsRole::kServer : TlsRole::kClient,
      is_client ? SSL_get_servername(session, TLSEXT_NAMETYPE_host_name) : nullptr);
  const X509* presented = X509_STORE_CTX_get0_cert(verification);
  int fd = -1;
  BIO_get_fd(SSL_get_rbio(session), &fd);
  if (self->on_presented_) {
    KeepWithSession(
        session, self->on_presented_({fd, openssl::CommonNameOf(presented),
                                      openssl::TimeOf(X509_get0_notAfter(presented)), rejection}));
  }
  if (rejection.empty()) return 1;
  const Rejected rejected = {fd, PrintableX509Name(X509_get_subject_name(presented)),
                             PrintableX509Name(X509_get_issuer_name(presented)), rejection};
  if (const auto suppressed = self->rejection_log_limit_.Allow()) {
    LOG_WARN("TLS: refused the {} certificate {}, issued by {}: {}{}",
             TlsFlagNamesOf(self->options_).other_end, rejected.subject, rejected.issuer, rejection,
             base::SuppressedSuffix(*suppressed));
  }
  if (self->on_rejected_) self->on_rejected_(rejected);
  return 0;
}

void TlsContext::SetRevokedByCluster(std::shared_ptr<const base::CertificateSet> revoked) {
  const std::lock_guard lock(mutex_);
  if (revoked == revoked_by_cluster_) return;
  revoked_by_cluster_.swap(revoked);
  ++revocations_version_;
}

void TlsContext::SetAllowedHostnames(const std::vector<std::string>& hostnames) {
  const std::lock_guard lock(mutex_);
  if (std::exchange(allowed_hostnames_, hostnames) != hostnames) ++revocations_version_;
}

std::vector<std::string> TlsContext::allowed_hostnames() const {
  const std::lock_guard lock(mutex_);
  return allowed_hostnames_;
}

std::shared_ptr<const base::CertificateSet> TlsContext::revoked_by_cluster() const {
  const std::lock_guard lock(mutex_);
  return revoked_by_cluster_;
}

std::shared_ptr<const base::CertificateSet> TlsContext::revoked_by_file() const {
  return state()->listed;
}

base::CertificateSet TlsContext::OwnCertificates() const {
  const std::shared_ptr<const State> now = state();
  base::CertificateSet own;
  for (const OwnIdentity& identity : now->identities) {
    for (const auto& certificate : *identity.chain.all) {
      AddToSet(base::CertificateId(certificate.get()), &own);
      for (const auto& authority : *now->authorities.all) {
        if (X509_check_issued(authority.get(), certificate.get()) == X509_V_OK)
          AddToSet(base::CertificateId(authority.get()), &own);
      }
    }
  }
  return own;
}

bool TlsContext::IsRevoked(const ssl_st* session) const {
  const std::shared_ptr<const State> now = state();
  const Revocations revocations = {*now->revocations.all, revoked_by_cluster(),
                                   allowed_hostnames()};
  const STACK_OF(X509)* const chain = SSL_get0_verified_chain(session);
  return revocations.IsListed(chain) || revocations.IsRevokedByCluster(chain) ||
         (sk_X509_num(chain) > 0 && revocations.IsForOtherHost(sk_X509_value(chain, 0)));
}

std::optional<size_t> TlsContext::CountRevoked() const {
  if (options_.trusted_ca_file.empty()) return std::nullopt;
  const std::shared_ptr<const State> now = state();
  std::vector<std::string> issuers;
  for (const auto& authority : *now->authorities.all)
    issuers.push_back(base::CertificateIdStartFor(authority.get()));
  const auto is_further = [&](const auto& revoked) {
    const auto is_issuer = [&revoked](const auto& one) { return revoked.second.starts_with(one); };
    return std::ranges::any_of(issuers, is_issuer) && !now->listed->contains(revoked.first);
  };
  return now->listed->size() + std::ranges::count_if(*revoked_by_cluster(), is_further);
}

std::vector<TlsContext::Validity> TlsContext::validities() const {
  const std::shared_ptr<const State> now = state();
  std::vector<Validity> files;
  const auto add = [&files](const std::string& file, const Certificates& certificates) {
    if (file.empty() || std::ranges::count(files, file, &Validity::file) != 0) return;
    files.push_back({.file = file});
    NarrowValidity(certificates, &files.back());
  };
  for (const OwnIdentity& own : now->identities) add(own.files.cert, *own.chain.all);
  add(options_.trusted_ca_file, *now->authorities.all);
  return files;
}

std::vector<std::string> TlsContext::Warnings() const {
  const std::shared_ptr<const State> now = state();
  std::vector<std::string> warnings;
  const TlsFlagNames flags = TlsFlagNamesOf(options_);
  for (const OwnIdentity& own : now->identities) {
    if (!own.others_may_read_key) continue;
    warnings.push_back(
        fmt::format("every user of this machine may read the key: chmod o-r {}", own.files.key));
  }
  const OwnIdentity& port = now->identities.front();
  std::string unfit = MissingUsage(port.certificate(), TlsRole::kServer);
  if (unfit.empty() && X509_get_ext_by_NID(port.certificate(), NID_subject_alt_name, -1) < 0) {
    unfit = "it needs the member's names or addresses in subjectAltName";
  }
  if (!unfit.empty()) {
    warnings.push_back(fmt::format("{}s will refuse --{}={}: {}", flags.other_end, flags.cert,
                                   options_.cert_file, unfit));
  }
  if (options_.between_members && !options_.skip_verify) {
    WarnOfRejectionByMembers(now->identities, options_,
                             {*now->revocations.all, revoked_by_cluster(), allowed_hostnames()},
                             &warnings);
  }
  if (!tls12_suites_.empty() && !HasTls12SuiteFor(port.context.get(), port.key.get())) {
    warnings.push_back(fmt::format(
        "no {} can connect with TLS 1.2: add a suite to --cipher-suites that fits the {} key in {}",
        flags.other_end, EVP_PKEY_get0_type_name(port.key.get()), options_.key_file));
  }
  for (const auto& list : *now->revocations.all) {
    const X509_NAME* issuer = X509_CRL_get_issuer(list.get());
    if (std::ranges::none_of(*now->authorities.all, [issuer](const auto& authority) {
          return X509_NAME_cmp(issuer, X509_get_subject_name(authority.get())) == 0;
        })) {
      warnings.push_back(
          fmt::format("--{}={} has a list issued by {}, which is not in --{}: unless that is an "
                      "intermediate CA, the list revokes nothing",
                      flags.crl, options_.crl_file, PrintableX509Name(issuer), flags.ca));
    }
  }
  return warnings;
}

bool TlsContext::AcceptsClientsOf(const TlsContext& other) const {
  if (!options_.allowed_common_names.empty() || !options_.allowed_hostnames.empty()) return false;
  const std::shared_ptr<const State> now = state();
  const std::shared_ptr<const Certificates> theirs = other.state()->authorities.all;
  return std::ranges::any_of(*theirs, [&](const auto& authority) {
    return PredictRejection(authority.get(), *theirs, now->identities.front().context.get(),
                            options_,
                            {*now->revocations.all, revoked_by_cluster(), allowed_hostnames()})
        .empty();
  });
}

}  // namespace holdfast::server
