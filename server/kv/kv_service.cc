#include "server/kv/kv_service.h"

#include <atomic>
#include <functional>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "etcd/rpc.pb.h"
#include "protocol/key_attributes.h"
#include "server/apply/apply_staging.h"
#include "server/apply/kv_validate.h"
#include "server/kv/bounded_read.h"
#include "server/kv/range_stream.h"
#include "server/kv/session_stamp.h"
#include "server/request/rejection_pacer.h"
#include "server/request/response_helpers.h"
#include "server/request/write_metadata.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/service.h"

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

// Store D3: then a physical compaction hurries, for etcdctl waits 5 s.
constexpr absl::Duration kFreeingGentlyMax = absl::Seconds(3);
// Wire W10: a response up to this size never waits for room.
constexpr size_t kSmallResponseBytes = 4096;
// Physical compactions that wait for the next flush; one flush serves all of them.
constexpr size_t kMaxWaitingFlushes = 1024;

void SetOperation(const PutRequest& put, Command* command) { *command->mutable_put() = put; }
void SetOperation(const TxnRequest& txn, Command* command) { *command->mutable_txn() = txn; }
void SetOperation(const DeleteRangeRequest& deletion, Command* command) {
  *command->mutable_delete_range() = deletion;
}

// A push does not count, because it has taken its space from the reserve.
bool AddsData(const PutRequest& put) { return put.holdfast_push().empty(); }
bool AddsData(const TxnRequest& txn) { return txn.holdfast_push().empty() && Puts(txn); }
bool AddsData(const DeleteRangeRequest& /*deletion*/) { return false; }

// Of a read: holds a long answer's memory until the port is done with the call.
class ScanReactor : public UnaryReactor {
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
  KvServiceImpl(const MemberContext& member, const Options& options)
      : RpcService("etcdserverpb.KV"),
        options_(options),
        member_(member),
        reads_(member, {.max_answer_bytes = options.max_answer_bytes,
                        .max_answers_bytes = options.max_answers_bytes,
                        .record_overhead_bytes = options.record_overhead_bytes,
                        .write_memory = options.write_memory,
                        .short_read_work = options.short_read_work,
                        .scan_threads = options.scan_threads,
                        .max_waiting_scans = options.max_waiting_scans,
                        .resolve_revision = options.resolve_revision}),
        flushes_(member.runtime, 1, kMaxWaitingFlushes) {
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
    rejections_.Stop();
    reads_.writes().Stop();
    reads_.pacer().Stop();
    reads_.scans().Stop();
    stopping_ = true;
    flushes_.Stop();
  }

  UnaryReactor* Range(CallContext* context, const RangeRequest* request, RangeResponse* response);
  UnaryReactor* Put(CallContext* context, const PutRequest* request, PutResponse* response);
  UnaryReactor* DeleteRange(CallContext* context, const DeleteRangeRequest* request,
                            DeleteRangeResponse* response);
  UnaryReactor* Txn(CallContext* context, const TxnRequest* request, TxnResponse* response);
  UnaryReactor* Compact(CallContext* context, const CompactionRequest* request,
                        CompactionResponse* response);
  WriteReactor<RangeStreamResponse>* RangeStream(CallContext* context,
                                                 const RangeRequest* request) {
    return StartRangeStream(
        context, request,
        {.member = &member_, .part_bytes = options_.stream_part_bytes, .scans = &reads_.scans()});
  }

 private:
  // A Range or a read-only Txn under way.
  template <class Request, class Response>
  struct Read {
    CallContext* context;
    const Request* request;
    Response* response;
    ScanReactor* reactor;
    ReadTerms terms;
    base::ClockSample arrival;  // before anything else was done
    bool serializable;
    bool may_refresh;  // may still ask for a younger claim
    bool is_long = false;
    bool is_large = false;
    bool only_if_small = false;  // There is no room for a large response.
  };
  template <class Request, class Response>
  UnaryReactor* StartRead(CallContext* context, const Request* request, Response* response,
                          bool serializable);
  // Calls Answer: here, or on the scan pool if the read is long.
  template <class R>
  void Run(const R& read);
  template <class R>
  void Answer(R read);
  template <class R>
  void AnswerIfSmall(const R& read);
  template <class R>
  std::optional<absl::Status> Evaluate(const R& read, std::optional<absl::Duration>* age,
                                       std::optional<absl::Cord>* encoded);

  // A write that has been admitted. Its request is copied into a command only when it is its turn,
  // so a write that waits takes no more memory than the client port has counted for it.
  template <class Request, class Response>
  struct Write {
    CallContext* context;
    const Request* request;
    Response* response;
    UnaryReactor* reactor;
    std::optional<command::v1::SessionStamp> stamp;
    std::string why;
    AttributeGate* gate = nullptr;  // Null unless a put has attributes.
    WritePacer::Permit permit = nullptr;
  };
  // A write passes these steps in order, and may wait in each but the last.
  template <class Request, class Response>
  UnaryReactor* StartWrite(CallContext* context, const Request* request, Response* response,
                           WritePacer::Write reads, const PutRequest* put = nullptr);
  template <class W>
  void Pace(W write, WritePacer::Write reads);
  template <class W>
  void Enqueue(W write);
  template <class W>
  void Propose(W write, WriteQueue::Ticket ticket);

  template <class Request>
  absl::Status CheckSize(const Request& request) const {
    return request.ByteSizeLong() > options_.max_request_bytes ? ErrRequestTooLarge()
                                                               : absl::OkStatus();
  }
  template <class Request>
  absl::Status CheckRateAndSpace(CallContext* context, const Request& request) const {
    const Caller& caller = context->caller();
    if (absl::Status rate = member_.admission->CheckRate(caller, request, *member_.machine);
        !rate.ok()) {
      RateRejection::AddTrailers(rate, context);
      return rate;
    }
    // It takes its room only when it is its turn, because a write that waits fills no disk.
    if (request.holdfast_push().empty()) return member_.admission->CheckSpace(caller, 0);
    return member_.admission->CheckSpaceForCorrection(caller, request.ByteSizeLong(),
                                                      *member_.machine);
  }
  UnaryReactor* Reject(CallContext* context, const absl::Status& status);
  absl::Status FreeCompacted();

  const Options options_;
  const MemberContext member_;

  KvReads reads_;
  RejectionPacer rejections_{member_.runtime};
  std::atomic<bool> stopping_ = false;
  int64_t freed_ = 0;  // The compact revision whose space the last job of flushes_ has freed.
  ScanPool flushes_;   // last: it uses everything above
};

UnaryReactor* KvServiceImpl::Reject(CallContext* context, const absl::Status& status) {
  if (!RateRejection::Of(status).has_value()) return FinishWith(context, ToGrpc(status));
  UnaryReactor* const reactor = context->DefaultReactor();
  rejections_.Pace(context->TimeLeft(), [reactor, status] { reactor->Finish(ToGrpc(status)); });
  return reactor;
}

UnaryReactor* KvServiceImpl::Range(CallContext* context, const RangeRequest* request,
                                   RangeResponse* response) {
  if (absl::Status status = CheckRange(*request); !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  return StartRead(context, request, response, request->serializable());
}

UnaryReactor* KvServiceImpl::Put(CallContext* context, const PutRequest* request,
                                 PutResponse* response) {
  absl::Status status = CheckPut(*request);
  if (status.ok()) status = CheckSize(*request);
  if (status.ok()) status = CheckRateAndSpace(context, *request);
  if (!status.ok()) return Reject(context, status);
  return StartWrite(context, request, response, {}, request);
}

UnaryReactor* KvServiceImpl::DeleteRange(CallContext* context, const DeleteRangeRequest* request,
                                         DeleteRangeResponse* response) {
  absl::Status status = CheckDeleteRange(*request);
  if (status.ok()) status = CheckSize(*request);
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  return StartWrite(context, request, response, {.deletion = request});
}

UnaryReactor* KvServiceImpl::Txn(CallContext* context, const TxnRequest* request,
                                 TxnResponse* response) {
  absl::Status status = CheckTxn(*request, {.max_ops = options_.max_txn_ops});
  if (status.ok()) status = CheckSize(*request);
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  if (IsReadOnly(*request)) {
    return StartRead(context, request, response, IsSerializable(*request));
  }
  if (Puts(*request)) {
    status = CheckRateAndSpace(context, *request);
    if (!status.ok()) return Reject(context, status);
  }
  return StartWrite(context, request, response, {.txn = request});
}

template <class Request, class Response>
UnaryReactor* KvServiceImpl::StartRead(CallContext* context, const Request* request,
                                       Response* response, bool serializable) {
  const base::ClockSample arrival = member_.runtime->Sample();
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kRead);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  const absl::StatusOr<ReadTerms> terms = ParseReadTerms(*context);
  if (!terms.ok()) return FinishWith(context, ToGrpc(terms.status()));
  auto* const reactor = new ScanReactor(&reads_.answers());
  Read<Request, Response> read{context, request, response,     reactor,
                               *terms,  arrival, serializable, serializable};
  if (serializable) {
    Run(read);
    return reactor;
  }
  read.terms.max_age.reset();  // it is as young as its caller's question
  member_.pipeline->LinearizableRead([this, read](absl::Status status) {
    status.ok() ? Run(read) : read.reactor->Finish(ToGrpc(status));
  });
  return reactor;
}

template <class R>
void KvServiceImpl::Run(const R& read) {
  if (!read.is_long) return Answer(read);
  const absl::Status posted =
      reads_.scans().Post([this, read] { Answer(read); }, read.context->peer());
  if (!posted.ok()) read.reactor->Finish(ToGrpc(posted));
}

// As ReadWithinMaxAge. The response for a range of keys is put into `encoded`.
template <class R>
std::optional<absl::Status> KvServiceImpl::Evaluate(const R& read,
                                                    std::optional<absl::Duration>* age,
                                                    std::optional<absl::Cord>* encoded) {
  const auto evaluate = [this, &read, encoded](bool* past) {
    const KvReads::LongRead long_read = {.reservation = &read.reactor->reservation(),
                                         .cancelled = [&] { return read.context->IsCancelled(); }};
    const auto evaluate_into = [&](auto*... records) {
      absl::Status status =
          reads_.Evaluate(read.context->caller(), *read.request, read.terms.min_revision,
                          read.is_long ? &long_read : nullptr, read.response, records...);
      *past = status.ok() && TellsOfThePast(*read.request, *read.response);
      return status;
    };
    if constexpr (std::is_same_v<decltype(read.response), RangeResponse*>) {
      if (IsScan(*read.request)) {
        EncodedRecords records;
        absl::Status status = evaluate_into(&records);
        if (status.ok()) *encoded = std::move(records).Finish(std::move(*read.response));
        return status;
      }
    }
    return evaluate_into();
  };
  if (read.serializable) {
    return ReadWithinMaxAge(read.terms, AgeFromProof(*member_.node, member_.runtime), evaluate,
                            age);
  }
  // Freshness 5: the index was asked for after the arrival, so every write acknowledged before the
  // arrival is in the answer.
  const auto since_arrival = [this, &read] {
    return std::optional(base::Elapsed(read.arrival, member_.runtime->Sample()));
  };
  return ReadWithinMaxAge(read.terms, since_arrival, evaluate, age);
}

// A small response needs no room. Finding out costs a read, of which a burst may bring thousands,
// so it is done on the scan pool, in a queue apart from the caller's long reads.
template <class R>
void KvServiceImpl::AnswerIfSmall(const R& read) {
  if (!read.is_long && !read.is_large) {
    R trial = read;
    trial.only_if_small = true;
    const std::string queue = read.context->peer() + " trials";
    if (reads_.scans().Post([this, trial] { Answer(trial); }, queue).ok()) return;
  }
  read.context->WaitForSendCapacity([this, read] { Run(read); });
}

template <class R>
void KvServiceImpl::Answer(R read) {
  // Nobody is there any more: spare the store a range that may be large.
  if (read.context->IsCancelled()) return read.reactor->Finish(grpc::Status::CANCELLED);
  const bool only_if_small = std::exchange(read.only_if_small, false);
  if (!only_if_small && !read.context->HasSendCapacity()) return AnswerIfSmall(read);
  std::optional<absl::Duration> age;
  std::optional<absl::Cord> encoded;
  std::optional<absl::Status> status = Evaluate(read, &age, &encoded);
  if (only_if_small && (encoded.has_value() ? encoded->size() : read.response->ByteSizeLong()) >
                           kSmallResponseBytes) {
    encoded.reset();
    std::remove_pointer_t<decltype(read.response)>().Swap(read.response);
    read.is_large = true;
    return Run(read);
  }
  if (status.has_value() && KvReads::IsLong(*status)) {
    read.response->Clear();
    read.is_long = true;
    return Run(read);
  }
  if (!status.has_value()) {
    read.response->Clear();
    encoded.reset();
    if (std::exchange(read.may_refresh, false) &&
        RefreshProof(member_.pipeline, *read.terms.max_age, read.context->TimeLeft(),
                     [this, read] { Run(read); })) {
      return;
    }
    status = TooStale(age, *read.terms.max_age);
  }
  AddFreshness(read.context, age, member_.node->status().role == raft::Role::kLeader);
  AddStore(read.context, member_.machine->served_store());
  if (encoded.has_value()) read.context->SetEncodedResponse(*std::move(encoded));
  read.reactor->Finish(ToGrpc(*status));
}

template <class Request, class Response>
UnaryReactor* KvServiceImpl::StartWrite(CallContext* context, const Request* request,
                                        Response* response, WritePacer::Write reads,
                                        const PutRequest* put) {
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kWrite);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  auto stamp = SessionStampOf(*context);
  if (!stamp.ok()) return FinishWith(context, ToGrpc(stamp.status()));
  absl::StatusOr<std::string> why = WhyOf(*context);
  if (!why.ok()) return FinishWith(context, ToGrpc(why.status()));
  UnaryReactor* const reactor = context->DefaultReactor();
  Write<Request, Response> write = {context, request,           response,
                                    reactor, *std::move(stamp), *std::move(why)};
  if (context->caller().kind == Caller::Kind::kDeniedUser) {  // It is emptied, and does nothing.
    Enqueue(std::move(write));
    return reactor;
  }
  if (put != nullptr ? protocol::HasAttributes(*put)
                     : reads.txn != nullptr && HasAttributedPut(*reads.txn))
    write.gate = member_.admission->attribute_gate();
  AttributeGate* const gate = write.gate;
  if (gate == nullptr || gate->IsOpen()) {
    Pace(std::move(write), reads);
    return reactor;
  }
  gate->Open([this, reads, write = std::move(write)](const absl::Status& status) mutable {
    status.ok() ? Pace(std::move(write), reads) : write.reactor->Finish(ToGrpc(status));
  });
  return reactor;
}

template <class W>
void KvServiceImpl::Pace(W write, WritePacer::Write reads) {
  if (!reads_.pacer().IsCostly(reads)) return Enqueue(std::move(write));
  UnaryReactor* const reactor = write.reactor;
  const std::string peer = write.context->peer();
  auto go = [this, write = std::move(write)](absl::StatusOr<WritePacer::Permit> permit) mutable {
    if (!permit.ok()) return write.reactor->Finish(ToGrpc(permit.status()));
    if (write.context->IsCancelled()) return write.reactor->Finish(grpc::Status::CANCELLED);
    write.permit = *std::move(permit);
    Enqueue(std::move(write));
  };
  const absl::Status paced = reads_.pacer().Pace(reads, peer, std::move(go));
  if (!paced.ok()) reactor->Finish(ToGrpc(paced));
}

template <class W>
void KvServiceImpl::Enqueue(W write) {
  // CheckSize has computed the size.
  const size_t bytes = write.request->GetCachedSize() + WriteQueue::kOverheadBytes;
  if (std::optional<WriteQueue::Ticket> ticket = reads_.writes().TryEnter(bytes))
    return Propose(std::move(write), *std::move(ticket));
  const CallContext& context = *write.context;
  auto go = [this, write = std::move(write)](absl::StatusOr<WriteQueue::Ticket> ticket) mutable {
    if (!ticket.ok()) return write.reactor->Finish(ToGrpc(ticket.status()));
    if (write.context->IsCancelled()) return write.reactor->Finish(grpc::Status::CANCELLED);
    Propose(std::move(write), *std::move(ticket));
  };
  reads_.writes().Wait(context.caller().user_id, context.peer(), bytes, std::move(go));
}

template <class W>
void KvServiceImpl::Propose(W write, WriteQueue::Ticket ticket) {
  if (AddsData(*write.request)) {
    const absl::Status fits =
        member_.admission->CheckSpace(write.context->caller(), write.request->GetCachedSize());
    if (!fits.ok()) return write.reactor->Finish(ToGrpc(fits));
  }
  Command command;
  SetOperation(*write.request, &command);
  if (command.has_txn()) reads_.ResolveRevisions(command.mutable_txn());
  absl::Status status = member_.admission->CheckRevocations(command);
  if (status.ok() && write.gate != nullptr) status = write.gate->Resolve(&command);
  if (!status.ok()) return write.reactor->Finish(ToGrpc(status));
  if (write.stamp.has_value()) *command.mutable_session() = *std::move(write.stamp);
  command.set_note(
      EncodeWithTime(RevisionMetadataOf(*write.context, write.why), member_.runtime->WallTime()));
  MarkIfPush(&command);
  Sign(write.context->caller(), &command);
  member_.pipeline->ProposeShort(
      std::move(command),
      [this, context = write.context, response = write.response, reactor = write.reactor,
       permit = std::move(write.permit), ticket = std::move(ticket)](ApplyResult result) mutable {
        permit.reset();
        ticket.End(result.status.ok());
        if (result.finality != ApplyResult::Finality::kNone) {
          context->AddTrailingMetadata(
              kDeduplicatedKey, result.finality == ApplyResult::Finality::kRepeated ? "1" : "0");
        }
        if (result.status.ok()) {
          AddStore(context, member_.machine->store_id());
          CHECK(result.response != nullptr);
          response->Swap(static_cast<decltype(response)>(result.response.get()));
          reads_.FillHeader(response->mutable_header());
        }
        reactor->Finish(ToGrpc(result.status));
      });
}

UnaryReactor* KvServiceImpl::Compact(CallContext* context, const CompactionRequest* request,
                                     CompactionResponse* response) {
  // It drops data for good: not while nobody knows whose is right.
  absl::Status status = member_.admission->Admit(*context, Admission::Call::kAdmin);
  if (status.ok()) status = member_.admission->CheckTrust();
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  Command command;
  *command.mutable_compaction() = *request;
  Sign(context->caller(), &command);
  UnaryReactor* reactor = context->DefaultReactor();
  const bool physical = request->physical();
  member_.pipeline->Propose(
      std::move(command), [this, response, reactor, physical](ApplyResult result) {
        if (!result.status.ok()) return reactor->Finish(ToGrpc(result.status));
        response->Swap(static_cast<CompactionResponse*>(result.response.get()));
        reads_.FillHeader(response->mutable_header());
        if (!physical) return reactor->Finish(grpc::Status::OK);
        const absl::Status posted =
            flushes_.Post([this, reactor] { reactor->Finish(ToGrpc(FreeCompacted())); });
        if (!posted.ok()) reactor->Finish(ToGrpc(posted));
      });
  return reactor;
}

absl::Status KvServiceImpl::FreeCompacted() {
  const int64_t compacted = member_.machine->applied_state().compact_revision;
  if (compacted != 0 && compacted == freed_) return absl::OkStatus();
  if (!member_.machine->store()->FlushFits()) return absl::OkStatus();  // It is freed later.
  const absl::Duration gently_until = member_.runtime->Now() + kFreeingGentlyMax;
  if (absl::Status status = member_.machine->Flush().status(); !status.ok()) {
    member_.on_fatal(status);
    return status;
  }
  using Pace = storage::MvccStore::Pace;
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  while (store->FreeSpace(member_.runtime->Now() < gently_until && !stopping_ ? Pace::kGently
                                                                              : Pace::kAtOnce)) {
  }
  freed_ = compacted;
  return absl::OkStatus();
}

}  // namespace

std::unique_ptr<KvService> KvService::Create(const MemberContext& member, const Options& options) {
  return std::make_unique<KvServiceImpl>(member, options);
}

}  // namespace holdfast::server
