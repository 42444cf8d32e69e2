// Finds the keys that a write has deleted and that connected mirrors hold as live values, which
// are the keys that a service keeps parsed (WriteStatus.live_keys). Both functions block.
#pragma once

#include "holdfast/overview.pb.h"
#include "server/request/admission.h"
#include "server/request/client_table.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Adds those of this member's mirrors to `status`.
void AddLocalLiveKeys(const MemberContext& member, ClientTable& clients,
                      const v1::WriteQuery& query, v1::WriteStatus* status);

// `status` has the keys of all members. Afterwards it has each key once, and only what `caller` may
// see.
void MergeLiveKeys(const CallerPermissions& caller, v1::WriteStatus* status);

}  // namespace holdfast::server
