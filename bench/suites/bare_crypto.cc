#include "bench/suites/bare_crypto.h"

#include <crypt.h>

namespace holdfast::bench {
namespace {

const unsigned char* UnsignedBytes(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

}  // namespace

bool BarePasswordCheck(const std::string& password, const std::string& hash) {
  crypt_data work = {};
  const char* const made = crypt_r(password.c_str(), hash.c_str(), &work);
  return made != nullptr && hash == made;
}

bool BareOpenSsl::Sha256(std::string_view text) {
  unsigned char digest[EVP_MAX_MD_SIZE];
  return EVP_Digest(text.data(), text.size(), digest, nullptr, sha256_.get(), nullptr) == 1;
}

bool BareOpenSsl::Sign(std::string_view text) {
  EVP_MD_CTX* const context = context_.get();
  size_t size = signature_.size();
  return EVP_MD_CTX_reset(context) == 1 &&
         EVP_DigestSignInit(context, nullptr, nullptr, nullptr, key_.get()) == 1 &&
         EVP_DigestSign(context, signature_.data(), &size, UnsignedBytes(text), text.size()) == 1;
}

bool BareOpenSsl::Verify(std::string_view text) {
  EVP_MD_CTX* const context = context_.get();
  return EVP_MD_CTX_reset(context) == 1 &&
         EVP_DigestVerifyInit(context, nullptr, nullptr, nullptr, key_.get()) == 1 &&
         EVP_DigestVerify(context, signature_.data(), signature_.size(), UnsignedBytes(text),
                          text.size()) == 1;
}

}  // namespace holdfast::bench
