// Creates and checks the self-signed P-256 certificate of --auto-tls and --peer-auto-tls (TLS T7).
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace holdfast::server {

// Creates a certificate and its key, passes both to `store` as PEM, and wipes the key afterwards.
// `hosts` are DNS names and IP addresses. The certificate is valid from `begin` to `end`. Returns
// the result of `store`, unless the creation fails.
absl::Status MakeSelfSigned(
    const std::vector<std::string>& hosts, absl::Time begin, absl::Time end,
    const std::function<absl::Status(std::string_view certificate, std::string_view key)>& store);

// Returns whether the key matches the certificate, and the certificate covers all of `hosts` and is
// valid from `begin` to `end`. A file that is missing or damaged gives false.
bool IsUsableKeyPair(const std::string& cert_file, const std::string& key_file,
                     const std::vector<std::string>& hosts, absl::Time begin, absl::Time end);

}  // namespace holdfast::server
