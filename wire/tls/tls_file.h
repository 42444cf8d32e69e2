// A file of certificates, a key or revocation lists, as people save it: PEM with any line ends,
// indentation and text around its blocks, or DER.
//
// A file counts as a whole: one damaged block refuses it, because a list that is read by half would
// let in whom its other half names. Errors are InvalidArgument, and begin with "--FLAG=PATH".
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/tls/openssl_objects.h"

namespace holdfast::server {

class TlsFile {
 public:
  // Reads it. If that fails, each of the three questions below says why.
  TlsFile(std::string_view flag, const std::string& path);
  ~TlsFile();  // wipes what was read
  TlsFile(const TlsFile&) = delete;
  TlsFile& operator=(const TlsFile&) = delete;

  // At least one each, in the order of the file.
  absl::StatusOr<std::vector<openssl::Owned<X509>>> Certificates() const;
  absl::StatusOr<std::vector<openssl::Owned<X509_CRL>>> RevocationLists() const;
  absl::StatusOr<openssl::Owned<EVP_PKEY>> Key() const;

  // Equal for equal content; never empty.
  std::string Digest() const;
  const std::string& name() const { return name_; }  // --FLAG=PATH
  bool others_may_read() const { return others_may_read_; }

 private:
  absl::Status ReadFrom(int fd);
  absl::Status Refusal(std::string_view why) const;
  template <class T, class Decode>
  absl::StatusOr<std::vector<openssl::Owned<T>>> Objects(std::string_view label_end,
                                                         std::string_view what,
                                                         Decode decode) const;

  const std::string name_;
  absl::Status read_;
  std::string bytes_;
  bool others_may_read_ = false;
};

}  // namespace holdfast::server
