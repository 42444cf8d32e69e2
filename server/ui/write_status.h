// Finds out what the connected mirrors have done with a write (OverviewRequest.write). Each member
// groups its own mirrors, and the member that was asked merges the groups. Those two block.
#pragma once

#include <string>

#include "holdfast/overview.pb.h"
#include "server/request/admission.h"
#include "server/request/client_table.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Returns the name and the address of a client, as an example for an operator.
std::string DescribeClient(const v1::ReportRequest& client, const std::string& peer);

v1::WriteStatus LocalWriteStatus(const MemberContext& member, ClientTable& clients,
                                 const v1::WriteQuery& query);

// `all` has the groups of all members. The result counts each mirror once, by its newest report,
// and has only what `caller` may see.
v1::WriteStatus MergeWriteStatus(const MemberContext& member, const CallerPermissions& caller,
                                 const v1::WriteQuery& query, v1::WriteStatus all);

}  // namespace holdfast::server
