#include "server/peer_metrics.h"

#include <fmt/format.h>

#include <string>
#include <vector>

#include "wire/link/messenger.h"

namespace holdfast::server {
namespace {

std::string LabelOfMember(NodeId id) { return fmt::format("{:x}", id.value); }

void AddTopologyMetrics(const Config& config, const Replica* replica, MetricsRegistry* registry) {
  registry->AddSamples(
      "holdfast_peer_round_trip_seconds", "Round trip to each connected member.",
      MetricKind::kGauge, [replica] {
        Topology topology = replica->topology();
        std::vector<MetricSample> samples;
        samples.reserve(topology.round_trips.size());
        for (const auto& [id, time] : topology.round_trips) {
          samples.push_back({{{"peer", LabelOfMember(id)}, {"peer_site", topology.sites[id]}},
                             absl::ToDoubleSeconds(time)});
        }
        return samples;
      });
  registry->AddGauge("holdfast_leader_priority", "This member's --leader-priority.",
                     [priority = config.leader_priority] { return static_cast<double>(priority); });
  registry->AddGauge("holdfast_peers_relayed",
                     "Other members that this one reaches only through a third.",
                     [replica] { return static_cast<double>(replica->topology().relays.size()); });
  registry->AddSamples("holdfast_site_critical",
                       "1 if the loss of this member's site would leave no quorum.",
                       MetricKind::kGauge, [replica, site = config.site] {
                         const bool critical = replica->topology().critical_site == site;
                         return std::vector<MetricSample>{{{{"site", site}}, critical ? 1.0 : 0.0}};
                       });
}

// Adds the peer traffic metrics, with the names and labels that etcd's alerts and dashboard use.
void AddTrafficMetrics(const PeerTraffic* traffic, MetricsRegistry* registry) {
  const auto add = [&](const char* name, const char* help, const char* label,
                       uint64_t PeerTraffic::Totals::*total) {
    registry->AddSamples(name, help, MetricKind::kCounter, [traffic, label, total] {
      std::vector<MetricSample> samples;
      for (const auto& [id, peer] : traffic->Read()) {
        samples.push_back({{{label, LabelOfMember(id)}}, static_cast<double>(peer.totals.*total)});
      }
      return samples;
    });
  };
  add("etcd_network_peer_sent_bytes_total", "Bytes of Raft messages and snapshots sent.", "To",
      &PeerTraffic::Totals::sent_bytes);
  add("etcd_network_peer_received_bytes_total", "Bytes of Raft messages and snapshots received.",
      "From", &PeerTraffic::Totals::received_bytes);
  add("etcd_network_peer_sent_failures_total", "Raft messages that could not be sent.", "To",
      &PeerTraffic::Totals::unsent_messages);
  registry->AddHistograms("etcd_network_peer_round_trip_time_seconds",
                          "Round trips to the other members, sampled each second.", [traffic] {
                            std::vector<HistogramSample> samples;
                            for (const auto& [id, peer] : traffic->Read()) {
                              samples.push_back({{{"To", LabelOfMember(id)}}, peer.round_trips});
                            }
                            return samples;
                          });
}

}  // namespace

void AddPeerMetrics(const Config& config, const Replica* replica, Messenger* messenger,
                    MetricsRegistry* registry) {
  registry->AddSamples(
      "holdfast_peer_links", "Other members that this one is connected to, by protocol.",
      MetricKind::kGauge, [messenger] {
        std::vector<MetricSample> samples;
        for (const char* protocol : {"frames", "tls"}) {
          samples.push_back(
              {{{"protocol", protocol}}, static_cast<double>(messenger->CountMembers(protocol))});
        }
        return samples;
      });
  AddTopologyMetrics(config, replica, registry);
  AddTrafficMetrics(&replica->peer_traffic(), registry);
}

}  // namespace holdfast::server
