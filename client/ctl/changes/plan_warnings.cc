#include "client/ctl/changes/plan_warnings.h"

#include <algorithm>
#include <sstream>

#include <fmt/format.h>

#include "client/ctl/changes/changes_text.h"

namespace holdfast::ctl {
namespace {

std::string AsLine(const std::string& warning) {
  return warning.empty() ? "" : fmt::format("holdfastctl: warning: {}\n", warning);
}

std::string MismatchOfPrefix(const ChangesArgs& args, ChangesRemote* remote) {
  if (args.prefix.empty()) return "";
  v1::HistoryRequest request;
  request.set_prefix(args.prefix);
  request.set_one_key(args.one_key);
  request.set_limit(1);
  request.set_keys(1);
  if (args.undo != 0) request.set_before(args.undo + 1);
  std::ostringstream age;  // Discarded: the age does not matter for a warning.
  const auto page = remote->ReadOrStale(&ChangesRemote::Stub::History, request, age);
  if (!page.ok()) return "";
  const int64_t last = page->revisions().empty() ? 0 : page->revisions(0).revision();
  if (args.undo != 0 ? last == args.undo : last != 0) return "";
  const char* advice = "check its spelling";
  if (args.prefix.find('*') != std::string::npos) {
    advice = "* is an ordinary character, so leave it out";
  } else if (args.undo != 0 && args.prefix.find_first_not_of("0123456789") == std::string::npos) {
    advice =
        "the second argument is a prefix, so undo several revisions one at a time, newest first";
  }
  const std::string scope = ScopeText({args.prefix, args.one_key});
  return args.undo != 0 ? fmt::format("revision {} did not change {}; {}", args.undo, scope, advice)
                        : fmt::format("the history has no changes to {}; {}", scope, advice);
}

std::string FindRevertPlanWarning(const v1::RestoreResponse& plan, const ChangesArgs& args,
                                  ChangesRemote* remote) {
  if (plan.parts() == 0) return MismatchOfPrefix(args, remote);
  // A time such as 10m resolves to this revision if the cluster is younger than that.
  if (args.undo == 0 && plan.to_revision() <= 1 && plan.tally().removed() > 0) {
    return "the target is before the cluster's first write, so this rollback only deletes keys; "
           "`history` lists the revisions to choose from";
  }
  // This happens with --keys-together, or on a member of release 0.12.0 or older.
  const auto objects = std::ranges::count_if(
      plan.differences(), [](const auto& one) { return one.key().starts_with("/registry/"); });
  if (objects > plan.parts()) {
    return "several keys under /registry/ will share a revision, which confuses the caches of "
           "Kubernetes; restart the API servers afterwards";
  }
  return "";
}

}  // namespace

std::string RevertPlanWarnings(const v1::RestoreResponse& plan, const ChangesArgs& args,
                               ChangesRemote* remote) {
  return AsLine(FindRevertPlanWarning(plan, args, remote));
}

std::string UnchangedPrefixWarning(const ChangesArgs& args, ChangesRemote* remote) {
  return AsLine(MismatchOfPrefix(args, remote));
}

}  // namespace holdfast::ctl
