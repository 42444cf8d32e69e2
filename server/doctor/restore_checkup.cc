#include "server/doctor/restore_checkup.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <set>
#include <string_view>
#include <utility>

#include "base/shell_line.h"
#include "base/user_text.h"
#include "protocol/account_changes.h"
#include "server/apply/state_machine.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {
namespace {

using LostRevocation = v1::PrefixReport::LostRevocation;

constexpr std::string_view kLostRevocationKind = "lost-revocation";
// The most records that one diagnosis reads, of all prefixes together.
constexpr size_t kRegainedRecordsReadMax = 1000;
constexpr size_t kAccountNameBytesMax = 256;

struct LossesOfPrefix {
  // In descending order, so that users come before their API keys.
  std::map<std::string, LostRevocation, std::greater<>> by_record;
  uint64_t count = 0;  // The highest that a mirror has reported.
};

// A client moves between members, so only its newest report at any of them counts.
std::set<const v1::ReportRequest*> ReportsOfConnectedClients(
    const std::vector<v1::Checkup>& checkups) {
  std::map<uint64_t, std::pair<const v1::Checkup::Client*, const v1::ReportRequest*>> newest;
  for (const v1::Checkup& checkup : checkups) {
    for (const v1::Checkup::Client& client : checkup.clients()) {
      if (std::cmp_greater_equal(client.report(), checkup.reports_size())) continue;
      auto& known = newest[client.id()];
      if (known.first == nullptr || client.heard_ms_ago() < known.first->heard_ms_ago())
        known = {&client, &checkup.reports(static_cast<int>(client.report()))};
    }
  }
  std::set<const v1::ReportRequest*> reports;
  for (const auto& [id, known] : newest) {
    if (known.first->is_connected()) reports.insert(known.second);
  }
  return reports;
}

std::map<std::string, LossesOfPrefix> CollectLosses(const std::vector<v1::Checkup>& checkups) {
  std::map<std::string, LossesOfPrefix> by_prefix;
  for (const v1::ReportRequest* const report : ReportsOfConnectedClients(checkups)) {
    for (const v1::PrefixReport& mirror : report->prefixes()) {
      if (mirror.lost_revocation_count() == 0) continue;
      LossesOfPrefix& losses = by_prefix[mirror.prefix()];
      losses.count = std::max(losses.count, mirror.lost_revocation_count());
      for (const LostRevocation& one : mirror.lost_revocations()) {
        LostRevocation& all = losses.by_record[one.record()];
        const int64_t until = all.shortened() ? std::min(all.until(), one.until()) : one.until();
        all.MergeFrom(one);
        if (one.shortened()) all.set_until(until);
      }
    }
  }
  return by_prefix;
}

class RestoreExaminer {
 public:
  RestoreExaminer(const std::string& prefix, int64_t now, Problems* problems)
      : prefix_(prefix), now_(now), problems_(problems) {}

  void ReportUnlisted(uint64_t count) const {
    const std::string shown = base::EscapeForMessage(prefix_);
    AddProblem({kLostRevocationKind, shown,
                fmt::format("a restore has given access back to {} or more records under {} that "
                            "are not listed here",
                            count, shown),
                "Revoke those that are listed, and run `doctor` again for the next ones. When the "
                "rest should keep their access, run",
                "holdfastctl accounts keep-restored" + PrefixOption(), v1::Diagnosis::Problem::NONE,
                prefix_},
               problems_);
  }

  // The store's record ends a problem sooner than the next report of a mirror.
  void Examine(const LostRevocation& lost, const std::string& value) {
    key_ = prefix_ + lost.record();
    name_ = lost.record().substr(lost.record().find('/') + 1);
    if (!protocol::IsAccountRecord(key_, value) ||
        base::EscapeForMessage(name_, kAccountNameBytesMax) != name_)
      return;
    record_ = nlohmann::json::parse(value, nullptr, /*allow_exceptions=*/false);
    if (record_["disabled"] == true || HasPassed("expires") || HasPassed("until")) return;
    if (lost.record().starts_with("users/")) ExamineUser(lost);
    if (lost.record().starts_with("keys/")) ExamineApiKey(lost);
    if (lost.record().starts_with("signers/")) ExamineSigner(lost);
  }

 private:
  void ExamineUser(const LostRevocation& lost) {
    if (lost.removed()) {
      removed_users_.insert(name_);
      return Add("the removed user", "exists again", OnName("remove"));
    }
    if (lost.disabled()) {
      return Add("the disabled user",
                 lost.password() ? "is enabled again, with an old password" : "is enabled again",
                 OnName("disable"));
    }
    if (lost.password()) {
      Add("user", "has an old password again", OnName("password", " --no-password"),
          "run this, and have the user choose a new one");
    } else if (lost.sessions()) {
      Add("user", "can use ended login sessions again", OnName("end-sessions"));
    }
    ExamineScopes(lost);
  }

  void ExamineScopes(const LostRevocation& lost) {
    std::set<std::string> scopes = ScopesIn("scopes");
    std::set<std::string> fresh = ScopesIn("fresh_scopes");
    std::set<std::string> regained;
    for (const std::string& scope : lost.scopes()) {
      if (scopes.erase(scope) + fresh.erase(scope) > 0) regained.insert(scope);
    }
    for (const std::string& scope : lost.fresh_scopes()) {
      if (scopes.erase(scope) > 0 && fresh.insert(scope).second) regained.insert(scope);
    }
    if (regained.empty()) return;
    const auto list = [](const std::set<std::string>& words) {
      return fmt::format("{}", fmt::join(words, ","));
    };
    Add("user", "has regained the scopes " + base::EscapeForMessage(list(regained)),
        OnName("scopes", fmt::format(" --scopes {} --fresh-scopes {}",
                                     base::ShellWord(list(scopes)), base::ShellWord(list(fresh)))));
  }

  void ExamineApiKey(const LostRevocation& lost) {
    const std::string user = record_["user"].is_string() ? record_["user"].get<std::string>() : "";
    // The command for a removed user also removes its keys.
    if (removed_users_.contains(user) || !(lost.removed() || lost.shortened())) return;
    Add(lost.removed() ? "the removed API key" : "API key",
        fmt::format("{} for user {}",
                    lost.removed() ? "works again" : "has regained scopes or time",
                    base::EscapeForMessage(user)),
        OnName("remove-key"));
  }

  void ExamineSigner(const LostRevocation& lost) {
    if (lost.removed()) {
      Add("the removed signer", "is valid again, with its login sessions", OnName("remove-signer"),
          "add another with `accounts signer --after 0`, and then run");
    } else if (lost.shortened()) {
      Add("the retired signer", "is valid for longer again",
          fmt::format("holdfastctl accounts signer --after 0 --keep {}s{}",
                      std::max(lost.until(), now_) - now_, PrefixOption()));
    }
  }

  bool HasPassed(const char* time) {
    return record_[time].is_number_integer() && record_[time].get<int64_t>() <= now_;
  }
  std::set<std::string> ScopesIn(const char* field) {
    std::set<std::string> scopes;
    for (const nlohmann::json& scope : record_[field]) {
      if (scope.is_string()) scopes.insert(scope.get<std::string>());
    }
    return scopes;
  }
  std::string PrefixOption() const {
    return prefix_ == "/accounts/" ? "" : " --prefix " + base::ShellWord(prefix_);
  }
  // Each of the `options` begins with a space.
  std::string OnName(std::string_view subcommand, const std::string& options = "") const {
    return base::ShellLine(fmt::format("holdfastctl accounts {}", subcommand), name_,
                           base::Trim(options + PrefixOption()));
  }
  void Add(std::string_view what, std::string_view predicate, const std::string& command,
           std::string_view action = "run") const {
    AddProblem(
        {kLostRevocationKind, base::EscapeForMessage(key_, key_.size()),
         fmt::format("after a restore, {} {} of {} {}", what, name_,
                     base::EscapeForMessage(prefix_), predicate),
         fmt::format("If that is wanted, see `accounts keep-restored`. Otherwise {}", action),
         command, v1::Diagnosis::Problem::NONE, prefix_},
        problems_);
  }

  const std::string prefix_;
  const int64_t now_;
  Problems* const problems_;
  std::set<std::string> removed_users_;
  // The record that is being examined.
  std::string key_;
  std::string name_;
  nlohmann::json record_;
};

}  // namespace

Problems FindLostRevocations(const std::vector<v1::Checkup>& checkups,
                             absl::FunctionRef<std::string(const std::string& key)> value_of,
                             int64_t now) {
  Problems problems;
  size_t reads_left = kRegainedRecordsReadMax;
  for (const auto& [prefix, losses] : CollectLosses(checkups)) {
    RestoreExaminer examiner(prefix, now, &problems);
    size_t listed = std::min(
        {losses.by_record.size(), size_t{protocol::kReportedLostRevocationsMax}, reads_left});
    reads_left -= listed;
    const uint64_t count = std::max<uint64_t>(losses.count, losses.by_record.size());
    if (count > listed) examiner.ReportUnlisted(count - listed);
    for (auto one = losses.by_record.begin(); listed > 0; ++one, --listed)
      examiner.Examine(one->second, value_of(prefix + one->first));
  }
  return problems;
}

Problems FindLostRevocations(const MemberContext& member,
                             const std::vector<v1::Checkup>& checkups) {
  const std::shared_ptr<storage::MvccStore> store = member.machine->store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  const auto value_of = [&](const std::string& key) {
    storage::RangeOptions record;
    record.key = key;
    storage::RangeResult found;
    member.StopIfDamaged(view->Range(record, &found));
    return found.kvs.empty() ? std::string() : std::string(found.kvs.front().value);
  };
  return FindLostRevocations(checkups, value_of, absl::ToUnixSeconds(member.runtime->WallTime()));
}

}  // namespace holdfast::server
