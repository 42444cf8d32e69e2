// Implements `holdfastctl rule`, which sets, removes and lists the rules of prefixes. A rule has
// up to three parts, each with a call of its own: a schema, limits with guards, and steps.
#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <thread>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/user_text.h"
#include "ctl/common/moment.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/changes_text.h"
#include "ctl/rollouts/rollout_commands.h"
#include "ctl/rollouts/rollout_text.h"
#include "ctl/rollouts/schemas.h"
#include "ctl/writes/changes_remote.h"
#include "holdfast/overview.grpc.pb.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "protocol/prefix_limits.h"

namespace holdfast::ctl {
namespace {

constexpr int64_t kRevisionsForWriters = 200;
constexpr size_t kWritersShownMax = 10;

// Lists the clients that recently wrote to the prefix, because the rule affects their next plain
// write (Rollout S1). Returns "" if there are none, or if this user may not read the history.
std::string RecentWritersText(ChangesRemote& remote, const v1::Rule& rule) {
  v1::HistoryRequest request;
  request.set_prefix(rule.prefix());
  request.set_limit(kRevisionsForWriters);
  request.set_keys(1);
  const auto history = remote.Read(&ChangesRemote::Stub::History, request);
  if (!history.ok()) return "";
  std::map<std::string, int64_t> last_write_ms;
  for (const v1::Revision& revision : history->revisions()) {
    const command::v1::Note& revision_info = revision.note();
    if (revision_info.kind() != command::v1::Note::WRITE || revision_info.from().empty()) continue;
    if (last_write_ms.size() == kWritersShownMax) break;
    const std::string& name =
        revision_info.user().empty() ? revision_info.certificate() : revision_info.user();
    last_write_ms.try_emplace(
        name.empty() ? revision_info.from() : name + " from " + revision_info.from(),
        revision_info.at_ms());
  }
  if (last_write_ms.empty()) return "";
  std::string text = fmt::format(
      "Plain writes from these recent writers {}:\n",
      rule.propose_plain_writes() ? "become proposals from now on" : "are refused from now on");
  for (const auto& [writer, at_ms] : last_write_ms) {
    text += fmt::format("  {}, last at {}\n", base::EscapeForMessage(writer), TimeText(at_ms));
  }
  return text;
}

void WarnOfOpenPrefix(const std::string& prefix, Io io) {
  if (prefix.ends_with('/')) return;
  io.err << fmt::format(
      "holdfastctl: warning: the prefix does not end with /, so the rule applies to every key that "
      "begins with {}\n",
      base::EscapeForMessage(prefix));
}

std::string LimitsText(const v1::LimitedPrefix& limited) {
  const v1::PrefixLimits& limits = limited.limits();
  const auto use = [](int64_t used, int64_t limit, std::string_view unit) {
    return limit == 0
               ? Pluralize(used, unit)
               : fmt::format("{} of {} ({}%)", used, Pluralize(limit, unit), 100 * used / limit);
  };
  std::string text =
      fmt::format("{} is limited: {}{}; {}", base::EscapeForMessage(limits.prefix(), SIZE_MAX),
                  limited.counting() ? "still counting; " : "",
                  use(limited.bytes(), limits.max_bytes(), "byte"),
                  use(limited.keys(), limits.max_keys(), "key"));
  if (limits.has_max_value_bytes())
    text += fmt::format("; values up to {} bytes", limits.max_value_bytes());
  if (limits.has_max_writes_per_second())
    text += fmt::format("; {} per second", Pluralize(limits.max_writes_per_second(), "write"));
  if (limits.has_max_bytes_per_second())
    text += fmt::format("; {} per second", Pluralize(limits.max_bytes_per_second(), "byte"));
  if (const double percent = limits.max_delete_percent(); limits.has_max_delete_percent())
    text += "; deletion guard " + (percent == 100 ? "off" : fmt::format("{:g}%", percent));
  if (const double factor = limits.max_growth(); limits.has_max_growth())
    text += "; growth guard " + (factor == 0 ? "off" : fmt::format("{:g} times", factor));
  return text;
}

nlohmann::json LimitsJson(const v1::LimitedPrefix& limited) {
  const v1::PrefixLimits& limits = limited.limits();
  nlohmann::json json = {{"prefix", absl::Base64Escape(limits.prefix())},
                         {"bytes", limited.bytes()},
                         {"keys", limited.keys()},
                         {"counting", limited.counting()}};
  if (limits.has_max_bytes()) json["max_bytes"] = limits.max_bytes();
  if (limits.has_max_keys()) json["max_keys"] = limits.max_keys();
  if (limits.has_max_value_bytes()) json["max_value_bytes"] = limits.max_value_bytes();
  if (limits.has_max_writes_per_second())
    json["max_writes_per_second"] = limits.max_writes_per_second();
  if (limits.has_max_bytes_per_second())
    json["max_bytes_per_second"] = limits.max_bytes_per_second();
  if (limits.has_max_delete_percent()) json["max_delete_percent"] = limits.max_delete_percent();
  if (limits.has_max_growth()) json["max_growth"] = limits.max_growth();
  return json;
}

// Returns the prefix once its count is complete. The result has no limits if the prefix has none.
absl::StatusOr<v1::LimitedPrefix> AwaitCount(ChangesRemote& remote, const std::string& prefix,
                                             Io io) {
  constexpr std::chrono::milliseconds kPause{200};
  v1::RolloutStatusRequest request;
  request.set_prefix(prefix);
  request.set_limits(true);
  for (bool is_first = true;; is_first = false) {
    const auto status = remote.Read(&v1::Rollouts::Stub::Status, request);
    if (!status.ok()) return status.status();
    v1::LimitedPrefix found;
    for (const v1::LimitedPrefix& one : status->limited()) {
      if (one.limits().prefix() == prefix) found = one;
    }
    if (!found.counting()) return found;
    if (is_first) io.err << "The limits are set. Waiting until the existing keys are counted.\n";
    std::this_thread::sleep_for(kPause);
  }
}

// Returns `percent` of the rate at which 15 minutes of history take a quarter of the smallest disk
// (Limits L7).
absl::StatusOr<int64_t> ShareOfByteRate(ChangesRemote& remote, double percent) {
  constexpr int64_t kDiskDivisor = 4;
  const auto overview = remote.Read(&v1::Overview::Stub::Get, v1::OverviewRequest());
  if (!overview.ok()) return overview.status();
  uint64_t disk = UINT64_MAX;
  for (const v1::MemberOverview& member : overview->members()) {
    if (member.state().disk_total_bytes() == 0) {
      return absl::FailedPreconditionError(
          fmt::format("the member {} has not told the size of its disk, so nothing was changed: "
                      "start it, or give --max-byte-rate a size such as 256K",
                      base::EscapeForMessage(member.name())));
    }
    disk = std::min(disk, member.state().disk_total_bytes());
  }
  const double rate = static_cast<double>(disk) / kDiskDivisor /
                      static_cast<double>(protocol::HistoryBytesPerRate(overview->members_size()));
  return std::clamp<int64_t>(static_cast<int64_t>(rate * percent / 100), 1,
                             protocol::kBytesPerSecondMax);
}

// Returns the prefix's present rule, if any, with the options of `args`.
absl::StatusOr<v1::Rule> ChangedRule(ChangesRemote& remote, const RolloutArgs& args) {
  v1::RolloutStatusRequest request;
  request.set_prefix(args.prefix);
  const auto status = remote.Read(&v1::Rollouts::Stub::Status, request);
  if (!status.ok()) return status.status();
  v1::Rule rule;
  for (const auto& staged : status->prefixes()) {
    if (staged.rule().prefix() == args.prefix) rule = staged.rule();
  }
  rule.MergeFrom(args.rule);
  rule.set_prefix(args.prefix);
  rule.set_staged(true);
  rule.set_tolerate(args.tolerate.value_or(rule.tolerate()));
  rule.set_propose_plain_writes(args.proposes_plain_writes.value_or(rule.propose_plain_writes()));
  if (args.services.has_value())
    rule.mutable_services()->Assign(args.services->begin(), args.services->end());
  return rule;
}

bool NamesSteps(const RolloutArgs& args) {
  return args.rule.ByteSizeLong() > 0 || args.tolerate.has_value() ||
         args.proposes_plain_writes.has_value() || args.services.has_value();
}

bool NamesLimits(const RolloutArgs& args) {
  return args.limits.ByteSizeLong() > 0 || args.byte_rate_percent > 0;
}

// Changes the parts of one rule in turn, and stops at the first that fails.
class RuleChange {
 public:
  RuleChange(const Common& common, const RolloutArgs& args, Io io, ChangesRemote* remote)
      : common_(common), args_(args), io_(io), remote_(*remote) {}

  ExitCode Set() {
    // The schema is checked before any part changes, because it is the likeliest to be refused.
    if (!args_.schema.empty()) Do(&RuleChange::PrepareSchema);
    if (NamesSteps(args_)) Do(&RuleChange::SetSteps);
    if (!args_.schema.empty()) Do(&RuleChange::SendSchema);
    if (NamesLimits(args_)) Do(&RuleChange::SendLimits);
    if (result_.contains("rule") || !result_.value("limits", nlohmann::json()).is_null())
      WarnOfOpenPrefix(args_.prefix, io_);
    return Finish();
  }

  ExitCode Remove() {
    if (args_.removes_schema) Do(&RuleChange::PrepareSchema);
    if (args_.removes_steps || (!args_.removes_limits && !args_.removes_schema))
      Do(&RuleChange::RemoveSteps);
    if (args_.removes_schema) Do(&RuleChange::SendSchema);
    if (args_.removes_limits) Do(&RuleChange::SendLimits);
    return Finish();
  }

 private:
  void Do(ExitCode (RuleChange::*part)()) {
    if (code_ == kOk) code_ = (this->*part)();
  }
  void Report(const etcdserverpb::ResponseHeader& header, const char* name, nlohmann::json json,
              const std::string& text) {
    result_["header"] = HeaderJson(header);
    result_[name] = std::move(json);
    if (!common_.json) io_.out << text << "\n" << std::flush;
  }
  ExitCode ReportUnknownOutcome(const absl::Status& status) const {
    Complain(status, io_.err);
    io_.err << "holdfastctl: it was sent, and may have taken effect: see `holdfastctl rule list`\n";
    return kMaybeCommitted;
  }
  ExitCode Finish() const {
    if (result_.empty()) return code_;
    if (common_.json) io_.out << SafeJson(result_) << "\n" << std::flush;
    if (code_ == kOk) return kOk;
    io_.err << "holdfastctl: the parts that were printed have been changed, and the others not\n";
    return kMaybeCommitted;
  }

  ExitCode PrepareSchema();
  ExitCode SendSchema();
  ExitCode SendLimits();
  ExitCode SetSteps();
  ExitCode RemoveSteps();

  const Common& common_;
  const RolloutArgs& args_;
  const Io io_;
  ChangesRemote& remote_;
  ExitCode code_ = kOk;
  nlohmann::json result_ = nlohmann::json::object();
  v1::Schema schema_;
  int64_t checked_revision_ = 0;
};

ExitCode RuleChange::PrepareSchema() {
  const absl::StatusOr<Schemas> all = ListSchemas(remote_, args_.prefix);
  if (!all.ok()) return Complain(all.status(), io_.err);
  const auto stored = std::ranges::find(*all, args_.prefix, &v1::Schema::key);
  schema_.set_key(args_.prefix);
  if (args_.removes_schema) {
    if (stored != all->end()) return kOk;
    return Complain(absl::NotFoundError(
                        fmt::format("'{}' has no schema: `holdfastctl rule list` shows the rules",
                                    base::EscapeForMessage(args_.prefix))),
                    io_.err);
  }
  const auto json = ChangedSchema(stored != all->end() ? stored->json() : "", args_.schema);
  if (!json.ok()) return Complain(json.status(), io_.err);
  schema_.set_json(*json);
  const absl::StatusOr<StoredCheck> check = CheckStoredValues(remote_, {schema_});
  if (!check.ok()) return Complain(check.status(), io_.err);
  checked_revision_ = check->revision;
  if (check->misfits.empty()) return kOk;
  io_.err << "holdfastctl: " << (args_.accepts_misfits ? "warning: " : "") << check->misfits.Text();
  if (args_.accepts_misfits) return kOk;
  io_.err << "Nothing was changed. Correct the values first, or add --accept to leave them.\n";
  return kRefused;
}

ExitCode RuleChange::SendSchema() {
  v1::SetSchemasRequest request;
  *request.add_schemas() = schema_;
  request.set_why(common_.why);
  const auto response = remote_.Write(&v1::Rollouts::Stub::SetSchemas, request);
  if (absl::IsUnknown(response.status())) return ReportUnknownOutcome(response.status());
  if (!response.ok()) return Complain(ExplainIfUnsupported(response.status()), io_.err);
  Report(response->header(), "schema", SchemaJson(schema_), SchemaText(schema_));
  WarnOfLateMisfits(remote_, {schema_}, checked_revision_, response->header().revision(), io_.err);
  return kOk;
}

ExitCode RuleChange::SendLimits() {
  v1::SetLimitsRequest request;
  *request.mutable_limits() = args_.limits;
  request.mutable_limits()->set_prefix(args_.prefix);
  if (args_.byte_rate_percent > 0) {
    const absl::StatusOr<int64_t> rate = ShareOfByteRate(remote_, args_.byte_rate_percent);
    if (!rate.ok()) return Complain(rate.status(), io_.err);
    request.mutable_limits()->set_max_bytes_per_second(*rate);
  }
  request.set_remove(args_.removes_limits);
  request.set_why(common_.why);
  const auto response = remote_.Write(&v1::Rollouts::Stub::SetLimits, request);
  if (absl::IsUnimplemented(response.status())) {
    io_.err << "holdfastctl: the endpoints are etcd, which has no limits; nothing was changed\n";
    return kRefused;
  }
  if (!response.ok() && !absl::IsUnknown(response.status()))
    return Complain(response.status(), io_.err);
  const auto limited = response.ok() ? AwaitCount(remote_, args_.prefix, io_) : response.status();
  if (!limited.ok()) return ReportUnknownOutcome(limited.status());
  const bool has_limits = limited->has_limits();
  Report(response->header(), "limits", has_limits ? LimitsJson(*limited) : nlohmann::json(),
         has_limits ? LimitsText(*limited)
                    : base::EscapeForMessage(args_.prefix) + " is no longer limited.");
  if (limited->limits().has_max_delete_percent() != limited->limits().has_max_growth())
    io_.err << "holdfastctl: mirrors keep their own guards until the prefix has both --max-delete "
               "and --max-growth, either of which may be off\n";
  return kOk;
}

ExitCode RuleChange::SetSteps() {
  absl::StatusOr<v1::Rule> rule = ChangedRule(remote_, args_);
  if (!rule.ok()) return ReportRolloutError(rule.status(), io_);
  v1::SetRuleRequest request;
  *request.mutable_rule() = *std::move(rule);
  request.set_why(common_.why);
  const auto response = remote_.Write(&v1::Rollouts::Stub::SetRule, request);
  if (!response.ok()) return ReportRolloutError(response.status(), io_);
  Report(response->header(), "rule", RuleJson(response->rule()), RuleText(response->rule()));
  io_.err << RecentWritersText(remote_, response->rule());
  return kOk;
}

ExitCode RuleChange::RemoveSteps() {
  v1::RemoveRuleRequest request;
  request.set_prefix(args_.prefix);
  request.set_why(common_.why);
  const auto response = remote_.Write(&v1::Rollouts::Stub::RemoveRule, request);
  if (!response.ok()) return ReportRolloutError(response.status(), io_);
  const std::vector<int64_t> dropped(response->dropped().begin(), response->dropped().end());
  std::string text = base::EscapeForMessage(args_.prefix) + " is no longer staged.";
  for (const int64_t id : dropped) text += fmt::format("\nRollout {} was dropped.", id);
  Report(response->header(), "dropped", dropped, text);
  return kOk;
}

}  // namespace

ExitCode SetRule(const Common& common, const RolloutArgs& args, Io io) {
  if (args.schema.empty() && !NamesLimits(args) && !NamesSteps(args)) {
    io.err << "holdfastctl: name at least one limit, a schema or --staged: `holdfastctl rule set "
              "--help` lists the options\n";
    return kUsage;
  }
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  return RuleChange(common, args, io, &*remote).Set();
}

ExitCode RemoveRule(const Common& common, const RolloutArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  return RuleChange(common, args, io, &*remote).Remove();
}

ExitCode ListRules(const Common& common, const RolloutArgs& /*args*/, Io io) {
  auto remote = ChangesRemote::Open(common, common.timeout + kRolloutCallSlack);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::RolloutStatusRequest request;
  request.set_limits(true);
  request.set_schemas(true);
  const auto all = remote->ReadOrStale(&v1::Rollouts::Stub::Status, request, io.err);
  if (!all.ok()) return ReportRolloutError(all.status(), io);
  nlohmann::json rules = nlohmann::json::array();
  for (const auto& staged : all->prefixes()) {
    rules.push_back(RuleJson(staged.rule()));
    if (!common.json) io.out << RuleText(staged.rule()) << "\n";
  }
  nlohmann::json limits = nlohmann::json::array();
  for (const v1::LimitedPrefix& limited : all->limited()) {
    limits.push_back(LimitsJson(limited));
    if (!common.json) io.out << LimitsText(limited) << "\n";
  }
  nlohmann::json schemas = nlohmann::json::array();
  for (const v1::Schema& schema : all->schemas()) {
    schemas.push_back(SchemaJson(schema));
    if (!common.json) io.out << SchemaText(schema) << "\n";
  }
  if (common.json) {
    io.out << SafeJson({{"header", HeaderJson(all->header())},
                        {"rules", rules},
                        {"limits", limits},
                        {"schemas", schemas}})
           << "\n";
  }
  io.out << std::flush;
  if (rules.empty() && limits.empty() && schemas.empty() && !common.json)
    io.err << "No prefix that you may read has a rule.\n";
  return kOk;
}

}  // namespace holdfast::ctl
