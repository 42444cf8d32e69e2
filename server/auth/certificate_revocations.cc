#include "server/auth/certificate_revocations.h"

#include <algorithm>
#include <ranges>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/log.h"
#include "base/strings.h"
#include "server/apply/cluster_version.h"
#include "server/peers/peers.h"

namespace holdfast::server {
namespace {

using v1::CertificateUse;
using v1::RevokeCertificatesRequest;

constexpr PeerRpc<v1::CertificateUseRequest, CertificateUse> kAskCertificateUse = {
    kCertificateUsePath};

CertificateUse UseOfCertificates(const TlsSides& tls, const MemberIds& ids,
                                 const RevokeCertificatesRequest& change) {
  CertificateUse use;
  use.set_cluster_id(ids.cluster_id);
  use.set_member_id(ids.self.value);
  const auto has_any = [&change](const base::CertificateSet& set) {
    return std::ranges::any_of(change.ids(), [&set](const std::string& id) {
      return set.contains(base::NumberOfCertificate(id));
    });
  };
  use.set_is_presented(tls.peers != nullptr && has_any(tls.peers->OwnCertificates()));
  for (const auto& side : {tls.clients, tls.peers}) {
    if (side != nullptr && has_any(*side->revoked_by_file())) use.set_is_listed(true);
  }
  return use;
}

std::string NamesOfMembers(const KvStateMachine& machine, const std::vector<NodeId>& members) {
  const auto name_of = [&machine](NodeId id) {
    const std::optional<MemberAttributes> attributes = machine.member(id.value);
    return attributes.has_value() ? attributes->name : fmt::format("{:x}", id.value);
  };
  return fmt::format("{}", fmt::join(members | std::views::transform(name_of), ", "));
}

}  // namespace

CertificateRevocations::CertificateRevocations(const AuthHost* host, TlsSides tls)
    : host_(*host), tls_(std::move(tls)) {
  if (host_.peers == nullptr) return;
  const auto serve = [tls = tls_, ids = host_.ids](const PeerCallRef& call,
                                                   const v1::CertificateUseRequest& request) {
    kAskCertificateUse.Respond(call, UseOfCertificates(tls, ids, request.change()));
  };
  kAskCertificateUse.Serve(host_.peers->messenger(), serve);
}

void CertificateRevocations::Stop() {
  waits_.Stop();
  calls_.Stop();
}

UnaryReactor* CertificateRevocations::Change(CallContext* context,
                                             const RevokeCertificatesRequest& request,
                                             etcdserverpb::ResponseHeader* header) {
  UnaryReactor* const reactor = context->DefaultReactor();
  const auto done = [this, reactor, header](const absl::Status& result) {
    host_.FillHeader(host_.machine->applied_state().revision, header);
    reactor->Finish(ToGrpc(result));
  };
  absl::Status status = host_.admission->Admit(*context, Admission::Call::kAdmin);
  if (std::cmp_greater(request.ids_size(), base::kCertificateIdsPerChangeMax) ||
      !std::ranges::all_of(request.ids(), base::IsCertificateId)) {
    status = absl::InvalidArgumentError(fmt::format(
        "holdfast: name at most {} certificates, each as ISSUER-HASH/SERIAL in hexadecimal",
        base::kCertificateIdsPerChangeMax));
  }
  if (status.ok()) {
    status = calls_.Post(
        [this, request, caller = context->caller(), done] { done(Apply(request, caller)); });
  }
  if (!status.ok()) done(status);
  return reactor;
}

absl::Status CertificateRevocations::Apply(const RevokeCertificatesRequest& request,
                                           const Caller& caller) {
  if (!waits_.CatchUp(*host_.pipeline).ok()) return ErrNoLeader();
  if (!VersionRules::Of(host_.machine->level()).has_revoked_certificates) {
    return absl::UnavailableError(
        "holdfast: the cluster stores revoked certificates only once all its members have been up "
        "with a release after 1.0.0 (`holdfastctl status`)");
  }
  if (absl::Status status = AskMembers(request); !status.ok()) return status;
  auth::v1::Change change;
  change.set_kind(request.take_back() ? auth::v1::Change::UNREVOKE_CERTIFICATES
                                      : auth::v1::Change::REVOKE_CERTIFICATES);
  *change.mutable_certificates() = request.ids();
  command::v1::Command command;
  command.set_auth(change.SerializeAsString());
  Sign(caller, &command);
  return waits_.Propose(*host_.pipeline, std::move(command));
}

// Returns OK if the change leaves a quorum, and if no member's file would undo it.
absl::Status CertificateRevocations::AskMembers(const RevokeCertificatesRequest& request) {
  if (host_.peers == nullptr || (tls_.peers == nullptr && !request.take_back()))
    return absl::OkStatus();
  v1::CertificateUseRequest question;
  *question.mutable_change() = request;
  auto replies = waits_.Await<absl::StatusOr<Peers::Replies<CertificateUse>>>([&](auto done) {
    host_.peers->AskAll(kAskCertificateUse, question, kQuestionTimeout, done);
  });
  if (!replies.ok()) return ErrNoLeader();
  replies->emplace(host_.ids.self, UseOfCertificates(tls_, host_.ids, request));
  std::vector<NodeId> concerned;
  std::set<NodeId> others;
  for (const auto& [id, use] : *replies) {
    if (!use.ok()) continue;
    const bool is_concerned = request.take_back() ? use->is_listed() : use->is_presented();
    is_concerned ? concerned.push_back(id) : void(others.insert(id));
  }
  const std::string names = NamesOfMembers(*host_.machine, concerned);
  if (request.take_back()) {
    if (concerned.empty()) return absl::OkStatus();
    return absl::FailedPreconditionError(fmt::format(
        "holdfast: the CRL files of {} would revoke these certificates again. Give those members "
        "lists without them, and repeat this after 10 seconds",
        names));
  }
  const auto membership = host_.node->status().membership;
  const auto has_majority = [&others](const std::set<NodeId>& voters) {
    const auto remaining =
        std::ranges::count_if(voters, [&others](NodeId id) { return others.contains(id); });
    return voters.empty() || std::cmp_greater(remaining, voters.size() / 2);
  };
  if (has_majority(membership->voters) && has_majority(membership->voters_outgoing))
    return absl::OkStatus();
  if (concerned.empty()) {
    return absl::UnavailableError(
        "holdfast: too few members have confirmed that they do not use these certificates");
  }
  return absl::FailedPreconditionError(
      fmt::format("holdfast: this would lock out {}, and the other members that respond are no "
                  "quorum. Give those members new certificates first",
                  names));
}

absl::Status CertificateRevocations::AddMissing(const base::CertificateSet& listed) {
  const Set revoked = host_.machine->auth()->revoked;
  std::vector<std::string> missing;
  for (const auto& [number, id] : listed) {
    if (!revoked->contains(number) && base::IsCertificateId(id)) missing.push_back(id);
  }
  for (const auto batch : missing | std::views::chunk(base::kCertificateIdsPerChangeMax)) {
    RevokeCertificatesRequest request;
    request.mutable_ids()->Add(batch.begin(), batch.end());
    if (absl::Status status = Apply(request, {Caller::Kind::kMember}); !status.ok()) return status;
    LOG_INFO("TLS: the cluster has taken {} revoked certificates from this member's lists",
             batch.size());
    host_.Audit("certificates-revoked", {{"ids", fmt::format("{}", fmt::join(batch, " "))}});
  }
  return absl::OkStatus();
}

void CertificateRevocations::AddFromFiles() {
  if (!VersionRules::Of(host_.machine->level()).has_revoked_certificates ||
      !host_.node->status().leader) {
    return;
  }
  for (const auto& [side, compared] :
       {std::tie(tls_.clients, compared_[0]), std::tie(tls_.peers, compared_[1])}) {
    if (side == nullptr) continue;
    const std::pair sets(side->revoked_by_file(), host_.machine->auth()->revoked);
    if (sets == compared) continue;
    const absl::Status status = AddMissing(*sets.first);
    if (status.ok()) compared = sets;
    if (absl::IsFailedPrecondition(status) && failure_log_limit_.Allow()) {
      LOG_WARN("TLS: a revocation list of this member is in effect only here: {}",
               base::Message(status));
    }
  }
}

}  // namespace holdfast::server
