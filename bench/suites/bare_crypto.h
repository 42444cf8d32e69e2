// What libcrypt and OpenSSL alone must do for a password, an API key and a session, with all that
// can be prepared prepared. No code of Holdfast is in between. Each returns whether it succeeded.
#pragma once

#include <openssl/evp.h>

#include <array>
#include <memory>
#include <string>
#include <string_view>

namespace holdfast::bench {

// Threads: all.
bool BarePasswordCheck(const std::string& password, const std::string& hash);

// Threads: one at a time.
class BareOpenSsl {
 public:
  bool Sha256(std::string_view text);
  bool Sign(std::string_view text);    // Ed25519
  bool Verify(std::string_view text);  // against the last signature made

 private:
  template <class T>
  using Owned = std::unique_ptr<T, void (*)(T*)>;

  Owned<EVP_MD> sha256_{EVP_MD_fetch(nullptr, "SHA256", nullptr), EVP_MD_free};
  Owned<EVP_PKEY> key_{EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"), EVP_PKEY_free};
  Owned<EVP_MD_CTX> context_{EVP_MD_CTX_new(), EVP_MD_CTX_free};
  std::array<unsigned char, 64> signature_ = {};
};

}  // namespace holdfast::bench
