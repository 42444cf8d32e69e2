// One call of Mirror.Load (mirror_service.h says what it does).
//
// A chain of steps, one at a time, each begun by the end of the one before: on the port's thread,
// on a scan pool, or by an alarm. Only Abandon comes from the side.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>

#include <grpcpp/support/status.h>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/client.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/mirror/mirror_service.h"
#include "server/mirror/prefix_summaries.h"
#include "server/request/admission.h"
#include "server/request/response_helpers.h"
#include "server/request/scan_pool.h"
#include "wire/grpc/call_context.h"
#include "wire/load_admission.h"

namespace holdfast::server {

class LoadStream;

// What all loads of a member share. Threads: all.
class LoadHost : public MemberContext {
 public:
  LoadHost(const MemberContext& member, const MirrorService::Options& options);

  ScanPool* pool(LoadClass load_class) {
    return load_class == LoadClass::kAuth ? &auth_scans_ : &scans_;
  }
  template <class F>
  auto WithAdmission(F f) {
    std::lock_guard lock(mutex_);
    return f(load_admission_);
  }
  void Add(LoadStream* stream);
  void Remove(LoadStream* stream);
  // Cuts off those whose client takes nothing.
  void CutStalled(absl::Duration now);
  bool stopping() const { return stopping_.load(std::memory_order_acquire); }
  void Stop();

  const MirrorService::Options options;
  PrefixSummaries summaries;
  MirrorService::Counters counters;

 private:
  std::mutex mutex_;
  LoadAdmission load_admission_;   // under mutex_
  std::set<LoadStream*> streams_;  // under mutex_; those that send records
  std::atomic<bool> stopping_ = false;
  ScanPool auth_scans_;
  ScanPool scans_;  // last: jobs use everything above
};

class LoadStream : public WriteReactor<v1::LoadResponse> {
 public:
  // `request` and `context` live until OnDone, as gRPC has it; `host` outlives the stream.
  LoadStream(CallContext* context, const v1::LoadRequest* request, LoadHost* host);

  void OnWriteDone(bool ok) override;
  void OnDone() override;

  // Of those that Add()ed themselves; under the host's lock.
  void CutIfStalled(absl::Duration now);

 private:
  void Begin();
  absl::Status Check() const;
  // Whether this member's own log may lead up to `revision`, which is beyond `state`.
  bool MayReach(uint64_t revision, const storage::AppliedState& state) const;
  // Decides what the caller's copy is good for. `caught_up`: this member has applied everything
  // that was committed when the call came.
  void JudgeCopy(bool caught_up);
  void JudgeNewerCopy(bool caught_up);
  void ResumeUncheckedOrFail();
  void FailAsBehind();
  void CompareDigest(uint64_t epoch);
  void Resume(uint64_t epoch);
  // False: too many are waiting, and the call has its answer.
  bool BeginWaiting();
  void EndWaiting();
  void AskForSummary(int64_t min_revision);
  void OnSummary(const absl::StatusOr<PrefixSummary>& summary);
  void AddAge();
  void BeginSnapshot();
  void PostPart();
  void ReadPart();
  absl::Status FillPart();
  void Pace(absl::Duration wait);
  void Write();
  void FillHead(v1::LoadHead::Kind kind, int64_t revision, uint64_t incarnation, uint64_t epoch);
  void AnswerHead();
  void Fail(const absl::Status& status);
  void Refuse(absl::Duration retry_after, const char* why);

  CallContext* const context_;
  const v1::LoadRequest* const request_;
  LoadHost* const host_;
  const protocol::StoreId store_at_start_;  // It may be a provisional one.
  LoadClass class_ = LoadClass::kConfig;
  PrefixSummary summary_;
  bool forked_ = false;         // as LoadHead.forked
  bool unchecked_ = false;      // as LoadHead.unchecked
  uint64_t epoch_ = 0;          // of summary_
  bool sends_records_ = false;  // holds a place
  bool last_ = false;           // what is being written ends the call
  std::string next_key_;        // where the next part begins
  uint64_t sent_records_ = 0;
  uint64_t part_bytes_ = 0;
  std::atomic<int64_t> writing_since_ns_ = 0;  // 0: no write is in flight
  v1::LoadResponse response_;
};

}  // namespace holdfast::server
