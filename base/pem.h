// Reads PEM text (RFC 7468): certificates, keys and revocation lists.
//
// OpenSSL silently skips a block whose BEGIN marker does not start its line, as happens when a file
// is indented or joined by `cat`. SplitPem finds such blocks, and NormalizePem fixes the text.
//
// The functions are thread-safe, but only one thread at a time may use a PemReader. Only PemReader
// needs libcrypto. It is inline so that holdfast_base does not have to link it.
#pragma once

#include <openssl/pem.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::base {

// The maximum size of a TLS file. It allows for a list of about 300,000 revoked certificates.
inline constexpr size_t kPemFileBytesMax = size_t{16} << 20;

inline constexpr std::string_view kPemBegin = "-----BEGIN ";

// Both fields point into the text that was split.
struct PemBlock {
  std::string_view label;
  std::string_view base64;  // Includes the header lines, if there are any.
};

// Returns the blocks in order and ignores the text around them. Returns nullopt if a block lacks
// its first or last line. It copies nothing, so the caller can wipe a private key afterwards.
std::optional<std::vector<PemBlock>> SplitPem(std::string_view text);

// Starts each block on its own line, and removes byte order marks, indentation and empty lines.
// Returns InvalidArgument if the text is UTF-16.
absl::StatusOr<std::string> NormalizePem(std::string_view bytes);

// Decodes one object after another with OpenSSL. It never prompts for a passphrase.
class PemReader {
 public:
  // `text` must outlive the reader.
  explicit PemReader(std::string_view text)
      : bio_(BIO_new_mem_buf(text.empty() ? "" : text.data(), static_cast<int>(text.size())),
             BIO_free) {}

  // `read` is one of OpenSSL's PEM_read_bio_* functions. The caller owns the result. If it is null,
  // the thread's OpenSSL error queue holds the cause.
  template <class T>
  T* Next(T* (*read)(BIO*, T**, pem_password_cb*, void*)) {
    const auto no_passphrase = [](char*, int, int, void*) { return -1; };
    return read(bio_.get(), nullptr, no_passphrase, nullptr);
  }

 private:
  std::unique_ptr<BIO, int (*)(BIO*)> bio_;
};

}  // namespace holdfast::base
