// Changes the cluster's set of revoked certificates: for `holdfastctl certs revoke` and `unrevoke`,
// and for the revocation lists in this member's files (TLS T16 to T18). The state machine and the
// TLS contexts enforce that set.
//
// Thread-safe.
#pragma once

#include <array>
#include <chrono>
#include <memory>
#include <utility>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/certificate_id.h"
#include "base/log_limit.h"
#include "holdfast/access.pb.h"
#include "server/auth/auth_host.h"
#include "server/request/background_task.h"
#include "server/request/scan_pool.h"
#include "wire/grpc/reactor.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

// A member's TLS contexts. Each is null if that side has no TLS.
struct TlsSides {
  std::shared_ptr<const TlsContext> clients = nullptr;
  std::shared_ptr<const TlsContext> peers = nullptr;
};

class CertificateRevocations {
 public:
  // A member that takes longer to say whether a change concerns it counts as down.
  static constexpr absl::Duration kQuestionTimeout = absl::Milliseconds(800);
  // Beyond this many waiting calls, another fails with ErrTooManyRequests.
  static constexpr size_t kCallsWaitingMax = 64;

  // Starts to serve the other members. `host` must outlive this object.
  CertificateRevocations(const AuthHost* host, TlsSides tls);
  ~CertificateRevocations() { Stop(); }
  CertificateRevocations(const CertificateRevocations&) = delete;
  CertificateRevocations& operator=(const CertificateRevocations&) = delete;

  // Makes the change in the caller's name, fills `header` and finishes the call. It never blocks.
  UnaryReactor* Change(CallContext* context, const v1::RevokeCertificatesRequest& request,
                       etcdserverpb::ResponseHeader* header);
  // Adds what only this member's files have, and waits for that. One thread at a time may call it.
  void AddFromFiles();
  void Stop();

 private:
  using Set = std::shared_ptr<const base::CertificateSet>;

  absl::Status Apply(const v1::RevokeCertificatesRequest& request, const Caller& caller);
  absl::Status AskMembers(const v1::RevokeCertificatesRequest& request);
  absl::Status AddMissing(const base::CertificateSet& listed);

  const AuthHost& host_;
  const TlsSides tls_;
  BackgroundTask waits_;
  // One thread, so that each change is checked against the result of the one before.
  ScanPool calls_{host_.runtime, 1, kCallsWaitingMax};
  // For each side, its file's set and the cluster's, when the first was last found in the second.
  std::array<std::pair<Set, Set>, 2> compared_;
  base::LogLimit failure_log_limit_{1, std::chrono::minutes(10)};
};

}  // namespace holdfast::server
