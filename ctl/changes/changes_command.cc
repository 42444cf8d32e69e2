#include "ctl/changes/changes_command.h"

#include <algorithm>
#include <optional>
#include <utility>

#include <fmt/format.h>
#include <nlohmann/json.hpp>

#include "base/strings.h"
#include "ctl/common/moment.h"
#include "ctl/output/changes_json.h"
#include "ctl/output/changes_text.h"
#include "ctl/output/output.h"
#include "ctl/output/shown_values.h"
#include "ctl/writes/changes_remote.h"

namespace holdfast::ctl {
namespace {

constexpr int64_t kDifferencesPerPage = 1000;

// Removes the revisions before `since`, and returns whether there were any. A revision without a
// timestamp counts as older than any time.
bool DropEarlier(const v1::Moment& since, v1::HistoryResponse* page) {
  auto& revisions = *page->mutable_revisions();
  const auto earlier = std::find_if(revisions.begin(), revisions.end(), [&](const auto& one) {
    return one.revision() < since.revision() || one.note().at_ms() < since.unix_ms();
  });
  if (earlier == revisions.end()) return false;
  revisions.erase(earlier, revisions.end());
  page->set_more(false);
  return true;
}

std::string SinceText(const v1::Moment& since) {
  return since.has_revision() ? fmt::to_string(since.revision()) : TimeText(since.unix_ms());
}

// Returns the line that follows a page of history: the command that shows the next page, or a
// statement that the history ends.
std::string EndOfHistory(const Common& common, const ChangesArgs& args,
                         const v1::HistoryResponse& page) {
  if (page.more() && !page.revisions().empty()) {
    std::string options = fmt::format("--before {}", page.revisions().rbegin()->revision());
    if (args.limit != ChangesArgs().limit) options += fmt::format(" --limit {}", args.limit);
    if (args.keys != ChangesArgs().keys) options += fmt::format(" --keys {}", args.keys);
    if (args.since.at_case() != v1::Moment::AT_NOT_SET)
      options += " --since " + SinceText(args.since);
    return "Older revisions: " +
           SuggestedCommand(common, "history", {args.prefix, args.one_key}, options);
  }
  std::string end = page.revisions().empty()
                        ? fmt::format("The history has no changes to {}{}.",
                                      ScopeText({args.prefix, args.one_key}),
                                      args.before > 0 ? " before that revision" : "")
                        : "The history ends here.";
  if (page.compact_revision() <= 0) return end;
  return fmt::format(
      "{} Revision {} is the oldest that you can roll back to; earlier history is compacted.", end,
      page.compact_revision());
}

// Prints each page of a diff as it arrives, because the whole diff may be as large as the store.
class DiffPrinter {
 public:
  DiffPrinter(const Common& common, const ChangesArgs& args, Io io)
      : json_(common.json), values_(ValuesOfOutput(args.show_secrets, io)), io_(io) {}

  void Begin(const v1::DiffResponse& first, const Freshness& fresh) {
    if (!json_) return;
    const std::string head = SafeJson({{"header", HeaderJson(first.header())},
                                       {"freshness", FreshnessJson(fresh)},
                                       {"from_revision", first.from_revision()},
                                       {"to_revision", first.to_revision()},
                                       {"tally", TallyJson(first.tally())}});
    io_.out << head.substr(0, head.rfind('}')) << R"(,"differences":[)";
  }

  void Print(const v1::DiffResponse& page) {
    for (const v1::Difference& difference : page.differences()) {
      if (json_) {
        io_.out << (any_ ? "," : "") << SafeJson(DifferenceJson(difference, values_));
      } else {
        io_.out << DifferenceText(difference, values_);
      }
      any_ = true;
    }
    io_.out << std::flush;
  }

  void End(const v1::DiffResponse& first, const Scope& scope) {
    if (any_ && values_ == Values::kHidden) io_.err << kValuesAreHidden;
    if (json_) {
      io_.out << "]}\n" << std::flush;
      return;
    }
    io_.err << fmt::format("From revision {} to {}, in {}: {}.\n", first.from_revision(),
                           first.to_revision(), ScopeText(scope), TallyText(first.tally()));
  }

 private:
  const bool json_;
  const Values values_;
  const Io io_;
  bool any_ = false;
};

}  // namespace

ExitCode ReportChangeError(const absl::Status& status, const ChangesArgs& args, Io io) {
  io.err << "holdfastctl: " << base::Message(status) << "\n";
  if (absl::IsPermissionDenied(status) && args.prefix.empty()) {
    io.err << "holdfastctl: without a PREFIX the command applies to all keys: name a prefix that "
              "you have permission for\n";
  }
  if (!absl::IsUnknown(status)) return ExitCodeOf(status);
  io.err << "holdfastctl: it was sent, and may have taken effect\n";
  return kMaybeCommitted;
}

ExitCode ShowHistory(const Common& common, const ChangesArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, args.call_timeout);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::HistoryRequest request;
  request.set_prefix(args.prefix);
  request.set_one_key(args.one_key);
  request.set_limit(args.limit);
  request.set_before(args.before);
  request.set_keys(args.keys);
  auto page = remote->ReadOrStale(&ChangesRemote::Stub::History, request, io.err);
  if (!page.ok()) return ReportChangeError(page.status(), args, io);
  const bool dropped = DropEarlier(args.since, &*page);
  if (common.json) {
    nlohmann::json out = HistoryJson(*page);
    out["freshness"] = FreshnessJson(remote->fresh());
    io.out << SafeJson(out) << "\n" << std::flush;
    return kOk;
  }
  for (const v1::Revision& revision : page->revisions()) io.out << RevisionText(revision);
  io.out << std::flush;
  io.err << (dropped ? fmt::format("Revisions before {} are not shown.", SinceText(args.since))
                     : EndOfHistory(common, args, *page))
         << "\n";
  return kOk;
}

ExitCode ShowDiff(const Common& common, const ChangesArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, args.call_timeout);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::DiffRequest request;
  request.set_prefix(args.prefix);
  request.set_one_key(args.one_key);
  *request.mutable_from() = args.from;
  *request.mutable_to() = args.to;
  request.set_limit(kDifferencesPerPage);
  const auto first = remote->ReadOrStale(&ChangesRemote::Stub::Diff, request, io.err);
  if (!first.ok()) return ReportChangeError(first.status(), args, io);
  DiffPrinter printer(common, args, io);
  printer.Begin(*first, remote->fresh());
  printer.Print(*first);
  request.mutable_from()->set_revision(first->from_revision());
  request.mutable_to()->set_revision(first->to_revision());
  request.set_start_key(first->next_key());
  while (!request.start_key().empty() && io.out.good()) {
    const auto page = remote->ReadOrStale(&ChangesRemote::Stub::Diff, request, io.err);
    if (!page.ok())
      return ReportChangeError(About("the diff is incomplete", page.status()), args, io);
    printer.Print(*page);
    request.set_start_key(page->next_key());
  }
  printer.End(*first, {args.prefix, args.one_key});
  return kOk;
}

ExitCode AcceptPrefix(const Common& common, const ChangesArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, args.call_timeout);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  v1::AcceptRequest request;
  request.set_prefix(args.prefix);
  request.set_why(common.why);
  const auto response = remote->Write(&ChangesRemote::Stub::Accept, request);
  if (!response.ok()) return ReportChangeError(response.status(), args, io);
  io.err << WarningsText(response->warnings());
  if (common.json) {
    io.out << SafeJson({{"header", HeaderJson(response->header())}}) << "\n";
  } else {
    io.out << fmt::format(
        "Accepted {} as of revision {}: the guards of mirrors will not reject these changes.\n",
        ScopeText({args.prefix}), response->header().revision());
  }
  io.out << std::flush;
  return kOk;
}

ExitCode AbandonRollback(const Common& common, const ChangesArgs& args, Io io) {
  auto remote = ChangesRemote::Open(common, args.call_timeout);
  if (!remote.ok()) return Complain(remote.status(), io.err);
  const std::optional<v1::Repair> unfinished = remote->FindUnfinishedRollback(args.prefix);
  v1::AbandonRequest request;
  request.set_prefix(args.prefix);
  request.set_why(common.why);
  const auto response = remote->Write(&ChangesRemote::Stub::Abandon, request);
  if (!response.ok()) return ReportChangeError(response.status(), args, io);
  const std::string revert_line =
      unfinished.has_value() && !unfinished->lost()
          ? SuggestedRollback(common, {args.prefix}, unfinished->first_revision() - 1)
          : "";
  if (common.json) {
    nlohmann::json out = {{"header", HeaderJson(response->header())}};
    if (!revert_line.empty()) out["take_back"] = revert_line;
    io.out << SafeJson(out) << "\n";
  } else {
    io.out << fmt::format("Abandoned: {} stays as it is, partly reverted.\n",
                          args.prefix.empty() ? "the store" : ScopeText({args.prefix}));
    if (!revert_line.empty()) io.out << "To revert the completed batches: " << revert_line << "\n";
  }
  io.out << std::flush;
  return kOk;
}

}  // namespace holdfast::ctl
