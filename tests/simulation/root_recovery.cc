// A step in which operators vote for requests to recover the root password. The password may be
// recovered only by a majority of the members, and only for one request that is newer than root's
// current password (G6).
#include <array>
#include <fstream>
#include <set>

#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

constexpr int kVotes = 7;

const State kRootRecovered("a majority recovers the root password");

}  // namespace

void RecoverRootPassword(World& world, Dice dice) {
  // This counts as a fault, because all clients log in as root and must log in again.
  const Periods::Scope fault(world.faults);
  const OperatorLock lock(world.recovering);
  const Periods::Scope change(world.token_changes);
  // All requests have the password that the clients know.
  const std::string password = "operator/" + world.NewValue("password");
  std::ofstream(password) << kPassword;
  std::array<std::string, 2> requests;
  for (std::string& request : requests) {
    request = "operator/" + world.NewValue("request");
    if (!world
             .Run({"auth", "recover", "--new", "--request", request, "--new-user-password-file",
                   password})
             .ok())
      return;
  }
  std::map<std::string, std::set<const Member*>> voters;
  bool is_recovered = false;
  for (int i = 0; i < kVotes; ++i) {
    const std::string& request = requests.at(dice.Below(requests.size()));
    const Member* const member = dice.Pick(world.cluster.Members());
    voters[request].insert(member);
    const CommandResult result =
        world.Run({"auth", "recover", "--request", request, "--data-dir", member->DataDir()});
    if (!result.output.starts_with("recovered: root has the new password")) continue;
    kRootRecovered.Reach();
    Judge<"G6/root-is-recovered-wrongly">().Expect(
        2 * voters[request].size() > world.cluster.Members().size() && !is_recovered,
        "{} took effect with {} votes{}", request, voters[request].size(),
        is_recovered ? ", after another recovery" : "");
    is_recovered = true;
  }
}

}  // namespace holdfast::simulation
