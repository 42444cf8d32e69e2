#include "server/mirror/mirror_service.h"

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/strings.h"
#include "base/timer.h"
#include "holdfast/client.pb.h"
#include "server/mirror/approvals.h"
#include "server/mirror/load_stream.h"
#include "server/request/client_access.h"
#include "server/request/site_caller.h"
#include "server/request/visibility.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/service.h"

namespace holdfast::server {
namespace {

constexpr absl::Duration kStallCheck = absl::Seconds(1);
constexpr size_t kWaitingListingsMax = 256;

class MirrorServiceImpl : public MirrorService, public RpcService {
 public:
  MirrorServiceImpl(const MemberContext& member, const Options& options)
      : RpcService("holdfast.v1.Mirror"),
        host_(member, options),
        clients_(member.runtime, options.clients),
        approvals_(member),
        ticker_(member.runtime, kStallCheck, [this] { host_.CutStalled(host_.runtime->Now()); }) {
    Serve("Load", &MirrorServiceImpl::Load);
    Serve("Report", &MirrorServiceImpl::Report);
    Serve("Clients", &MirrorServiceImpl::Clients);
  }
  ~MirrorServiceImpl() override { Stop(); }

  RpcService* service() override { return this; }
  const Counters& counters() const override { return host_.counters; }
  ClientTable* client_table() override { return &clients_; }
  uint64_t scans() const override { return host_.summaries.scans(); }
  int snapshots_under_way() const override {
    return host_.WithAdmission([](LoadAdmission& admission) {
      return admission.snapshots(LoadClass::kAuth) + admission.snapshots(LoadClass::kConfig) +
             admission.snapshots(LoadClass::kBulk);
    });
  }
  void RegisterMetrics(MetricsRegistry* registry) override;

  void Stop() override {
    ticker_.Stop();
    listings_.Stop();
    host_.Stop();
  }

  WriteReactor<v1::LoadResponse>* Load(CallContext* context, const v1::LoadRequest* request) {
    return new LoadStream(context, request, &host_);
  }

  UnaryReactor* Report(CallContext* context, const v1::ReportRequest* request,
                       v1::ReportResponse* response) {
    absl::Status status = host_.admission->Admit(*context, Admission::Call::kLocal);
    if (status.ok()) status = TakeReport(*request, *context);
    if (status.ok()) status = approvals_.Fill(context->caller(), *request, response);
    return FinishWith(context, ToGrpc(status));
  }

  UnaryReactor* Clients(CallContext* context, const v1::ClientsRequest*,
                        v1::ClientsResponse* response) {
    const absl::Status status = host_.admission->Admit(*context, Admission::Call::kLocal);
    if (!status.ok()) return FinishWith(context, ToGrpc(status));
    UnaryReactor* const reactor = context->DefaultReactor();
    // Megabytes of reports: not on the port's thread.
    const absl::Status posted =
        listings_.Post([this, response, reactor, caller = context->caller()] {
          etcdserverpb::ResponseHeader* header = response->mutable_header();
          header->set_cluster_id(host_.ids.cluster_id);
          header->set_member_id(host_.ids.self.value);
          header->set_raft_term(host_.node->status().term.value);
          header->set_revision(host_.machine->applied_state().revision);
          clients_.Fill(response);
          const Visibility visibility(host_.admission->RightsOf(caller, *host_.machine));
          if (visibility.is_limited()) *response = visibility.PartOf(*response);
          reactor->Finish(grpc::Status::OK);
        });
    if (!posted.ok()) reactor->Finish(ToGrpc(posted));
    return reactor;
  }

 private:
  absl::Status TakeReport(v1::ReportRequest report, const CallContext& context) {
    const CallerPermissions sender = host_.admission->RightsOf(context.caller(), *host_.machine);
    // `doctor` advises locking out the accounts that are named here, so only a reader may name
    // them.
    for (v1::PrefixReport& mirror : *report.mutable_prefixes()) {
      if (mirror.lost_revocations().empty() && mirror.lost_revocation_count() == 0) continue;
      if (sender.CheckReadPrefix(mirror.prefix()).ok()) continue;
      mirror.clear_lost_revocations();
      mirror.clear_lost_revocation_count();
    }
    const std::optional<v1::SiteCaller> caller = SiteCallerOf(context, sender);
    if (!caller.has_value()) return clients_.Take(std::move(report), context.peer());
    std::shared_ptr<void> certificate;
    if (host_.access != nullptr && !caller->user().empty()) {
      certificate = host_.access->AddConnection(caller->user(), caller->address(),
                                                absl::FromUnixSeconds(caller->certificate_end()));
    }
    return clients_.Take(std::move(report), caller->address(), std::move(certificate));
  }

  mutable LoadHost host_;  // its lock is in it
  ClientTable clients_;
  Approvals approvals_;
  ScanPool listings_{host_.runtime, 1, kWaitingListingsMax};
  base::Ticker ticker_;
};

void MirrorServiceImpl::RegisterMetrics(MetricsRegistry* registry) {
  const auto number = [](uint64_t value) { return static_cast<double>(value); };
  registry->AddSamples(
      "holdfast_clients",
      "Mirrored prefixes that clients have reported, by the state of the mirror.",
      MetricKind::kGauge, [this, number] {
        const auto counts = clients_.CountByLink();
        std::vector<MetricSample> samples;
        for (size_t i = 0; i < counts.size(); ++i) {
          samples.push_back({{{"link", std::string(ClientTable::kLinks[i])}}, number(counts[i])});
        }
        return samples;
      });
  registry->AddGauge(
      "holdfast_mirrors_holding", "Connected mirrors that hold an update back.", [this] {
        double holding = 0;
        clients_.VisitConnected([&](const auto&, const auto& mirror, const auto&...) {
          if (mirror.refused_revision() != 0) ++holding;
        });
        return holding;
      });
  registry->AddCounterOf("holdfast_client_refusals_total",
                         "Revisions that clients reported as rejected, counted once per client.",
                         [this, number] { return number(clients_.refusals()); });
  registry->AddSamples("holdfast_mirror_loads_total", "Mirror syncs served, by kind.",
                       MetricKind::kCounter, [this, number] {
                         const Counters& c = host_.counters;
                         return std::vector<MetricSample>{
                             {{{"kind", "resume"}}, number(c.resumed.value())},
                             {{{"kind", "unchanged"}}, number(c.unchanged.value())},
                             {{{"kind", "snapshot"}}, number(c.snapshots.value())}};
                       });
  registry->AddSamples(
      "holdfast_mirror_load_refused_total",
      "Mirror syncs that were rejected with a request to retry later, by class.",
      MetricKind::kCounter, [this, number] {
        std::vector<MetricSample> samples;
        for (size_t i = 0; i < kLoadClasses; ++i) {
          samples.push_back({{{"class", std::string(LoadClassName(static_cast<LoadClass>(i)))}},
                             number(host_.counters.refused[i].value())});
        }
        return samples;
      });
  registry->AddCounter("holdfast_mirror_sent_bytes_total",
                       "Bytes of keys and values sent to clients in full syncs.",
                       &host_.counters.bytes);
  registry->AddGauge("holdfast_mirror_snapshots", "Full syncs to clients that are in progress.",
                     [this, number] { return number(snapshots_under_way()); });
}

}  // namespace

std::unique_ptr<MirrorService> MirrorService::Create(const MemberContext& member, Options options) {
  return std::make_unique<MirrorServiceImpl>(member, options);
}

}  // namespace holdfast::server
