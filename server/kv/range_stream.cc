#include "server/kv/range_stream.h"

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "server/apply/kv_codec.h"
#include "server/apply/kv_validate.h"
#include "server/kv/bounded_read.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;
using etcdserverpb::RangeStreamResponse;

absl::Status CheckStream(const RangeRequest& request) {
  if (absl::Status status = CheckRange(request); !status.ok()) return status;
  if (request.sort_target() != RangeRequest::KEY || request.sort_order() == RangeRequest::DESCEND) {
    return absl::UnimplementedError("RangeStream does not support custom sort orders");
  }
  if (request.min_mod_revision() != 0 || request.max_mod_revision() != 0 ||
      request.min_create_revision() != 0 || request.max_create_revision() != 0) {
    return absl::UnimplementedError("RangeStream does not support revision filters");
  }
  return absl::OkStatus();
}

class RangeStream : public WriteReactor<RangeStreamResponse> {
 public:
  RangeStream(CallContext* context, const RangeRequest* request, RangeStreamOptions options)
      : context_(context),
        request_(request),
        options_(std::move(options)),
        range_(ToRangeOptions(*request, SIZE_MAX)) {
    const base::ClockSample arrival = member_.runtime->Sample();
    absl::Status status = member_.admission->Admit(*context, Admission::Call::kRead);
    if (status.ok()) status = CheckStream(*request);
    absl::StatusOr<ReadTerms> terms = ParseReadTerms(*context);
    if (status.ok()) status = terms.status();
    if (!status.ok()) {
      Finish(ToGrpc(status));
      return;
    }
    terms_ = *terms;
    range_.page_bytes = options_.part_bytes;
    if (request->serializable()) {
      StartSerializable();
      return;
    }
    terms_.max_age.reset();  // a linearizable read is as young as its caller's question
    claim_ = raft::Claim{arrival, absl::ZeroDuration(), Index()};
    member_.pipeline->LinearizableRead([this](absl::Status waited) {
      if (!waited.ok()) return Finish(ToGrpc(waited));
      Post();
    });
  }

  void OnWriteDone(bool ok) override {
    if (!ok) return Finish(grpc::Status::CANCELLED);
    if (last_) return End(absl::OkStatus());
    Post();
  }
  void OnDone() override { delete this; }

 private:
  void StartSerializable() {
    // The claim first, the state after it (RaftNode::claim).
    claim_ = member_.node->claim();
    if (terms_.TooOld(Age()) &&
        RefreshProof(member_.pipeline, *terms_.max_age, context_->TimeLeft(), [this] {
          claim_ = member_.node->claim();
          Post();
        })) {
      return;
    }
    Post();
  }

  std::optional<absl::Duration> Age() const {
    if (!claim_.has_value()) return std::nullopt;
    return claim_->AgeAt(member_.runtime->Sample());
  }

  void End(const absl::Status& status) {
    AddFreshness(context_, Age(), member_.node->status().role == raft::Role::kLeader);
    AddStore(context_, member_.machine->served_store());
    Finish(ToGrpc(status));
  }

  void Post() {
    const absl::Status posted = options_.scans->Post([this] { SendPart(); }, context_->peer());
    if (!posted.ok()) Finish(ToGrpc(posted));
  }

  void SendPart() {
    if (context_->IsCancelled()) return Finish(grpc::Status::CANCELLED);
    response_.Clear();
    absl::Status status = ReadPart(response_.mutable_range_response());
    if (!status.ok()) {
      member_.StopIfDamaged(status);
      return End(ReadErrorForClient(status, SIZE_MAX));
    }
    StartWrite(&response_);
  }

  absl::Status ReadPart(RangeResponse* response) {
    if (absl::Status status = member_.admission->CheckTrust(); !status.ok()) return status;
    const auto [store, view, rights] =
        member_.admission->BeginReading(context_->caller(), *member_.machine);
    if (absl::Status verdict = rights.CheckRequest(*request_); !verdict.ok()) return verdict;
    if (header_revision_ == 0) {
      if (absl::Status status = Begin(view->applied().revision); !status.ok()) return status;
    }
    storage::RangeResult part;
    if (absl::Status status = view->Range(range_, &part); !status.ok()) return status;
    const auto sent = static_cast<int64_t>(part.kvs.size());
    count_ += range_.count_only ? part.count : sent;
    const bool limited = range_.limit > 0 && sent >= range_.limit;
    last_ = !part.more || limited;
    if (last_) {
      int64_t rest = 0;
      if (part.more) {
        storage::RangeOptions behind = range_;
        behind.key = part.kvs.back().key + '\0';
        behind.limit = 0;
        behind.count_only = true;
        behind.page_bytes = 0;
        storage::RangeResult counted;
        if (absl::Status status = view->Range(behind, &counted); !status.ok()) return status;
        rest = counted.count;
      }
      Conclude(rest, response);
    } else {
      range_.key = part.kvs.back().key + '\0';
      if (range_.limit > 0) range_.limit -= sent;
    }
    for (storage::KeyValue& kv : part.kvs) FillKeyValue(std::move(kv), response->add_kvs());
    return absl::OkStatus();
  }

  absl::Status Begin(int64_t newest) {
    if (newest < terms_.min_revision) return Behind(newest, terms_.min_revision);
    header_revision_ = newest;
    if (range_.revision <= 0) range_.revision = newest;
    if (range_.revision != newest) {
      claim_.reset();
      if (terms_.max_age.has_value()) return PastHasNoAge();
    }
    return terms_.TooOld(Age()) ? TooStale(Age(), *terms_.max_age) : absl::OkStatus();
  }

  void Conclude(int64_t rest, RangeResponse* response) {
    response->set_more(rest > 0);
    response->set_count(count_ + rest);
    etcdserverpb::ResponseHeader* header = response->mutable_header();
    header->set_cluster_id(member_.ids.cluster_id);
    header->set_member_id(member_.ids.self.value);
    header->set_revision(header_revision_);
    header->set_raft_term(member_.node->status().term.value);
  }

  CallContext* const context_;
  const RangeRequest* const request_;
  const RangeStreamOptions options_;
  const MemberContext& member_ = *options_.member;
  storage::RangeOptions range_;  // of the next part
  ReadTerms terms_;
  std::optional<raft::Claim> claim_;  // of the revision that is read
  int64_t header_revision_ = 0;       // 0: no part was read yet
  int64_t count_ = 0;
  bool last_ = false;
  RangeStreamResponse response_;
};

}  // namespace

WriteReactor<RangeStreamResponse>* StartRangeStream(CallContext* context,
                                                    const RangeRequest* request,
                                                    RangeStreamOptions options) {
  return new RangeStream(context, request, std::move(options));
}

}  // namespace holdfast::server
