#include "ctl/backup/snapshot_stream.h"

#include <map>
#include <utility>

#include <fmt/format.h>

#include "client/call/grpc_time.h"
#include "client/call/rpc.h"
#include "protocol/backup_rules.h"

namespace holdfast::ctl {
namespace {

// A server that sends nothing for this long is considered dead. The whole stream may take hours.
constexpr absl::Duration kSnapshotIdleTimeout = absl::Seconds(60);
constexpr absl::Duration kSnapshotPollEvery = absl::Seconds(2);
constexpr absl::Duration kSnapshotPollFor = absl::Milliseconds(50);

// A member takes a snapshot of its local data, however stale that is. A linearizable read first
// brings that data up to date.
absl::Status CatchUp(const Route& route, const internal::AuthToken& token, absl::Duration timeout) {
  etcdserverpb::RangeRequest request;
  request.set_key(AllKeys());
  etcdserverpb::RangeResponse response;
  grpc::ClientContext context;
  context.set_deadline(internal::GrpcDeadlineIn(timeout));
  route.Address(token, context);
  return FromGrpc(etcdserverpb::KV::Stub(route.channel).Range(&context, request, &response),
                  route.endpoint);
}

}  // namespace

SnapshotStream::SnapshotStream(const Route& route, const internal::AuthToken& token,
                               SnapshotContent what)
    : endpoint_(route.endpoint),
      watchdog_([this, channel = route.channel] { Supervise(*channel); }) {
  route.Address(token, context_);
  if (what.times_after != 0) {
    context_.AddMetadata(protocol::kTimesAfterKey, std::to_string(what.times_after));
  }
  if (what.users_only) context_.AddMetadata(protocol::kAuthOnlyKey, "true");
  stream_ = etcdserverpb::Maintenance::NewStub(route.channel)->Snapshot(&context_, {});
}

SnapshotStream::~SnapshotStream() {
  if (!ended_) {
    context_.TryCancel();
    while (stream_->Read(&response_)) continue;
    stream_->Finish();
  }
  {
    const std::lock_guard lock(mutex_);
    done_ = true;
  }
  changed_.notify_one();
  watchdog_.join();
}

void SnapshotStream::Supervise(grpc::Channel& channel) {
  std::unique_lock lock(mutex_);
  absl::Duration idle;
  while (!changed_.wait_for(lock, absl::ToChronoSeconds(kSnapshotPollEvery),
                            [this] { return done_; })) {
    idle = std::exchange(received_, false) ? absl::ZeroDuration() : idle + kSnapshotPollEvery;
    if (idle >= kSnapshotIdleTimeout) context_.TryCancel();
    // gRPC reads its socket only while a thread waits in it. Behind a slow consumer, the responses
    // to its pings would otherwise stay unread until it closes the connection.
    lock.unlock();
    channel.WaitForStateChange(channel.GetState(false), internal::GrpcDeadlineIn(kSnapshotPollFor));
    lock.lock();
  }
}

absl::StatusOr<std::string_view> SnapshotStream::Next() {
  while (!ended_) {
    if (!stream_->Read(&response_)) {
      ended_ = true;
      if (absl::Status status = FromGrpc(stream_->Finish(), endpoint_); !status.ok()) return status;
      break;
    }
    const std::lock_guard lock(mutex_);
    received_ = true;
    if (!response_.blob().empty()) return std::string_view(response_.blob());
  }
  return std::string_view();
}

absl::StatusOr<size_t> SnapshotStream::Read(char* out, size_t n) {
  if (unread_.empty()) {
    const absl::StatusOr<std::string_view> piece = Next();
    if (!piece.ok()) return piece.status();
    unread_ = *piece;
  }
  n = unread_.copy(out, n);
  unread_.remove_prefix(n);
  return n;
}

absl::Status TakeCurrentSnapshot(const Remote& remote, SnapshotContent what,
                                 const std::function<absl::Status(SnapshotStream&)>& consume) {
  absl::Status best_error;
  for (const Route& route : remote.routes()) {
    absl::Status status = remote.LoggedIn(route, [&](const internal::AuthToken& token) {
      if (absl::Status read = CatchUp(route, token, remote.timeout()); !read.ok()) return read;
      SnapshotStream stream(route, token, what);
      return consume(stream);
    });
    if (status.ok() || IsAccessDenied(status)) return status;
    // An error from a member that is down must not replace the error that another member returned.
    if (best_error.ok() || absl::IsUnavailable(best_error) || absl::IsDeadlineExceeded(best_error))
      best_error = status;
  }
  return best_error;
}

absl::Status AskAllForStatus(const Remote& remote,
                             const std::function<void(grpc::ClientContext&)>& prepare,
                             const std::function<void(const Route&, const grpc::ClientContext&,
                                                      int64_t revision)>& receive) {
  absl::Status result = absl::UnavailableError("no endpoint is given");
  const std::vector<Route> routes = remote.routes();
  for (const Route& route : routes) {
    const absl::Status status = remote.LoggedIn(route, [&](const internal::AuthToken& token) {
      grpc::ClientContext context;
      context.set_deadline(internal::GrpcDeadlineIn(remote.timeout() / std::ssize(routes)));
      route.Address(token, context);
      prepare(context);
      etcdserverpb::StatusResponse response;
      const grpc::Status ended =
          etcdserverpb::Maintenance::Stub(route.channel).Status(&context, {}, &response);
      if (ended.ok()) receive(route, context, response.header().revision());
      return FromGrpc(ended, route.endpoint);
    });
    if (!result.ok()) result = status;
  }
  return result;
}

absl::Status TakeNewestSnapshot(Remote& remote, std::string* warning,
                                const std::function<absl::Status(SnapshotStream&)>& consume) {
  absl::Status status = remote.State().status();
  if (status.ok()) return TakeCurrentSnapshot(remote, {}, consume);
  if (IsAccessDenied(status)) return status;
  std::multimap<int64_t, std::pair<Route, std::string>, std::greater<>> members;
  const auto add = [&](const Route& route, const grpc::ClientContext& context, int64_t revision) {
    const auto age = internal::ParseAgeReport(Trailer(context, "holdfast-age-ms"),
                                              Trailer(context, "holdfast-proof"), {})
                         .age;
    members.emplace(
        revision,
        std::pair(
            route,
            fmt::format(
                "no quorum has confirmed this snapshot. It has the data of {}, whose age is {}",
                route.endpoint.name,
                age.has_value() ? "at most " + absl::FormatDuration(*age) : "unknown")));
  };
  AskAllForStatus(
      remote, [](grpc::ClientContext&) {}, add)
      .IgnoreError();
  for (const auto& [revision, member] : members) {
    const Route& route = member.first;
    *warning = member.second;
    status = remote.LoggedIn(route, [&](const internal::AuthToken& token) {
      SnapshotStream stream(route, token);
      return consume(stream);
    });
    if (status.ok() || IsAccessDenied(status)) break;
  }
  return status;
}

}  // namespace holdfast::ctl
