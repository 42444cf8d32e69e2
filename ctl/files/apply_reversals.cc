#include "ctl/files/apply_reversals.h"

#include <optional>
#include <set>

#include <fmt/format.h>

#include "base/user_text.h"

namespace holdfast::ctl {
namespace {

constexpr int kHistoryPageRevisions = 1000;
constexpr int kDiffPageKeys = 10'000;

// Returns null unless the revision is one by which an operator corrects the data.
const char* NameOfCorrection(const v1::Revision& revision) {
  switch (revision.note().kind()) {
    case command::v1::Note::UNDO:
      return "undo";
    case command::v1::Note::ROLLBACK:
      return "rollback";
    case command::v1::Note::PUSH:
      return "push";
    default:
      return nullptr;
  }
}

absl::StatusOr<v1::HistoryResponse> ReadHistoryPage(ChangesRemote& remote,
                                                    const std::string& prefix, bool one_key,
                                                    int64_t limit, int64_t before) {
  v1::HistoryRequest request;
  request.set_prefix(prefix);
  request.set_one_key(one_key);
  request.set_limit(limit);
  request.set_before(before);
  request.set_keys(1);
  return remote.Read(&ChangesRemote::Stub::History, request);
}

// Returns whether the key was as `change` wants it just before this revision of the key.
absl::StatusOr<bool> WasSoBefore(ChangesRemote& remote, const v1::Difference& change,
                                 const v1::Revision& revision) {
  if (revision.keys().empty()) return false;
  const v1::Revision::Key& key = revision.keys(0);
  if (!key.existed() || !change.has_after()) return key.existed() == change.has_after();
  if (key.size_before() != change.after().size()) return false;
  v1::DiffRequest request;
  request.set_prefix(change.key());
  request.set_one_key(true);
  request.mutable_from()->set_revision(revision.revision() - 1);
  request.mutable_to()->set_revision(revision.revision());
  const auto diff = remote.Read(&ChangesRemote::Stub::Diff, request);
  if (!diff.ok()) return diff.status();
  return !diff->differences().empty() &&
         diff->differences(0).before().value() == change.after().value();
}

absl::StatusOr<bool> WasEverSo(ChangesRemote& remote, const v1::Difference& change) {
  for (int64_t before = 0;;) {
    const auto page = ReadHistoryPage(remote, change.key(), true, kHistoryPageRevisions, before);
    if (!page.ok()) return page.status();
    for (const v1::Revision& revision : page->revisions()) {
      absl::StatusOr<bool> was_so = WasSoBefore(remote, change, revision);
      if (!was_so.ok() || *was_so) return was_so;
      before = revision.revision();
    }
    if (!page->more() || page->revisions().empty()) return false;
  }
}

using CorrectedKeys = std::set<std::string>;

absl::Status AddKeysOfRevision(ChangesRemote& remote, const std::string& prefix, int64_t revision,
                               CorrectedKeys* keys) {
  v1::DiffRequest request;
  request.set_prefix(prefix);
  request.mutable_from()->set_revision(revision - 1);
  request.mutable_to()->set_revision(revision);
  request.set_limit(kDiffPageKeys);
  request.set_max_value_bytes(1);
  do {
    const auto page = remote.Read(&ChangesRemote::Stub::Diff, request);
    if (!page.ok()) return page.status();
    for (const v1::Difference& one : page->differences()) keys->insert(one.key());
    request.set_start_key(page->next_key());
  } while (!request.start_key().empty());
  return absl::OkStatus();
}

// Returns the keys under `prefix` that a correction has changed, or nullopt if finding them would
// take more than about `calls` calls.
absl::StatusOr<std::optional<CorrectedKeys>> FindCorrectedKeys(ChangesRemote& remote,
                                                               const std::string& prefix,
                                                               int calls) {
  CorrectedKeys keys;
  for (int64_t before = 0; calls-- > 0;) {
    const auto page = ReadHistoryPage(remote, prefix, false, kHistoryPageRevisions, before);
    if (!page.ok()) return page.status();
    for (const v1::Revision& revision : page->revisions()) {
      before = revision.revision();
      if (NameOfCorrection(revision) == nullptr) continue;
      if (revision.count() == revision.keys_size()) {
        for (const v1::Revision::Key& one : revision.keys()) keys.insert(one.key());
        continue;
      }
      if (calls-- <= 0) return std::nullopt;
      if (absl::Status status = AddKeysOfRevision(remote, prefix, before, &keys); !status.ok())
        return status;
    }
    if (!page->more() || page->revisions().empty()) return keys;
  }
  return std::nullopt;
}

}  // namespace

absl::StatusOr<std::string> FindReversal(const std::string& prefix, const ApplyPlan& plan,
                                         ChangesRemote& remote) {
  // This saves a call for each key, unless the prefix's history would take even more.
  const auto corrected = FindCorrectedKeys(remote, prefix, plan.differences.size());
  if (!corrected.ok()) return corrected.status();
  for (const v1::Difference& change : plan.differences) {
    if (corrected->has_value() && !(*corrected)->contains(change.key())) continue;
    const auto last = ReadHistoryPage(remote, change.key(), true, 1, 0);
    if (!last.ok()) return last.status();
    if (last->revisions().empty() || NameOfCorrection(last->revisions(0)) == nullptr) continue;
    const absl::StatusOr<bool> reverses = WasEverSo(remote, change);
    if (!reverses.ok()) return reverses.status();
    if (!*reverses) continue;
    return fmt::format(
        "the source would reverse the {} of {} in revision {}; nothing was changed: correct the "
        "source, or apply it once with --retry",
        NameOfCorrection(last->revisions(0)), base::EscapeForMessage(change.key()),
        last->revisions(0).revision());
  }
  return "";
}

}  // namespace holdfast::ctl
