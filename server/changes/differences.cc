#include "server/changes/differences.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "server/changes/revision_lookup.h"

namespace holdfast::server {

absl::Status DifferencePage::Check(int64_t limit, int64_t max_value_bytes) {
  if (limit < 0 || limit > kLimitMax) {
    return absl::InvalidArgumentError(fmt::format(
        "holdfast: limit is {}, but a page holds at most {} differences", limit, kLimitMax));
  }
  if (max_value_bytes < 0)
    return absl::InvalidArgumentError("holdfast: max_value_bytes must not be negative");
  return absl::OkStatus();
}

DifferencePage::DifferencePage(int64_t limit, int64_t max_value_bytes,
                               google::protobuf::RepeatedPtrField<v1::Difference>* out)
    : limit_(limit == 0 ? kDefaultLimit : limit),
      max_value_bytes_(max_value_bytes == 0 ? SIZE_MAX : static_cast<size_t>(max_value_bytes)),
      out_(out) {}

bool DifferencePage::Add(std::string_view key, const KeyState& before, const KeyState& after) {
  if (out_->size() >= limit_ || bytes_ >= kBytesMax) return false;
  v1::Difference* const difference = out_->Add();
  difference->set_key(key.data(), key.size());
  bytes_ += key.size();
  if (before.has_value()) Fill(*before, difference->mutable_before());
  if (after.has_value()) Fill(*after, difference->mutable_after());
  return true;
}

void DifferencePage::Fill(const storage::KeyValue& kv, v1::Difference::Side* side) {
  side->set_value(kv.value.data(), std::min(kv.value.size(), max_value_bytes_));
  side->set_size(std::ssize(kv.value));
  side->set_mod_revision(kv.mod_revision);
  side->set_lease(kv.lease);
  side->set_expires(kv.expires);
  side->set_metadata(kv.metadata);
  bytes_ += side->value().size() + kv.metadata.size();
}

void CountDifference(const KeyState& before, const KeyState& after, v1::Tally* tally) {
  if (!before.has_value()) {
    tally->set_added(tally->added() + 1);
  } else if (!after.has_value()) {
    tally->set_removed(tally->removed() + 1);
  } else {
    tally->set_changed(tally->changed() + 1);
  }
}

absl::Status ListDifferences(HistorySearch* search, const v1::DiffRequest& request, absl::Time now,
                             v1::DiffResponse* response) {
  absl::Status valid = DifferencePage::Check(request.limit(), request.max_value_bytes());
  if (!valid.ok()) return valid;
  const absl::StatusOr<int64_t> from = RevisionOf(search->view(), request.from(), now);
  if (!from.ok()) return from.status();
  const absl::StatusOr<int64_t> to = RevisionOf(search->view(), request.to(), now);
  if (!to.ok()) return to.status();
  response->set_from_revision(*from);
  response->set_to_revision(*to);
  v1::Tally* const tally = request.start_key().empty() ? response->mutable_tally() : nullptr;
  DifferencePage page(request.limit(), request.max_value_bytes(), response->mutable_differences());
  const auto visit = [&](const ChangedKey& changed) {
    const KeyState& before = *from < *to ? changed.older : changed.newer;
    const KeyState& after = *from < *to ? changed.newer : changed.older;
    if (response->next_key().empty() && !page.Add(changed.key, before, after)) {
      response->set_next_key(std::string(changed.key));
    }
    if (tally != nullptr) CountDifference(before, after, tally);
    return tally != nullptr || response->next_key().empty();
  };
  return ForEachChangedKey(search, KeyScope(request.prefix(), request.one_key()),
                           std::min(*from, *to), std::max(*from, *to), request.start_key(), visit);
}

}  // namespace holdfast::server
