#include "ctl/output/output.h"

#include <algorithm>

#include <fmt/format.h>
#include <google/protobuf/util/json_util.h>
#include <nlohmann/json.hpp>

#include "base/check.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/wire.h"
#include "client/common/entry_json.h"
#include "ctl/common/json_fields.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/site_report.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {
namespace {

using nlohmann::json;
using nlohmann::ordered_json;

// nlohmann throws on text that is not UTF-8; what a server says is not ours to trust.
template <typename Json = json>
std::string Line(const Json& value) {
  return value.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n";
}

json ToJson(const Freshness& fresh) {
  const absl::Duration age = fresh.MaxAge();
  json out = {{"proof", ToString(fresh.proof())},
              {"source", ToString(fresh.source())},
              {"revision", fresh.revision()}};
  out["age_seconds"] =
      age == absl::InfiniteDuration() ? json(nullptr) : json(absl::ToDoubleSeconds(age));
  if (fresh.trial()) out["trial"] = true;
  return out;
}

json ToJson(const Entry& entry, bool keys_only) { return internal::RecordJson(entry, keys_only); }

json ToJson(const RangeResult& range, bool keys_only) {
  json out = {{"count", range.count}, {"kvs", json::array()}};
  for (const Entry& entry : range.entries) out["kvs"].push_back(ToJson(entry, keys_only));
  if (range.more) out["more"] = true;
  return out;
}

json HeaderOf(const Token& token) {
  json out = {{"revision", token.revision}};
  SetId(out, "cluster_id", token.cluster_id);
  return out;
}

const std::vector<Op>& OpsThatRan(const Txn& txn, const TxnResult& result) {
  return result.succeeded ? txn.then_ops() : txn.else_ops();
}

std::string AgeText(const Freshness& fresh) {
  const absl::Duration age = fresh.MaxAge();
  if (age == absl::InfiniteDuration()) return "unknown";
  return fmt::format("{:.3f}s", absl::ToDoubleSeconds(age));
}

std::string RoleOf(const etcdserverpb::StatusResponse& status) {
  if (status.islearner()) return "learner";
  if (status.leader() == 0) return "no leader";
  return status.leader() == status.header().member_id() ? "leader" : "follower";
}

std::string RoleOf(const etcdserverpb::Member& member,
                   const std::map<uint64_t, std::string>& roles) {
  const auto it = roles.find(member.id());
  if (it != roles.end()) return it->second;
  return member.islearner() ? "learner" : "voter";
}

json ToJson(const etcdserverpb::Member& m) {
  json item = {{"name", m.name()}, {"isLearner", m.islearner()}};
  SetId(item, "ID", m.id());
  item["peerURLs"] = std::vector<std::string>(m.peerurls().begin(), m.peerurls().end());
  item["clientURLs"] = std::vector<std::string>(m.clienturls().begin(), m.clienturls().end());
  AddSnakeCase(item);
  return item;
}

// A key that was deleted has no value.
json ToJson(mvccpb::KeyValue record, bool deleted) {
  return ToJson(internal::ToEntry(record), /*keys_only=*/deleted);
}

std::string Joined(const auto& texts) {
  std::string out;
  for (const std::string& text : texts) {
    if (!out.empty()) out += ",";
    out += text;
  }
  return out;
}

}  // namespace

std::string FreshnessText(const Freshness& fresh) {
  return fmt::format("rev={} age={} proof={} source={}{}", fresh.revision(), AgeText(fresh),
                     ToString(fresh.proof()), ToString(fresh.source()),
                     fresh.trial() ? " trial" : "");
}

json FreshnessJson(const Freshness& fresh) { return ToJson(fresh); }

std::string ColumnsText(const std::vector<std::vector<std::string>>& rows) {
  std::vector<size_t> widths;
  for (const auto& row : rows) {
    widths.resize(std::max(widths.size(), row.size()));
    for (size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
  }
  std::string out;
  for (const auto& row : rows) {
    std::string line;
    for (size_t i = 0; i < row.size(); ++i) line += fmt::format("{:<{}}  ", row[i], widths[i]);
    line.erase(line.find_last_not_of(' ') + 1);
    out += line + "\n";
  }
  return out;
}

std::string EntryJson(const Entry& entry) { return Line(ToJson(entry, false)); }

std::string WatchJson(const etcdserverpb::WatchResponse& response) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string text;
  CHECK(google::protobuf::util::MessageToJsonString(response, &text, options).ok());
  auto out = ordered_json::parse(text);
  SetIdHex(out["header"], "cluster_id", response.header().cluster_id());
  SetIdHex(out["header"], "member_id", response.header().member_id());
  // Not the header's, which can be ahead: events up to it may be still to come.
  out["revision"] = response.events().rbegin()->kv().mod_revision();
  for (int i = 0; i < response.events_size(); ++i) {
    const mvccpb::Event& event = response.events(i);
    ordered_json& item = out["events"][static_cast<size_t>(i)];
    item["entry"] = ToJson(event.kv(), event.type() == mvccpb::Event::DELETE);
    if (event.has_prev_kv()) item["previous"] = ToJson(event.prev_kv(), false);
  }
  return Line(out);
}

std::string EntriesText(const RangeResult& range, const GetStyle& style) {
  if (style.count_only) return fmt::format("{}\n", range.count);
  std::string out;
  for (const Entry& entry : range.entries) {
    if (!style.values_only) out += entry.key + "\n";
    if (!style.keys_only) out += entry.value + "\n";
  }
  return out;
}

std::string GetJson(const RangeResult& range, const Freshness& fresh, const GetStyle& style) {
  json out = ToJson(range, style.keys_only);
  out["header"] = {{"revision", fresh.revision()}};
  out["freshness"] = ToJson(fresh);
  return Line(out);
}

std::string PutJson(const WriteResult& result) {
  return Line({{"header", HeaderOf(result.token)}, {"token", result.token.Serialize()}});
}

std::string DeleteJson(const WriteResult& result) {
  return Line({{"header", HeaderOf(result.token)},
               {"token", result.token.Serialize()},
               {"deleted", result.deleted}});
}

std::string TxnText(const Txn& txn, const TxnResult& result) {
  std::string out = result.succeeded ? "SUCCESS\n" : "FAILURE\n";
  const std::vector<Op>& ops = OpsThatRan(txn, result);
  for (size_t i = 0; i < std::min(ops.size(), result.results.size()); ++i) {
    out += "\n";
    switch (ops[i].kind()) {
      case Op::Kind::kPut:
        out += "OK\n";
        break;
      case Op::Kind::kDelete:
        out += fmt::format("{}\n", result.results[i].deleted);
        break;
      case Op::Kind::kGet:
        out += EntriesText(result.results[i].range, {});
        break;
    }
  }
  return out;
}

std::string TxnJson(const Txn& txn, const TxnResult& result) {
  json responses = json::array();
  const std::vector<Op>& ops = OpsThatRan(txn, result);
  for (size_t i = 0; i < std::min(ops.size(), result.results.size()); ++i) {
    switch (ops[i].kind()) {
      case Op::Kind::kPut:
        responses.push_back({{"put", json::object()}});
        break;
      case Op::Kind::kDelete:
        responses.push_back({{"delete", {{"deleted", result.results[i].deleted}}}});
        break;
      case Op::Kind::kGet:
        responses.push_back({{"range", ToJson(result.results[i].range, false)}});
        break;
    }
  }
  return Line({{"header", HeaderOf(result.token)},
               {"succeeded", result.succeeded},
               {"responses", responses},
               {"freshness", ToJson(result.fresh)}});
}

std::string StatusText(const std::vector<EndpointStatus>& all) {
  const auto shown = [](std::optional<uint32_t> number) {
    return number.has_value() ? fmt::to_string(*number) : "-";
  };
  std::vector<std::vector<std::string>> rows = {{"ENDPOINT", "ID", "VERSION", "ROLE", "LEADER",
                                                 "TERM", "INDEX", "APPLIED", "REVISION", "DB SIZE",
                                                 "AGE", "RELEASE", "LEVEL", "FORMAT", "ERRORS"}};
  for (const EndpointStatus& one : all) {
    if (!one.status.ok()) {
      const char* const state = IsAccessDenied(one.status.status())   ? "refused"
                                : IsPausedMember(one.status.status()) ? "paused"
                                                                      : "unreachable";
      rows.push_back({one.endpoint, "-", "-", state, "-", "-", "-", "-", "-", "-", "-", "-", "-",
                      "-", std::string(base::Message(one.status.status()))});
      continue;
    }
    const etcdserverpb::StatusResponse& s = *one.status;
    rows.push_back({one.endpoint, fmt::format("{:x}", s.header().member_id()), s.version(),
                    RoleOf(s), s.leader() == 0 ? "-" : fmt::format("{:x}", s.leader()),
                    fmt::format("{}", s.raftterm()), fmt::format("{}", s.raftindex()),
                    fmt::format("{}", s.raftappliedindex()),
                    fmt::format("{}", s.header().revision()), fmt::format("{}", s.dbsize()),
                    one.fresh.has_value() ? AgeText(*one.fresh) : "no answer",
                    one.info.release.empty() ? "-" : one.info.release, shown(one.info.level),
                    shown(one.info.store_format), Joined(s.errors())});
  }
  return ColumnsText(rows);
}

std::string StatusJson(const std::vector<EndpointStatus>& all,
                       const v1::OverviewResponse& overview) {
  json out = json::array();
  for (const EndpointStatus& one : all) {
    json item = {{"endpoint", one.endpoint}};
    if (!one.status.ok()) {
      item["error"] = std::string(base::Message(one.status.status()));
      if (IsPausedMember(one.status.status())) item["role"] = "paused";
      out.push_back(item);
      continue;
    }
    const etcdserverpb::StatusResponse& s = *one.status;
    SetId(item, "member_id", s.header().member_id());
    SetId(item, "cluster_id", s.header().cluster_id());
    item["revision"] = s.header().revision();
    item["version"] = s.version();
    item["role"] = RoleOf(s);
    SetId(item, "leader", s.leader());
    item["raft_term"] = s.raftterm();
    item["raft_index"] = s.raftindex();
    item["raft_applied_index"] = s.raftappliedindex();
    item["db_size"] = s.dbsize();
    if (!one.info.release.empty()) item["release"] = one.info.release;
    if (one.info.level.has_value()) item["level"] = *one.info.level;
    if (one.info.store_format.has_value()) item["store_format"] = *one.info.store_format;
    if (one.info.store.incarnation != 0) SetId(item, "incarnation", one.info.store.incarnation);
    AddSiteFields(overview, s.header().member_id(), item);
    item["errors"] = json::array();
    for (const std::string& error : s.errors()) item["errors"].push_back(error);
    item["freshness"] = one.fresh.has_value() ? ToJson(*one.fresh) : json(nullptr);
    for (const v1::Repair& repair : one.repairs.repairs()) {
      item["unfinished_rollbacks"].push_back(UnfinishedRollbackJson(repair));
    }
    out.push_back(item);
  }
  return SafeJson(out) + "\n";
}

std::string HealthText(const std::vector<EndpointHealth>& all) {
  std::string out;
  for (const EndpointHealth& one : all) {
    out += one.status.ok()
               ? fmt::format("{} is healthy: successfully committed proposal: took = {}\n",
                             one.endpoint, absl::FormatDuration(one.took))
               : fmt::format("{} is unhealthy: failed to commit proposal: {}\n", one.endpoint,
                             base::Message(one.status));
  }
  return out;
}

std::string HealthJson(const std::vector<EndpointHealth>& all) {
  json out = json::array();
  for (const EndpointHealth& one : all) {
    out.push_back({{"endpoint", one.endpoint},
                   {"health", one.status.ok()},
                   {"took_seconds", absl::ToDoubleSeconds(one.took)}});
    if (!one.status.ok()) out.back()["error"] = base::Message(one.status);
  }
  return Line(out);
}

std::string MembersText(const MemberList& members, const std::map<uint64_t, std::string>& roles) {
  std::string out;
  for (const etcdserverpb::Member& m : members.response.members()) {
    out += fmt::format("{:x}, {}, {}, {}, {}, {}, {}\n", m.id(),
                       m.name().empty() ? "unstarted" : "started", m.name(), Joined(m.peerurls()),
                       Joined(m.clienturls()), m.islearner(), RoleOf(m, roles));
  }
  return out;
}

std::string FramedTable(const std::vector<std::vector<std::string>>& rows) {
  std::vector<size_t> widths;
  for (const auto& row : rows) {
    widths.resize(std::max(widths.size(), row.size()));
    for (size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
  }
  std::string line = "+";
  for (const size_t width : widths) line += std::string(width + 2, '-') + "+";
  line += "\n";
  std::string out = line;
  for (size_t i = 0; i < rows.size(); ++i) {
    out += "|";
    for (size_t j = 0; j < rows[i].size(); ++j) {
      out += fmt::format(" {:<{}} |", rows[i][j], widths[j]);
    }
    out += "\n";
    if (i == 0) out += line;
  }
  return out + line;
}

std::string MembersTable(const MemberList& members, const std::map<uint64_t, std::string>& roles) {
  std::vector<std::vector<std::string>> rows = {
      {"ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER", "ROLE"}};
  for (const etcdserverpb::Member& m : members.response.members()) {
    rows.push_back({fmt::format("{:x}", m.id()), m.name().empty() ? "unstarted" : "started",
                    base::EscapeForMessage(m.name()), Joined(m.peerurls()), Joined(m.clienturls()),
                    fmt::to_string(m.islearner()), RoleOf(m, roles)});
  }
  return FramedTable(rows);
}

std::string MembersJson(const MemberList& members, const std::map<uint64_t, std::string>& roles) {
  json list = json::array();
  for (const etcdserverpb::Member& m : members.response.members()) {
    json item = ToJson(m);
    item["role"] = RoleOf(m, roles);
    list.push_back(item);
  }
  return Line({{"members", list}, {"linearizable", members.linearizable}});
}

std::string MemberAnswerJson(const MemberAnswer& answer) {
  json header = {{"raft_term", answer.header.raft_term()}};
  SetId(header, "cluster_id", answer.header.cluster_id());
  SetId(header, "member_id", answer.header.member_id());
  json out = {{"header", header}, {"members", json::array()}};
  if (answer.member.id() != 0) out["member"] = ToJson(answer.member);
  for (const etcdserverpb::Member& m : answer.members) out["members"].push_back(ToJson(m));
  return Line(out);
}

}  // namespace holdfast::ctl
