#include "server/members/members.h"

#include <utility>

#include "base/log.h"
#include "server/members/own_store.h"
#include "server/request/request_pipeline.h"

namespace holdfast::server {

Members::Members(Options options, const MemberIds& ids, raft::RaftNode* node,
                 KvStateMachine* machine, RequestPipeline* pipeline, const Admission* admission,
                 Messenger* messenger)
    : options_(std::move(options)),
      ids_(ids),
      node_(node),
      machine_(machine),
      pipeline_(pipeline),
      messenger_(messenger),
      changer_(ids, node, messenger,
               {.timeout = RequestTimeout(options_.election_timeout),
                .leaderless_max = 2 * options_.election_timeout}),
      level_check_(ids, node, machine, pipeline, messenger, AgreedLevel(options_.use_segments)),
      peer_service_(ids, node, machine, &changer_, messenger, options_.data_dir,
                    AgreedLevel(options_.use_segments), options_.store),
      cluster_({ids, node, machine, admission, &changer_, options_.peer_tls}, pipeline),
      members_({ids, node, machine, admission, &changer_, options_.peer_tls}),
      revisions_(ids, node, machine, pipeline, admission, &level_check_) {}

void Members::OnServing(const std::vector<Url>& bound,
                        const std::shared_ptr<LocalChannel>& /*self*/) {
  std::vector<Url> advertised = options_.advertise_client_urls;
  for (Url& url : advertised) {
    if (url.port != 0) continue;
    // The system chose: tell the port of the listener that left it the choice, and of several
    // one with the same scheme.
    for (size_t i = 0; i < bound.size(); ++i) {
      const Url& listen = options_.listen_client_urls[i];
      if (listen.port == 0 && (url.port == 0 || listen.tls == url.tls)) url.port = bound[i].port;
    }
  }
  std::vector<command::v1::Command> birth;
  if (!options_.store().known()) {
    birth = BirthCommands(NewStoreId(options_.predecessor.store, ids_.cluster_id), /*current=*/0,
                          options_.predecessor.given_up);
  }
  publisher_ = std::make_unique<Publisher>(
      ids_, node_, machine_, pipeline_,
      MemberAttributes{
          .name = options_.name, .client_urls = ToStrings(advertised), .disk_id = options_.disk_id},
      std::move(birth));
  if (options_.use_segments && !machine_->has_segments()) {
    // A member that rebuilds itself starts with an empty store, whatever the cluster's format is.
    if (options_.data_dir != nullptr && !options_.data_dir->created() &&
        node_->status().last != Index(0)) {
      LOG_WARN(
          "the store has format 2. It moves to format 3 seconds after the last member is upgraded, "
          "and then you cannot downgrade to a release before 0.12.0. To keep that option, restart "
          "this member with --store-format=2 before you upgrade the last one "
          "(docs/run/upgrade.md)");
    }
    format_raiser_ = std::make_unique<FormatRaiser>(ids_, node_, machine_, pipeline_, messenger_);
  } else if (!options_.use_segments && machine_->has_segments()) {
    LOG_WARN(
        "--store-format 2 has no effect on the store, which has format {} already. It still keeps "
        "the cluster version from rising further",
        machine_->store_format());
  }
}

void Members::Stop() {
  if (publisher_ != nullptr) publisher_->Stop();
  if (format_raiser_ != nullptr) format_raiser_->Stop();
  level_check_.Stop();
  changer_.Stop();
}

}  // namespace holdfast::server
