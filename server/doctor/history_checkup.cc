#include "server/doctor/history_checkup.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <limits>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/shell_line.h"
#include "base/user_text.h"
#include "protocol/prefix_limits.h"
#include "replication/raft_node.h"
#include "server/apply/limit_rules.h"
#include "server/apply/state_machine.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kWideLimits = "wide-limits";

// Returns the bytes per second that the limits admit at one member, which may be infinite.
double ByteRateOf(const v1::PrefixLimits& limits) {
  double rate = std::numeric_limits<double>::infinity();
  if (limits.has_max_bytes_per_second()) rate = static_cast<double>(limits.max_bytes_per_second());
  if (!limits.has_max_writes_per_second() || !limits.has_max_value_bytes()) return rate;
  const double put_bytes =
      static_cast<double>(limits.max_value_bytes()) + protocol::kPutOverheadBytes;
  return std::min(rate, put_bytes * static_cast<double>(limits.max_writes_per_second()));
}

// A write must pass the limits of all prefixes that contain its key.
bool IsInsideRate(const LimitRules::Rule& rule) {
  for (const LimitRules::Rule* outer = rule.outer; outer != nullptr; outer = outer->outer) {
    if (std::isfinite(ByteRateOf(outer->limits))) return true;
  }
  return false;
}

std::string LimitCommand(const std::string& prefix, std::string_view rate) {
  // An escaped prefix would name other keys.
  return base::ShellLine("holdfastctl rule set",
                         base::EscapeForMessage(prefix) == prefix ? prefix : "PREFIX",
                         fmt::format("--max-byte-rate {}", rate));
}

void CheckMissingRates(const LimitRules& rules, Problems* problems) {
  for (const LimitRules::Rule& rule : rules.rules()) {
    const v1::PrefixLimits& limits = rule.limits;
    const bool limits_writers = limits.has_max_bytes() || limits.has_max_keys() || HasRate(limits);
    if (!limits_writers || std::isfinite(ByteRateOf(limits)) || IsInsideRate(rule)) continue;
    const std::string prefix = base::EscapeForMessage(rule.prefix());
    AddProblem({kWideLimits, prefix,
                fmt::format("the limits of {} have no rate in bytes, so overwrites can erase the "
                            "recent history of all keys",
                            prefix),
                "Set one", LimitCommand(rule.prefix(), "25%"), v1::Diagnosis::Problem::NONE,
                rule.prefix()},
               problems);
  }
}

// Each of `members` accepts the full rates.
void CheckRatesFitDisk(const LimitRules& rules, int64_t members, std::string_view name,
                       double room_bytes, Problems* problems) {
  double total = 0;
  const LimitRules::Rule* widest = nullptr;
  for (const LimitRules::Rule& rule : rules.rules()) {
    const double rate = ByteRateOf(rule.limits);
    if (!std::isfinite(rate) || IsInsideRate(rule)) continue;
    total += rate;
    if (widest == nullptr || rate > ByteRateOf(widest->limits)) widest = &rule;
  }
  const double needed = total * static_cast<double>(protocol::HistoryBytesPerRate(members));
  if (widest == nullptr || needed <= room_bytes) return;
  constexpr double kMebibyte = 1 << 20;
  AddMemberProblem(
      {kWideLimits, name,
       fmt::format("has room for {:.0f} MiB of history, but the limits allow {:.0f} "
                   "MiB in 15 minutes, most of all those of {}",
                   std::max(room_bytes, 0.0) / kMebibyte, std::ceil(needed / kMebibyte),
                   base::EscapeForMessage(widest->prefix())),
       "Grow or free its disk, or lower the rates. Shares that add up to 100% take a quarter "
       "of the disk",
       LimitCommand(widest->prefix(), "SHARE%")},
      problems);
}

}  // namespace

void CheckHistoryLimits(const MemberContext& member, const MetricsRegistry& metrics,
                        Problems* problems) {
  const LimitRules::Shared rules = member.machine->limits();
  if (rules == nullptr) return;
  const raft::NodeStatus status = member.node->status();
  if (status.role == raft::Role::kLeader) CheckMissingRates(*rules, problems);
  const std::vector<MetricSample> room = metrics.Read("holdfast_history_room_bytes");
  const std::optional<MemberAttributes> self = member.machine->member(member.ids.self.value);
  if (room.empty() || !self.has_value()) return;
  CheckRatesFitDisk(*rules, std::ssize(status.membership->All()),
                    base::EscapeForMessage(self->name), room.front().value, problems);
}

}  // namespace holdfast::server
