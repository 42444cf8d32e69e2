#include "ctl/keys/key_commands.h"

#include <algorithm>
#include <cstdio>
#include <iostream>
#include <iterator>
#include <memory>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/page_size.h"
#include "ctl/keys/txn_script.h"
#include "ctl/output/changes_text.h"
#include "ctl/output/output.h"
#include "ctl/rollouts/rollout_commands.h"
#include "ctl/writes/served.h"

namespace holdfast::ctl {

namespace {

constexpr int64_t kPage = 1000;
// Far above what any server accepts; keeps a wrong pipe from filling the memory.
constexpr size_t kInputMax = 64 << 20;

absl::StatusOr<std::string> ReadAll(std::istream& in) {
  std::string all;
  char chunk[1 << 16];
  while (in.read(chunk, sizeof(chunk)) || in.gcount() > 0) {
    all.append(chunk, static_cast<size_t>(in.gcount()));
    if (all.size() > kInputMax) {
      return absl::InvalidArgumentError(
          base::ToAbsl(fmt::format("the input is larger than {} bytes", kInputMax)));
    }
  }
  // A directory, say. Half a value, or none, is not what was meant.
  if (in.bad() || (&in == &std::cin && std::ferror(stdin) != 0)) {
    return absl::InvalidArgumentError("cannot read standard input");
  }
  return all;
}

// An unset variable in a script makes the prefix empty.
absl::Status CheckDeletionOfAllKeys(const Common& common, const std::vector<Op>& ops) {
  const RangeQuery all = Op::DeletePrefix("").query();
  const bool deletes_all = std::ranges::any_of(ops, [&](const Op& op) {
    return op.kind() == Op::Kind::kDelete && op.query().key == all.key &&
           op.query().range_end == all.range_end;
  });
  if (!deletes_all || common.staging.accept) return absl::OkStatus();
  return absl::InvalidArgumentError(
      "the prefix is empty, so this would delete every key; nothing was changed: name a prefix, or "
      "add --accept if that is intended");
}

WriteOptions WriteOptionsOf(const Common& common) {
  // Under a prefix that is not staged, a push is an ordinary write with a reason.
  const std::string& push = common.staging.push;
  return {.deadline = common.timeout,
          .why = common.why.empty() ? push : common.why,
          .push = push,
          .accept = common.staging.accept};
}

template <class Written>
ExitCode AfterWrite(const Common& common, const std::vector<Op>& writes, const Written& result,
                    int64_t deleted, Io io) {
  const uint64_t revision = result.token.revision;
  // Rollout S14: a push also speaks for the keys that it did not have to change.
  const ExitCode code =
      common.staging.push.empty() ? kOk : OverruleRollouts(common, writes, revision, io);
  if (code != kOk) return code;
  // Here, --accept passes the guards of rules. A mirror under no such rule may still hold the
  // write.
  Common unapproved = common;
  unapproved.staging.accept = false;
  return result.rollout != 0
             ? TellOfUncommitted(common, io)
             : TellOfMirrors(unapproved, {.ops = writes, .revision = revision, .deleted = deleted},
                             io);
}

void TellOfProposal(const Common& common, uint64_t rollout, Io io) {
  if (rollout == 0) return;
  io.err << fmt::format(
      "holdfastctl: the prefix is staged, so this was proposed as rollout {0}, and reads show the "
      "old value for now. To follow it: {1} rollout status --id {0} --wait\n",
      rollout, common.program);
}

RangeQuery QueryOf(const GetArgs& args) {
  RangeQuery query = args.prefix ? RangeQuery::Prefix(args.key) : RangeQuery::Key(args.key);
  if (!args.prefix) query.range_end = args.range_end;
  query.revision = args.revision;
  query.keys_only = args.keys_only;
  query.count_only = args.count_only;
  return query;
}

// All pages up to args.limit, at the revision of the first; the freshness is the first page's.
Result<RangeResult> ReadPages(Client& client, const GetArgs& args, absl::Duration timeout) {
  RangeQuery query = QueryOf(args);
  ReadOptions options = args.consistency;
  options.Deadline(timeout);
  Read<RangeResult> all;
  int64_t page_keys = kPage;
  for (bool first = true;; first = false) {
    const int64_t left = args.limit == 0 ? kPage : args.limit - std::ssize(all.value.entries);
    query.limit = std::min(left, page_keys);
    auto page = client.Range(query, options);
    while (internal::ShrinkPage(page.status(), &query.limit)) {
      page_keys = query.limit;
      page = client.Range(query, options);
    }
    if (!page.ok()) return page.status();
    if (first) {
      all.fresh = page->fresh;
      all.value.count = page->value.count;
    }
    all.value.more = page->value.more;
    std::move(page->value.entries.begin(), page->value.entries.end(),
              std::back_inserter(all.value.entries));
    const bool enough = args.limit != 0 && std::ssize(all.value.entries) >= args.limit;
    if (!page->value.more || page->value.entries.empty() || enough) return all;
    query.key = all.value.entries.back().key + '\0';
    query.revision = all.fresh.revision();
    options = ReadOptions::Bounded(absl::InfiniteDuration()).Deadline(timeout);
  }
}

}  // namespace

absl::StatusOr<ReadOptions> ParseConsistency(std::string_view text) {
  constexpr std::string_view kBounded = "bounded=";
  if (text == "linearizable") return ReadOptions::Linearizable();
  if (text == "stale") return ReadOptions::Bounded(absl::InfiniteDuration());
  if (text == "stale-if-down") {
    return ReadOptions::Linearizable().OrStale(absl::InfiniteDuration());
  }
  absl::Duration bound;
  if (text.starts_with(kBounded) && base::ParseDuration(text.substr(kBounded.size()), &bound) &&
      bound >= absl::ZeroDuration()) {
    return ReadOptions::Bounded(bound);
  }
  return absl::InvalidArgumentError(
      base::ToAbsl(fmt::format("--consistency {} is not one of linearizable, bounded=DURATION "
                               "(e.g. bounded=5s), stale, stale-if-down",
                               base::Printable(text))));
}

ExitCode Get(const Common& common, const GetArgs& args, Io io) {
  if (args.raw && common.json) {
    return ReportUsageError(absl::InvalidArgumentError("--raw cannot be combined with -w json"),
                            io);
  }
  const auto client = OpenClient(common);
  if (!client.ok()) return ReportUsageError(client.status(), io);
  const auto read = ReadPages(**client, args, common.timeout);
  if (!read.ok()) return ReportFailure(read.status(), io);
  const GetStyle style{args.keys_only, args.print_value_only, args.count_only};
  const bool missing = read->value.count == 0 && !args.count_only;
  if (args.raw && !missing) {
    io.out << read->value.entries.front().value << std::flush;
  } else if (common.json && !missing) {
    io.out << GetJson(read->value, read->fresh, style) << std::flush;
  } else if (!missing) {
    io.out << EntriesText(read->value, style) << std::flush;
  }
  if (args.freshness) io.err << FreshnessText(read->fresh) << "\n";
  const bool asked_for_newest = args.consistency.level() == ReadOptions::Level::kLinearizable &&
                                !args.consistency.or_stale().has_value() && args.revision == 0;
  const Source source = read->fresh.source();
  const bool of_agent =
      source != Source::kLeader && source != Source::kFollower && source != Source::kUnknown;
  if (asked_for_newest && of_agent && !missing && !args.freshness &&
      !read->fresh.Within(kFreshWithin)) {
    io.err << "holdfastctl: this comes from the agent's mirror, and may be stale: "
           << FreshnessText(read->fresh) << "\n";
  }
  if (!missing) return kOk;
  io.err << "holdfastctl: no such key: " << base::Printable(args.key) << " ("
         << FreshnessText(read->fresh) << ")\n";
  return kNotFound;
}

ExitCode Put(const Common& common, const std::string& key, std::optional<std::string> value, Io io,
             const KeyAttributes& attributes) {
  const auto client = OpenClient(common);
  if (!client.ok()) return ReportUsageError(client.status(), io);
  if (!value.has_value() || value == "-") {
    auto input = ReadAll(io.in);
    if (!input.ok()) return ReportUsageError(input.status(), io);
    if (input->empty() && !value.has_value()) {
      return ReportUsageError(
          absl::InvalidArgumentError(
              "put has no VALUE, and standard input is empty; nothing was written "
              "(an empty value is written as \"\")"),
          io);
    }
    value = *std::move(input);
  }
  if (common.staging.propose)
    return ProposeChanges(common, {Op::Put(key, *value).With(attributes)}, io);
  WriteOptions options = WriteOptionsOf(common);
  options.attributes = attributes;
  const auto result = (*client)->Put(key, *value, options);
  if (!result.ok()) return ReportFailure(result.status(), io);
  TellOfProposal(common, result->rollout, io);
  io.out << (common.json ? PutJson(*result) : "OK\n") << std::flush;
  return AfterWrite(common, {Op::Put(key, *value)}, *result, 0, io);
}

ExitCode Delete(const Common& common, const std::string& key, bool prefix, Io io) {
  const auto client = OpenClient(common);
  if (!client.ok()) return ReportUsageError(client.status(), io);
  const std::vector<Op> ops = {prefix ? Op::DeletePrefix(key) : Op::Delete(key)};
  if (const absl::Status status = CheckDeletionOfAllKeys(common, ops); !status.ok())
    return ReportUsageError(status, io);
  if (common.staging.propose) return ProposeChanges(common, ops, io);
  const WriteOptions options = WriteOptionsOf(common);
  const auto result =
      prefix ? (*client)->DeletePrefix(key, options) : (*client)->Delete(key, options);
  if (!result.ok()) return ReportFailure(result.status(), io);
  TellOfProposal(common, result->rollout, io);
  io.out << (common.json ? DeleteJson(*result) : fmt::format("{}\n", result->deleted))
         << std::flush;
  return AfterWrite(common, ops, *result, result->deleted, io);
}

ExitCode RunTxn(const Common& common, Io io) {
  const auto client = OpenClient(common);
  if (!client.ok()) return ReportUsageError(client.status(), io);
  const auto script = ReadAll(io.in);
  if (!script.ok()) return ReportUsageError(script.status(), io);
  const auto txn = ParseTxnScript(*script);
  if (!txn.ok()) return ReportUsageError(txn.status(), io);
  absl::Status allowed = CheckDeletionOfAllKeys(common, txn->then_ops());
  allowed.Update(CheckDeletionOfAllKeys(common, txn->else_ops()));
  if (!allowed.ok()) return ReportUsageError(allowed, io);
  if (common.staging.propose) {
    if (txn->compares().empty() && txn->else_ops().empty()) {
      return ProposeChanges(common, txn->then_ops(), io);
    }
    return ReportUsageError(
        absl::InvalidArgumentError(
            "with --staged, the script has no compares and only one list of operations: begin it "
            "with a blank line. A rollout halts by itself if one of its keys changes"),
        io);
  }
  const auto result = (*client)->Commit(*txn, WriteOptionsOf(common));
  if (!result.ok()) return ReportFailure(result.status(), io);
  TellOfProposal(common, result->rollout, io);
  io.out << (common.json ? TxnJson(*txn, *result) : TxnText(*txn, *result)) << std::flush;
  int64_t deleted = 0;
  for (const OpResult& one : result->results) deleted += one.deleted;
  const ExitCode code = AfterWrite(common, result->succeeded ? txn->then_ops() : txn->else_ops(),
                                   *result, deleted, io);
  return (code == kOk || code == kNotServed) && !result->succeeded ? kNotFound : code;
}

}  // namespace holdfast::ctl
