#include "client/accounts/digests.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>

#include <cstdint>

#include "absl/strings/escaping.h"
#include "base/check.h"

namespace holdfast::internal {

std::string Sha256Of(std::initializer_list<std::string_view> lines) {
  // Fetched once: each fetch takes a lock.
  static const EVP_MD* const kSha256 = EVP_MD_fetch(nullptr, "SHA256", nullptr);
  EVP_MD_CTX* const context = EVP_MD_CTX_new();
  CHECK(context != nullptr && EVP_DigestInit_ex(context, kSha256, nullptr) == 1);
  for (const std::string_view& line : lines) {
    CHECK(&line == lines.begin() || EVP_DigestUpdate(context, "\n", 1) == 1);
    CHECK(EVP_DigestUpdate(context, line.data(), line.size()) == 1);
  }
  std::string digest(kSha256Bytes, '\0');
  CHECK(EVP_DigestFinal_ex(context, reinterpret_cast<uint8_t*>(digest.data()), nullptr) == 1);
  EVP_MD_CTX_free(context);
  return digest;
}

std::string Sha256Hex(std::initializer_list<std::string_view> lines) {
  return absl::BytesToHexString(Sha256Of(lines));
}

std::string RandomBytes(size_t size) {
  std::string bytes(size, '\0');
  CHECK(RAND_bytes(reinterpret_cast<uint8_t*>(bytes.data()), static_cast<int>(size)) == 1);
  return bytes;
}

bool SameSecret(std::string_view a, std::string_view b) {
  return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

}  // namespace holdfast::internal
