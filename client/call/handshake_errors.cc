#include "client/call/handshake_errors.h"

#include <algorithm>
#include <initializer_list>

#include <fmt/format.h>

#include "base/endpoint.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/host_address.h"
#include "client/config/tls_files.h"

namespace holdfast::internal {
namespace {

constexpr std::string_view kHandshakeFailed = "TLS handshake failed: ";
// gRPC does not pass on the reason in a GOAWAY that comes in place of the server's SETTINGS.
constexpr std::string_view kNoSettings = "Failed parsing HTTP/2";
constexpr std::string_view kMayHavePaused =
    "the member may have paused, which `holdfastctl status` shows, or have too many connections";

bool Mentions(std::string_view message, std::initializer_list<std::string_view> signs) {
  return std::ranges::any_of(signs, [&](auto sign) { return message.find(sign) != message.npos; });
}

bool WasClosedByServer(std::string_view message) {
  return Mentions(message, {"Socket closed", "Connection reset", "Broken pipe", "read failed",
                            "write failed", "Wrap failed", "Unwrap failed"});
}

// gRPC 1.51 reports its own time limit only as a failed read or write, without a socket's error.
bool HasTimedOut(std::string_view message) {
  return Mentions(message, {"timed out", "Handshake read failed", "Handshake write failed",
                            "Handshaker shutdown", "handshaker shutdown"}) &&
         !Mentions(message, {"Socket closed", "Connection reset", "Broken pipe"});
}

std::string InUtc(absl::Time time) {
  return absl::FormatTime("%Y-%m-%d %H:%M:%S UTC", time, absl::UTCTimeZone());
}

std::string WhyClientWasRejected(const TlsOptions& files, const std::optional<TlsIdentity>& own) {
  if (!own.has_value()) return "it may require a client certificate, and none is configured";
  const std::string ours = "the client certificate " + base::EscapeForMessage(files.cert_file);
  if (own->TimeUntilExpiry() < absl::ZeroDuration()) {
    return fmt::format("{} expired on {}: renew it", ours, InUtc(own->not_after));
  }
  if (!own->HasBegun()) {
    return fmt::format("{} is not valid before {}: check the clocks", ours, InUtc(own->not_before));
  }
  if (!own->for_clients) {
    return ours +
           " is not valid for clients: it needs the extended key usage clientAuth, and the key "
           "usage digitalSignature";
  }
  return fmt::format(
      "it may not accept {} (issued by another CA, revoked, or its name is not allowed)", ours);
}

std::optional<std::string> LikelyCause(const Endpoint& endpoint, const TlsMaterial& material,
                                       std::string_view message) {
  const TlsOptions& files = endpoint.tls->options();
  if (Mentions(message, {"is not in peer certificate"})) {
    return fmt::format(
        "the server's certificate is not valid for {}; use a name or address that it lists",
        base::WithoutPort(endpoint.name));
  }
  if (Mentions(message, {"certificate verify failed"})) {
    return fmt::format(
        "the server's certificate is not signed by {}, or it is expired or not yet valid by this "
        "machine's clock, or it lacks the usage serverAuth",
        files.ca_file.empty() ? "a CA of this system (give the CA file)"
                              : "a CA in " + base::EscapeForMessage(files.ca_file));
  }
  if (Mentions(message, {"wrong version number", "packet length too long"})) {
    return "the port does not speak TLS; use the server's https:// port";
  }
  if (Mentions(message, {"ALPN", "no application protocol"})) {
    return "the port does not offer HTTP/2; use the server's gRPC port";
  }
  if (Mentions(message, {"Ssl handshake failed"})) {
    const std::string reason = base::Printable(message.substr(message.rfind(':') + 1));
    if (!Mentions(reason, {"certificate", "unknown ca", "handshake failure"})) return reason;
    return fmt::format("the server rejected the connection ({}); {}", reason,
                       WhyClientWasRejected(files, material.identity));
  }
  if (!WasClosedByServer(message)) return std::nullopt;
  // In TLS 1.3, the server rejects a client certificate after the client has finished its
  // handshake.
  return fmt::format(
      "the server closed the connection; {}. Or the port does not speak TLS: see the server's log",
      WhyClientWasRejected(files, material.identity));
}

}  // namespace

std::optional<std::string> ExplainHandshake(const Endpoint& endpoint, std::string_view message) {
  if (message.starts_with(HostAddress::kNoTargetText)) return std::string(message);
  const bool in_handshake = message.starts_with("failed to connect to all addresses") &&
                            !Mentions(message, {"Failed to connect to remote host"});
  if (endpoint.tls == nullptr) {
    if (!in_handshake ||
        !(WasClosedByServer(message) || Mentions(message, {kNoSettings, "http1.x"}))) {
      return std::nullopt;
    }
    return fmt::format(
        "the connection closed before gRPC started; if the port speaks TLS, write https://{}",
        Mentions(message, {kNoSettings}) ? fmt::format(". Otherwise {}", kMayHavePaused) : "");
  }
  const TlsFiles::State files = endpoint.tls->last();
  const std::string_view problem = base::Message(files.problem);
  if (files.material == nullptr) return fmt::format("did not connect: {}", problem);
  if (!in_handshake) return std::nullopt;
  if (HasTimedOut(message)) {
    return "the TLS handshake timed out: the server is down or unreachable, or something is very "
           "slow";
  }
  const std::optional<std::string> cause = LikelyCause(endpoint, *files.material, message);
  if (!cause.has_value() && Mentions(message, {kNoSettings}))
    return fmt::format("the connection closed before gRPC started; {}", kMayHavePaused);
  if (!cause.has_value()) return std::nullopt;
  return fmt::format(
      "{}{}{}{}", kHandshakeFailed, *cause,
      problem.empty() ? "" : ". The previously loaded files are still in use because of ", problem);
}

bool IsFailedHandshake(std::string_view explained) {
  return explained.starts_with(kHandshakeFailed);
}

}  // namespace holdfast::internal
