#include "server/start/join.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/cluster_version.h"
#include "server/members/store_replacement.h"
#include "server/peers/peer_calls.h"
#include "storage/damage.h"

namespace holdfast::server {
namespace {

using Urls = std::set<std::string>;

constexpr absl::Duration kLogInterval = absl::Seconds(5);

template <class... Args>
absl::Status Refuse(fmt::format_string<Args...> format, Args&&... args) {
  return absl::FailedPreconditionError(fmt::format(format, std::forward<Args>(args)...));
}

// For who repairs members (repair.h): all this one's data is gone. The text gives no advice,
// because what comes next depends on --repair.
absl::Status DataGone(const Config& config, absl::Status status) {
  return storage::WithDamage(std::move(status), {.part = storage::Damage::Part::kLog,
                                                 .file = config.data_dir,
                                                 .first_index = Index(1),
                                                 .what = "the data directory is empty"});
}

absl::Status AlreadyBootstrapped(const Config& config, NodeId self, uint64_t cluster_id) {
  return Refuse(
      "this member ({:x}) has already been bootstrapped in cluster {:x}, but {} is empty: its "
      "state is lost, and it must not rejoin under its old ID",
      self.value, cluster_id, config.data_dir);
}

Urls Sorted(const std::vector<std::string>& urls) { return {urls.begin(), urls.end()}; }
Urls Sorted(const std::vector<Url>& urls) { return Sorted(ToStrings(urls)); }

Urls UrlsOf(const raft::Membership& membership, NodeId id) {
  const auto it = membership.peer_urls.find(id);
  return it == membership.peer_urls.end() ? Urls() : Sorted(it->second);
}

// The URLs of all others, as --initial-cluster names them.
std::vector<std::string> OtherUrls(const Config& config) {
  std::vector<std::string> urls;
  for (const ClusterMember& member : config.initial_cluster) {
    if (member.name == config.name) continue;
    for (const Url& url : member.peer_urls) urls.push_back(url.ToString());
  }
  return urls;
}

std::string Tried(const std::vector<UrlAnswer>& answers) {
  std::vector<std::string> said;
  for (const UrlAnswer& answer : answers) {
    said.push_back(fmt::format("{} ({})", answer.url, base::Message(answer.view.status())));
  }
  return fmt::format("{}", fmt::join(said, ", "));
}

// Who has exactly our URLs: a learner before a voter, which it may be about to replace.
std::optional<NodeId> Ourselves(const raft::Membership& membership, const Urls& ours) {
  std::optional<NodeId> found;
  for (const NodeId id : membership.All()) {
    if (UrlsOf(membership, id) != ours) continue;
    if (!found || !membership.IsVoter(id)) found = id;
  }
  return found;
}

// Returns the member at our URLs if the flags made us a first member of that cluster. Its id shows
// that, because it stays the same when --initial-cluster is updated, and is that of a restored
// cluster's member too (restore_import.h). One that is about to be restored itself has another
// cluster id than its flags give, and must not end up in this cluster.
std::optional<NodeId> OurPlaceIn(const ClusterView& view, const Config& config,
                                 const Identity& identity) {
  const raft::Membership& membership = view.membership;
  if (identity.cluster_id != ClusterId(identity.bootstrap.All()) ||
      (!membership.Contains(identity.self) && !membership.Removed(identity.self)))
    return std::nullopt;
  if (membership.Contains(identity.self)) return identity.self;
  return Ourselves(membership, Sorted(config.initial_advertise_peer_urls));
}

// As etcd asks it of a member that joins: --initial-cluster names the members there are, all of
// them and nobody else. A typing error shows here, and not when the member is needed.
absl::Status CheckNamesAll(const raft::Membership& membership, const Config& config) {
  std::set<Urls> known;
  for (const NodeId id : membership.All()) known.insert(UrlsOf(membership, id));
  std::set<Urls> named;
  for (const ClusterMember& member : config.initial_cluster) {
    const Urls urls = Sorted(member.peer_urls);
    if (known.contains(urls)) {
      named.insert(urls);
      continue;
    }
    return Refuse(
        "--initial-cluster lists '{}' at {}, where the cluster has no member: write it as "
        "`holdfastctl member add` printed it (`holdfastctl member list` shows the members)",
        member.name, fmt::join(urls, ","));
  }
  std::set<NodeId> leaving;
  for (const auto& [learner, replaces] : membership.promotions) leaving.insert(replaces);
  for (const NodeId id : membership.All()) {
    if (leaving.contains(id) || named.contains(UrlsOf(membership, id))) continue;
    return Refuse(
        "--initial-cluster does not name the member {:x} at {} (member count is unequal): write it "
        "as `holdfastctl member add` printed it (`holdfastctl member list` shows the members)",
        id.value, fmt::join(UrlsOf(membership, id), ","));
  }
  return absl::OkStatus();
}

absl::StatusOr<ClusterView> Decode(const raft::v1::MembersReply& reply) {
  ClusterView view;
  view.cluster_id = reply.cluster_id();
  view.teller = NodeId(reply.member_id());
  // The level that comes with `keeps_format` says nothing about the release. The handshake will.
  if (!reply.keeps_format())
    view.release_check = CheckSupportsClusterVersion(view.teller, reply.level());
  view.store = StoreIn(reply);
  if (!reply.store().empty()) view.joined = view.store;
  view.linearizable = reply.linearizable();
  view.has_store = reply.has_entries() || reply.commit() > 0 || view.store.known();
  view.level = reply.data_level();
  if (view.level > 0 && !reply.has_never_had_users()) view.joined_at = Index(reply.commit());
  absl::StatusOr<raft::Membership> membership = raft::Membership::Decode(reply.membership());
  if (!membership.ok()) return membership.status();
  view.membership = *std::move(membership);
  for (const raft::v1::PublishedMember& member : reply.published()) {
    view.published[NodeId(member.id())] = {
        .name = member.name(),
        .client_urls = {member.client_urls().begin(), member.client_urls().end()},
        .disk_id = member.disk_id()};
  }
  return view;
}

// One round of questions: the identity, a refusal that is final, or Unavailable while asking again
// may help.
absl::StatusOr<Identity> TryJoin(Messenger* messenger, const Config& config,
                                 const std::vector<std::string>& urls, const JoinTimes& times) {
  const std::vector<UrlAnswer> answers = AskUrls(messenger, urls, NodeId(), times.ask);
  std::optional<absl::Status> refusal;
  // A view that is certainly not old decides; without one, any that knows us will do.
  for (const bool linearizable : {true, false}) {
    for (const UrlAnswer& answer : answers) {
      if (!answer.view.ok() || answer.view->linearizable != linearizable) continue;
      absl::StatusOr<Identity> identity = IdentityIn(*answer.view, config);
      if (identity.ok()) return identity;
      if (linearizable && absl::IsNotFound(identity.status())) {
        return absl::FailedPreconditionError(identity.status().message());
      }
      if (linearizable) return identity.status();
      if (!refusal) refusal = identity.status();
    }
  }
  if (refusal) {
    return absl::UnavailableError(
        fmt::format("{} (this may be out of date: no member that responded has a leader)",
                    base::Message(*refusal)));
  }
  return absl::UnavailableError(
      fmt::format("no member of the cluster responds: tried {}. Check --initial-cluster, and check "
                  "that these members are running",
                  Tried(answers)));
}

}  // namespace

std::vector<UrlAnswer> AskUrls(Messenger* messenger, const std::vector<std::string>& urls,
                               NodeId about, absl::Duration timeout) {
  raft::v1::MembersRequest request;
  request.set_about(about.value);
  request.set_level(kNewestClusterVersion);
  std::vector<PeerCallRef> calls;
  for (const std::string& url : urls)
    calls.push_back(kAskMembers.Ask(messenger, {url}, request, timeout));
  std::vector<UrlAnswer> answers;
  for (size_t i = 0; i < urls.size(); ++i) {
    const auto reply = kAskMembers.Await(calls[i]);
    answers.push_back({urls[i], reply.ok() ? Decode(*reply) : reply.status()});
    if (reply.ok() || IsTlsMismatch(reply.status())) continue;
    answers.back().view =
        absl::UnavailableError(base::Printable(base::Message(reply.status()), 200));
  }
  return answers;
}

std::vector<UrlAnswer> AskOthers(Messenger* messenger, const Config& config, NodeId about,
                                 const JoinTimes& times) {
  return AskUrls(messenger, OtherUrls(config), about, times.ask);
}

absl::StatusOr<Identity> IdentityIn(const ClusterView& view, const Config& config) {
  if (!view.release_check.ok()) return view.release_check;
  const raft::Membership& membership = view.membership;
  const Urls ours = Sorted(config.initial_advertise_peer_urls);
  const std::optional<NodeId> self = Ourselves(membership, ours);
  if (!self) {
    return absl::NotFoundError(
        fmt::format("cluster {:x} has no member at {} (according to its member {:x}): run "
                    "`holdfastctl member add {} --peer-urls={}` against it first",
                    view.cluster_id, fmt::join(ours, ","), view.teller.value, config.name,
                    fmt::join(ours, ",")));
  }
  if (view.MayHaveStarted(*self)) {
    const bool is_certain = view.published.contains(*self);
    return DataGone(
        config,
        Refuse("the member {:x} at {} {}, but {} is empty: its state is lost, and it must not "
               "rejoin under its old ID{}",
               self->value, fmt::join(ours, ","),
               is_certain ? "has started before" : "is already a voter", config.data_dir,
               is_certain ? "" : " (a new cluster starts with --initial-cluster-state=new)"));
  }
  if (absl::Status status = CheckNamesAll(membership, config); !status.ok()) return status;
  Identity identity;
  identity.cluster_id = view.cluster_id;
  identity.self = *self;
  identity.bootstrap = membership;
  identity.level = view.level;
  identity.joined_at = view.joined_at;
  identity.joined = view.joined;
  return identity;
}

absl::Status CheckNeverStartedIn(const ClusterView& view, const Config& config,
                                 const Identity& identity) {
  if (view.cluster_id != identity.cluster_id) {
    const std::optional<NodeId> place = OurPlaceIn(view, config, identity);
    if (place.has_value() && view.published.contains(*place))
      return DataGone(config, AlreadyBootstrapped(config, *place, view.cluster_id));
    return Refuse(
        "member {:x} from --initial-cluster is already running in cluster {:x}, but the flags "
        "describe cluster {:x}. If this member has lost its data, set "
        "--initial-cluster-state=existing. To add it as a new member, first run `holdfastctl "
        "member "
        "add {} --peer-urls={}` against the running cluster. For a new cluster, use other members, "
        "or the same --initial-cluster and --initial-cluster-token as they do",
        view.teller.value, view.cluster_id, identity.cluster_id, config.name,
        fmt::join(ToStrings(config.initial_advertise_peer_urls), ","));
  }
  const std::optional<NodeId> present =
      Ourselves(view.membership, Sorted(config.initial_advertise_peer_urls));
  if (present && *present != identity.self && view.MayHaveStarted(*present)) {
    return DataGone(
        config, Refuse("the member {:x}, which replaced {:x} in cluster {:x}, has already been "
                       "bootstrapped, but {} is empty: its state is lost",
                       present->value, identity.self.value, identity.cluster_id, config.data_dir));
  }
  if (view.membership.Removed(identity.self)) {
    return Refuse(
        "this member ({:x}) was removed from cluster {:x}, which is still running: to bring it "
        "back, run `holdfastctl member add {} --peer-urls={}` and start it again",
        identity.self.value, identity.cluster_id, config.name,
        fmt::join(ToStrings(config.initial_advertise_peer_urls), ","));
  }
  if (!view.published.contains(identity.self)) return absl::OkStatus();
  return DataGone(config, AlreadyBootstrapped(config, identity.self, identity.cluster_id));
}

absl::StatusOr<Identity> Join(Messenger* messenger, const Config& config, const JoinTimes& times) {
  const std::vector<std::string> urls = OtherUrls(config);
  if (urls.empty()) {
    return absl::FailedPreconditionError(
        "--initial-cluster-state=existing joins a running cluster, but --initial-cluster names no "
        "other member: write it as `holdfastctl member add` printed it");
  }
  LOG_INFO("joining: contacting {}", fmt::join(urls, " "));
  const absl::Duration give_up = messenger->runtime()->Now() + times.give_up;
  absl::Duration next_log = messenger->runtime()->Now() + kLogInterval;
  while (true) {
    absl::StatusOr<Identity> identity = TryJoin(messenger, config, urls, times);
    if (!absl::IsUnavailable(identity.status())) return identity;
    const absl::Duration now = messenger->runtime()->Now();
    if (now + times.retry > give_up) {
      return absl::FailedPreconditionError(
          base::ToAbsl(fmt::format("{} (gave up after {} s)", base::Message(identity.status()),
                                   absl::ToInt64Seconds(times.give_up))));
    }
    if (now >= next_log) {
      LOG_WARN("not yet joined, retrying: {}", base::Message(identity.status()));
      next_log = now + kLogInterval;
    }
    messenger->runtime()->Sleep(times.retry);
  }
}

absl::Status CheckNobodyResponds(Messenger* messenger, const std::vector<std::string>& urls,
                                 const protocol::StoreId& store,
                                 absl::FunctionRef<bool(const ClusterView&)> counts,
                                 const JoinTimes& times) {
  for (const auto& [url, view] : AskUrls(messenger, urls, NodeId(), times.ask)) {
    if (IsTlsMismatch(view.status())) {
      return Refuse(
          "a process at {} is running and cannot be queried ({}; fix this member's TLS settings, "
          "or, if that process is not a member, stop it or block the address)",
          url, base::Message(view.status()));
    }
    if (!view.ok() || !counts(*view)) continue;
    if (view->cluster_id == store.cluster_id ||
        protocol::Compare(view->store, store) != protocol::Lineage::kUnrelated) {
      return Refuse("member {:x} responds at {}", view->teller.value, url);
    }
  }
  return absl::OkStatus();
}

bool WasAddedAgain(const std::vector<UrlAnswer>& answers, const Config& config,
                   const Identity& identity) {
  return std::ranges::any_of(answers, [&](const UrlAnswer& answer) {
    if (!answer.view.ok()) return false;
    const std::optional<NodeId> place = OurPlaceIn(*answer.view, config, identity);
    return place.has_value() && *place != identity.self && !answer.view->MayHaveStarted(*place);
  });
}

absl::Status CheckNeverStarted(const std::vector<UrlAnswer>& answers, const Config& config,
                               const Identity& identity) {
  // Not for one of several: a member with a wrong certificate would keep the sound ones from
  // starting.
  const auto barred = [](const UrlAnswer& answer) { return IsTlsMismatch(answer.view.status()); };
  if (answers.size() > 1 && std::ranges::all_of(answers, barred)) {
    return Refuse(
        "the other members are running, but none can be asked whether this member has started "
        "before: tried {}. Check the peer URLs and the --peer-* flags",
        Tried(answers));
  }
  // One that may be old can know that we were removed, and not yet who came in our place.
  for (const bool linearizable : {true, false}) {
    for (const UrlAnswer& answer : answers) {
      if (!answer.view.ok() || answer.view->linearizable != linearizable) continue;
      const absl::Status status = CheckNeverStartedIn(*answer.view, config, identity);
      if (!status.ok()) return status;
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::server
