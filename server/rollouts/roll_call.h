// What the leader knows about the mirrors of one rollout in one round. The verdicts on a trial and
// on a watch (controller.h) are both made from it. Pure.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "server/rollouts/controller.h"

namespace holdfast::server {

// Adds the censuses of a round to the memory.
void Remember(const ControllerRound& round, ControllerMemory* memory);

std::string DescribeMirror(const v1::Census::Mirror& said);
std::string MirrorsText(int64_t count);

class RollCall {
 public:
  using Said = v1::Census::Mirror;
  using Mirror = ControllerMemory::Mirror;
  using Group = std::vector<const Mirror*>;

  // The arguments outlive it.
  RollCall(const v1::Rollout& rollout, const ControllerMemory& memory, absl::Duration now);

  const Mirror* Find(uint64_t id) const;
  absl::Duration QuietFor(const Mirror& mirror) const { return now_ - mirror.heard_at; }
  // It has neither left nor failed.
  static bool IsRunning(const Mirror& mirror) { return mirror.said.state() < Said::LEFT; }
  bool IsAlive(const Mirror& mirror) const;
  bool IsAble(const Mirror& mirror) const {
    return IsAlive(mirror) && mirror.said.state() != Said::UNABLE;
  }
  // It has run for so long that it is unlikely to be a short job.
  bool IsSteady(const Mirror& mirror) const;
  // Its member responds, and has not heard from it lately.
  bool IsMissed(const Mirror& mirror) const;
  // It has been missed for so long that it is taken to have crashed or to hang. The time counts
  // only while this leader and the mirror's member were able to hear it.
  bool IsLost(const Mirror& mirror) const;

  // All mirrors but the canaries, by their kind.
  const std::map<uint32_t, Group>& kinds() const { return kinds_; }
  // These have rejected the change, or have marked it bad.
  const Group& objectors() const { return objectors_; }
  std::string ObjectionText() const;

  // Counts the mirrors that are alive, and describes those in `groups` and the unable ones.
  void Describe(const std::vector<Group>& groups, v1::RolloutProgress* progress) const;

 private:
  const v1::Rollout& rollout_;
  const ControllerMemory& memory_;
  const absl::Duration now_;
  std::map<uint32_t, Group> kinds_;
  Group objectors_;
};

// The same for all mirrors of one client, which are lost together.
inline uint64_t ClientOf(const v1::Census::Mirror& said) {
  return said.client() != 0 ? said.client() : said.id();
}
int64_t CountClients(const RollCall::Group& mirrors);

// Why a rollout is stopped for these mirrors, which have crashed or are lost.
std::string LossText(const RollCall::Group& mirrors);

}  // namespace holdfast::server
