// Reads of the KV service on this member's own state: what every door (server/kv/kv_service.h,
// server/kv/exchange_service.h) asks once a read may be answered. Whether it may, and how old the
// answer is, is the door's business. The caller's rights are judged here, with the data (Auth P4).
//
// Every read is first tried where it comes up, with a small allowance of work. One that exceeds it
// is long: it starts again on scans(), and takes the memory of its answer from answers(). Both are
// shared by all doors.
// Threads: all methods from any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/types/span.h"
#include "etcd/rpc.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/kv/exchange_codec.h"
#include "server/kv/write_pacer.h"
#include "server/request/admission.h"
#include "server/request/answer_budget.h"
#include "server/request/scan_pool.h"
#include "server/request/write_queue.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Whether it names a range of keys.
bool IsScan(const etcdserverpb::RangeRequest& request);
bool IsScan(const etcdserverpb::TxnRequest& request);
// One key, the newest value, nothing special: the read that GetMany answers.
bool IsPlainGet(const etcdserverpb::RangeRequest& request);

// Freshness 5: whether the answer, whose header names the newest revision, tells of an older one:
// there is no age for that. Of a transaction, only what it executed counts.
bool TellsOfThePast(const etcdserverpb::RangeRequest& request,
                    const etcdserverpb::RangeResponse& response);
bool TellsOfThePast(const etcdserverpb::TxnRequest& request,
                    const etcdserverpb::TxnResponse& response);

class KvReads {
 public:
  // In the units of storage::WorkMeter: about a thousand small records, or 60 old versions.
  static constexpr size_t kShortReadWork = size_t{256} << 10;
  static constexpr int kScanThreadsPerCaller = 2;

  struct Options {
    size_t max_answer_bytes = size_t{512} << 20;
    size_t max_answers_bytes = size_t{768} << 20;
    size_t record_overhead_bytes = 0;
    size_t write_memory = SIZE_MAX;
    size_t short_read_work = kShortReadWork;
    int scan_threads = 8;
    size_t max_waiting_scans = 4096;
    // As ResolveFirstRevision. Null: every revision means itself.
    std::function<int64_t(int64_t revision)> resolve_revision = nullptr;
  };
  KvReads(const MemberContext& member, const Options& options);

  // Of a read that runs on scans().
  struct LongRead {
    AnswerBudget::Reservation* reservation = nullptr;
    std::function<bool()> cancelled = nullptr;  // asked about once a millisecond
  };
  // Reads the newest state into `response`, header included. FailedPrecondition: it is below
  // `min_revision`. `long_read` is null for the first try, which may end with IsLong. If `records`
  // is not null, the records go there instead of into `response`.
  absl::Status Evaluate(const Caller& caller, const etcdserverpb::RangeRequest& request,
                        int64_t min_revision, const LongRead* long_read,
                        etcdserverpb::RangeResponse* response, EncodedRecords* records = nullptr);
  absl::Status Evaluate(const Caller& caller, const etcdserverpb::TxnRequest& request,
                        int64_t min_revision, const LongRead* long_read,
                        etcdserverpb::TxnResponse* response);
  static bool IsLong(const absl::Status& status) { return absl::IsAborted(status); }

  // Many plain gets of one state, each with a min_revision of its own. `answer` is called once for
  // each, until it returns false: OK with the record (null: no such key) and the state's revision,
  // or its refusal.
  struct Get {
    std::string_view key;
    int64_t min_revision = 0;
  };
  using Answer = absl::FunctionRef<bool(size_t index, const absl::Status& status,
                                        const storage::KeyValueView* kv, int64_t revision)>;
  void GetMany(const Caller& caller, absl::Span<const Get> gets, Answer answer);

  // Applies Options::resolve_revision to the ranges of a transaction that is to be proposed.
  void ResolveRevisions(etcdserverpb::TxnRequest* txn) const;

  // Everything but the revision.
  void FillHeader(etcdserverpb::ResponseHeader* header) const;

  ScanPool& scans() { return scans_; }
  WritePacer& pacer() { return pacer_; }
  WriteQueue& writes() { return writes_; }
  AnswerBudget& answers() { return answers_; }

 private:
  template <class Request, class Response, class... More>
  absl::Status EvaluateOne(const Caller& caller, const Request& request, int64_t min_revision,
                           const LongRead* long_read, Response* response, More... more);
  storage::WorkMeter MeterFor(const LongRead* long_read) const;
  absl::Status ReadOn(const storage::MvccStore::View& view,
                      const etcdserverpb::RangeRequest& request,
                      const std::function<bool(size_t)>& take,
                      etcdserverpb::RangeResponse* response, EncodedRecords* records) const;
  absl::Status ReadOn(const storage::MvccStore::View& view, const etcdserverpb::TxnRequest& request,
                      const std::function<bool(size_t)>& take,
                      etcdserverpb::TxnResponse* response) const;

  const MemberContext member_;
  const Options options_;
  AnswerBudget answers_;
  WriteQueue writes_{member_};
  WritePacer pacer_;
  ScanPool scans_;
};

}  // namespace holdfast::server
