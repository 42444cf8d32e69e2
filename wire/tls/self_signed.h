// The certificate of --auto-tls and --peer-auto-tls (TLS T7): P-256, signed by its own key.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace holdfast::server {

// Hands both to `keep` as PEM, and wipes the key afterwards. `hosts`: names and addresses.
absl::Status MakeSelfSigned(
    const std::vector<std::string>& hosts, absl::Time begin, absl::Time end,
    const std::function<absl::Status(std::string_view certificate, std::string_view key)>& keep);

// The two files belong together, are for all of `hosts`, and are valid from `begin` to `end`.
bool PairServes(const std::string& cert_file, const std::string& key_file,
                const std::vector<std::string>& hosts, absl::Time begin, absl::Time end);

}  // namespace holdfast::server
