// Two site agents that feed the mirrors of all other machines, their faults, and new machines that
// start from them (G16). The rules are in docs/internals/site-agents.md.
#include <fmt/ranges.h>

#include <algorithm>
#include <filesystem>

#include "holdfast/accounts.h"
#include "holdfast/client.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/values.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr absl::Duration kSitePoll = absl::Milliseconds(100);
// A site agent has loaded its prefixes this long after its start, or after it is reconnected.
constexpr absl::Duration kSiteStartTime = absl::Seconds(8);
// Without faults, a change is at a site agent this long after its acknowledgement.
constexpr absl::Duration kSiteLag = absl::Milliseconds(400);
// A new machine starts within this time, even if it has to wait for one silent site agent.
constexpr absl::Duration kNewMachineStartTime = absl::Seconds(10);

const State kStartsWithoutMembers("a new machine starts while all members are down");
const State kStartsFromRestartedSite("a new machine starts from a site agent's disk");

// Clients also mirror other prefixes, and have to get those from the members.
std::string SiteAgentFile(const World& world, const Host& host) {
  const std::array prefixes = {kData,     kConfig,   kCredentials, kAccounts, kSigningKeys,
                               kSessions, kFollowed, "/kv/",       "/fleet/"};
  return fmt::format(R"({{"endpoints": ["{}"], "disk_dir": "{}/cache", "name": "site",
                          "listen": [{{"address": "0.0.0.0:{}", "serves": "site"}}],
                          "prefixes": [{{"prefix": "{}"}}]}})",
                     fmt::join(world.cluster.Endpoints(), R"(", ")"), host.name, kSiteAgentPort,
                     fmt::join(prefixes, R"("}, {"prefix": ")"));
}

bool ServesSince(const SiteAgent& site, Moment since) {
  return site.process != nullptr && site.process->alive() && site.started_at < since &&
         !site.down.Overlap(since, Now());
}

void SuperviseSiteAgent(const World& world, SiteAgent& site) {
  static constexpr bool kNeverAskedToStop = false;
  for (;; Sleep(kSitePoll)) {
    const Moment since = Now() - kSiteStartTime;
    if (ServesSince(site, since) && !site.cut_off.Overlap(since, Now()) &&
        world.IsHealthy(since, Now()))
      site.current_at = Now() - kSiteLag;
    if (site.down.Overlap(Now(), Now()) || (site.process != nullptr && site.process->alive()))
      continue;
    site.started_at = Now();
    site.process = StartProcess(site.host, site.host->name, [&] {
      return RunAgent(SiteAgentFile(world, *site.host), kNeverAskedToStop);
    });
  }
}

void CutOffFromMembers(World& world, const std::vector<SiteAgent*>& sites, absl::Duration length) {
  const OperatorLock lock(world.cutting);
  std::deque<Periods::Scope> periods;
  for (SiteAgent* const site : sites) {
    LogStory("cuts {} off from the members for {}", site->host->name, SecondsText(length));
    periods.emplace_back(site->cut_off);
    for (const Member& member : world.cluster.machines()) {
      SetLinkCut(site->host, member.host, true);
      SetLinkCut(member.host, site->host, true);
    }
  }
  Sleep(length);
  HealLinks();
}

void TakeDown(const std::vector<SiteAgent*>& sites, const std::string& how, absl::Duration length) {
  std::deque<Periods::Scope> periods;
  for (SiteAgent* const site : sites) {
    LogStory("takes {} down for {} ({})", site->host->name, SecondsText(length), how);
    periods.emplace_back(site->down);
    if (how == "pause") Pause(site->process);
    if (how == "reboot") CutPower(site->host);
    if (how == "kill" || how == "wipe") Kill(site->process);
    if (how != "wipe") continue;
    std::filesystem::remove_all(site->host->name + "/cache");
    site->current_at = -kNever;
  }
  Sleep(length);
  for (const SiteAgent* const site : sites) {
    if (how == "pause") Resume(site->process);
    if (how == "reboot") Boot(site->host);
  }
}

// One start of a service on a machine that has no cache.
class NewMachine {
 public:
  explicit NewMachine(World& world) : world_(world) {}

  void Run() {
    ClientOptions options = world_.LibraryOptions();
    options.prefixes = {{kConfig, Policy::Latest().NoTrials()}};
    if (world_.settings.accounts) {
      options.prefixes.push_back({kAccounts, Policy::FailClosedAfter(kLoginAgeMax)});
      options.prefixes.push_back({kSigningKeys});
    }
    const absl::StatusOr<std::unique_ptr<Client>> client = Client::Open(options);
    if (!CheckStarts(client.status())) return;
    const Result<MirrorSnapshot> read = (*client)->mirror(kConfig)->Snapshot();
    if (!CheckStarts(read.status())) return;
    Record(*read);
    if (world_.settings.accounts) LogIn(client->get());
    if (std::ranges::any_of(world_.cluster.machines(), &Member::running)) return;
    kStartsWithoutMembers.Reach();
    const auto has_restarted = [](const SiteAgent& one) { return one.started_at > one.current_at; };
    if (std::ranges::all_of(world_.sites, has_restarted)) kStartsFromRestartedSite.Reach();
  }

 private:
  // Returns whether `status` is OK.
  bool CheckStarts(const absl::Status& status) const {
    Moment current_at = world_.IsHealthy(began_, Now()) ? began_ : -kNever;
    for (const SiteAgent& site : world_.sites) {
      if (ServesSince(site, began_ - kSiteStartTime))
        current_at = std::max(current_at, site.current_at);
    }
    Judge<"G16/new-machine-cannot-start">()
        .Unless(current_at == -kNever, "no running site agent has the data")
        .Unless(world_.StoreDuring(current_at, Now()) == nullptr, kBetweenStores)
        .Unless(world_.skips.Overlap(began_, Now()), "time was skipped during the start")
        .Unless(Now() > current_at + kLoginAgeMax - kLoginAgeMargin,
                "its data is older than its policy allows")
        .Expect(status.ok() && Now() - began_ < kNewMachineStartTime, "after {}: {}",
                SecondsText(Now() - began_), status.ToString());
    return status.ok();
  }

  // The checkers of all reads compare the values and their age with the timelines.
  void Record(const Read<MirrorSnapshot>& read) const {
    const Freshness& fresh = read.fresh;
    ObservedRead& reading = world_.seen.reads.emplace_back(ObservedRead{
        .user = "the mirror of " + ThisProcess()->name,
        .path = ThisProcess()->name,
        .range = kConfig,
        .began = Now(),
        .ended = Now(),
        .revision = static_cast<int64_t>(fresh.revision()),
        .from_mirror = true,
        .age = fresh.proof() == Proof::kProven ? fresh.MaxAge() : absl::InfiniteDuration()});
    for (const Entry& entry : read.value.Entries())
      reading.values[entry.key] = AbbreviateValue(entry.value);
  }

  void LogIn(Client* client) const {
    const auto accounts = Accounts::Open(client, kAccounts);
    if (!CheckStarts(accounts.status())) return;
    if (!CheckStarts((*accounts)->CheckPassword("customer", kPassword).status())) return;
    const Logins& logins = world_.logins;
    if (logins.disabled_at == kNever) return;
    const bool is_at_sites = std::ranges::all_of(
        world_.sites, [&](const SiteAgent& site) { return site.current_at > logins.disabled_at; });
    const Moment due = Now() - kRevocationTime;
    Judge<"G6/new-machine-admits-disabled-user">()
        .Unless(world_.StoreDuring(logins.disabling_at, Now()) == nullptr, kBetweenStores)
        .Unless(!is_at_sites && (logins.disabled_at > due || !world_.IsHealthy(due, Now())),
                "the change of access may still be on its way")
        .Expect(!(*accounts)->CheckApiKey(logins.leaver_key).ok(), "the account was disabled at {}",
                SecondsText(logins.disabled_at));
  }

  World& world_;
  const Moment began_ = Now();
};

}  // namespace

void SetUpSiteAgents(World& world, Dice dice) {
  if (!world.settings.site_agents) return;
  for (int i = 0; i < 2; ++i) {
    SiteAgent& site = world.sites.emplace_back();
    site.host = world.AddClientHost("site", dice);
    site.host->may_lose_power = true;
    Spawn([&world, &site] { SuperviseSiteAgent(world, site); });
  }
  Sleep(kSiteStartTime);
}

void DisturbSiteAgents(World& world, Dice dice, const StepOptions& options) {
  std::vector<SiteAgent*> sites;
  for (SiteAgent& site : world.sites) {
    if (ServesSince(site, Now())) sites.push_back(&site);
  }
  if (sites.size() > 1 && options.Text("which") == "one") sites = {dice.Pick(sites)};
  if (options.Text("how") == "cut-off")
    return CutOffFromMembers(world, sites, options.Time("length"));
  TakeDown(sites, options.Text("how"), options.Time("length"));
}

void StartNewMachine(World& world, Dice dice) {
  Host* const host = world.AddClientHost("new", dice);
  LogStory("starts {} with an empty disk", host->name);
  RunProcess(host, [&world] { NewMachine(world).Run(); });
}

}  // namespace holdfast::simulation
