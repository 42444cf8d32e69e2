// Part of the drill june-12: a machine with an empty disk starts while every member is down, and
// logs a user in. Two site agents feed the machine's agent, and that feeds the login service.
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "bench/drills/login_service_pair.h"
#include "bench/harness/site_agents.h"

namespace holdfast::bench {

// Not thread-safe.
class NewMachine {
 public:
  // Starts only the site agents, which mirror the accounts of `service`. All arguments must outlive
  // the result.
  static absl::StatusOr<std::unique_ptr<NewMachine>> Prepare(DrillRun& run, DrillStore& store,
                                                             const LoginServicePair& service);
  // Starts the machine, tries the logins, and stops it again. The caller must keep the members down
  // until this returns, and they must have been down for longer than the admin scope allows.
  void Boot() { result_ = StartAndLogIn(); }
  // Adds the checks to the drill's report. They fail unless Boot() was called.
  void Report() const;
  // Returns a sentence about the result of Boot().
  std::string Story() const;

 private:
  NewMachine(DrillRun& run, DrillStore& store, const LoginServicePair& service)
      : run_(run), store_(store), service_(service) {}
  AgentProcess::Config AgentSettings() const;
  absl::Status StartAndLogIn();

  DrillRun& run_;
  DrillStore& store_;
  const LoginServicePair& service_;
  SiteAgents site_agents_;
  absl::Status result_ = absl::UnknownError("it was not started");
  double first_login_s_ = 0;
  size_t tries_ = 0;     // To get a login or a scope that must be denied.
  size_t mistakes_ = 0;  // Those of them that were not denied.
};

}  // namespace holdfast::bench
