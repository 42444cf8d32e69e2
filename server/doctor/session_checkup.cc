#include "server/doctor/session_checkup.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/user_text.h"
#include "server/apply/session_census.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"

namespace holdfast::server {
namespace {

// A table from which sessions are being dropped is above this too.
constexpr uint64_t kCrowdedSessions = kSessionsMax / 5 * 4;
constexpr size_t kHoldersNamedMax = 3;
constexpr uint64_t kSessionIdleMs = 60'000;

struct SessionHolders {
  // The number of sessions and the user's id, largest first. The id is 0 while auth is off.
  std::vector<std::pair<uint64_t, uint64_t>> largest;
  uint64_t idle = 0;
};

absl::StatusOr<SessionHolders> FindSessionHolders(const storage::MvccStore::View& view,
                                                  uint64_t now_ms) {
  SessionHolders holders;
  std::map<uint64_t, uint64_t> by_user;
  const absl::Status scanned =
      ForEachSession(view, [&](uint64_t /*id*/, const SessionRecord& session) {
        ++by_user[session.owner];
        if (now_ms - session.used_ms >= kSessionIdleMs) ++holders.idle;
      });
  if (!scanned.ok()) return scanned;
  for (const auto& [user, count] : by_user) holders.largest.emplace_back(count, user);
  std::ranges::sort(holders.largest, std::greater());
  holders.largest.resize(std::min(holders.largest.size(), kHoldersNamedMax));
  return holders;
}

std::string SessionHolderText(const AuthTables& auth, uint64_t user_id) {
  if (user_id == 0) return "clients without a login, which only authentication could tell apart";
  const UserRecord* const user = auth.FindUser(user_id);
  return user != nullptr ? "user " + base::EscapeForMessage(user->name()) : "a deleted user";
}

}  // namespace

void CheckWriteSessions(const MemberContext& member, const MetricsRegistry& metrics,
                        Problems* problems) {
  const std::shared_ptr<storage::MvccStore> store = member.machine->store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  const absl::StatusOr<SessionClockRecord> clock = ReadSessionClock(*view);
  if (!clock.ok() || clock->sessions < kCrowdedSessions) return;
  const absl::StatusOr<SessionHolders> holders = FindSessionHolders(*view, clock->now_ms);
  member.StopIfDamaged(holders.status());
  if (!holders.ok() || holders->largest.empty()) return;

  std::string text =
      fmt::format("{} of at most {} write sessions are open", clock->sessions, kSessionsMax);
  if (holders->idle > 0) text += fmt::format(", {} have been idle for a minute", holders->idle);
  for (const MetricSample& dropped : metrics.Read("holdfast_write_sessions_dropped_total")) {
    if (dropped.value > 0) text += fmt::format(", and {:.0f} were dropped", dropped.value);
  }
  const std::shared_ptr<const AuthTables> auth = member.machine->auth();
  const char* separator = ": ";
  for (const auto& [count, user_id] : holders->largest) {
    text += fmt::format("{}{} belong to {}", std::exchange(separator, "; "), count,
                        SessionHolderText(*auth, user_id));
  }
  const UserRecord* const user = auth->FindUser(holders->largest.front().second);
  const std::string subject = user != nullptr ? base::EscapeForMessage(user->name()) : "";
  AddProblem({.kind = "sessions",
              .subject = subject,
              .text = text,
              .advice = "Writes continue. Have short-lived processes close their clients. "
                        "This shows who writes, and from where",
              .command = "holdfastctl history"},
             problems);
}

}  // namespace holdfast::server
