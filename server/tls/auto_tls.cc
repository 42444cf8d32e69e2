#include "server/tls/auto_tls.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/log.h"
#include "server/config/data_dir.h"
#include "wire/tls/self_signed.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kCertName = "cert.pem";
constexpr std::string_view kKeyName = "key.pem";
constexpr absl::Duration kYear = absl::Hours(24 * 365);
// A new certificate is backdated for clients whose clocks are behind.
constexpr absl::Duration kBackdating = absl::Hours(24);

}  // namespace

AutoTls::AutoTls(const Config& config, bool between_members)
    : flag_(between_members ? "peer-auto-tls" : "auto-tls"),
      fixtures_(fmt::format("{}/{}", config.data_dir, DataDir::kFixtures)),
      dir_(fixtures_ + (between_members ? "/peer" : "/client")),
      lifetime_(kYear * static_cast<int64_t>(config.self_signed_years)),
      hosts_({"localhost", "127.0.0.1", "::1"}) {
  for (const std::vector<Url>& urls :
       {between_members ? config.listen_peer_urls : config.ServedUrls(),
        between_members ? config.initial_advertise_peer_urls : config.advertise_client_urls}) {
    for (const Url& url : urls) {
      const std::string host = url.host.substr(0, url.host.find('%'));  // Strips an IPv6 zone.
      if (!url.IsWildcard() && std::ranges::count(hosts_, host) == 0) hosts_.push_back(host);
    }
  }
}

std::string AutoTls::cert_file() const { return fmt::format("{}/{}", dir_, kCertName); }
std::string AutoTls::key_file() const { return fmt::format("{}/{}", dir_, kKeyName); }

absl::Status AutoTls::Renew(absl::Time now) const {
  if (IsUsableKeyPair(cert_file(), key_file(), hosts_, now, now + kRenewBefore))
    return absl::OkStatus();
  // A crash between the two writes leaves a mismatched pair, which the next call replaces.
  const auto keep = [this](std::string_view certificate, std::string_view key) {
    absl::Status status = DataDir::MakeDirectory(fixtures_);
    if (status.ok()) status = DataDir::MakeDirectory(dir_);
    if (status.ok()) status = DataDir::WriteFile(dir_, kKeyName, key);
    if (status.ok()) status = DataDir::WriteFile(dir_, kCertName, certificate);
    if (status.ok())
      LOG_INFO("--{}: created {} for {}", flag_, cert_file(), fmt::join(hosts_, ", "));
    return status;
  };
  return MakeSelfSigned(hosts_, now - kBackdating, now + lifetime_, keep);
}

}  // namespace holdfast::server
