// Signs and verifies JSON Web Tokens: JWS in its compact form (RFC 7515), with the algorithms of
// RFC 7518 section 3 and Ed25519 (RFC 8037). The caller validates the claims in the payload.
//
// Each key has one algorithm, and a token cannot select a different one (Auth T6). A key is
// immutable and therefore thread-safe. Error messages never contain a key.
#pragma once

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/secret.h"

struct evp_pkey_st;

namespace holdfast::base {

struct JwtMethod;

class JwtKey {
 public:
  // The maximum size of an encoded token. Sign and Verify reject larger ones.
  static constexpr size_t kTokenBytesMax = 16 << 10;

  // Creates a key. `method` is HS, RS, PS or ES followed by 256, 384 or 512, or it is EdDSA. For
  // HS, `private_key` is the shared secret, byte for byte. Otherwise both keys are PEM, the public
  // key may be a certificate, and one of the two may be empty. Returns InvalidArgument with a
  // message that says which argument is wrong, and why.
  static absl::StatusOr<JwtKey> Make(std::string_view method, std::string_view public_key,
                                     const Secret& private_key);

  // These create EdDSA keys from the raw bytes of RFC 8032, which OpenSSL loads much faster than
  // PEM. They return nullopt unless `bytes` has kEd25519Bytes bytes.
  static constexpr size_t kEd25519Bytes = 32;
  static std::optional<JwtKey> Ed25519Public(std::string_view bytes) {
    return Ed25519(bytes, false);
  }
  static std::optional<JwtKey> Ed25519Private(std::string_view bytes) {
    return Ed25519(bytes, true);
  }
  std::string RawPublicKey() const;  // Empty if this is not an EdDSA key.

  bool can_sign() const { return can_sign_; }
  // Returns a signed token for `payload`. Returns FailedPrecondition without a private key, and
  // InvalidArgument if the token would exceed kTokenBytesMax.
  // REQUIRES: `key_id`, which becomes the header's "kid", has no character that JSON must escape.
  absl::StatusOr<std::string> Sign(std::string_view payload, std::string_view key_id = {}) const;
  // Returns the payload if this key signed the token, and nullopt otherwise. No JSON is parsed
  // before the signature is verified.
  std::optional<std::string> Verify(std::string_view token) const;

 private:
  JwtKey() = default;
  static std::optional<JwtKey> Ed25519(std::string_view bytes, bool is_private);
  std::string SignatureOf(std::string_view input) const;  // Empty if OpenSSL fails.
  bool HasSigned(std::string_view input, std::string_view signature) const;

  const JwtMethod* method_ = nullptr;
  std::shared_ptr<evp_pkey_st> key_;
  bool can_sign_ = false;
};

// Convert to and from base64url without padding, as tokens use it. FromBase64Url returns nullopt
// for any text that ToBase64Url would not produce.
std::string ToBase64Url(std::string_view bytes);
std::optional<std::string> FromBase64Url(std::string_view text);

// IsShallowJson returns whether a token's header or payload is nested at most kJwtDepthMax levels
// deep. Call it before parsing the JSON.
inline constexpr int kJwtDepthMax = 16;
bool IsShallowJson(std::string_view json);

}  // namespace holdfast::base
