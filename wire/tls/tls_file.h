// Reads a file of certificates, a key or revocation lists. It accepts DER, and PEM with any line
// endings, indentation and text around its blocks.
//
// One damaged block makes the whole file invalid, because a half-read revocation list would admit
// the certificates in its other half. Errors are InvalidArgument, and begin with "--FLAG=PATH".
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/tls/openssl_objects.h"

namespace holdfast::server {

class TlsFile {
 public:
  // Reads the file. `flag` is the command-line flag that named it, without dashes in front, and is
  // used only in messages. If the file is missing, unreadable, not a regular file or larger than
  // 16 MiB (base::kPemFileBytesMax), Certificates, RevocationLists and Key return the error.
  TlsFile(std::string_view flag, const std::string& path);
  ~TlsFile();  // Wipes the content that was read.
  TlsFile(const TlsFile&) = delete;
  TlsFile& operator=(const TlsFile&) = delete;

  // Each of these returns at least one object or an error. Objects are in the order of the file.
  absl::StatusOr<std::vector<openssl::Owned<X509>>> Certificates() const;
  absl::StatusOr<std::vector<openssl::Owned<X509_CRL>>> RevocationLists() const;
  absl::StatusOr<openssl::Owned<EVP_PKEY>> Key() const;

  // Returns a digest that is equal for equal content. It is never empty. For a file that could not
  // be read, it is the text of the error.
  std::string Digest() const;
  const std::string& name() const { return name_; }  // --FLAG=PATH
  // Returns whether the file's mode lets every user read it.
  bool others_may_read() const { return others_may_read_; }

 private:
  absl::Status ReadFrom(int fd);
  absl::Status MakeError(std::string_view why) const;
  template <class T, class Decode>
  absl::StatusOr<std::vector<openssl::Owned<T>>> DecodeObjects(std::string_view label_end,
                                                               std::string_view what,
                                                               Decode decode) const;

  const std::string name_;
  absl::Status read_status_;
  std::string bytes_;
  bool others_may_read_ = false;
};

}  // namespace holdfast::server
