// The services Changes and Rollouts, on whichever endpoint has them and can answer.
//
// A call may have much to look through, and so gets long. That a silent member does not cost as
// much, each is first asked something small; which also shows, before a write is sent, whether it
// would arrive.
//
// Threads: one at a time.
// Errors: the server's code and text. Unimplemented: no endpoint has the service. Unavailable: none
// could answer, and nothing was changed. Unknown: a write was sent, and may have taken effect.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <ostream>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "client/ctl/commands.h"
#include "client/ctl/remote/remote.h"
#include "holdfast/changes.grpc.pb.h"

namespace holdfast::ctl {

class ChangesRemote {
 public:
  using Stub = v1::Changes::Stub;
  template <class Service, class Request, class Response>
  using Method = grpc::Status (Service::*)(grpc::ClientContext*, const Request&, Response*);

  // `work`: the time that one call has. An election is waited out for `common.timeout`.
  static absl::StatusOr<ChangesRemote> Open(const Common& common, absl::Duration work);

  // Linearizable.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Read(Method<Service, Request, Response> method, const Request& request) {
    return Ask(Way::kRead, method, request);
  }

  // Linearizable; without a quorum, this and all later ones are of one member's own data, and `err`
  // is told how old that is.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> ReadOrStale(Method<Service, Request, Response> method, Request request,
                                       std::ostream& err) {
    if (!stale_) {
      absl::StatusOr<Response> response = Ask(Way::kReadAtOnce, method, request);
      if (!absl::IsUnavailable(response.status())) return response;
    }
    request.set_serializable(true);
    absl::StatusOr<Response> response = Ask(Way::kOwnView, method, request);
    if (response.ok() && !std::exchange(stale_, true)) TellAge(err);
    return response;
  }

  // Never sent again once it may have taken effect. The next call then begins at another endpoint.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Write(Method<Service, Request, Response> method,
                                 const Request& request) {
    return Ask(Way::kWrite, method, request);
  }

  // For the history, of later writes whose request has no field for a reason.
  void SendReason(std::string why) { why_ = std::move(why); }

  // As the endpoint knows it that answered last; nullopt: none, or nobody could tell.
  std::optional<v1::Repair> Unfinished(const std::string& prefix);

  // Of the last answer.
  const Freshness& fresh() const { return fresh_; }

 private:
  enum class Way { kRead, kReadAtOnce, kOwnView, kWrite };
  using Channel = std::shared_ptr<grpc::Channel>;
  using Call = std::function<grpc::Status(const Channel&, grpc::ClientContext*)>;
  // What came of asking one endpoint.
  struct Reply {
    enum class Kind { kFinal, kAbsent, kNoService, kNotNow };
    Kind kind = Kind::kFinal;
    absl::Status status;
  };

  ChangesRemote(std::unique_ptr<Remote> remote, absl::Duration work)
      : remote_(std::move(remote)), work_(work) {}

  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Ask(Way way, Method<Service, Request, Response> method,
                               const Request& request) {
    Response response;
    const absl::Status status =
        AskAround(way, [&](const Channel& channel, grpc::ClientContext* context) {
          Service stub(channel);
          const base::ClockSample before = base::RealClock::Get()->Sample();
          grpc::Status said = (stub.*method)(context, request, &response);
          fresh_ = FreshnessTold(*context, before, response.header().revision());
          return said;
        });
    if (!status.ok()) return status;
    return response;
  }
  absl::Status AskAround(Way way, const Call& call);
  Reply AskOne(const Route& route, Way way, absl::Duration timeout, const Call& call);
  Reply Probe(const Route& route);
  void TellAge(std::ostream& err) const;

  std::unique_ptr<Remote> remote_;
  absl::Duration work_;
  size_t first_ = 0;  // the endpoint to begin with
  bool stale_ = false;
  std::string why_;
  Freshness fresh_;
};

}  // namespace holdfast::ctl
