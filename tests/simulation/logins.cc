// A service that checks its users' accounts. Logins must work for as long as its policy allows
// (G16), a disabled user must stay out (G6), and a new API key must work at once (G17).
#include <fstream>

#include "absl/strings/ascii.h"
#include "client/accounts/user_changes.h"
#include "holdfast/accounts.h"
#include "holdfast/client.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

const State kLoginAfterHours("a user logs in after an hour without the cluster");
const State kLoginFromDisk("a user logs in to a service that has started from its disk");
// Only the first logins of a process come with a new API key, so that long runs stay quick.
constexpr int kNewKeysPerProcess = 10;

// It outlives the service's processes.
class LoginService {
 public:
  explicit LoginService(World& world) : world_(world) {}

  void RunProcess() {
    world_.logins.process = ThisProcess();
    ClientOptions options = world_.LibraryOptions();
    options.prefixes = {{kAccounts, Policy::FailClosedAfter(kLoginAgeMax)}, {kSigningKeys}};
    const auto client = Client::Open(options);
    if (!client.ok()) return CheckAdmitted(client.status());
    const auto accounts = Accounts::Open(client->get(), kAccounts);
    if (!accounts.ok()) return CheckAdmitted(accounts.status());
    for (int new_keys = 0; !world_.settling; Sleep(absl::Seconds(1))) {
      CheckAdmitted(LogIn(**accounts));
      // The refusals of the disabled user may use up the budget for confirmations.
      if (new_keys < kNewKeysPerProcess && world_.IsHealthy(Now(), Now()) &&
          world_.logins.disabling_at == kNever) {
        ++new_keys;
        CheckNewKey(**accounts);
      }
      if (world_.logins.disabled_at != kNever) CheckRefused(**accounts);
    }
  }

 private:
  absl::Status LogIn(const Accounts& accounts) {
    const absl::StatusOr<Identity> who = accounts.CheckPassword("customer", kPassword);
    if (!who.ok()) return who.status();
    first_login_at_ = std::min(first_login_at_, Now());
    current_at_ = std::max(current_at_, Now() - who->fresh.MaxAge());
    if (who->fresh.MaxAge() > absl::Hours(1)) kLoginAfterHours.Reach();
    if (who->fresh.source() == Source::kDisk) kLoginFromDisk.Reach();
    Judge<"G6/login-outlasts-policy">().Expect(who->fresh.MaxAge() < kLoginAgeMax + kLoginAgeMargin,
                                               "the accounts were {} old",
                                               SecondsText(who->fresh.MaxAge()));
    const absl::StatusOr<std::string> session = accounts.IssueSession(*who, absl::Hours(1));
    absl::Status status =
        session.ok() ? accounts.CheckSession(*session).status() : session.status();
    status.Update(accounts.CheckApiKey(world_.logins.api_key).status());
    return status;
  }

  // The writer has no mirror, so nothing waits for that of `accounts`.
  void CheckNewKey(const Accounts& accounts) const {
    const Moment began = Now();
    const auto writer = Client::Open(world_.LibraryOptions());
    if (!writer.ok()) return;
    internal::AccountStore store(writer->get(), {.prefix = kAccounts});
    const auto key = internal::CreateApiKey(store, "customer", {});
    if (!key.ok()) return;
    const absl::Status status = accounts.CheckApiKey(key->text).status();
    Judge<"G17/new-api-key-is-refused">()
        .Unless(!world_.IsHealthy(began, Now()) || !world_.AreSiteAgentsHealthy(began, Now()),
                kDuringFault)
        .Expect(status.ok(), "{}", status.ToString());
  }

  void CheckAdmitted(const absl::Status& status) const {
    const bool is_healthy = world_.IsHealthy(Now(), Now());
    Judge<"G16/login-fails">()
        .Unless(!is_healthy && Now() < first_login_at_ + kCachingTime, "it has never had the data")
        .Unless(!is_healthy && Now() > current_at_ + kLoginAgeMax - kLoginAgeMargin,
                "its data is older than its policy allows")
        .Unless(!is_healthy && absl::IsFailedPrecondition(status) &&
                    world_.StoreDuring(current_at_, Now()) == nullptr,
                "its store was replaced, and the new one may not have proven an age yet")
        .Unless(!is_healthy && world_.logins.host->read_only,
                "it could not keep its disk cache current")
        .Expect(status.ok(), "{}", status.ToString());
  }

  void CheckRefused(const Accounts& accounts) {
    const Logins& logins = world_.logins;
    const absl::Status status = accounts.CheckApiKey(logins.leaver_key).status();
    const Moment due = Now() - kRevocationTime;
    Judge<"G6/disabled-user-logs-in">()
        .Unless(world_.StoreDuring(logins.disabling_at, Now()) == nullptr, kBetweenStores)
        .Unless(!has_refused_ && (logins.disabled_at > due || !world_.IsHealthy(due, Now())),
                "the change of access may still be on its way")
        .Expect(!status.ok(), "the account was disabled at {}", SecondsText(logins.disabled_at));
    has_refused_ = has_refused_ || absl::IsUnauthenticated(status);
  }

  World& world_;
  Moment first_login_at_ = kNever;
  Moment current_at_ = -kNever;  // The last time at which its data was certainly current.
  bool has_refused_ = false;
};

}  // namespace

void SetUpAccounts(World& world) {
  if (!world.settings.accounts) return;
  const auto run = [&world](const std::vector<std::string>& command) {
    CommandResult result;
    world.Require("the accounts", [&] { return (result = world.RunQuietly(command)).ok(); });
    return std::string(absl::StripAsciiWhitespace(result.output));
  };
  std::ofstream("operator/account-password") << kPassword;
  run({"accounts", "signer"});
  for (const char* user : {"customer", "leaver"})
    run({"accounts", "add", user, "--cost=4", "--scopes=read",
         "--new-user-password-file=operator/account-password"});
  world.logins.api_key = run({"accounts", "key", "customer"});
  world.logins.leaver_key = run({"accounts", "key", "leaver"});
}

void StartLoginService(World& world, Dice dice) {
  Host* const host = world.logins.host = world.AddClientHost("login", dice);
  host->may_lose_power = true;
  LogStory("starts {}", host->name);
  Spawn([&world, host] {
    for (LoginService service(world); !world.settling; Sleep(absl::Seconds(1)))
      RunProcess(host, [&service] { service.RunProcess(); });
  });
}

void DisableAccount(World& world, Dice /*dice*/) {
  if (!world.settings.accounts || world.logins.disabled_at != kNever) return;
  const Moment began = world.logins.disabling_at = Now();
  const CommandResult result = world.Run({"accounts", "disable", "leaver"});
  if (result.ok()) {
    // The command waits for mirrors, and their deadlines run from the commit.
    const auto& versions = world.cluster.store().timeline.VersionsOf("/accounts/users/leaver");
    const bool is_seen = !versions.empty() && !versions.back().loaded &&
                         versions.back().seen_at >= began &&
                         world.StoreDuring(began, Now()) != nullptr;
    world.logins.disabled_at = is_seen ? versions.back().seen_at : Now();
  }
  Judge<"G19/revocation-is-refused">()
      .Unless(!world.IsHealthy(began, Now()), kDuringFault)
      .When(world.MayLackSpace(Now() - kHealingTime, Now()), "store-is-full")
      .Expect(result.ok(), "{}", result.errors);
}

void MakeLoginCacheReadOnly(World& world, Dice /*dice*/) {
  if (world.logins.host == nullptr) return;
  LogStory("makes the disk of {} read-only", world.logins.host->name);
  world.logins.host->read_only = true;
}

}  // namespace holdfast::simulation
