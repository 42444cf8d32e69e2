// What a mirror has received and does not serve, for the two readers that must not miss a
// revocation: the accounts reader and the agent. Each function returns the successor of `last`.
#pragma once

#include "client/mirror/excused.h"
#include "client/mirror/refused_set.h"
#include "client/mirror/version.h"

namespace holdfast::internal {

// Notes the keys that have changed in a step that `rule` would have let through by itself.
RefusedSet HeldBackForAdopter(const RefusedSet& last, const Version& head, const Guard& rule);
// Notes the keys that the first rejected revision has deleted, until they are written again.
RefusedSet HeldBackForAgent(const RefusedSet& last, const Version& head, const Version& served);

}  // namespace holdfast::internal
