#include "base/jwt.h"

#include <fmt/format.h>
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "base/pem.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::base {

struct JwtMethod {
  std::string_view name;
  int key_type;
  std::string_view key_description;
  const char* digest = nullptr;
  std::string_view curve = {};
};

namespace {

constexpr JwtMethod kMethods[] = {
    {"HS256", EVP_PKEY_HMAC, "", "SHA256"},
    {"HS384", EVP_PKEY_HMAC, "", "SHA384"},
    {"HS512", EVP_PKEY_HMAC, "", "SHA512"},
    {"RS256", EVP_PKEY_RSA, "RSA", "SHA256"},
    {"RS384", EVP_PKEY_RSA, "RSA", "SHA384"},
    {"RS512", EVP_PKEY_RSA, "RSA", "SHA512"},
    {"PS256", EVP_PKEY_RSA, "RSA", "SHA256"},
    {"PS384", EVP_PKEY_RSA, "RSA", "SHA384"},
    {"PS512", EVP_PKEY_RSA, "RSA", "SHA512"},
    {"ES256", EVP_PKEY_EC, "EC P-256", "SHA256", "prime256v1"},
    {"ES384", EVP_PKEY_EC, "EC P-384", "SHA384", "secp384r1"},
    {"ES512", EVP_PKEY_EC, "EC P-521", "SHA512", "secp521r1"},
    {"EdDSA", EVP_PKEY_ED25519, "Ed25519"},
};
constexpr int kRsaBitsMin = 1024;  // The same minimum as in Go, and therefore in etcd.

template <class T, class Result>
auto Own(T* object, Result (*release)(T*)) {
  return std::unique_ptr<T, Result (*)(T*)>(object, release);
}
using SharedKey = std::shared_ptr<EVP_PKEY>;

// Clears the thread's OpenSSL error queue at the end of a scope. An error that stayed there would
// be attributed to the thread's next TLS connection.
struct OpenSslErrorCleaner {
  ~OpenSslErrorCleaner() { ERR_clear_error(); }
};

const uint8_t* In(std::string_view text) { return reinterpret_cast<const uint8_t*>(text.data()); }
uint8_t* Out(std::string& text) { return reinterpret_cast<uint8_t*>(text.data()); }

EVP_PKEY* PublicKeyIn(std::string_view pem) {
  const auto certificate = Own(PemReader(pem).Next(PEM_read_bio_X509), X509_free);
  return certificate ? X509_get_pubkey(certificate.get())
                     : PemReader(pem).Next(PEM_read_bio_PUBKEY);
}

EVP_PKEY* PrivateKeyIn(std::string_view pem) {
  return PemReader(pem).Next(PEM_read_bio_PrivateKey);
}

bool KeyFitsMethod(const EVP_PKEY* key, const JwtMethod& method) {
  if (EVP_PKEY_get_base_id(key) != method.key_type) return false;
  if (method.curve.empty()) return true;
  char curve[64] = {};
  return EVP_PKEY_get_group_name(key, curve, sizeof(curve), nullptr) == 1 && method.curve == curve;
}

// Returns null if `bytes` is empty. `half` is "public" or "private", for error messages.
absl::StatusOr<SharedKey> ReadKey(std::string_view bytes, EVP_PKEY* (*read)(std::string_view),
                                  std::string_view half, const JwtMethod& method) {
  if (bytes.empty()) return SharedKey();
  const auto bad = [half](std::string_view why) {
    return absl::InvalidArgumentError(fmt::format("the {} key: {}", half, why));
  };
  absl::StatusOr<std::string> pem = DecodeText(bytes);
  if (!pem.ok()) return bad(Message(pem.status()));
  SharedKey key(read(Trim(*pem)), EVP_PKEY_free);
  Wipe(&*pem);
  if (key == nullptr) {
    return bad(absl::StrContains(ToAbsl(bytes), "ENCRYPTED")
                   ? "it is encrypted: remove the passphrase with `openssl pkey`"
                   : fmt::format("it contains no {} key in PEM format (-----BEGIN ...)", half));
  }
  if (!KeyFitsMethod(key.get(), method)) {
    return bad(fmt::format("{} needs an {} key, and this key is of another type", method.name,
                           method.key_description));
  }
  if (method.key_type == EVP_PKEY_RSA && EVP_PKEY_get_bits(key.get()) < kRsaBitsMin) {
    return bad("it is too short: use a key of 2048 bits or more");
  }
  return key;
}

absl::StatusOr<SharedKey> KeyFor(const JwtMethod& method, std::string_view public_key,
                                 std::string_view private_key) {
  if (method.key_type == EVP_PKEY_HMAC) {
    if (Trim(private_key).empty()) {
      return absl::InvalidArgumentError(
          fmt::format("{} needs the shared secret as its private key", method.name));
    }
    return SharedKey(
        EVP_PKEY_new_raw_private_key(EVP_PKEY_HMAC, nullptr, In(private_key), private_key.size()),
        EVP_PKEY_free);
  }
  if (public_key.empty() && private_key.empty()) {
    return absl::InvalidArgumentError(
        fmt::format("{} needs a private key, or a public one to verify only", method.name));
  }
  absl::StatusOr<SharedKey> verifier = ReadKey(public_key, PublicKeyIn, "public", method);
  if (!verifier.ok() || private_key.empty()) return verifier;
  absl::StatusOr<SharedKey> signer = ReadKey(private_key, PrivateKeyIn, "private", method);
  if (signer.ok() && *verifier != nullptr && EVP_PKEY_eq(signer->get(), verifier->get()) != 1) {
    return absl::InvalidArgumentError(
        "the public key does not match the private key: the private key alone is enough");
  }
  return signer;
}

// `init` is EVP_DigestSignInit_ex or EVP_DigestVerifyInit_ex. Returns null on failure.
auto Begin(decltype(EVP_DigestSignInit_ex)* init, const JwtMethod& method, EVP_PKEY* key,
           int pss_salt) {
  auto context = Own(EVP_MD_CTX_new(), EVP_MD_CTX_free);
  EVP_PKEY_CTX* options = nullptr;
  bool ok = context != nullptr &&
            init(context.get(), &options, method.digest, nullptr, nullptr, key, nullptr) == 1;
  if (ok && method.name.starts_with("PS")) {
    ok = EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) > 0 &&
         EVP_PKEY_CTX_set_rsa_pss_saltlen(options, pss_salt) > 0;
  }
  if (!ok) context.reset();
  return context;
}

int NumberBytes(const EVP_PKEY* key) { return (EVP_PKEY_get_bits(key) + 7) / 8; }

// OpenSSL encodes the two numbers of an ECDSA signature in DER, whereas a token concatenates them
// (RFC 7518 3.4). Both conversions return an empty string for malformed input.
std::string DerToRawSignature(std::string_view der, int each) {
  const uint8_t* at = In(der);
  const auto pair = Own(d2i_ECDSA_SIG(nullptr, &at, std::ssize(der)), ECDSA_SIG_free);
  if (pair == nullptr) return "";
  std::string both(size_t{2} * each, '\0');
  BN_bn2binpad(ECDSA_SIG_get0_r(pair.get()), Out(both), each);
  BN_bn2binpad(ECDSA_SIG_get0_s(pair.get()), Out(both) + each, each);
  return both;
}

std::string RawSignatureToDer(std::string_view both, int each) {
  if (both.size() != size_t{2} * each) return "";
  const auto pair = Own(ECDSA_SIG_new(), ECDSA_SIG_free);
  if (pair == nullptr || ECDSA_SIG_set0(pair.get(), BN_bin2bn(In(both), each, nullptr),
                                        BN_bin2bn(In(both) + each, each, nullptr)) != 1) {
    return "";
  }
  std::string der(std::max(0, i2d_ECDSA_SIG(pair.get(), nullptr)), '\0');
  uint8_t* at = Out(der);
  if (!der.empty()) i2d_ECDSA_SIG(pair.get(), &at);
  return der;
}

bool IsHeaderOf(const JwtMethod& method, const std::string& text) {
  if (!IsShallowJson(text)) return false;
  const auto header = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  // "crit" lists extensions that must be understood (RFC 7515 4.1.11), and we support none.
  if (!header.contains("alg") || header.contains("crit")) return false;
  return header["alg"] == std::string(method.name);
}

}  // namespace

std::string ToBase64Url(std::string_view bytes) { return absl::WebSafeBase64Escape(ToAbsl(bytes)); }

// Accepts only the canonical encoding. Abseil also accepts whitespace, padding and unused bits.
std::optional<std::string> FromBase64Url(std::string_view text) {
  std::string bytes;
  if (!absl::WebSafeBase64Unescape(ToAbsl(text), &bytes)) return std::nullopt;
  if (ToBase64Url(bytes) != text) return std::nullopt;
  return bytes;
}

std::optional<JwtKey> JwtKey::Ed25519(std::string_view bytes, bool is_private) {
  const OpenSslErrorCleaner error_cleaner;
  const auto read = is_private ? EVP_PKEY_new_raw_private_key : EVP_PKEY_new_raw_public_key;
  JwtKey made;
  made.method_ = std::ranges::find(kMethods, EVP_PKEY_ED25519, &JwtMethod::key_type);
  made.key_ = SharedKey(read(EVP_PKEY_ED25519, nullptr, In(bytes), bytes.size()), EVP_PKEY_free);
  made.can_sign_ = is_private;
  if (made.key_ == nullptr) return std::nullopt;
  return made;
}

std::string JwtKey::RawPublicKey() const {
  const OpenSslErrorCleaner error_cleaner;
  std::string bytes(kEd25519Bytes, '\0');
  size_t size = bytes.size();
  return EVP_PKEY_get_raw_public_key(key_.get(), Out(bytes), &size) == 1 ? bytes : "";
}

absl::StatusOr<JwtKey> JwtKey::Make(std::string_view method, std::string_view public_key,
                                    const Secret& private_key) {
  const OpenSslErrorCleaner error_cleaner;
  JwtKey made;
  made.method_ = std::ranges::find_if(kMethods, [method](const JwtMethod& known) {
    return absl::EqualsIgnoreCase(ToAbsl(known.name), ToAbsl(method));
  });
  if (made.method_ == std::end(kMethods)) {
    return absl::InvalidArgumentError(fmt::format(
        "'{}' is not a signing method: use EdDSA, or RS, PS, ES or HS with 256, 384 or 512",
        EscapeForMessage(method)));
  }
  absl::StatusOr<SharedKey> key = KeyFor(*made.method_, public_key, private_key.Reveal());
  if (!key.ok()) return key.status();
  made.key_ = *std::move(key);
  made.can_sign_ = !private_key.empty();
  // Test the key here, so that a bad one does not first fail at a login.
  if (made.can_sign_ && !made.HasSigned("trial", made.SignatureOf("trial"))) {
    return absl::InvalidArgumentError(
        fmt::format("the private key is damaged, or too short for {}: create a new one", method));
  }
  return made;
}

std::string JwtKey::SignatureOf(std::string_view input) const {
  const auto context = Begin(EVP_DigestSignInit_ex, *method_, key_.get(), RSA_PSS_SALTLEN_DIGEST);
  size_t size = std::max(EVP_PKEY_get_size(key_.get()), EVP_MAX_MD_SIZE);
  std::string signature(size, '\0');
  if (context == nullptr ||
      EVP_DigestSign(context.get(), Out(signature), &size, In(input), input.size()) != 1) {
    return "";
  }
  signature.resize(size);
  return method_->curve.empty() ? signature : DerToRawSignature(signature, NumberBytes(key_.get()));
}

bool JwtKey::HasSigned(std::string_view input, std::string_view signature) const {
  if (signature.empty()) return false;
  if (method_->key_type == EVP_PKEY_HMAC) {
    const std::string right = SignatureOf(input);
    return right.size() == signature.size() &&
           CRYPTO_memcmp(right.data(), signature.data(), signature.size()) == 0;
  }
  const std::string given = method_->curve.empty()
                                ? std::string(signature)
                                : RawSignatureToDer(signature, NumberBytes(key_.get()));
  // Accept any salt length, as etcd does, because older Go libraries sign with the longest.
  const auto context = Begin(EVP_DigestVerifyInit_ex, *method_, key_.get(), RSA_PSS_SALTLEN_AUTO);
  return context != nullptr &&
         EVP_DigestVerify(context.get(), In(given), given.size(), In(input), input.size()) == 1;
}

absl::StatusOr<std::string> JwtKey::Sign(std::string_view payload, std::string_view key_id) const {
  if (!can_sign_) {
    return absl::FailedPreconditionError("holdfast: no token can be signed without a private key");
  }
  const OpenSslErrorCleaner error_cleaner;
  const std::string kid = key_id.empty() ? "" : fmt::format(R"("kid":"{}",)", key_id);
  std::string token =
      ToBase64Url(fmt::format(R"({{"alg":"{}",{}"typ":"JWT"}})", method_->name, kid)) + '.' +
      ToBase64Url(payload);
  const std::string signature = SignatureOf(token);
  if (signature.empty()) return absl::InternalError("holdfast: OpenSSL could not sign the token");
  token.append(".").append(ToBase64Url(signature));
  if (token.size() <= kTokenBytesMax) return token;
  return absl::InvalidArgumentError(
      fmt::format("holdfast: the token would be longer than {} bytes", kTokenBytesMax));
}

std::optional<std::string> JwtKey::Verify(std::string_view token) const {
  if (token.size() > kTokenBytesMax || std::ranges::count(token, '.') != 2) return std::nullopt;
  const OpenSslErrorCleaner error_cleaner;
  const std::string_view input = token.substr(0, token.rfind('.'));
  const std::string signature = FromBase64Url(token.substr(input.size() + 1)).value_or("");
  if (!HasSigned(input, signature)) return std::nullopt;
  const size_t dot = input.find('.');
  if (!IsHeaderOf(*method_, FromBase64Url(input.substr(0, dot)).value_or(""))) return std::nullopt;
  return FromBase64Url(input.substr(dot + 1));
}

bool IsShallowJson(std::string_view json) {
  int depth = 0;
  bool quoted = false;
  for (size_t i = 0; i < json.size() && depth <= kJwtDepthMax; ++i) {
    const char c = json[i];
    if (c == '\\') ++i;
    if (c == '"') quoted = !quoted;
    if (!quoted && (c == '{' || c == '[')) ++depth;
    if (!quoted && (c == '}' || c == ']')) --depth;
  }
  return depth <= kJwtDepthMax;
}

}  // namespace holdfast::base
