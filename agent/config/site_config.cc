#include "agent/config/site_config.h"

#include <algorithm>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/strings.h"
#include "client/config/service_dir.h"

namespace holdfast::agent {

absl::StatusOr<SiteSettings> FindSiteSettings(const nlohmann::json& root) {
  SiteSettings site;
  if (!root.is_object()) return site;
  for (const nlohmann::json& listener : root.value("listen", nlohmann::json::array())) {
    site.is_site_agent |= listener.contains("serves") && listener["serves"] == "site";
  }
  const auto dir = root.find("service_dir");
  if (dir == root.end() || !dir->is_string()) return site;
  const auto urls = internal::ReadOptionalUrls(dir->get<std::string>(), internal::kSiteUrlsFile);
  if (!urls.ok()) return urls.status();
  if (urls->empty()) return site;
  const absl::StatusOr<server::Url> url = server::ParseUrl(urls->front());
  if (!url.ok()) {
    return absl::InvalidArgumentError(fmt::format(
        "the file `{}` of service_dir: {}", internal::kSiteUrlsFile, base::Message(url.status())));
  }
  return SiteSettings{true, dir->get<std::string>(), url->port, url->host.contains(':')};
}

void MakeNeutral(internal::ConfigFields& fields, PrefixOptions& prefix) {
  for (const char* name :
       {"policy", "max_age", "at_least", "reduced_after", "disk_dir", "keep_generations",
        "memory_only", "hold_if_deletes", "hold_if_grows", "ignore_accept", "trials", "defaults",
        "forget_when_denied", "check", "files", "linearizable", "workers_kv"}) {
    if (!fields.Exclude(name)) continue;
    fields.Fail(name,
                "does not apply to a site agent, which passes on all data as it is: set it where "
                "the data is read");
  }
  // Each reader has its own limit, and one prefix here may hold those of many.
  constexpr size_t kNoSizeLimit = 1'000'000'000'000;
  const size_t max_bytes = fields.Has("max_bytes") ? prefix.policy.max_bytes() : kNoSizeLimit;
  const std::string load_class = prefix.policy.class_name();
  const absl::Duration cluster_wait = prefix.policy.cluster_wait();
  prefix.policy = Policy::Latest();
  prefix.policy.NoTrials().MaxBytes(max_bytes).Class(load_class).ClusterWait(cluster_wait);
}

void AddSiteCertificates(const SiteSettings& site, const ClientOptions& client,
                         ListenerConfig& listener) {
  server::TlsOptions& tls = listener.tls;
  if (!listener.url.tls) return;
  if (!site.service_dir.empty() && tls.cert_file.empty() && tls.key_file.empty()) {
    tls.cert_file = site.service_dir + "/server.crt";
    tls.key_file = site.service_dir + "/server.key";
  }
  if (tls.trusted_ca_file.empty() && !client.tls.cert_file.empty())
    tls.trusted_ca_file = client.tls.ca_file;
}

absl::Status CompleteSiteAgent(const SiteSettings& site, Config& config) {
  std::vector<ListenerConfig>& listeners = config.listeners;
  if (std::ranges::none_of(listeners, &ListenerConfig::is_site)) {
    ListenerConfig& listener = listeners.emplace_back();
    listener.url = {.host = site.is_ipv6 ? "::" : "0.0.0.0", .port = site.port, .tls = true};
    listener.is_site = listener.health_only = true;
    AddSiteCertificates(site, config.client, listener);
  }
  const auto serves_programs = [](const ListenerConfig& one) {
    return !one.health_only || !one.accounts.empty();
  };
  if (std::ranges::count_if(listeners, &ListenerConfig::is_site) > 1 ||
      std::ranges::any_of(listeners, serves_programs)) {
    return absl::InvalidArgumentError(
        R"(a site agent has one listener with "serves": "site", and all others need "serves": )"
        R"("health": run another agent for the programs of this machine)");
  }
  if (config.client.prefixes.empty())
    return absl::InvalidArgumentError("a site agent needs at least one prefix");
  config.client.site_agents.clear();
  config.is_site_agent = true;
  return absl::OkStatus();
}

}  // namespace holdfast::agent
