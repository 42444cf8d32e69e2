// Baselines for the accounts benchmark: the minimum work that libcrypt and OpenSSL must do to check
// a password, an API key and a login session. They prepare everything possible in advance and use
// no Holdfast code. Each function returns whether it succeeded.
#pragma once

#include <openssl/evp.h>

#include <array>
#include <memory>
#include <string>
#include <string_view>

namespace holdfast::bench {

// Checks `password` against a bcrypt `hash`. Thread-safe.
bool BarePasswordCheck(const std::string& password, const std::string& hash);

// Only one thread at a time may use it.
class BareOpenSsl {
 public:
  bool Sha256(std::string_view text);
  bool Sign(std::string_view text);    // Uses Ed25519.
  bool Verify(std::string_view text);  // Checks the last signature that Sign() made.

 private:
  template <class T>
  using Owned = std::unique_ptr<T, void (*)(T*)>;

  Owned<EVP_MD> sha256_{EVP_MD_fetch(nullptr, "SHA256", nullptr), EVP_MD_free};
  Owned<EVP_PKEY> key_{EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"), EVP_PKEY_free};
  Owned<EVP_MD_CTX> context_{EVP_MD_CTX_new(), EVP_MD_CTX_free};
  std::array<unsigned char, 64> signature_ = {};
};

}  // namespace holdfast::bench
