// Combines the two sources of a mirror's override, which replaces some values on an operator's
// request: the file in the mirror's own cache directory, and the agent that feeds the mirror. The
// agent also passes on the keys that it has withdrawn, which means that it no longer serves them.
//
// A mirror is an in-memory copy of a prefix, and the agent is a local proxy that can feed it in
// place of the cluster. The class is not thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <utility>

#include "client/core/override_layer.h"
#include "client/disk/override_file.h"
#include "client/versions/version_store.h"
#include "holdfast/client.pb.h"

namespace holdfast::internal {

class Overrides {
 public:
  // Returns both overrides merged. Where both have a key, the mirror's own file wins.
  Override Combined() const { return Combine(from_agent_, own_); }
  const Override& own() const { return own_; }
  // Returns the id of the last override from the agent, or 0 if there is none.
  uint64_t id_of_agent() const { return id_of_agent_; }
  // Returns the keys that the agent has withdrawn, or null if there are none. The empty key stands
  // for all keys.
  const std::shared_ptr<const WithdrawnKeys>& withdrawn_by_agent() const { return withdrawn_; }

  void SetOwn(Override file) { own_ = std::move(file); }
  // Stores the part of the agent's override that is under `prefix`. Returns false if neither the
  // previous nor the new override has keys there.
  bool SetFromAgent(const v1::LoadHead::Override& received, std::string_view prefix);

 private:
  Override own_;
  Override from_agent_;
  uint64_t id_of_agent_ = 0;
  std::shared_ptr<const WithdrawnKeys> withdrawn_;
};

}  // namespace holdfast::internal
