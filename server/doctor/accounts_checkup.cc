#include "server/doctor/accounts_checkup.h"

#include <set>
#include <string>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/prefix_end.h"
#include "base/shell_line.h"
#include "base/user_text.h"
#include "protocol/account_guard.h"
#include "server/apply/limit_rules.h"
#include "server/apply/state_machine.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {
namespace {

constexpr size_t kAccountPrefixesExaminedMax = 1024;

std::set<std::string> PrefixesThatMayHoldAccounts(const std::vector<v1::Checkup>& checkups) {
  std::set<std::string> prefixes = {"/accounts/"};
  for (const v1::Checkup& checkup : checkups) {
    for (const v1::ReportRequest& report : checkup.reports()) {
      for (const v1::PrefixReport& mirror : report.prefixes()) {
        if (mirror.revocations() && prefixes.size() < kAccountPrefixesExaminedMax)
          prefixes.insert(mirror.prefix());
      }
    }
  }
  return prefixes;
}

// Returns true if the first key under PREFIX/users/ has a user's record, as
// docs/internals/accounts.md specifies it.
bool HoldsAccounts(const storage::MvccStore::View& view, const std::string& prefix) {
  storage::RangeOptions users;
  users.key = prefix + "users/";
  users.range_end = base::PrefixEnd(users.key);
  users.limit = 1;
  users.page_bytes = 1;  // The other users are not counted.
  storage::RangeResult found;
  if (!view.Range(users, &found).ok() || found.kvs.empty()) return false;
  const auto user = nlohmann::json::parse(found.kvs.front().value, nullptr, false);
  return user.is_object() && (user.contains("id") || user.contains("hash"));
}

}  // namespace

Problems FindUnguardedAccounts(const MemberContext& member,
                               const std::vector<v1::Checkup>& checkups) {
  Problems problems;
  const LimitRules::Shared rules = member.machine->limits();
  const auto view = member.machine->store()->NewView();
  for (const std::string& prefix : PrefixesThatMayHoldAccounts(checkups)) {
    const LimitRules::Rule* const rule = rules != nullptr ? rules->FindExactly(prefix) : nullptr;
    // A guard that an operator has turned off is no oversight.
    if (rule != nullptr && rule->limits.has_max_delete_percent()) continue;
    if (!HoldsAccounts(*view, prefix)) continue;
    const std::string shown = base::EscapeForMessage(prefix);
    AddProblem({"unguarded-accounts", shown,
                fmt::format("one mistaken write can delete all accounts under {}", shown),
                "Set the guard against a mass deletion",
                base::ShellLine("holdfastctl rule set", shown == prefix ? prefix : "PREFIX",
                                fmt::format("--max-delete {}%", protocol::kAccountsDeletePercent)),
                v1::Diagnosis::Problem::NONE, prefix},
               &problems);
  }
  return problems;
}

}  // namespace holdfast::server
