// Probes the site agents of a client, and lets its dealings with the members rest while one of them
// feeds its mirrors (Site S11 in docs/internals/site-agents.md). The mirrors decide where to
// connect, and their thread makes all calls except Close.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/time/time.h"
#include "client/call/connections.h"
#include "client/call/endpoint_monitor.h"
#include "client/call/router.h"
#include "client/config/endpoint.h"
#include "client/reach/seen_stores.h"

namespace holdfast::internal {

class Dispatcher;

class SiteMonitor {
 public:
  // How often each site agent is probed while it responds, and each member during a rest.
  static constexpr absl::Duration kProbeAgentsEvery = absl::Minutes(10);
  static constexpr absl::Duration kProbeMembersEvery = absl::Hours(1);
  // During a rest, the connection of the calls is closed after one to two such periods without one.
  static constexpr absl::Duration kIdleCallsMax = absl::Seconds(30);

  // `options` has the site agents as its endpoints. Its router, connections and stores are ignored.
  // `dispatcher` must outlive this object.
  SiteMonitor(Dispatcher* dispatcher, EndpointMonitor::Options options);
  void Close() { probes_.Close(); }

  const std::vector<Endpoint>& agents() const { return agents_; }
  EndpointMonitor& probes() { return probes_; }
  EndpointMonitor& members();

  // Calls `then`, on any thread, with the site agent to begin with.
  void AfterFirstChoice(absl::AnyInvocable<void(size_t) &&> then);
  // Returns the site agent to try next, which is `preferred` if that seems to work, and otherwise
  // the nearest. It leaves out those that are in `tried` or unresponsive.
  std::optional<size_t> Choose(size_t preferred, const EndpointFlags& tried) const;
  // Returns the nearest other site agent whose probes have not failed.
  std::optional<size_t> OtherThan(size_t agent) const;
  // Returns the names of those whose probes fail, in their sorted order.
  std::vector<std::string> Silent() const;

  // Reports whether the mirrors use a site agent or a member. Call it periodically.
  void Update(bool uses_site_agent);
  // Takes a site agent's hash of the members. A change makes the client ask a member for the list.
  void OnMembersHash(uint64_t hash);

 private:
  EndpointMonitor::Options WithOwnParts(EndpointMonitor::Options options);

  Dispatcher& dispatcher_;
  const std::vector<Endpoint> agents_;
  // The probes need these three. No call uses them, and a site agent has no say about the store.
  Connections connections_;
  Router router_;
  SeenStores stores_;
  EndpointMonitor probes_;
  std::optional<bool> is_resting_;
  absl::Duration next_idle_check_;
};

}  // namespace holdfast::internal
