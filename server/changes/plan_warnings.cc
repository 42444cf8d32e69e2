#include "server/changes/plan_warnings.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "base/prefix_end.h"
#include "base/user_text.h"
#include "server/changes/history_list.h"

namespace holdfast::server {

std::string DescribeEmptyScope(HistorySearch* search, const KeyScope& scope, int64_t undo) {
  const std::string& prefix = scope.prefix();
  if (prefix.empty()) return "";
  bool has_keys = false;
  if (undo == 0) {
    search->UpdateStatus(
        search->view().ScanChanged(scope.span(), 0, [&](std::string_view, int64_t) {
          has_keys = true;
          return false;
        }));
  } else {
    v1::HistoryRequest request;
    request.set_prefix(prefix);
    request.set_one_key(scope.one_key());
    request.set_limit(1);
    request.set_before(undo + 1);
    v1::HistoryResponse page;
    search->UpdateStatus(ListHistory(search, request, &page));
    has_keys = !page.revisions().empty() && page.revisions(0).revision() == undo;
  }
  if (has_keys) return "";
  const char* advice = "check its spelling";
  if (prefix.contains('*')) {
    advice = "* is an ordinary character, so leave it out";
  } else if (undo != 0 && prefix.find_first_not_of("0123456789") == std::string::npos) {
    advice = "that is taken as a prefix, so undo several revisions one at a time, newest first";
  }
  const std::string shown = base::EscapeForMessage(prefix);
  return undo != 0 ? fmt::format("Revision {} did not change {}: {}.", undo, shown, advice)
                   : fmt::format("The history has no changes to {}: {}.", shown, advice);
}

OverruledRollouts::OverruledRollouts(HistorySearch* search, const KeyScope& scope) {
  for (const std::string_view folder : {kRolloutKeys, kWaitingKeys}) {
    storage::RangeResult stored;
    search->UpdateStatus(search->view().Range(
        {.key = std::string(folder), .range_end = base::PrefixEnd(folder)}, &stored));
    for (const storage::KeyValue& kv : stored.kvs) {
      std::optional<v1::Rollout> record = DecodeRollout(kv.value, kv.mod_revision);
      if (!record.has_value() || record->state() > v1::Rollout::WATCHING ||
          !PrefixesOverlap(record->prefix(), scope.prefix())) {
        continue;
      }
      const absl::StatusOr<ChangeSet> changes =
          ReadChangeSet(RangesOf(search->view()), record->id());
      if (!search->UpdateStatus(changes.status())) return;
      std::vector<std::string> keys;
      for (const auto& [key, value] : *changes) keys.push_back(key);
      candidates_.push_back({*std::move(record), std::move(keys)});
    }
  }
}

void OverruledRollouts::AddScope(const KeyScope& scope) {
  for (Candidate& one : candidates_) {
    one.is_overruled |= std::ranges::any_of(
        one.keys, [&scope](const std::string& key) { return scope.Contains(key); });
  }
}

void OverruledRollouts::AddKey(std::string_view key) {
  for (Candidate& one : candidates_) one.is_overruled |= std::ranges::binary_search(one.keys, key);
}

void OverruledRollouts::Describe(v1::RestoreResponse* plan) const {
  for (const Candidate& one : candidates_) {
    if (!one.is_overruled) continue;
    const v1::Rollout& record = one.record;
    const std::string prefix = base::EscapeForMessage(record.prefix());
    plan->add_rollouts(record.id());
    plan->add_warnings(
        record.state() == v1::Rollout::WATCHING
            ? fmt::format("Rollout {} of {} will no longer revert these keys if mirrors fail.",
                          record.id(), prefix)
            : fmt::format("This halts rollout {} of {}.", record.id(), prefix));
  }
}

}  // namespace holdfast::server
