// A cluster of one member beside the run's own: a staging cluster, a drill or a restored copy. It
// has no timeline and no service manager.
#pragma once

#include <string>
#include <vector>

#include "tests/simulation/world.h"

namespace holdfast::simulation {

class LoneMember {
 public:
  // Uses a new data directory on `host`, or on a new machine if that is null.
  explicit LoneMember(World& world, Host* host = nullptr);
  ~LoneMember() { Stop(); }
  LoneMember(const LoneMember&) = delete;
  LoneMember& operator=(const LoneMember&) = delete;

  // Runs `snapshot restore` into the data directory, with these further arguments.
  CommandResult Restore(const std::string& backup, std::vector<std::string> arguments);
  // Starts the member, and waits until it is ready.
  void Start(std::vector<std::string> flags = {});
  void Stop() { Cluster::Disable(&member_); }

  CommandResult Run(const std::vector<std::string>& arguments) {
    return world_.RunAt(member_.Address(), arguments);
  }
  // Returns the keys of a prefix. The run ends with a violation if they cannot be read.
  Values Read(const std::string& prefix);
  const Member& member() const { return member_; }
  std::string DataDir() const { return member_.name() + "/" + directory_; }

 private:
  World& world_;
  const std::string directory_;  // Also the cluster's token.
  Member member_;
};

}  // namespace holdfast::simulation
