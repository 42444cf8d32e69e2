// The two sources of a mirror's override: the file in its own cache directory, and the agent that
// feeds it. The agent also passes on the keys that it has withdrawn.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <utility>

#include "client/disk/override_file.h"
#include "client/mirror/operators_layer.h"
#include "client/versions/version_store.h"
#include "holdfast/client.pb.h"

namespace holdfast::internal {

class Overrides {
 public:
  // Where both name a key, the mirror's own file counts.
  Override Combined() const { return Combine(of_agent_, own_); }
  uint64_t id_of_agent() const { return id_of_agent_; }
  // Null if there are none.
  const std::shared_ptr<const WithdrawnKeys>& withdrawn_by_agent() const { return withdrawn_; }

  void TakeOwn(Override file) { own_ = std::move(file); }
  // Takes the keys under `prefix`. Returns false if the agent had and has no values for them.
  bool TakeFromAgent(const v1::LoadHead::Override& told, std::string_view prefix);

 private:
  Override own_;
  Override of_agent_;
  uint64_t id_of_agent_ = 0;
  std::shared_ptr<const WithdrawnKeys> withdrawn_;
};

}  // namespace holdfast::internal
