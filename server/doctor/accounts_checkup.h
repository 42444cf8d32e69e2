// Finds the accounts that no guard protects against a mass deletion (Accounts U4).
#pragma once

#include <vector>

#include "holdfast/overview.pb.h"
#include "server/doctor/diagnosis.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Examines the default prefix of accounts, and each prefix that a client in `checkups` mirrors as
// accounts or with a fail-closed policy. It reads at most one record of each.
Problems FindUnguardedAccounts(const MemberContext& member,
                               const std::vector<v1::Checkup>& checkups);

}  // namespace holdfast::server
