// The envelope of a JSON Web Token: JWS in its compact form (RFC 7515), with the algorithms of
// RFC 7518 section 3 and Ed25519 (RFC 8037). What the payload claims is the caller's to judge.
//
// A key has one algorithm, and no token can choose another (Auth T6).
// Threads: all; a key never changes. No error shows a key.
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
  static constexpr size_t kTokenBytesMax = 16 << 10;

  // `method`: HS, RS, PS or ES with 256, 384 or 512, or EdDSA. For HS `private_key` is the shared
  // secret, byte for byte. Else both are PEM, the public one perhaps a certificate, and one of them
  // may be empty. InvalidArgument says which is wrong, and how.
  static absl::StatusOr<JwtKey> Make(std::string_view method, std::string_view public_key,
                                     const Secret& private_key);

  // EdDSA from the bare bytes of RFC 8032, which OpenSSL reads far faster than PEM.
  static constexpr size_t kEd25519Bytes = 32;
  static std::optional<JwtKey> Ed25519Public(std::string_view bytes) {
    return Ed25519(bytes, false);
  }
  static std::optional<JwtKey> Ed25519Private(std::string_view bytes) {
    return Ed25519(bytes, true);
  }
  std::string RawPublicKey() const;  // empty: it is of another method

  bool can_sign() const { return can_sign_; }
  // FailedPrecondition without a private key; InvalidArgument beyond kTokenBytesMax.
  // REQUIRES: `key_id`, the header's kid, has nothing that JSON escapes.
  absl::StatusOr<std::string> Sign(std::string_view payload, std::string_view key_id = {}) const;
  // The payload, if this key has signed it. No JSON is read before that is known.
  std::optional<std::string> Verify(std::string_view token) const;

 private:
  JwtKey() = default;
  static std::optional<JwtKey> Ed25519(std::string_view bytes, bool is_private);
  std::string SignatureOf(std::string_view input) const;  // empty: OpenSSL has failed
  bool HasSigned(std::string_view input, std::string_view signature) const;

  const JwtMethod* method_ = nullptr;
  std::shared_ptr<evp_pkey_st> key_;
  bool can_sign_ = false;
};

// Without padding, as in a token.
std::string ToBase64Url(std::string_view bytes);
std::optional<std::string> FromBase64Url(std::string_view text);

// Whether a header or a payload is nested no deeper than anybody needs. To be asked before parsing.
inline constexpr int kJwtDepthMax = 16;
bool IsShallowJson(std::string_view json);

}  // namespace holdfast::base
