#include "server/concurrency/inner_client.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/proto_buffer.h"
#include "base/strings.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

absl::Status Unreadable() { return absl::InternalError("holdfast: cannot parse a response"); }
absl::Status NotReady() { return absl::UnavailableError("holdfast: the member is starting"); }

}  // namespace

void InnerClient::SetChannel(std::shared_ptr<LocalChannel> channel) {
  absl::MutexLock lock(&mutex_);
  CHECK(channel_ == nullptr);
  channel_ = std::move(channel);
}

std::shared_ptr<LocalChannel> InnerClient::channel() const {
  absl::MutexLock lock(&mutex_);
  return channel_;
}

absl::Status InnerClient::Stopped() {
  return absl::FailedPreconditionError("holdfast: the member has stopped");
}

LocalCallOptions InnerClient::TermsFor(const CallerTerms& terms, absl::Duration at_most) const {
  LocalCallOptions local = terms.local;
  local.timeout = std::min(terms.deadline - runtime_->Now(), at_most);
  return local;
}

template <class Response>
InnerClient::Call InnerClient::Start(std::string_view path, const CallerTerms& terms,
                                     const google::protobuf::MessageLite& request,
                                     Done<Response> done) {
  const auto on_end = [done](const LocalReply& reply) {
    Response response;
    const bool unreadable = reply.status.ok() && !base::ParseFromBuffer(reply.response, &response);
    done(unreadable ? Unreadable() : FromGrpc(reply.status), &response);
  };
  const std::shared_ptr<LocalChannel> self = channel();
  Call call;
  if (self != nullptr) {
    call = self->Call(path, TermsFor(terms, kCallMax), base::SerializeToBuffer(request), on_end);
  }
  if (call == nullptr) on_end({ToGrpc(self == nullptr ? NotReady() : Stopped())});
  return call;
}

InnerClient::Call InnerClient::Range(const CallerTerms& terms,
                                     const etcdserverpb::RangeRequest& request,
                                     Done<etcdserverpb::RangeResponse> done) {
  return Start("/etcdserverpb.KV/Range", terms, request, std::move(done));
}
InnerClient::Call InnerClient::DeleteRange(const CallerTerms& terms,
                                           const etcdserverpb::DeleteRangeRequest& request,
                                           Done<etcdserverpb::DeleteRangeResponse> done) {
  return Start("/etcdserverpb.KV/DeleteRange", terms, request, std::move(done));
}
InnerClient::Call InnerClient::Txn(const CallerTerms& terms,
                                   const etcdserverpb::TxnRequest& request,
                                   Done<etcdserverpb::TxnResponse> done) {
  return Start("/etcdserverpb.KV/Txn", terms, request, std::move(done));
}
InnerClient::Call InnerClient::Grant(const CallerTerms& terms,
                                     const etcdserverpb::LeaseGrantRequest& request,
                                     Done<etcdserverpb::LeaseGrantResponse> done) {
  return Start("/etcdserverpb.Lease/LeaseGrant", terms, request, std::move(done));
}
InnerClient::Call InnerClient::Revoke(const CallerTerms& terms,
                                      const etcdserverpb::LeaseRevokeRequest& request,
                                      Done<etcdserverpb::LeaseRevokeResponse> done) {
  return Start("/etcdserverpb.Lease/LeaseRevoke", terms, request, std::move(done));
}
InnerClient::Call InnerClient::KeepAliveOnce(const CallerTerms& terms, int64_t lease,
                                             Done<etcdserverpb::LeaseKeepAliveResponse> done) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(lease);
  return Start("/etcdserverpb.Lease/LeaseKeepAlive", terms, request, std::move(done));
}

InnerClient::Call InnerClient::Watch(const CallerTerms& terms,
                                     const std::vector<etcdserverpb::WatchCreateRequest>& watches,
                                     std::function<void(etcdserverpb::WatchResponse)> on_response,
                                     const std::function<void(const absl::Status&)>& on_end) {
  const auto parse = [on_response = std::move(on_response)](LocalCall& stream,
                                                            const grpc::ByteBuffer& bytes) {
    etcdserverpb::WatchResponse response;
    if (!base::ParseFromBuffer(bytes, &response)) return stream.Cancel(ToGrpc(Unreadable()));
    on_response(std::move(response));
  };
  const auto end = [on_end](const LocalReply& reply) {
    on_end(reply.status.ok() ? absl::UnavailableError("the watch stream ended")
                             : FromGrpc(reply.status));
  };
  const std::shared_ptr<LocalChannel> self = channel();
  Call call;
  if (self != nullptr) {
    call = self->Open("/etcdserverpb.Watch/Watch", TermsFor(terms, absl::InfiniteDuration()), parse,
                      end);
  }
  if (call == nullptr) {
    on_end(self == nullptr ? NotReady() : Stopped());
    return nullptr;
  }
  for (const etcdserverpb::WatchCreateRequest& watch : watches) {
    etcdserverpb::WatchRequest request;
    *request.mutable_create_request() = watch;
    call->Send(base::SerializeToBuffer(request));
  }
  return call;
}

absl::Status CancelStatus(const etcdserverpb::WatchResponse& response) {
  // Some reasons are written as a whole gRPC status.
  static constexpr std::string_view kText = " desc = ";
  std::string_view reason = response.cancel_reason();
  const size_t at = reason.find(kText);
  if (at != std::string_view::npos) reason.remove_prefix(at + kText.size());
  for (const absl::Status& known : {ErrPermissionDenied(), ErrInvalidAuthToken(), ErrUserEmpty()}) {
    if (reason == base::Message(known)) return known;
  }
  if (reason.empty()) reason = "the server cancelled the watch";
  return absl::FailedPreconditionError(base::ToAbsl(reason));
}

}  // namespace holdfast::server
