#include "server/kv/kv_reads.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/memory_pressure.h"
#include "protocol/reasons.h"
#include "server/apply/apply_command.h"
#include "server/apply/kv_codec.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::server {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;
using etcdserverpb::TxnRequest;
using etcdserverpb::TxnResponse;

bool IsScan(const RangeRequest& request) { return !request.range_end().empty(); }

bool IsScan(const TxnRequest& request) {
  const auto scans = [](const auto& ops) {
    return std::any_of(ops.begin(), ops.end(), [](const etcdserverpb::RequestOp& op) {
      return op.has_request_txn() ? IsScan(op.request_txn()) : IsScan(op.request_range());
    });
  };
  const auto ranged = [](const etcdserverpb::Compare& c) { return !c.range_end().empty(); };
  return scans(request.success()) || scans(request.failure()) ||
         std::any_of(request.compare().begin(), request.compare().end(), ranged);
}

bool IsPlainGet(const RangeRequest& request) {
  return request.range_end().empty() && request.limit() <= 0 && request.revision() == 0 &&
         request.sort_order() == RangeRequest::NONE && request.sort_target() == RangeRequest::KEY &&
         !request.keys_only() && !request.count_only() && request.min_mod_revision() == 0 &&
         request.max_mod_revision() == 0 && request.min_create_revision() == 0 &&
         request.max_create_revision() == 0 && !request.holdfast_epoch();
}

namespace {

bool NamesAnOlderOne(const RangeRequest& request, int64_t newest) {
  return request.revision() > 0 && request.revision() != newest;
}

bool ReadAnOlderOne(const TxnRequest& request, const TxnResponse& response, int64_t newest) {
  const auto& executed = response.succeeded() ? request.success() : request.failure();
  for (int i = 0; i < executed.size() && i < response.responses_size(); ++i) {
    if (NamesAnOlderOne(executed[i].request_range(), newest)) return true;
    if (executed[i].has_request_txn() &&
        ReadAnOlderOne(executed[i].request_txn(), response.responses(i).response_txn(), newest)) {
      return true;
    }
  }
  return false;
}

// Returns whether that has changed the revision of any range.
bool ResolveRanges(const std::function<int64_t(int64_t)>& resolve, TxnRequest* txn) {
  bool is_changed = false;
  for (auto* const ops : {txn->mutable_success(), txn->mutable_failure()}) {
    for (etcdserverpb::RequestOp& op : *ops) {
      if (op.has_request_txn()) is_changed |= ResolveRanges(resolve, op.mutable_request_txn());
      const int64_t revision = resolve(op.request_range().revision());
      if (revision == op.request_range().revision()) continue;
      op.mutable_request_range()->set_revision(revision);
      is_changed = true;
    }
  }
  return is_changed;
}

}  // namespace

bool TellsOfThePast(const RangeRequest& request, const RangeResponse& response) {
  return NamesAnOlderOne(request, response.header().revision());
}

bool TellsOfThePast(const TxnRequest& request, const TxnResponse& response) {
  return ReadAnOlderOne(request, response, response.header().revision());
}

KvReads::KvReads(const MemberContext& member, const Options& options)
    : member_(member),
      options_(options),
      answers_(options.max_answers_bytes),
      pacer_(member, options.write_memory),
      scans_(member.runtime, options.scan_threads, options.max_waiting_scans,
             kScanThreadsPerCaller) {}

absl::Status KvReads::Evaluate(const Caller& caller, const RangeRequest& request,
                               int64_t min_revision, const LongRead* long_read,
                               RangeResponse* response, EncodedRecords* records) {
  return EvaluateOne(caller, request, min_revision, long_read, response, records);
}

absl::Status KvReads::Evaluate(const Caller& caller, const TxnRequest& request,
                               int64_t min_revision, const LongRead* long_read,
                               TxnResponse* response) {
  return EvaluateOne(caller, request, min_revision, long_read, response);
}

storage::WorkMeter KvReads::MeterFor(const LongRead* long_read) const {
  if (long_read == nullptr) {
    // The step that exceeds the allowance is already done, so only the one after it is refused.
    return [spent = size_t{0}, this](size_t work) mutable {
      return std::exchange(spent, spent + work) <= options_.short_read_work;
    };
  }
  return [spent = size_t{0}, long_read](size_t work) mutable {
    constexpr size_t kWorkBetweenChecks = size_t{1} << 20;
    if ((spent += work) < kWorkBetweenChecks) return true;
    spent = 0;
    return !long_read->cancelled();
  };
}

template <class Request, class Response, class... More>
absl::Status KvReads::EvaluateOne(const Caller& caller, const Request& request,
                                  int64_t min_revision, const LongRead* long_read,
                                  Response* response, More... more) {
  const auto [store, view, rights] = member_.admission->BeginReading(caller, *member_.machine);
  if (absl::Status verdict = rights.CheckRequest(request); !verdict.ok()) return verdict;
  const int64_t revision = view->applied().revision;
  if (revision < min_revision) return Behind(revision, min_revision);
  if (absl::Status status = member_.admission->CheckTrust(); !status.ok()) return status;
  view->SetWorkMeter(MeterFor(long_read));
  AnswerBudget::Reservation* const reservation =
      long_read != nullptr ? long_read->reservation : nullptr;
  std::function<bool(size_t)> take;
  if (reservation != nullptr) {
    take = [reservation](size_t bytes) { return reservation->Grow(bytes); };
  }
  const absl::Status status = ReadOn(*view, request, take, response, more...);
  member_.StopIfDamaged(status);
  if (IsLong(status) && long_read != nullptr) return absl::CancelledError("the read was cancelled");
  if (!status.ok() && reservation != nullptr && reservation->refused()) {
    return absl::ResourceExhaustedError(
        fmt::format("{}are using all {} bytes reserved for them: try again, or page through the "
                    "range with limit",
                    protocol::PhraseOf(protocol::Reason::kResponseMemoryFull),
                    base::MemoryPressure::Usable(options_.max_answers_bytes)));
  }
  if (!status.ok()) return status;
  response->mutable_header()->set_revision(revision);
  FillHeader(response->mutable_header());
  return absl::OkStatus();
}

void KvReads::GetMany(const Caller& caller, absl::Span<const Get> gets, Answer answer) {
  const auto [store, view, rights] = member_.admission->BeginReading(caller, *member_.machine);
  const int64_t revision = view->applied().revision;
  const absl::Status trusted = member_.admission->CheckTrust();
  std::vector<std::string_view> keys;
  std::vector<size_t> index;  // in `gets`, of each key
  keys.reserve(gets.size());
  index.reserve(gets.size());
  for (size_t i = 0; i < gets.size(); ++i) {
    absl::Status refused = trusted;
    if (revision < gets[i].min_revision) refused = Behind(revision, gets[i].min_revision);
    if (refused.ok())
      refused = rights.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(gets[i].key, ""));
    if (refused.ok()) {
      keys.push_back(gets[i].key);
      index.push_back(i);
    } else if (!answer(i, refused, nullptr, revision)) {
      return;
    }
  }
  std::vector<bool> answered(keys.size());
  const absl::Status status = view->GetMany(keys, [&](size_t i, const storage::KeyValueView* kv) {
    answered[i] = true;
    return answer(index[i], absl::OkStatus(), kv, revision);
  });
  if (status.ok()) return;
  member_.StopIfDamaged(status);
  for (size_t i = 0; i < keys.size(); ++i) {
    if (!answered[i] && !answer(index[i], status, nullptr, revision)) return;
  }
}

absl::Status KvReads::ReadOn(const storage::MvccStore::View& view, const RangeRequest& request,
                             const std::function<bool(size_t)>& take, RangeResponse* response,
                             EncodedRecords* records) const {
  storage::RangeOptions range = ToRangeOptions(request, options_.max_answer_bytes);
  if (range.revision > 0 && options_.resolve_revision)
    range.revision = options_.resolve_revision(range.revision);
  range.take = take;
  range.record_overhead = IsScan(request) ? options_.record_overhead_bytes : 0;
  range.may_shorten = true;
  if (records != nullptr) range.emit = std::bind_front(&EncodedRecords::Add, records);
  if (request.holdfast_uncounted() && request.sort_order() == RangeRequest::NONE &&
      request.sort_target() == RangeRequest::KEY) {
    range.page_bytes = SIZE_MAX;
  }
  storage::RangeResult result;
  const absl::Status status = view.Range(range, &result);
  if (!status.ok()) return ReadErrorForClient(status, options_.max_answer_bytes);
  FillRangeResponse(std::move(result), response);
  if (!request.holdfast_epoch()) return absl::OkStatus();
  const absl::StatusOr<uint64_t> epoch =
      member_.machine->EpochOf(range.revision > 0 ? range.revision : view.applied().revision);
  if (!epoch.ok()) return epoch.status();
  response->set_holdfast_epoch(*epoch);
  return absl::OkStatus();
}

absl::Status KvReads::ReadOn(const storage::MvccStore::View& view, const TxnRequest& request,
                             const std::function<bool(size_t)>& take, TxnResponse* response) const {
  const auto evaluate = [&](const TxnRequest& txn) {
    return EvaluateReadOnly(txn, view, options_.max_answer_bytes, take, response,
                            options_.record_overhead_bytes);
  };
  absl::Status status = evaluate(request);
  if (!absl::IsOutOfRange(status) || !options_.resolve_revision) return status;
  TxnRequest resolved = request;
  if (!ResolveRanges(options_.resolve_revision, &resolved)) return status;
  response->Clear();
  return evaluate(resolved);
}

void KvReads::ResolveRevisions(TxnRequest* txn) const {
  if (options_.resolve_revision) ResolveRanges(options_.resolve_revision, txn);
}

void KvReads::FillHeader(etcdserverpb::ResponseHeader* header) const {
  header->set_cluster_id(member_.ids.cluster_id);
  header->set_member_id(member_.ids.self.value);
  header->set_raft_term(member_.node->status().term.value);
}

}  // namespace holdfast::server
