#include "server/request/slow_requests.h"

#include "base/log.h"
#include "base/log_limit.h"
#include "base/user_text.h"
#include "server/apply/state_machine.h"
#include "server/rights/auth_tables.h"

namespace holdfast::server {

void LogSlowRequest(const MemberContext& member, std::string_view method, const Caller& caller,
                    std::string_view peer, absl::Duration took) {
  static base::LogLimit limit;
  const auto suppressed = limit.Allow();
  if (!suppressed.has_value()) return;
  const std::shared_ptr<const AuthTables> tables = member.machine->auth();
  const UserRecord* const user = tables->FindUser(caller.user_id);
  LOG_WARN("slow request: {} from {}{} took {} ms{}", method,
           user != nullptr ? "user " + base::EscapeForMessage(user->name()) + " at " : "", peer,
           absl::ToInt64Milliseconds(took), base::SuppressedSuffix(*suppressed));
}

}  // namespace holdfast::server
