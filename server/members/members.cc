#include "server/members/members.h"

#include <utility>

#include "protocol/store_order.h"
#include "protocol/store_origin.h"
#include "server/members/own_store.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

Members::Members(const MemberContext& member, Options options)
    : options_(std::move(options)),
      member_(member),
      changer_(member, {.timeout = RequestTimeout(options_.election_timeout),
                        .leaderless_max = 2 * options_.election_timeout}),
      peer_service_(member, &changer_, options_.data_dir, options_.store),
      cluster_({member, &changer_, options_.peer_tls}),
      members_({member, &changer_, options_.peer_tls}),
      revisions_(member),
      stores_(member) {}

void Members::OnServing(const std::vector<Url>& bound,
                        const std::shared_ptr<LocalChannel>& /*self*/) {
  std::vector<Url> advertised = options_.advertise_client_urls;
  for (Url& url : advertised) {
    if (url.port != 0) continue;
    // The system chose the port. Advertise that of the listener that was configured with port 0,
    // and prefer one with the same scheme if there are several.
    for (size_t i = 0; i < bound.size(); ++i) {
      const Url& listen = options_.listen_client_urls[i];
      if (listen.port == 0 && (url.port == 0 || listen.tls == url.tls)) url.port = bound[i].port;
    }
  }
  std::vector<command::v1::Command> birth;
  if (!options_.store().known()) {
    const Predecessor& source = options_.predecessor;
    protocol::StoreId store = NewStoreId(member_.runtime, source.store, member_.ids.cluster_id);
    if (source.restored_from.known())
      store.incarnation =
          protocol::AsRestoredFrom(store.incarnation, source.restored_from.incarnation);
    birth = NewStoreCommands(store, /*current=*/0, source.given_up);
    if (source.revision_from_clock) birth.emplace(birth.begin())->mutable_raise_revision();
  }
  MemberContext ungated = member_;
  ungated.pipeline = options_.ungated_pipeline;
  publisher_ = std::make_unique<Publisher>(
      ungated,
      MemberAttributes{
          .name = options_.name, .client_urls = ToStrings(advertised), .disk_id = options_.disk_id},
      std::move(birth), options_.data_dir != nullptr ? options_.data_dir->path() : "");
  version_raiser_ = std::make_unique<VersionRaiser>(ungated);
}

void Members::Stop() {
  if (publisher_ != nullptr) publisher_->Stop();
  if (version_raiser_ != nullptr) version_raiser_->Stop();
  changer_.Stop();
}

}  // namespace holdfast::server
