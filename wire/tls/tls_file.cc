#include "wire/tls/tls_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <openssl/pkcs12.h>
#include <openssl/sha.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <optional>

#include "absl/strings/escaping.h"
#include "base/check.h"
#include "base/pem.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kEncrypted =
    "holds an encrypted key, and holdfastd cannot prompt for its password: decrypt it with "
    "`openssl pkey -in FILE -out NEW-FILE`";

const unsigned char* BytesOf(std::string_view text) {
  return reinterpret_cast<const unsigned char*>(text.data());
}

// Returns false unless all of `der` is a sequence of such objects.
template <class T, class Decode>
bool AppendDecoded(std::string_view der, Decode decode, std::vector<openssl::Owned<T>>* objects) {
  const unsigned char* at = BytesOf(der);
  const unsigned char* const end = at + der.size();
  do {
    objects->emplace_back(decode(nullptr, &at, end - at));
    ERR_clear_error();
    if (objects->back() == nullptr) return false;
  } while (at < end);
  return true;
}

template <class Decode, class Release>
bool Decodes(std::string_view der, Decode decode, Release release) {
  const unsigned char* at = BytesOf(der);
  auto* object = decode(nullptr, &at, std::ssize(der));
  const bool decoded = object != nullptr;
  release(object);
  ERR_clear_error();
  return decoded;
}

// Describes a file that has no PEM blocks and is not a `what` in DER either.
std::string WhatItIsInstead(std::string_view bytes, std::string_view what) {
  if (base::Trim(bytes).empty()) return fmt::format("is empty: it must hold a {}", what);
  if (bytes.find(std::string_view("-\0-\0-\0-", 7)) != std::string_view::npos) {
    return "is UTF-16: save it as UTF-8 or ASCII";
  }
  if (Decodes(bytes, d2i_PKCS12, PKCS12_free)) {
    return "is a PKCS #12 archive: unpack it with `openssl pkcs12 -in FILE -noenc -out NEW-FILE`";
  }
  if (Decodes(bytes, d2i_X509_SIG, X509_SIG_free)) return std::string(kEncrypted);
  // This is "-----BEGIN" in base64, as a Kubernetes secret shows it.
  if (bytes.starts_with("LS0tLS1CRUdJT")) return "is PEM in base64: decode it with `base64 -d`";
  return fmt::format(
      "holds no {} in PEM or DER: check that it is the right file, and that it is complete", what);
}

// If a key was pasted in place of its file name, it must not get into the log.
std::string ShownPath(const std::string& path) {
  return path.find(base::kPemBegin) == std::string::npos ? base::EscapeForMessage(path)
                                                         : "(PEM content instead of a file name)";
}

}  // namespace

TlsFile::TlsFile(std::string_view flag, const std::string& path)
    : name_(fmt::format("--{}={}", flag, ShownPath(path))) {
  // Opening a pipe would wait for its writer.
  const int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (fd < 0) {
    const int error = errno;
    read_status_ =
        MakeError(fmt::format("cannot be read: {}{}", std::strerror(error),
                              error == EACCES ? ": let the user that runs holdfastd read it" : ""));
    return;
  }
  read_status_ = ReadFrom(fd);
  close(fd);
}

TlsFile::~TlsFile() { OPENSSL_cleanse(bytes_.data(), bytes_.size()); }

absl::Status TlsFile::ReadFrom(int fd) {
  struct stat info {};
  if (fstat(fd, &info) != 0 || !S_ISREG(info.st_mode)) {
    return MakeError("is a directory, a pipe or a device: name a file");
  }
  if (static_cast<size_t>(info.st_size) > base::kPemFileBytesMax) {
    return MakeError(
        fmt::format("is larger than {} bytes: is it the right file?", base::kPemFileBytesMax));
  }
  others_may_read_ = (info.st_mode & S_IROTH) != 0;
  bytes_.resize(info.st_size);
  for (size_t have = 0; have < bytes_.size();) {
    const ssize_t count = read(fd, bytes_.data() + have, bytes_.size() - have);
    if (count == 0)
      return MakeError(
          "was truncated while it was being read: replace it atomically, with a rename");
    if (count < 0 && errno != EINTR) {
      return MakeError(fmt::format("cannot be read: {}", std::strerror(errno)));
    }
    if (count > 0) have += count;
  }
  return absl::OkStatus();
}

absl::Status TlsFile::MakeError(std::string_view why) const {
  return absl::InvalidArgumentError(fmt::format("{} {}", name_, why));
}

template <class T, class Decode>
absl::StatusOr<std::vector<openssl::Owned<T>>> TlsFile::DecodeObjects(std::string_view label_end,
                                                                      std::string_view what,
                                                                      Decode decode) const {
  if (!read_status_.ok()) return read_status_;
  const std::optional<std::vector<base::PemBlock>> blocks = base::SplitPem(bytes_);
  if (!blocks.has_value()) return MakeError("lacks a BEGIN or an END line: copy all of it");
  std::vector<openssl::Owned<T>> objects;
  if (blocks->empty()) {
    if (AppendDecoded(bytes_, decode, &objects)) return objects;
    return MakeError(WhatItIsInstead(bytes_, what));
  }
  if (bytes_.find('\0') < bytes_.find_last_not_of('\0')) {
    return MakeError("is PEM mixed with DER or UTF-16: write all of it as PEM");
  }
  for (const base::PemBlock& block : *blocks) {
    if (!block.label.ends_with(label_end)) continue;
    if (block.label.starts_with("ENCRYPTED") ||
        block.base64.find(",ENCRYPTED") != std::string_view::npos) {
      return MakeError(kEncrypted);
    }
    std::string der;
    const bool whole = absl::Base64Unescape(base::ToAbsl(block.base64), &der) &&
                       AppendDecoded(der, decode, &objects);
    OPENSSL_cleanse(der.data(), der.size());
    if (!whole && block.label == "TRUSTED CERTIFICATE") {
      return MakeError(
          "has a 'TRUSTED CERTIFICATE', whose trust settings holdfastd does not apply: convert it "
          "with `openssl x509 -in FILE -out NEW-FILE`");
    }
    if (!whole) {
      return MakeError(fmt::format("has a block '{}' that is damaged, or is not a {} for TLS",
                                   base::Printable(block.label), what));
    }
  }
  if (!objects.empty()) return objects;
  return MakeError(fmt::format("holds no {} but a '{}': are two files swapped?", what,
                               base::Printable(blocks->back().label)));
}

absl::StatusOr<std::vector<openssl::Owned<X509>>> TlsFile::Certificates() const {
  return DecodeObjects<X509>("CERTIFICATE", "certificate", d2i_X509);
}

absl::StatusOr<std::vector<openssl::Owned<X509_CRL>>> TlsFile::RevocationLists() const {
  return DecodeObjects<X509_CRL>("CRL", "revocation list", d2i_X509_CRL);
}

absl::StatusOr<openssl::Owned<EVP_PKEY>> TlsFile::Key() const {
  auto keys = DecodeObjects<EVP_PKEY>("PRIVATE KEY", "private key", d2i_AutoPrivateKey);
  if (!keys.ok()) return keys.status();
  return std::move(keys->front());
}

std::string TlsFile::Digest() const {
  if (!read_status_.ok()) return read_status_.ToString();
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  CHECK(SHA256(BytesOf(bytes_), bytes_.size(), reinterpret_cast<unsigned char*>(digest.data())) !=
        nullptr);
  return digest;
}

}  // namespace holdfast::server
