// Implements holdfast.v1.Rollouts (api/holdfast/rollouts.proto, docs/internals/rollouts.md). Its
// calls set the rules of staged prefixes, propose changes, steer and inspect rollouts, and receive
// the check-ins (status reports) of mirrors. A staged rollout tries a change on some mirrors
// (clients' local copies of a prefix) before it commits it.
//
// Check-ins run on the client port's threads. The other calls wait for the Raft log, and run in
// three separate pools, so that neither proposals nor status requests can delay a halt.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "holdfast/rollouts.pb.h"
#include "server/request/response_helpers.h"
#include "server/request/scan_pool.h"
#include "server/rollouts/driver.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class RolloutsService : public RpcService {
 public:
  // The most plans (transactions) that one call tries to write, if they conflict with other writes.
  // After that, the call fails with Aborted.
  static constexpr int kAttemptsMax = 5;
  // The most calls of one caller that may wait in one pool. Further ones get ErrTooManyRequests.
  static constexpr size_t kWaitingMax = 64;
  // The limits of a Status call: how many earlier rollouts and how many changed keys it may ask
  // for, and how much of each value it gets. Asking for more gives InvalidArgument, and a longer
  // value is truncated.
  static constexpr int kPastMax = 100;
  static constexpr int kDifferencesMax = 100;
  static constexpr size_t kValueBytesShown = size_t{16} << 10;
  // How long a call waits for the other members' censuses, which summarize what mirrors have
  // reported to them.
  static constexpr absl::Duration kCensusTimeout = absl::Milliseconds(900);

  // `parts` (driver.h) has the member's context and the shared rollout objects, such as the cache
  // and the writer, which must outlive this service. `site` is this member's site (data center),
  // from --site. It is the site label of mirrors that report none.
  RolloutsService(const RolloutParts& parts, std::string site, size_t max_request_bytes);
  // Stops the pools. REQUIRES: `parts.writer` has been stopped.
  void Stop();

 private:
  using Reactor = UnaryReactor;

  Reactor* CheckIn(CallContext* context, const v1::CheckInRequest* request,
                   v1::CheckInResponse* response);
  Reactor* MarkBad(CallContext* context, const v1::MarkBadRequest* request,
                   v1::MarkBadResponse* response);
  // Handles a call by running `kWork` on a thread of `kPool`.
  template <auto kWork, ScanPool RolloutsService::*kPool, class Request, class Response>
  Reactor* Enqueue(CallContext* context, const Request* request, Response* response);

  // The RPC handlers. Each is called again if its write conflicts with another one.
  absl::Status SetRule(CallContext& context, const v1::SetRuleRequest& request,
                       v1::SetRuleResponse* response);
  absl::Status RemoveRule(CallContext& context, const v1::RemoveRuleRequest& request,
                          v1::RemoveRuleResponse* response);
  absl::Status SetLimits(CallContext& context, const v1::SetLimitsRequest& request,
                         v1::SetLimitsResponse* response);
  // These three and ListSchemas are defined in schema_calls.cc.
  absl::Status SetSchemas(CallContext& context, const v1::SetSchemasRequest& request,
                          v1::SetSchemasResponse* response);
  absl::Status CheckChanges(CallContext& context, const v1::CheckChangesRequest& request,
                            v1::CheckChangesResponse* response);
  absl::Status CheckStored(CallContext& context, const v1::CheckStoredRequest& request,
                           v1::CheckStoredResponse* response);
  absl::Status Propose(CallContext& context, const v1::ProposeRequest& request,
                       v1::ProposeResponse* response);
  absl::Status Preview(CallContext& context, const v1::ProposeRequest& request,
                       v1::PreviewResponse* response);
  absl::Status Steer(CallContext& context, const v1::SteerRequest& request,
                     v1::SteerResponse* response);
  absl::Status Plan(CallContext& context, const v1::SteerRequest& request, v1::SteerPlan* response);
  absl::Status Status(CallContext& context, const v1::RolloutStatusRequest& request,
                      v1::RolloutStatusResponse* response);

  // Checks the caller's permission on the common prefix of the rollout's keys. Its proposer needs
  // only a valid login.
  static absl::Status CheckScopePermission(const CallerPermissions& permissions, AccessMode use,
                                           const v1::Rollout& rollout);
  static absl::Status MaySetRule(const CallerPermissions& permissions, const std::string& key);
  // Returns the changes as a transaction, or InvalidArgument.
  static absl::StatusOr<etcdserverpb::TxnRequest> WritesOf(
      const google::protobuf::RepeatedPtrField<v1::KeyChange>& changes);
  void ListSchemas(const CallerPermissions& permissions, const std::string& prefix,
                   v1::RolloutStatusResponse* response) const;
  static absl::Status NotStaged(std::string_view key);
  // Returns the record without the fields that only members need.
  static v1::Rollout WithoutInternalFields(v1::Rollout rollout);

  // Steer, Plan, and the methods from here to Advance, are defined in steering.cc.
  // Returns the rollout that `order` means, or why the caller cannot give that order now.
  static absl::StatusOr<const v1::Rollout*> CheckOrder(const CallerPermissions& permissions,
                                                       const StagedPrefix& staged,
                                                       const v1::SteerRequest& order);
  static void ListActions(const CallerPermissions& permissions, const StagedPrefix& staged,
                          const v1::Rollout& rollout, v1::Rollout* listed);
  absl::Status SteerOne(CallContext& context, v1::SteerRequest* order, v1::SteerResponse* response);
  absl::Status OverruleAfterPush(CallContext& context, v1::SteerRequest order,
                                 v1::SteerResponse* response);
  absl::Status HaltWaitingToo(CallContext& context, v1::SteerRequest* order,
                              std::vector<v1::Rollout>* halted);
  absl::Status Overrule(CallContext& context, const v1::SteerRequest& order,
                        v1::SteerResponse* response);
  // Makes a plan and writes it. Sets `written` to the stored record, as far as the caller may see
  // it.
  absl::Status PlanAndWrite(CallContext& context, const StagedPrefix& staged,
                            RolloutWriter::Plan plan, etcdserverpb::ResponseHeader* header,
                            v1::Rollout* written) const;
  // Makes one attempt to carry out `order`. Records in `order` and `step` which rollout and step it
  // has found, and the keys of a push, so that a retry acts on the same ones.
  absl::Status TryToSteer(CallContext& context, v1::SteerRequest* order,
                          std::optional<int32_t>* step, v1::SteerResponse* response);
  // Moves the waiting proposal forward: ends the watch time of the previous rollout if there is
  // one, and otherwise starts the proposal. REQUIRES: no rollout is on trial.
  absl::Status Advance(CallContext& context, const StagedPrefix& staged, bool is_push,
                       etcdserverpb::ResponseHeader* header) const;

  absl::StatusOr<RolloutCache::State> NewestState() const;
  CallerPermissions PermissionsOf(const CallContext& context) const;
  absl::Status CheckNoCredentials(const std::string& prefix) const;
  // Starts the waiting proposal of the key's prefix, unless a rollout is in progress. It is defined
  // in proposals.cc, like Propose and Preview.
  void StartIfIdle(const std::string& key) const;
  absl::Status Write(CallContext& context, RolloutPlan plan,
                     etcdserverpb::ResponseHeader* header) const;
  ControllerRound CurrentRound(const v1::Rollout& rollout, absl::Duration deadline) const;
  v1::RolloutProgress CurrentProgress(const v1::Rollout& rollout, absl::Duration deadline) const;

  const RolloutParts parts_;
  const std::string site_;
  const size_t max_request_bytes_;
  ScanPool proposals_{parts_.runtime, 1, kWaitingMax};
  ScanPool steering_{parts_.runtime, 1, kWaitingMax};
  ScanPool reads_{parts_.runtime, 2, kWaitingMax};
  // A check may take seconds, and must not delay the calls that an incident needs.
  ScanPool schema_calls_{parts_.runtime, 1, kWaitingMax};
};

}  // namespace holdfast::server
