// A client for the gRPC services Changes (history and rollback) and Rollouts (staged changes). It
// sends each call to an endpoint that has the service and can respond.
//
// A call may have to scan many keys, so its timeout is long. To avoid waiting that long for an
// unreachable member, the client first sends each endpoint a small probe. The probe also shows,
// before a write is sent, whether the write would arrive.
//
// Only one thread at a time may use an object.
//
// Errors have the server's code and message, or one of these codes:
//   Unimplemented  No endpoint has the service.
//   Unavailable    No endpoint could respond, and nothing was changed.
//   Unknown        A write was sent, and may have taken effect.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <ostream>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "ctl/common/commands.h"
#include "ctl/remote/remote.h"
#include "holdfast/changes.grpc.pb.h"

namespace holdfast::ctl {

class ChangesRemote {
 public:
  using Stub = v1::Changes::Stub;
  // A unary method of either service's stub, such as &ChangesRemote::Stub::History.
  template <class Service, class Request, class Response>
  using Method = grpc::Status (Service::*)(grpc::ClientContext*, const Request&, Response*);

  // `common` has holdfastctl's global options, which supply the endpoints, the TLS settings and the
  // login. `call_timeout` limits each call. The client waits up to `common.timeout` for a leader
  // election.
  static absl::StatusOr<ChangesRemote> Open(const Common& common, absl::Duration call_timeout);

  // Makes a linearizable read.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Read(Method<Service, Request, Response> method, const Request& request) {
    return Invoke(CallMode::kRead, method, request);
  }

  // Makes a linearizable read if there is a quorum. Otherwise, this read and all later calls of
  // ReadOrStale use one member's local data, and the age of that data (a bound on its staleness) is
  // printed to `err`.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> ReadOrStale(Method<Service, Request, Response> method, Request request,
                                       std::ostream& err) {
    if (!stale_) {
      absl::StatusOr<Response> response = Invoke(CallMode::kReadNoWait, method, request);
      if (!absl::IsUnavailable(response.status())) return response;
    }
    request.set_serializable(true);
    absl::StatusOr<Response> response = Invoke(CallMode::kLocalRead, method, request);
    if (response.ok() && !std::exchange(stale_, true)) PrintStaleWarning(err);
    return response;
  }

  // Sends a write, and never resends it once it may have taken effect. After such an unknown
  // outcome, the next call starts at another endpoint.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Write(Method<Service, Request, Response> method,
                                 const Request& request) {
    return Invoke(CallMode::kWrite, method, request);
  }

  // Sets the reason that the history records for later writes whose request has no field for one.
  void SetReason(std::string why) { why_ = std::move(why); }

  // Returns the unfinished rollback or undo of `prefix`, according to the endpoint that responded
  // last. Returns nullopt if there is none, or if no endpoint could respond.
  std::optional<v1::Repair> FindUnfinishedRollback(const std::string& prefix);

  // Returns the freshness of the last response, which bounds how stale it is.
  const Freshness& fresh() const { return fresh_; }

 private:
  // kRead and kWrite wait for a leader election, and kReadNoWait does not. kLocalRead needs no
  // leader.
  enum class CallMode { kRead, kReadNoWait, kLocalRead, kWrite };
  using Channel = std::shared_ptr<grpc::Channel>;
  using Call = std::function<grpc::Status(const Channel&, grpc::ClientContext*)>;
  // The result of a call to one endpoint. With kFinal, no other endpoint is tried.
  struct Reply {
    enum class Kind { kFinal, kUnreachable, kNoService, kRetryLater };
    Kind kind = Kind::kFinal;
    absl::Status status;
  };

  ChangesRemote(std::unique_ptr<Remote> remote, absl::Duration call_timeout)
      : remote_(std::move(remote)), call_timeout_(call_timeout) {}

  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Invoke(CallMode mode, Method<Service, Request, Response> method,
                                  const Request& request) {
    Response response;
    const absl::Status status =
        TryEndpoints(mode, [&](const Channel& channel, grpc::ClientContext* context) {
          Service stub(channel);
          const base::ClockSample before = base::RealClock::Get()->Sample();
          grpc::Status result = (stub.*method)(context, request, &response);
          fresh_ = FreshnessTold(*context, before, response.header().revision());
          return result;
        });
    if (!status.ok()) return status;
    return response;
  }
  absl::Status TryEndpoints(CallMode mode, const Call& call);
  Reply CallEndpoint(const Route& route, CallMode mode, absl::Duration timeout, const Call& call);
  Reply Probe(const Route& route);
  void PrintStaleWarning(std::ostream& err) const;

  std::unique_ptr<Remote> remote_;
  absl::Duration call_timeout_;
  size_t first_ = 0;  // The index of the endpoint to try first.
  bool stale_ = false;
  std::string why_;
  Freshness fresh_;
};

}  // namespace holdfast::ctl
