// One try of one request: what is asked, what it is answered, and whether it ever left this
// process. Rpc carries it as a unary call on one connection; ExchangeLink, as a part of a stream's
// messages.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/support/byte_buffer.h>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "client/call/channel.h"
#include "client/call/event_loop.h"
#include "client/common/claim.h"
#include "client/config/endpoint.h"
#include "client/config/login_secret.h"
#include "client/reach/seen_stores.h"
#include "etcd/rpc.pb.h"
#include "holdfast/exchange.pb.h"
#include "holdfast/freshness.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

// What the server's trailing metadata says about the age of its answer (Freshness 5).
struct AgeReport {
  std::optional<absl::Duration> age;  // only if the server calls it proven
  Source source = Source::kUnknown;
  // These four come from an agent (Agent R2).
  std::optional<absl::Duration> estimated_age = {};
  bool unconfirmed = false;  // The answer is not linearizable, whatever was asked for.
  bool held = false;
  bool trial = false;

  // Gives `claim` the age, the proof and the source.
  void FillClaim(Claim* claim) const;
};

// How long a server that pushes back asks to be left alone. nullopt: not told, or not readable.
std::optional<absl::Duration> ParseRetryAfter(std::optional<std::string_view> ms);

// 0: not told, or not readable.
uint64_t ParseIncarnation(std::optional<std::string_view> hex);

enum class Method : uint8_t {
  kRange,
  kPut,
  kDeleteRange,
  kTxn,
  kSessionOpen,
  kSessionClose,
  kAuthenticate,
  kPropose,
  kSteer,
  // These three are the client's own questions about an endpoint (client/reach/).
  kHealthCheck,
  kAuthStatus,
  kMemberList,
};
// "/package.Service/Method"
const char* PathOf(Method method);

// Of a write in a session (docs/internals/write-sessions.md).
struct Stamp {
  uint64_t session = 0;
  uint64_t sequence = 0;
  uint64_t lowest_unacknowledged = 0;
  uint64_t digest = 0;

  std::string ToText() const;  // as metadata has it
};

// Marks the MemberList with which a client follows the members. An agent does not forward that.
inline constexpr char kFollowKey[] = "holdfast-follow";

struct RpcRequest {
  Method method = Method::kRange;
  std::string body;             // the encoded message
  bool require_leader = false;  // hasleader
  std::optional<absl::Duration> max_age = std::nullopt;
  std::optional<Stamp> stamp = std::nullopt;
  absl::Duration timeout = absl::ZeroDuration();
  AuthToken token = nullptr;
  std::string why = {};                // of a write; the batch stream has no place for it
  const SeenStores* stores = nullptr;  // It outlives the try. Null: any store may execute it.
  // When `timeout` began, if the caller has just read the clock.
  std::optional<std::chrono::steady_clock::time_point> started_at = std::nullopt;
  bool follows_members = false;  // It has the metadata kFollowKey.
};

// Has the call say who makes it, if there is a token.
void AddToken(const AuthToken& token, grpc::ClientContext& context);

// Has a member refuse the call if one of `stores` has replaced its own. `stores` may be null.
void AddSeenStores(const SeenStores* stores, grpc::ClientContext& context);
// The store that has responded to a call that has ended. Its cluster id may be missing.
protocol::StoreId StoreTold(const grpc::ClientContext& context);

struct RpcReply {
  grpc::Status status;
  // False: proven that the request never left this process. Not by gRPC's error texts, but by
  // holding the message back until a connection has taken the call.
  bool sent = true;
  // Of one that was not sent: a server was there all the same, and refused what was to carry it. It
  // has no effect, and it has cost that server a request.
  bool refused_unsent = false;
  // The answer, of a status that is OK: one of the two. What `exchange` points to may be moved
  // from, and is gone when the reply has been handled; its header is in `header`.
  grpc::ByteBuffer body;
  v1::ExchangeReply* exchange = nullptr;
  const etcdserverpb::ResponseHeader* header = nullptr;  // with `exchange`; without a revision
  AgeReport age;
  protocol::StoreId store;  // The cluster id is in the answer's header.
  // Of a stamped write: this is what its stamp is answered for good; whether it was answered
  // before.
  std::optional<bool> deduplicated = std::nullopt;
  std::optional<absl::Duration> retry_after = std::nullopt;
  std::string rate_limit = {};  // Describes the rate of a prefix, if the write has exceeded one.
  std::string peer;             // the server's address, for the client's own questions only
  // The base::SteadyNow() of its arrival, if the transport has read the clock for many replies.
  std::optional<absl::Duration> received_at = std::nullopt;
  uint64_t member_id = 0;  // Of a health check, if the server has named it.
};

// No server is obeyed for longer.
inline constexpr absl::Duration kRetryAfterMax = absl::Minutes(5);
// A century: far above any age, far below overflow.
inline constexpr int64_t kAgeMsMax = 100LL * 366 * 24 * 3600 * 1000;

// Who waits for tries. `hedge`: which of the two that may be under way at once.
// Threads: the loop's.
class TryOwner {
 public:
  virtual ~TryOwner() = default;
  virtual void OnTryDone(bool hedge, RpcReply& reply) = 0;
  // A hint that OnTryDone follows: asks the CPU for the memory that this object points to.
  virtual void PrefetchParts() const {}
};

class Rpc {
 public:
  using Done = absl::AnyInvocable<void(RpcReply) &&>;

  // `done` runs exactly once, on the loop's thread. The handle may be dropped.
  static std::shared_ptr<Rpc> Start(EventLoop* loop, const std::shared_ptr<grpc::Channel>& channel,
                                    RpcRequest request, Done done);
  // Any thread; the RPC then ends with CANCELLED unless it has ended before.
  void Cancel() { context_.TryCancel(); }

 private:
  class Step : public Event {
   public:
    using Handler = void (Rpc::*)(bool ok);
    Step(Rpc* rpc, Handler handler) : rpc_(rpc), handler_(handler) {}
    void Run(bool ok) override { (rpc_->*handler_)(ok); }
    void* tag() { return static_cast<Event*>(this); }

   private:
    Rpc* const rpc_;
    const Handler handler_;
  };

  Rpc(EventLoop* loop, const std::shared_ptr<grpc::Channel>& channel, RpcRequest request,
      Done done);
  void KeepDeadline();
  grpc::ByteBuffer TakeBody();
  void StartOnConnection();
  void StartHeldBack();
  void OnStarted(bool ok);
  void OnWritten(bool ok);
  void OnRead(bool ok);
  void OnFinished(bool ok);

  EventLoop* const loop_;
  grpc::GenericStub stub_;
  RpcRequest request_;
  Done done_;
  grpc::ClientContext context_;
  SteadyTimers::Id deadline_;
  bool late_ = false;  // its time was over; under the timers' lock
  RpcReply reply_;
  std::shared_ptr<Rpc> self_;  // until done_ has run
  std::unique_ptr<grpc::GenericClientAsyncResponseReader> unary_;
  std::unique_ptr<grpc::GenericClientAsyncReaderWriter> stream_;
  int pending_ = 0;  // of write and read
  Step started_{this, &Rpc::OnStarted};
  Step written_{this, &Rpc::OnWritten};
  Step read_{this, &Rpc::OnRead};
  Step finished_{this, &Rpc::OnFinished};
};

// Pure; for tests. Anything that is not exactly what the specification says counts as unknown.
AgeReport ParseAgeReport(std::optional<std::string_view> age_ms,
                         std::optional<std::string_view> proof,
                         std::optional<std::string_view> source,
                         std::optional<std::string_view> consistency = std::nullopt);

}  // namespace holdfast::internal
