// The parts of the agent's configuration file that differ for a site agent (Site S1, S2). These
// functions are thread-safe, and their errors are InvalidArgument.
#pragma once

#include <cstdint>
#include <string>

#include <nlohmann/json_fwd.hpp>

#include "absl/status/statusor.h"
#include "agent/config/config.h"
#include "client/config/config_fields.h"
#include "holdfast/options.h"

namespace holdfast::agent {

struct SiteSettings {
  bool is_site_agent = false;
  // These two are set if the service directory is that of a site agent.
  std::string service_dir = {};
  uint16_t port = 0;
  bool is_ipv6 = false;
};
// Finds out whether the file describes a site agent. It leaves all other mistakes to the parser.
absl::StatusOr<SiteSettings> FindSiteSettings(const nlohmann::json& root);

// Rejects the settings of a prefix that belong to its readers, and makes its policy neutral.
void MakeNeutral(internal::ConfigFields& fields, PrefixOptions& prefix);

// Gives the listener the certificates that follow from the agent's own, where it names none.
void AddSiteCertificates(const SiteSettings& site, const ClientOptions& client,
                         ListenerConfig& listener);

// Adds the listener that the service directory implies, and checks the whole.
absl::Status CompleteSiteAgent(const SiteSettings& site, Config& config);

}  // namespace holdfast::agent
