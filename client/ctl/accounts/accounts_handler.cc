#include "client/ctl/accounts/accounts_handler.h"

#include <utility>

#include <fmt/format.h>

#include "base/user_text.h"
#include "protocol/prefix_limits.h"

namespace holdfast::ctl::accounts_handler {

std::string UtcText(int64_t unix_seconds) {
  return absl::FormatTime("%Y-%m-%dT%H:%M:%SZ", absl::FromUnixSeconds(unix_seconds),
                          absl::UTCTimeZone());
}

EntryView ViewOfEntry(const Entry& entry) {
  return {entry.key,     entry.value, entry.create_revision, entry.mod_revision,
          entry.version, entry.lease, entry.expires,         entry.metadata};
}

Compare CompareUnchanged(const EntryView& entry) {
  return Compare::ModRevision(entry.key).Equal(static_cast<int64_t>(entry.mod_revision));
}

absl::StatusOr<Entry> AccountsHandler::Fetch(const std::string& key) {
  auto found = client.Get(key, read);
  if (!found.ok()) return found.status();
  if (found->value.has_value()) return *std::move(found->value);
  return absl::NotFoundError(
      fmt::format("there is no \"{}\": `holdfastctl accounts list` shows the existing records",
                  base::EscapeForMessage(key)));
}

std::vector<Op> AccountsHandler::RemovalOps(const std::string& key) const {
  return {Op::Delete(key), Op::Put(accounts::RemovalPath(args.prefix, key), "")};
}

absl::Status AccountsHandler::ForEachEntry(const std::string& prefix,
                                           absl::FunctionRef<void(const EntryView&)> visit) {
  for (RangeQuery query = RangeQuery::Prefix(prefix);;) {
    const auto page = client.Range(query, read);
    if (!page.ok()) return page.status();
    if (query.revision == 0) {
      query.revision = page->fresh.revision();
      stale = stale || (read.or_stale().has_value() && !page->fresh.Within(kFreshWithin));
    }
    for (const Entry& entry : page->value.entries) visit(ViewOfEntry(entry));
    if (!page->value.more || page->value.entries.empty()) return absl::OkStatus();
    query.key = page->value.entries.back().key + '\0';
  }
}

absl::Status AccountsHandler::Commit(const Txn& txn, bool accept) {
  for (const Op& op : txn.then_ops()) {
    if (op.kind() != Op::Kind::kPut || !op.query().key.starts_with(args.prefix)) continue;
    absl::Status status = accounts::CheckRecord(args.prefix, {op.query().key, op.value()});
    if (!status.ok()) return status;
  }
  // The write is a push, which skips any staged rollout, so that revocations take effect at once
  // (Rollout S12). Under a prefix that is not staged, it is an ordinary write.
  const auto result = client.Commit(txn, {.deadline = read.deadline(),
                                          .why = why,
                                          .push = protocol::kAccountPushReason,
                                          .accept = accept});
  if (!result.ok()) return result.status();
  if (result->succeeded) {
    written.ops.append_range(txn.then_ops());
    written.revision = result->token.revision;
    return absl::OkStatus();
  }
  conflicted = true;
  return absl::AbortedError("other clients keep changing these records: try again");
}

}  // namespace holdfast::ctl::accounts_handler
