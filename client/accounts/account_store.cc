#include "client/accounts/account_store.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "holdfast/account_records.h"
#include "protocol/prefix_limits.h"
#include "protocol/reasons.h"

namespace holdfast::internal {
namespace {

// A scan goes to the cluster if the mirror needs longer than this to catch up.
constexpr absl::Duration kMirrorWaitMax = absl::Seconds(1);

}  // namespace

EntryView ViewOfEntry(const Entry& entry) {
  return {entry.key,     entry.value, entry.create_revision, entry.mod_revision,
          entry.version, entry.lease, entry.expires,         entry.metadata};
}

Compare CompareUnchanged(const EntryView& entry) {
  return Compare::ModRevision(entry.key).Equal(static_cast<int64_t>(entry.mod_revision));
}

AccountStore::AccountStore(Client* client, Options options)
    : client_(*client), options_(std::move(options)) {}

// A call needs a positive deadline to report that it has passed.
absl::Duration AccountStore::TimeLeft() const {
  const absl::Duration deadline = options_.read.deadline();
  if (options_.is_operator || deadline <= absl::ZeroDuration()) return deadline;
  return std::max(deadline - absl::FromChrono(std::chrono::steady_clock::now() - began_),
                  absl::Nanoseconds(1));
}

// For a service, UNAUTHENTICATED means that its customer's password is wrong.
absl::Status AccountStore::Reported(const absl::Status& status) const {
  if (options_.is_operator) return status;
  if (absl::IsUnauthenticated(status)) return absl::PermissionDeniedError(status.message());
  if (!absl::IsPermissionDenied(status)) return status;
  return absl::PermissionDeniedError(
      fmt::format("{} (a service that writes accounts needs `holdfastctl service add` with "
                  "--manage-accounts {})",
                  base::Message(status), prefix()));
}

absl::StatusOr<std::optional<Entry>> AccountStore::Find(const std::string& key) {
  auto found = client_.Get(key, ReadOptions(options_.read).Deadline(TimeLeft()));
  if (!found.ok()) return Reported(found.status());
  last_read_ = {.revision = found->fresh.revision(), .incarnation = found->incarnation};
  return std::move(found->value);
}

absl::StatusOr<Entry> AccountStore::Fetch(const std::string& key) {
  auto found = Find(key);
  if (!found.ok()) return found.status();
  if (std::optional<Entry>& entry = *found; entry.has_value()) return *std::move(entry);
  return absl::NotFoundError(
      fmt::format("there is no \"{}\": `holdfastctl accounts list` shows the existing records",
                  base::EscapeForMessage(key)));
}

absl::Status AccountStore::ForEachEntry(const std::string& prefix,
                                        absl::FunctionRef<void(const EntryView&)> visit) {
  const Mirror* const mirror = options_.mirror;
  if (mirror != nullptr && mirror->WaitFor(last_read_, std::min(kMirrorWaitMax, TimeLeft())).ok()) {
    // An override and the defaults are not the store's records.
    const Result<MirrorSnapshot> copy = mirror->Snapshot();
    if (copy.ok() && copy->fresh.source() == Source::kMirror) {
      copy->value.Scan(prefix, [&](const EntryView& entry) {
        visit(entry);
        return true;
      });
      return absl::OkStatus();
    }
  }
  for (RangeQuery query = RangeQuery::Prefix(prefix);;) {
    const auto page = client_.Range(query, ReadOptions(options_.read).Deadline(TimeLeft()));
    if (!page.ok()) return Reported(page.status());
    if (query.revision == 0) {
      query.revision = page->fresh.revision();
      is_stale_ |= options_.read.or_stale().has_value() && !page->fresh.Within(kFreshWithin);
    }
    for (const Entry& entry : page->value.entries) visit(ViewOfEntry(entry));
    if (!page->value.more || page->value.entries.empty()) return absl::OkStatus();
    query.key = page->value.entries.back().key + '\0';
  }
}

std::vector<Op> AccountStore::RemovalOps(const std::string& key) const {
  return {Op::Delete(key), Op::Put(accounts::RemovalPath(prefix(), key), "")};
}

absl::Status AccountStore::Commit(const Txn& txn, Effect effect) {
  for (const Op& op : txn.then_ops()) {
    if (op.kind() != Op::Kind::kPut || !op.query().key.starts_with(prefix())) continue;
    absl::Status status = accounts::CheckRecord(prefix(), {op.query().key, op.value()});
    if (!status.ok()) return status;
  }
  const auto commit = [&](bool is_push) {
    return client_.Commit(txn, {.deadline = TimeLeft(),
                                .why = options_.why,
                                .push = is_push ? protocol::kAccountPushReason : "",
                                .accept = effect == Effect::kAccepted});
  };
  const bool is_push = options_.is_operator || effect != Effect::kAdds;
  absl::StatusOr<TxnResult> result = commit(is_push);
  // Accounts are never staged, so under a staged prefix every write of them is a push.
  if (!is_push && absl::IsFailedPrecondition(result.status()) &&
      protocol::QuotesReason(base::Message(result.status()), protocol::Reason::kStagedPrefix)) {
    result = commit(/*is_push=*/true);
  }
  if (!result.ok()) return Reported(result.status());
  if (!result->succeeded) {
    has_conflict_ = true;
    return absl::AbortedError("other clients keep changing these records: try again");
  }
  written_.append_range(txn.then_ops());
  written_revision_ = result->token.revision;
  return absl::OkStatus();
}

bool AccountStore::TakeConflict() { return std::exchange(has_conflict_, false); }

}  // namespace holdfast::internal
