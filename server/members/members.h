// The server component for cluster membership: the services that list and change the members, and
// the publication of this member's attributes (its name, client URLs and disk id) through the Raft
// log.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/members/cluster_service.h"
#include "server/members/member_changer.h"
#include "server/members/member_service.h"
#include "server/members/peer_member_service.h"
#include "server/members/publisher.h"
#include "server/members/revision_service.h"
#include "server/members/store_service.h"
#include "server/members/version_raiser.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Members : public Component {
 public:
  struct Options {
    // The time limits of a membership change are derived from this.
    absl::Duration election_timeout = absl::Seconds(1);
    // This member's data directory, which must outlive the component. It supplies the cluster
    // version of the data and the log index at which this member joined, for replies to other
    // members. If it is null, both count as 0.
    const DataDir* data_dir = nullptr;
    // The attributes that this member publishes to the cluster once clients can connect.
    std::string name;
    uint64_t disk_id = 0;  // DataDir::disk_id(), which changes if the member loses its data.
    std::vector<Url> listen_client_urls;  // As configured, so port 0 lets the system choose.
    std::vector<Url> advertise_client_urls;
    bool peer_tls = false;  // Whether this member can connect to https:// peer URLs.
    // Returns the id of the store that this member belongs to. Here a store is one incarnation of
    // the cluster, which lasts until a restore or a forced recovery replaces it.
    std::function<protocol::StoreId()> store;
    // The store that this cluster replaces, if it was restored from a backup.
    Predecessor predecessor;
    // The pipeline behind the NewStoreGate, which waits for what this component publishes.
    RequestPipeline* ungated_pipeline = nullptr;
  };
  Members(const MemberContext& member, Options options);
  ~Members() override { Stop(); }

  std::vector<RpcService*> client_services() override {
    return {&cluster_, &members_, &revisions_, &stores_};
  }
  // Starts to publish the attributes. `bound` is `listen_client_urls`, in the same order, with the
  // actual ports. `self` is unused.
  void OnServing(const std::vector<Url>& bound, const std::shared_ptr<LocalChannel>& self) override;
  void Stop() override;

 private:
  const Options options_;
  const MemberContext member_;
  MemberChanger changer_;
  PeerMemberService peer_service_;
  ClusterService cluster_;
  MemberService members_;
  RevisionService revisions_;
  StoreService stores_;
  std::unique_ptr<Publisher> publisher_;           // Created once clients can connect.
  std::unique_ptr<VersionRaiser> version_raiser_;  // Likewise.
};

}  // namespace holdfast::server
