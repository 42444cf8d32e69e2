// Tells the cluster that a process has failed (Rollout D3). A program usually closes its client
// before its exit code is known, so this needs no client. It is thread-safe.
#pragma once

#include "absl/time/time.h"
#include "client/config/endpoint.h"
#include "client/config/login_secret.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::internal {

// Sends `report` if this process calls exit() with an error code within `time`. Codes from 128
// on stand for signals, and do not count. A later call replaces this one.
void ReportIfExitFails(const Endpoint& endpoint, AuthToken token, v1::CheckInRequest report,
                       absl::Duration time);

}  // namespace holdfast::internal
