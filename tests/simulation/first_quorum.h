// Judges what a restored member does for library clients before its first quorum. It must serve
// them as any member without a quorum does (G16), and must take no mirror back to the backup (G5).
#pragma once

#include <functional>
#include <string>

#include "holdfast/client.h"
#include "tests/simulation/dice.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {

// A process with a library client that mirrors one key, for as long as this object exists.
class RestoreWitness {
 public:
  static constexpr const char* kKey = "/witness/name";
  static constexpr const char* kUnmirroredKey = "/witness-reads";
  // The value of both keys in the backup, and the one that kKey gets afterwards.
  static constexpr const char* kSaved = "saved";
  static constexpr const char* kLost = "lost";

  RestoreWitness(World& world, Host* host);
  ~RestoreWitness();
  RestoreWitness(const RestoreWitness&) = delete;
  RestoreWitness& operator=(const RestoreWitness&) = delete;

  // What the mirror and a stale read have returned last, or their errors.
  const std::string& mirrored() const { return mirrored_; }
  const std::string& stale_read() const { return stale_read_; }

 private:
  int Run(const World& world);

  bool stops_ = false;
  std::string mirrored_;
  std::string stale_read_;
  const Process* const process_;
};

// Call this while one restored member runs alone. `running` has read kLost from the old store.
// `start_others` returns once the restored store has a quorum.
void JudgeFirstQuorum(World& world, Dice& dice, const RestoreWitness& running,
                      const std::function<void()>& start_others);

}  // namespace holdfast::simulation
