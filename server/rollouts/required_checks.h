// Decides whether a required check has met the change (Rollout D11). Such a check sends requests to
// test instances, which are the mirrors of an earlier step LABEL:all, and it may restart them. Its
// result says nothing about the change if one of them has served the committed data meanwhile. This
// code is pure.
#pragma once

#include <string>

#include "server/rollouts/fleet_status.h"

namespace holdfast::server {

// Returns what the check has to wait for before it starts, or an empty string.
std::string WhatKeepsCheckFromStarting(const FleetStatus& fleet);

struct CheckValidity {
  std::string waits_for = {};  // If this is not empty, it is too early to tell.
  std::string flaw = {};       // If this is not empty, the result does not count.
};
// Judges the check of the current step. REQUIRES: its canaries have accepted the change.
CheckValidity JudgeCheck(const FleetStatus& fleet);

}  // namespace holdfast::server
