#include "server/kv/kv_service.h"

#include <functional>
#include <optional>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "absl/synchronization/mutex.h"
#include "base/bounded_queue.h"
#include "base/check.h"
#include "etcd/rpc.grpc.pb.h"
#include "server/apply/kv_validate.h"
#include "server/kv/bounded_read.h"
#include "server/kv/range_stream.h"
#include "server/kv/session_stamp.h"
#include "server/request/answer.h"
#include "server/request/note.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/service.h"
#include "wire/steady_time.h"

namespace holdfast::server {
namespace {

using command::v1::Command;
using etcdserverpb::CompactionRequest;
using etcdserverpb::CompactionResponse;
using etcdserverpb::DeleteRangeRequest;
using etcdserverpb::DeleteRangeResponse;
using etcdserverpb::PutRequest;
using etcdserverpb::PutResponse;
using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;
using etcdserverpb::RangeStreamResponse;
using etcdserverpb::TxnRequest;
using etcdserverpb::TxnResponse;
using grpc::ServerUnaryReactor;

// Store D3: then a physical compaction hurries, for etcdctl waits 5 s.
constexpr absl::Duration kFreeingGentlyMax = absl::Seconds(3);
// Physical compactions that wait for the next flush; one flush serves all of them.
constexpr size_t kMaxWaitingFlushes = 1024;

// Of a long read: holds the answer's memory until the port is done with the call.
class ScanReactor : public ServerUnaryReactor {
 public:
  explicit ScanReactor(AnswerBudget* budget) : reservation_(budget) {}
  AnswerBudget::Reservation& reservation() { return reservation_; }
  void OnDone() override { delete this; }

 private:
  AnswerBudget::Reservation reservation_;
};

// Of gRPC's default reactors: request, response and context live until Finish, whether or not the
// caller is still there; Finish is called exactly once on every path.
class KvServiceImpl : public KvService, public RpcService {
 public:
  KvServiceImpl(const Options& options, raft::RaftNode* node, RequestPipeline* pipeline,
                KvStateMachine* machine, const Admission* admission)
      : RpcService(etcdserverpb::KV::service_full_name()),
        options_(options),
        node_(node),
        pipeline_(pipeline),
        machine_(machine),
        admission_(admission),
        reads_({.cluster_id = options.cluster_id,
                .member_id = options.member_id,
                .max_answer_bytes = options.max_answer_bytes,
                .max_answers_bytes = options.max_answers_bytes,
                .scan_threads = options.scan_threads,
                .max_waiting_scans = options.max_waiting_scans,
                .on_fatal = options.on_fatal},
               node, machine, admission),
        flushes_(kMaxWaitingFlushes),
        flusher_([this] { FlushLoop(); }) {
    Serve("Range", &KvServiceImpl::Range);
    Serve("Put", &KvServiceImpl::Put);
    Serve("DeleteRange", &KvServiceImpl::DeleteRange);
    Serve("Txn", &KvServiceImpl::Txn);
    Serve("Compact", &KvServiceImpl::Compact);
    Serve("RangeStream", &KvServiceImpl::RangeStream);
  }

  ~KvServiceImpl() override { Stop(); }

  RpcService* service() override { return this; }
  KvReads* reads() override { return &reads_; }

  void Stop() override {
    reads_.scans().Stop();
    flushes_.Close();
    absl::MutexLock lock(&stop_mutex_);
    if (flusher_.joinable()) flusher_.join();
  }

  ServerUnaryReactor* Range(CallContext* context, const RangeRequest* request,
                            RangeResponse* response);
  ServerUnaryReactor* Put(CallContext* context, const PutRequest* request, PutResponse* response);
  ServerUnaryReactor* DeleteRange(CallContext* context, const DeleteRangeRequest* request,
                                  DeleteRangeResponse* response);
  ServerUnaryReactor* Txn(CallContext* context, const TxnRequest* request, TxnResponse* response);
  ServerUnaryReactor* Compact(CallContext* context, const CompactionRequest* request,
                              CompactionResponse* response);
  grpc::ServerWriteReactor<RangeStreamResponse>* RangeStream(CallContext* context,
                                                             const RangeRequest* request) {
    return StartRangeStream(
        context, request,
        {.cluster_id = options_.cluster_id,
         .member_id = options_.member_id,
         .part_bytes = options_.stream_part_bytes,
         .node = node_,
         .pipeline = pipeline_,
         .machine = machine_,
         .admission = admission_,
         .clock = options_.clock,
         .scans = &reads_.scans(),
         .on_damage = [this](const absl::Status& status) { reads_.StopIfDamaged(status); }});
  }

 private:
  // A Range or a read-only Txn under way.
  template <class Request, class Response>
  struct Read {
    CallContext* context;
    const Request* request;
    Response* response;
    ServerUnaryReactor* reactor;
    AnswerBudget::Reservation* reservation;  // null: a short read
    ReadTerms terms;
    base::ClockSample arrival;  // before anything else was done
  };
  template <class Request, class Response>
  ServerUnaryReactor* StartRead(CallContext* context, const Request* request, Response* response,
                                bool serializable);
  // Here, or on the scan pool if the read is long.
  template <class R, class Job>
  void Run(const R& read, Job job);
  template <class R>
  void ReadLinearizable(R read);
  template <class R>
  void ReadSerializable(R read, bool may_refresh);
  template <class R, class AgeOf>
  void Answer(const R& read, const AgeOf& age_of, bool may_refresh);
  template <class Response>
  ServerUnaryReactor* ProposeWrite(CallContext* context, Command command, Response* response);

  template <class Request>
  absl::Status CheckSize(const Request& request) const {
    return request.ByteSizeLong() > options_.max_request_bytes ? ErrRequestTooLarge()
                                                               : absl::OkStatus();
  }
  void FreeSpace(SteadyTime gently_until);
  void FlushLoop();

  const Options options_;
  raft::RaftNode* const node_;
  RequestPipeline* const pipeline_;
  KvStateMachine* const machine_;
  const Admission* const admission_;

  KvReads reads_;
  base::BoundedQueue<ServerUnaryReactor*> flushes_;
  absl::Mutex stop_mutex_;  // joins once
  std::thread flusher_;     // last: it uses everything above
};

ServerUnaryReactor* KvServiceImpl::Range(CallContext* context, const RangeRequest* request,
                                         RangeResponse* response) {
  if (absl::Status status = CheckRange(*request); !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  return StartRead(context, request, response, request->serializable());
}

ServerUnaryReactor* KvServiceImpl::Put(CallContext* context, const PutRequest* request,
                                       PutResponse* response) {
  absl::Status status = CheckPut(*request);
  if (status.ok()) status = CheckSize(*request);
  if (status.ok()) status = admission_->CheckSpace(context->caller(), request->ByteSizeLong());
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  Command command;
  *command.mutable_put() = *request;
  return ProposeWrite(context, std::move(command), response);
}

ServerUnaryReactor* KvServiceImpl::DeleteRange(CallContext* context,
                                               const DeleteRangeRequest* request,
                                               DeleteRangeResponse* response) {
  absl::Status status = CheckDeleteRange(*request);
  if (status.ok()) status = CheckSize(*request);
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  Command command;
  *command.mutable_delete_range() = *request;
  return ProposeWrite(context, std::move(command), response);
}

ServerUnaryReactor* KvServiceImpl::Txn(CallContext* context, const TxnRequest* request,
                                       TxnResponse* response) {
  absl::Status status = CheckTxn(*request, {.max_ops = options_.max_txn_ops});
  if (status.ok()) status = CheckSize(*request);
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  if (IsReadOnly(*request)) {
    return StartRead(context, request, response, IsSerializable(*request));
  }
  if (Puts(*request)) {
    status = admission_->CheckSpace(context->caller(), request->ByteSizeLong());
    if (!status.ok()) return FinishWith(context, ToGrpc(status));
  }
  Command command;
  *command.mutable_txn() = *request;
  return ProposeWrite(context, std::move(command), response);
}

template <class Request, class Response>
ServerUnaryReactor* KvServiceImpl::StartRead(CallContext* context, const Request* request,
                                             Response* response, bool serializable) {
  const base::ClockSample arrival = options_.clock->Sample();
  if (absl::Status status = admission_->Admit(*context, Admission::Call::kRead); !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  const absl::StatusOr<ReadTerms> terms = ParseReadTerms(*context);
  if (!terms.ok()) return FinishWith(context, ToGrpc(terms.status()));
  Read<Request, Response> read{context, request, response, nullptr, nullptr, *terms, arrival};
  if (IsScan(*request)) {
    auto* reactor = new ScanReactor(&reads_.answers());
    read.reservation = &reactor->reservation();
    read.reactor = reactor;
  } else {
    read.reactor = context->DefaultReactor();
  }
  if (serializable) {
    Run(read, [this, read] { ReadSerializable(read, /*may_refresh=*/true); });
  } else {
    ReadLinearizable(read);
  }
  return read.reactor;
}

template <class R, class Job>
void KvServiceImpl::Run(const R& read, Job job) {
  if (read.reservation == nullptr) return job();
  if (absl::Status posted = reads_.scans().Post(std::move(job)); !posted.ok()) {
    read.reactor->Finish(ToGrpc(posted));
  }
}

template <class R>
void KvServiceImpl::ReadLinearizable(R read) {
  read.terms.max_age.reset();  // it is as young as its caller's question
  pipeline_->LinearizableRead([this, read](absl::Status status) {
    if (!status.ok()) return read.reactor->Finish(ToGrpc(status));
    Run(read, [this, read] {
      // Nobody is there any more: spare the store a range that may be large.
      if (read.context->IsCancelled()) return read.reactor->Finish(grpc::Status::CANCELLED);
      // Freshness 5: the index was asked for after the arrival, so every write acknowledged before
      // the arrival is in the answer.
      const auto age = [this, &read] {
        return std::optional(base::Elapsed(read.arrival, options_.clock->Sample()));
      };
      Answer(read, age, /*may_refresh=*/false);
    });
  });
}

template <class R>
void KvServiceImpl::ReadSerializable(R read, bool may_refresh) {
  Answer(read, AgeByClaim(*node_, options_.clock), may_refresh);
}

template <class R, class AgeOf>
void KvServiceImpl::Answer(const R& read, const AgeOf& age_of, bool may_refresh) {
  std::optional<absl::Duration> age;
  const auto evaluate = [this, &read](bool* past) {
    absl::Status status = reads_.Evaluate(read.context->caller(), *read.request,
                                          read.terms.min_revision, read.reservation, read.response);
    *past = status.ok() && TellsOfThePast(*read.request, *read.response);
    return status;
  };
  std::optional<absl::Status> status = ReadWithin(read.terms, age_of, evaluate, &age);
  if (!status.has_value()) {
    read.response->Clear();
    if (may_refresh &&
        RefreshClaim(pipeline_, *read.terms.max_age, read.context->TimeLeft(), [this, read] {
          Run(read, [this, read] { ReadSerializable(read, /*may_refresh=*/false); });
        })) {
      return;
    }
    status = TooStale(age, *read.terms.max_age);
  }
  AddFreshness(read.context, age, node_->status().role == raft::Role::kLeader);
  AddIncarnation(read.context, machine_->incarnation());
  read.reactor->Finish(ToGrpc(*status));
}

template <class Response>
ServerUnaryReactor* KvServiceImpl::ProposeWrite(CallContext* context, Command command,
                                                Response* response) {
  if (absl::Status status = admission_->Admit(*context, Admission::Call::kWrite); !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  auto stamp = SessionStampOf(*context);
  if (!stamp.ok()) return FinishWith(context, ToGrpc(stamp.status()));
  if (stamp->has_value()) *command.mutable_session() = **std::move(stamp);
  const absl::StatusOr<std::string> why = WhyOf(*context);
  if (!why.ok()) return FinishWith(context, ToGrpc(why.status()));
  command.set_note(Dated(NoteOf(*context, *why)));
  Sign(context->caller(), &command);
  ServerUnaryReactor* reactor = context->DefaultReactor();
  pipeline_->ProposeShort(
      std::move(command), [this, context, response, reactor](ApplyResult result) {
        if (result.stamp != ApplyResult::Stamp::kNone) {
          context->AddTrailingMetadata(kDeduplicatedKey,
                                       result.stamp == ApplyResult::Stamp::kRepeated ? "1" : "0");
        }
        if (result.status.ok()) {
          AddIncarnation(context, machine_->incarnation());
          CHECK(result.response != nullptr);
          response->Swap(static_cast<Response*>(result.response.get()));
          reads_.FillHeader(response->mutable_header());
        }
        reactor->Finish(ToGrpc(result.status));
      });
  return reactor;
}

ServerUnaryReactor* KvServiceImpl::Compact(CallContext* context, const CompactionRequest* request,
                                           CompactionResponse* response) {
  // It drops data for good: not while nobody knows whose is right.
  absl::Status status = admission_->Admit(*context, Admission::Call::kAdmin);
  if (status.ok()) status = admission_->CheckTrust();
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  Command command;
  *command.mutable_compaction() = *request;
  Sign(context->caller(), &command);
  ServerUnaryReactor* reactor = context->DefaultReactor();
  const bool physical = request->physical();
  pipeline_->Propose(std::move(command), [this, response, reactor, physical](ApplyResult result) {
    if (!result.status.ok()) return reactor->Finish(ToGrpc(result.status));
    response->Swap(static_cast<CompactionResponse*>(result.response.get()));
    reads_.FillHeader(response->mutable_header());
    if (!physical) return reactor->Finish(grpc::Status::OK);
    ServerUnaryReactor* waiting = reactor;
    if (!flushes_.TryPush(std::move(waiting), 1)) {
      reactor->Finish(ToGrpc(flushes_.closed() ? ErrStopped() : ErrTooManyRequests()));
    }
  });
  return reactor;
}

void KvServiceImpl::FreeSpace(SteadyTime gently_until) {
  using Pace = storage::MvccStore::Pace;
  const std::shared_ptr<storage::MvccStore> store = machine_->store();
  const auto pace = [&] {
    return SteadyNow() < gently_until && !flushes_.closed() ? Pace::kGently : Pace::kAtOnce;
  };
  while (store->FreeSpace(pace())) {
  }
}

void KvServiceImpl::FlushLoop() {
  for (;;) {
    const std::vector<ServerUnaryReactor*> waiting = flushes_.DrainAll();
    if (waiting.empty()) return;  // closed
    const SteadyTime begin = SteadyNow();
    const absl::Status status = machine_->Flush().status();
    if (!status.ok() && options_.on_fatal) options_.on_fatal(status);
    if (status.ok()) FreeSpace(begin + ToSteady(kFreeingGentlyMax));
    for (ServerUnaryReactor* reactor : waiting) reactor->Finish(ToGrpc(status));
  }
}

}  // namespace

std::unique_ptr<KvService> KvService::Create(const Options& options, raft::RaftNode* node,
                                             RequestPipeline* pipeline, KvStateMachine* machine,
                                             const Admission* admission) {
  return std::make_unique<KvServiceImpl>(options, node, pipeline, machine, admission);
}

}  // namespace holdfast::server
