// Helpers for the simulation's steps that use plain etcd clients. They record each call in
// World::seen, which the checkers read at the end of the run. `world` (world.h) is the state that
// all steps of a run share, including the cluster. A `range` is a prefix if it is empty or ends
// with a slash, and otherwise a single key.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "tests/simulation/world.h"

namespace holdfast::simulation {

// How long a watch in a healthy cluster may take to deliver an event.
inline constexpr absl::Duration kDeliveryTime = absl::Seconds(3);

// A member or the agent (the local proxy that serves the etcd API), with a client that is connected
// to it.
struct Endpoint {
  std::string name;
  std::shared_ptr<EtcdClient> client;
  bool is_agent = false;

  // Returns the value for ObservedRead::user: the agent's name, or an empty string for a member.
  std::string User() const;
};

// Returns one endpoint for each member's machine. If the caller runs on the agent's machine, the
// same number of endpoints leads to the agent, at `agent_port`. The clients log in as `user`,
// unless that is empty.
std::vector<Endpoint> OpenEndpoints(World& world, const std::string& user,
                                    int agent_port = kAgentPort);
// Returns the endpoint of a random current member.
const Endpoint& PickMember(World& world, const std::vector<Endpoint>& endpoints, Dice& dice);
// Waits 3 s for the agent to start, and then runs `body` in a new process on the agent's machine,
// or on a new machine if the run has no agent. The process's name is `stem` plus a number.
void StartOnAgentHost(World& world, std::string_view stem, Dice dice,
                      const std::function<void(Dice)>& body);

// Adds to `check` the reasons for which the agent may lack data between these times.
Case WithAgentHolds(const World& world, const Case& check, const std::string& range, Moment from,
                    Moment to);
// Checks the outcome of a valid call that began at `began` and has just ended (G13).
void CheckCallSucceeds(const World& world, Moment began, const absl::Status& status,
                       std::string_view excuse = {});
// Checks that the keys had the desired values at some time during a successful `call`.
void CheckValuesDuring(const World& world, const Case& check, const DesiredValues& desired,
                       Moment began, Moment ended, const std::string& call);
// Sends the put, and returns its record with the outcome. The record lasts as long as `world`.
const ObservedWrite& PutAndRecord(World& world, const Endpoint& endpoint,
                                  const etcdserverpb::PutRequest& request);
// Watches `range` for some seconds, from the revision after `after`, or from now if that is 0.
// Returns the revision up to which it has all events, or 0 if the watch was cancelled.
int64_t WatchOnce(World& world, const Endpoint& endpoint, const std::string& range, int64_t after,
                  Dice& dice);
// Sends `request`, which must ask for `range`. Only a successful read is recorded.
absl::Status ReadAndRecord(World& world, const Endpoint& endpoint, const std::string& range,
                           const etcdserverpb::RangeRequest& request);

}  // namespace holdfast::simulation
