// etcd's Election service (v3electionpb): candidates for a name lead one after the other, in the
// order of their keys' creation. Built from the server's public calls alone (InnerClient), which
// are made with the caller's identity and end with his call.
//
// Answers, texts and codes are etcd's; docs/reference/api.md says where ours are better.
#pragma once

#include <memory>
#include <utility>

#include "etcd/election.pb.h"
#include "server/concurrency/waiting_calls.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class ElectionService : public RpcService {
 public:
  explicit ElectionService(std::shared_ptr<WaitingCalls> calls);

  UnaryReactor* Campaign(CallContext* context, const v3electionpb::CampaignRequest* request,
                         v3electionpb::CampaignResponse* response);
  UnaryReactor* Proclaim(CallContext* context, const v3electionpb::ProclaimRequest* request,
                         v3electionpb::ProclaimResponse* response);
  UnaryReactor* Leader(CallContext* context, const v3electionpb::LeaderRequest* request,
                       v3electionpb::LeaderResponse* response);
  WriteReactor<v3electionpb::LeaderResponse>* Observe(CallContext* context,
                                                      const v3electionpb::LeaderRequest* request);
  UnaryReactor* Resign(CallContext* context, const v3electionpb::ResignRequest* request,
                       v3electionpb::ResignResponse* response);

 private:
  const std::shared_ptr<WaitingCalls> calls_;
};

}  // namespace holdfast::server
