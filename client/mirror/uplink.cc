#include "client/mirror/uplink.h"

#include <atomic>
#include <charconv>
#include <deque>
#include <mutex>
#include <utility>
#include <vector>

#include <grpcpp/client_context.h>
#include <grpcpp/support/client_callback.h>

#include "base/strings.h"
#include "client/call/grpc_time.h"
#include "client/call/grpc_use.h"
#include "client/call/handshake_errors.h"
#include "client/call/outcome.h"
#include "client/call/rpc.h"
#include "etcd/rpc.grpc.pb.h"
#include "holdfast/client.grpc.pb.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "holdfast/types.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;

constexpr char kClassKey[] = "holdfast-class";
constexpr char kRetryAfterKey[] = "holdfast-retry-after-ms";
constexpr int64_t kRetryAfterMsMax = 10 * 60 * 1000;
constexpr int64_t kPageKeys = 1000;
constexpr absl::Duration kUnaryDeadline = absl::Seconds(5);
// The response to a check-in may carry a change of some MiB over a slow link.
constexpr absl::Duration kCheckInDeadline = absl::Seconds(14);
constexpr int kSlownessMax = 4;
constexpr size_t kSaidMax = 300;

absl::Status ToStatus(const grpc::Status& status, const Endpoint& from) {
  if (status.ok()) return absl::OkStatus();
  if (const auto cause = ExplainHandshake(from, status.error_message())) {
    return absl::UnavailableError(*cause);
  }
  return absl::Status(static_cast<absl::StatusCode>(status.error_code()),
                      base::ToAbsl(base::Printable(status.error_message(), kSaidMax)));
}

std::optional<absl::Duration> RetryAfterOf(const grpc::ClientContext& context) {
  const auto& trailing = context.GetServerTrailingMetadata();
  const auto it = trailing.find(kRetryAfterKey);
  if (it == trailing.end()) return std::nullopt;
  int64_t ms = 0;
  const char* end = it->second.data() + it->second.size();
  const auto [stop, error] = std::from_chars(it->second.data(), end, ms);
  if (error != std::errc() || stop != end || ms < 0) return std::nullopt;
  return absl::Milliseconds(std::min(ms, kRetryAfterMsMax));
}

std::optional<absl::Duration> AgeOf(const grpc::ClientContext& context) {
  const auto& trailing = context.GetServerTrailingMetadata();
  const auto find = [&trailing](const char* key) -> std::optional<std::string_view> {
    const auto it = trailing.find(key);
    if (it == trailing.end()) return std::nullopt;
    return std::string_view(it->second.data(), it->second.size());
  };
  return ParseAgeReport(find("holdfast-age-ms"), find("holdfast-proof"), std::nullopt).age;
}

// The stubs live as long as any call made by them.
struct Stubs {
  Stubs(Endpoint to, const std::shared_ptr<grpc::Channel>& channel)
      : endpoint(std::move(to)), watch(channel), mirror(channel), rollouts(channel), kv(channel) {}
  const Endpoint endpoint;
  etcdserverpb::Watch::Stub watch;
  v1::Mirror::Stub mirror;
  v1::Rollouts::Stub rollouts;
  etcdserverpb::KV::Stub kv;
  std::atomic<bool> answered = false;
};

// What both kinds of stream share: whom to tell, on which thread, and how much is on its way there.
class Delivery {
 public:
  Delivery(std::shared_ptr<Scheduler> scheduler, uint64_t connection,
           std::weak_ptr<UplinkSink> sink)
      : scheduler_(std::move(scheduler)), connection_(connection), sink_(std::move(sink)) {}

  uint64_t connection() const { return connection_; }
  void Silence() { silent_ = true; }

  template <class F>
  void Tell(F tell) {
    scheduler_->Post([sink = sink_, silent = &silent_, tell = std::move(tell)]() mutable {
      if (*silent) return;
      if (const auto to = sink.lock()) tell(*to);
    });
  }
  const std::shared_ptr<Scheduler>& scheduler() const { return scheduler_; }

 private:
  const std::shared_ptr<Scheduler> scheduler_;
  const uint64_t connection_;
  const std::weak_ptr<UplinkSink> sink_;
  std::atomic<bool> silent_ = false;
};

// Reads one message after the other for as long as the backlog allows. The hold keeps the RPC alive
// while no read is outstanding; it goes with the last read, or with Cancel.
class WatchCall : public grpc::ClientBidiReactor<WatchRequest, WatchResponse>,
                  public std::enable_shared_from_this<WatchCall> {
 public:
  WatchCall(std::shared_ptr<Scheduler> scheduler, uint64_t connection,
            std::weak_ptr<UplinkSink> sink, std::shared_ptr<Stubs> stubs)
      : delivery_(std::move(scheduler), connection, std::move(sink)), stubs_(std::move(stubs)) {}

  void Start(const AuthToken& token, const std::string& client_id) {
    if (!client_id.empty()) context_.AddMetadata(kClientIdKey, client_id);
    AddToken(token, context_);
    self_ = shared_from_this();
    stubs_->watch.async()->Watch(&context_, this);
    AddHold();
    StartRead(&response_);
    StartCall();
  }

  void Send(const WatchRequest& request) {
    std::lock_guard lock(mutex_);
    if (ended_) return;
    requests_.push_back(request);
    if (requests_.size() == 1) StartWrite(&requests_.front());
  }

  void Cancel() {
    delivery_.Silence();
    context_.TryCancel();
    std::lock_guard lock(mutex_);
    cancelled_ = true;
    if (paused_ && !ended_) End();
  }

  void OnReadInitialMetadataDone(bool ok) override {
    if (ok) stubs_->answered = true;
  }

  void OnReadDone(bool ok) override {
    if (!ok) {
      std::lock_guard lock(mutex_);
      if (!ended_) End();
      return;
    }
    const size_t bytes = response_.ByteSizeLong();
    {
      std::lock_guard lock(mutex_);
      backlog_ += bytes;
    }
    delivery_.Tell([self = shared_from_this(), response = std::move(response_),
                    bytes](UplinkSink& sink) mutable {
      sink.OnWatch(self->delivery_.connection(), std::move(response));
      self->Consumed(bytes);
    });
    response_ = WatchResponse();
    std::lock_guard lock(mutex_);
    if (ended_) return;
    if (cancelled_) return End();  // nobody takes what waits, so a pause would never end
    paused_ = backlog_ > kUplinkBacklogMax;
    if (!paused_) StartRead(&response_);
  }

  void OnWriteDone(bool ok) override {
    std::lock_guard lock(mutex_);
    requests_.pop_front();
    if (!ok || ended_) return;
    // The marks of many prefixes share a packet, and so do their responses.
    grpc::WriteOptions options;
    if (requests_.size() > 1) options.set_buffer_hint();
    if (!requests_.empty()) StartWrite(&requests_.front(), options);
  }

  void OnDone(const grpc::Status& status) override {
    const std::shared_ptr<WatchCall> self = std::move(self_);
    delivery_.Tell([connection = delivery_.connection(), said = ToStatus(status, stubs_->endpoint)](
                       UplinkSink& sink) { sink.OnWatchEnd(connection, said); });
    // The tasks that were posted read a flag of the call: it goes behind them.
    const std::shared_ptr<Scheduler> scheduler = delivery_.scheduler();
    scheduler->Post([self] {});
  }

 private:
  void End() {
    ended_ = true;
    RemoveHold();
  }

  void Consumed(size_t bytes) {
    std::lock_guard lock(mutex_);
    backlog_ -= bytes;
    if (!paused_ || ended_ || backlog_ > kUplinkBacklogMax / 2) return;
    paused_ = false;
    StartRead(&response_);
  }

  Delivery delivery_;
  const std::shared_ptr<Stubs> stubs_;
  grpc::ClientContext context_;
  WatchResponse response_;
  std::shared_ptr<WatchCall> self_;  // until OnDone
  std::mutex mutex_;
  bool ended_ = false;   // no operation is started any more
  bool paused_ = false;  // no read is outstanding
  bool cancelled_ = false;
  size_t backlog_ = 0;
  std::deque<WatchRequest> requests_;  // the first one is being written
};

class LoadCall : public grpc::ClientReadReactor<v1::LoadResponse>,
                 public std::enable_shared_from_this<LoadCall> {
 public:
  LoadCall(std::shared_ptr<Scheduler> scheduler, uint64_t connection, size_t feed,
           std::weak_ptr<UplinkSink> sink, std::shared_ptr<Stubs> stubs, v1::LoadRequest request)
      : delivery_(std::move(scheduler), connection, std::move(sink)),
        feed_(feed),
        stubs_(std::move(stubs)),
        request_(std::move(request)) {}

  void Start(const std::string& klass, const AuthToken& token, const std::string& own_store) {
    if (!own_store.empty()) context_.AddMetadata(protocol::kOwnStoreKey, own_store);
    token_ = token;
    AddToken(token_, context_);
    self_ = shared_from_this();
    context_.AddMetadata(kClassKey, klass);
    stubs_->mirror.async()->Load(&context_, &request_, this);
    AddHold();
    StartRead(&response_);
    StartCall();
    WatchSilence(0);
  }

  void Cancel() {
    delivery_.Silence();
    context_.TryCancel();
    std::lock_guard lock(mutex_);
    cancelled_ = true;
    if (page_context_ != nullptr) page_context_->TryCancel();
    if (paused_ && !ended_) End();
  }

  void OnReadInitialMetadataDone(bool ok) override {
    if (ok) stubs_->answered = true;
  }

  void OnReadDone(bool ok) override {
    if (!ok) {
      std::lock_guard lock(mutex_);
      if (!ended_) End();
      return;
    }
    Deliver(std::move(response_));
    response_ = v1::LoadResponse();
    std::lock_guard lock(mutex_);
    if (ended_) return;
    if (cancelled_) return End();  // nobody takes what waits, so a pause would never end
    paused_ = backlog_ > kLoadBacklogMax;
    if (!paused_) StartRead(&response_);
  }

  void OnDone(const grpc::Status& status) override {
    if (status.error_code() == grpc::StatusCode::UNIMPLEMENTED && parts_ == 0) {
      NextPage();
      return;
    }
    Finish({ToStatus(status, stubs_->endpoint), RetryAfterOf(context_), AgeOf(context_)});
  }

 private:
  void End() {
    ended_ = true;
    RemoveHold();
  }

  void Deliver(v1::LoadResponse part) {
    const size_t bytes = part.ByteSizeLong();
    {
      std::lock_guard lock(mutex_);
      backlog_ += bytes;
      ++parts_;
    }
    delivery_.Tell(
        [self = shared_from_this(), part = std::move(part), bytes](UplinkSink& sink) mutable {
          sink.OnLoadPart(self->delivery_.connection(), self->feed_, std::move(part));
          self->Consumed(bytes);
        });
  }

  void Consumed(size_t bytes) {
    std::lock_guard lock(mutex_);
    backlog_ -= bytes;
    if (!paused_ || ended_ || backlog_ > kLoadBacklogMax / 2) return;
    paused_ = false;
    StartRead(&response_);
  }

  void Finish(UplinkSink::LoadEnd end) {
    const std::shared_ptr<LoadCall> self = std::move(self_);
    finished_ = true;
    delivery_.Tell([self, end = std::move(end)](UplinkSink& sink) {
      sink.OnLoadEnd(self->delivery_.connection(), self->feed_, end);
    });
    const std::shared_ptr<Scheduler> scheduler = delivery_.scheduler();
    scheduler->Post([self] {});
  }

  // A server that accepted the call and says nothing more holds up one prefix only: the watch
  // stream's marks look after the connection.
  void WatchSilence(uint64_t parts_before) {
    delivery_.scheduler()->After(kLoadSilenceMax, [weak = weak_from_this(), parts_before] {
      const auto self = weak.lock();
      if (self == nullptr || self->finished_) return;
      uint64_t parts = 0;
      bool paused = false;
      {
        std::lock_guard lock(self->mutex_);
        parts = self->parts_;
        paused = self->paused_;
      }
      if (parts == parts_before && !paused) {
        self->context_.TryCancel();
        std::lock_guard lock(self->mutex_);
        if (self->page_context_ != nullptr) self->page_context_->TryCancel();
        return;
      }
      self->WatchSilence(parts);
    });
  }

  // --- etcd: no Mirror service; pages at one revision ---
  void NextPage() {
    etcdserverpb::RangeRequest request;
    request.set_key(page_from_.empty() ? request_.prefix() : page_from_);
    request.set_range_end(PrefixEnd(request_.prefix()));
    request.set_limit(kPageKeys);
    request.set_revision(page_revision_);
    // The first page tells the revision that all are of; it must not be older than it can be told.
    request.set_serializable(page_revision_ != 0);
    page_request_ = std::move(request);
    page_response_.Clear();
    bool stopped = false;
    {
      std::lock_guard lock(mutex_);
      stopped = cancelled_;
      page_context_ = std::make_unique<grpc::ClientContext>();
      AddToken(token_, *page_context_);
      page_context_->set_deadline(GrpcDeadlineIn(kUnaryDeadline));
    }
    if (stopped) return Finish({absl::CancelledError("")});
    stubs_->kv.async()->Range(page_context_.get(), &page_request_, &page_response_,
                              [this](const grpc::Status& status) { OnPage(status); });
  }

  void OnPage(const grpc::Status& status) {
    if (!status.ok()) return Finish({ToStatus(status, stubs_->endpoint)});
    v1::LoadResponse part;
    if (page_revision_ == 0) {
      page_revision_ = page_response_.header().revision();
      v1::LoadHead* head = part.mutable_head();
      head->set_kind(v1::LoadHead::SNAPSHOT);
      head->set_revision(static_cast<uint64_t>(page_revision_));
      head->set_cluster_id(page_response_.header().cluster_id());
      head->set_records(static_cast<uint64_t>(page_response_.count()));
      Deliver(std::move(part));
      part = v1::LoadResponse();
    }
    const bool more = page_response_.more() && page_response_.kvs_size() > 0;
    if (more) page_from_ = page_response_.kvs(page_response_.kvs_size() - 1).key() + '\0';
    *part.mutable_records() = std::move(*page_response_.mutable_kvs());
    part.set_last(!more);
    Deliver(std::move(part));
    if (more) return NextPage();
    Finish({absl::OkStatus()});
  }

  Delivery delivery_;
  const size_t feed_;
  const std::shared_ptr<Stubs> stubs_;
  const v1::LoadRequest request_;
  AuthToken token_;
  grpc::ClientContext context_;
  v1::LoadResponse response_;
  std::shared_ptr<LoadCall> self_;  // until Finish
  std::atomic<bool> finished_ = false;

  std::mutex mutex_;
  bool ended_ = false;
  bool paused_ = false;
  bool cancelled_ = false;
  size_t backlog_ = 0;
  uint64_t parts_ = 0;

  int64_t page_revision_ = 0;
  std::string page_from_;
  etcdserverpb::RangeRequest page_request_;
  etcdserverpb::RangeResponse page_response_;
  std::unique_ptr<grpc::ClientContext> page_context_;
};

class GrpcUplink : public Uplink {
 public:
  GrpcUplink(std::shared_ptr<Scheduler> scheduler, const Endpoint& endpoint, uint64_t connection,
             std::weak_ptr<UplinkSink> sink, std::shared_ptr<int> slowness)
      : scheduler_(std::move(scheduler)),
        connection_(connection),
        sink_(std::move(sink)),
        slowness_(std::move(slowness)),
        times_out_at_(scheduler_->Now() + ConnectTimeoutOf(endpoint) * *slowness_),
        channel_(WithCallbackThreads(MakeChannel(endpoint, Dialing::kByItself, *slowness_))),
        stubs_(std::make_shared<Stubs>(endpoint, channel_)) {}

  ~GrpcUplink() override {
    // A starved process may never finish a TLS handshake in the usual time.
    if (GrpcUplink::answered()) {
      *slowness_ = 1;
    } else if (stubs_->endpoint.tls != nullptr && scheduler_->Now() >= times_out_at_) {
      *slowness_ = std::min(2 * *slowness_, kSlownessMax);
    }
    if (watch_ != nullptr) watch_->Cancel();
    for (const auto& load : loads_) {
      if (const auto call = load.lock()) call->Cancel();
    }
  }

  void UseToken(AuthToken token) override { token_ = std::move(token); }
  void UseClientId(const std::string& id) override { client_id_ = id; }
  void UseOwnStore(const std::string& header) override { own_store_ = header; }

  void Load(size_t feed, const v1::LoadRequest& request, const std::string& klass) override {
    auto call = std::make_shared<LoadCall>(scheduler_, connection_, feed, sink_, stubs_, request);
    std::erase_if(loads_, [](const auto& load) { return load.expired(); });
    loads_.push_back(call);
    call->Start(klass, token_, own_store_);
  }

  void Watch(const WatchRequest& request) override {
    if (watch_ == nullptr) {
      watch_ = std::make_shared<WatchCall>(scheduler_, connection_, sink_, stubs_);
      watch_->Start(token_, client_id_);
    }
    watch_->Send(request);
  }

  // An error alone comes without the metadata that begins an answer: who sends it is connected.
  bool answered() const override {
    return stubs_->answered || channel_->GetState(/*try_to_connect=*/false) == GRPC_CHANNEL_READY;
  }

  std::shared_ptr<grpc::Channel> channel() const override { return channel_; }

  void Report(const v1::ReportRequest& request, std::function<void()> done) override {
    const auto start = [](Stubs& stubs, auto&&... call) { stubs.mirror.async()->Report(call...); };
    Ask<v1::ReportResponse>(start, request, kUnaryDeadline,
                            [sink = sink_, connection = connection_, done = std::move(done)](
                                const absl::StatusOr<v1::ReportResponse>& answer) {
                              const auto to = sink.lock();
                              if (to != nullptr && answer.ok())
                                to->OnReportAnswer(connection, *answer);
                              if (done != nullptr) done();
                            });
  }

  void CheckIn(const v1::CheckInRequest& request, CheckedIn done) override {
    const auto start = [](Stubs& stubs, auto&&... call) {
      stubs.rollouts.async()->CheckIn(call...);
    };
    Ask<v1::CheckInResponse>(start, request, kCheckInDeadline, std::move(done));
  }

 private:
  // A unary call that outlives this connection. `done` runs on the scheduler's thread.
  template <class Response, class Start, class Request>
  void Ask(Start start, const Request& request, absl::Duration deadline,
           std::function<void(const absl::StatusOr<Response>&)> done) {
    struct Call {
      std::shared_ptr<Stubs> stubs;
      grpc::ClientContext context;
      Request request;
      Response response;
    };
    auto call = std::make_shared<Call>();
    call->stubs = stubs_;
    call->request = request;
    call->context.set_deadline(GrpcDeadlineIn(deadline));
    AddToken(token_, call->context);
    CancelAtShutdown({call, &call->context});
    const std::function<void(grpc::Status)> answered =
        [call, scheduler = scheduler_, sink = sink_, connection = connection_,
         done = std::move(done)](const grpc::Status& status) {
          absl::StatusOr<Response> answer = std::move(call->response);
          if (!status.ok()) answer = ToStatus(status, call->stubs->endpoint);
          scheduler->Post([sink, connection, done, answer = std::move(answer),
                           unknown = AuthWordOf(status) == AuthWord::kNoLogin] {
            const auto to = sink.lock();
            if (unknown && to != nullptr) to->OnReportUnknown(connection);
            done(answer);
          });
        };
    start(*stubs_, &call->context, &call->request, &call->response, answered);
    // gRPC's own deadline may be late (steady_timers.h).
    scheduler_->After(deadline, [weak = std::weak_ptr<Call>(call)] {
      if (const auto late = weak.lock()) late->context.TryCancel();
    });
  }

  const std::shared_ptr<Scheduler> scheduler_;
  const uint64_t connection_;
  const std::weak_ptr<UplinkSink> sink_;
  const std::shared_ptr<int> slowness_;
  const absl::Duration times_out_at_;
  const std::shared_ptr<grpc::Channel> channel_;
  const std::shared_ptr<Stubs> stubs_;
  AuthToken token_;
  std::string client_id_;
  std::string own_store_;
  std::shared_ptr<WatchCall> watch_;
  std::vector<std::weak_ptr<LoadCall>> loads_;
};

class GrpcUplinks : public UplinkFactory {
 public:
  explicit GrpcUplinks(std::shared_ptr<Scheduler> scheduler) : scheduler_(std::move(scheduler)) {}
  std::unique_ptr<Uplink> Connect(const Endpoint& endpoint, uint64_t connection,
                                  std::weak_ptr<UplinkSink> sink) override {
    return std::make_unique<GrpcUplink>(scheduler_, endpoint, connection, std::move(sink),
                                        slowness_);
  }
  bool IsSending(const Endpoint& endpoint, absl::Duration time) const override {
    return HasReceivedWithin(endpoint, time);
  }

 private:
  // The factor by which the next connection may exceed the usual time limit.
  const std::shared_ptr<int> slowness_ = std::make_shared<int>(1);
  const std::shared_ptr<Scheduler> scheduler_;
};

}  // namespace

std::unique_ptr<UplinkFactory> MakeGrpcUplinks(std::shared_ptr<Scheduler> scheduler) {
  return std::make_unique<GrpcUplinks>(std::move(scheduler));
}

}  // namespace holdfast::internal
