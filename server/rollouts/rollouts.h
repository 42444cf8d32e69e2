// The server component for staged rollouts, which try a change on some mirrors (clients' local
// copies of a prefix) before they commit it for all readers (docs/internals/rollouts.md). It owns
// the RPC service, and the driver that advances the rollouts on the leader.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "server/rollouts/rollouts_service.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Rollouts : public Component {
 public:
  // `site` is this member's site (data center), from --site. `find_credentials` returns the
  // prefixes that this member's clients mirror with a fail-closed policy or as user accounts, which
  // a rollout must not revert. `cache` holds the stored rules and rollouts, and must outlive this
  // object. `mirrors_max` is as for CheckIns.
  Rollouts(const MemberContext& member, std::string site, size_t max_request_bytes,
           CensusRounds::FindCredentialPrefixes find_credentials, RolloutCache* cache,
           size_t mirrors_max)
      : check_ins_(mirrors_max),
        censuses_(member, cache, &check_ins_, std::move(find_credentials)),
        writer_(member),
        parts_{member, cache, &check_ins_, &censuses_, &writer_, &credential_prefixes_},
        service_(parts_, std::move(site), max_request_bytes),
        driver_(parts_) {}
  ~Rollouts() override { Rollouts::Stop(); }

  // Asks all members which parts of `prefix` their clients mirror as credentials. It blocks.
  CredentialPrefixes FindCredentials(const std::string& prefix) {
    return censuses_.FindCredentials(prefix, RolloutsService::kCensusTimeout);
  }

  bool OmitsCheckIns() const { return check_ins_.HasOverflowed(); }

  std::vector<RpcService*> client_services() override { return {&service_}; }
  void Stop() override {
    writer_.Stop();
    driver_.Stop();
    service_.Stop();
    censuses_.Stop();
  }

 private:
  CheckIns check_ins_;
  CensusRounds censuses_;
  RolloutWriter writer_;
  KnownCredentialPrefixes credential_prefixes_;
  const RolloutParts parts_;
  RolloutsService service_;
  RolloutDriver driver_;
};

}  // namespace holdfast::server
