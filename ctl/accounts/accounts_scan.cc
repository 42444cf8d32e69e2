// The subcommands of `holdfastctl accounts` that scan many records: list, show and check.
#include <map>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/user_text.h"
#include "client/accounts/signing.h"
#include "ctl/accounts/accounts_handler.h"

namespace holdfast::ctl::accounts_handler {
namespace {

// Maps a name or an id to its record and the revision that created the record.
template <class Record>
using RecordIndex = std::map<std::string, std::pair<Record, uint64_t>>;

struct AccountScan {
  std::string prefix;
  RecordIndex<accounts::User> users = {};
  RecordIndex<accounts::UserFields> fields = {};
  RecordIndex<accounts::ApiKey> keys = {};
  RecordIndex<accounts::Signer> signers = {};
  nlohmann::json bad = nlohmann::json::array();

  void ReportIfInvalid(std::string_view key, const absl::Status& status) {
    if (!status.ok()) bad.push_back({{"key", key}, {"why", std::string(status.message())}});
  }
  void ReportIfInvalid(std::string_view key, const char* why) {
    ReportIfInvalid(
        key, absl::DataLossError(fmt::format("\"{}\": {}", base::EscapeForMessage(key), why)));
  }

  template <class Record>
  static void AddToIndex(const EntryView& entry, const std::string& folder,
                         RecordIndex<Record>& index) {
    if (!entry.key.starts_with(folder)) return;
    index[std::string(entry.key.substr(folder.size()))] = {*accounts::Parse<Record>(entry),
                                                           entry.create_revision};
  }

  void AddEntry(const EntryView& entry) {
    const absl::Status status = accounts::CheckRecord(prefix, entry);
    if (!status.ok()) return ReportIfInvalid(entry.key, status);
    AddToIndex(entry, accounts::UserPath(prefix, ""), users);
    AddToIndex(entry, accounts::FieldsPath(prefix, ""), fields);
    AddToIndex(entry, accounts::ApiKeyPath(prefix, ""), keys);
    AddToIndex(entry, accounts::SignerPath(prefix, ""), signers);
  }

  template <class Record>
  bool HasUser(const std::string& name, const std::pair<Record, uint64_t>& record) const {
    const auto user = users.find(name);
    return user != users.end() && internal::BelongsToUser(record.first, record.second,
                                                          user->second.first, user->second.second);
  }
  bool HasUserOf(const std::pair<accounts::ApiKey, uint64_t>& key) const {
    return HasUser(key.first.user, key);
  }
  AccountFields FieldsOf(const std::string& name) const {
    const auto own = fields.find(name);
    return own != fields.end() && HasUser(name, own->second) ? own->second.first.fields
                                                             : AccountFields();
  }

  AccountsOutput Counts() const {
    return {fmt::format("users: {}, API keys: {}, signers: {}, bad records: {}\n", users.size(),
                        keys.size(), signers.size(), bad.size()),
            {{"users", users.size()},
             {"keys", keys.size()},
             {"signers", signers.size()},
             {"bad", bad}}};
  }
};

absl::StatusOr<AccountScan> ScanAccounts(AccountsHandler& handler, const std::string& folder) {
  AccountScan scan{handler.args.prefix};
  const absl::Status status =
      handler.store.ForEachEntry(folder, [&](const EntryView& entry) { scan.AddEntry(entry); });
  if (!status.ok()) return status;
  return scan;
}

// Adds `row` to the JSON output, and a line without its empty fields to the text output. Every
// number in `row` is printed as a time.
void AddRow(AccountsOutput& report, const std::string& kind, const char* id, nlohmann::json row) {
  report.text += kind + " " + row[id].get<std::string>();
  for (const auto& [name, value] : row.items()) {
    const bool empty = value.is_string() ? value.get<std::string>().empty() : value.empty();
    if (name == id || empty || value == false) continue;
    report.text += "  " + name;
    if (value.is_number()) report.text += "=" + UtcText(value.get<int64_t>());
    if (value.is_string()) report.text += "=" + base::EscapeForMessage(value.get<std::string>());
    if (value.is_array())
      report.text += fmt::format("={}", fmt::join(value.get<std::vector<std::string>>(), ","));
    if (value.is_object()) report.text += "=" + value.dump(-1, ' ', /*ensure_ascii=*/true);
  }
  report.text += "\n";
  report.json[kind + "s"].push_back(std::move(row));
}

AccountsOutput ListOf(const AccountScan& scan) {
  const auto time = [](std::optional<int64_t> at) {
    return at ? nlohmann::json(*at) : nlohmann::json();
  };
  AccountsOutput report;
  for (const char* list : {"users", "keys", "signers"}) report.json[list] = nlohmann::json::array();
  for (const auto& [name, one] : scan.users) {
    const accounts::User& user = one.first;
    AddRow(report, "user", "name",
           {{"name", name},
            {"disabled", user.disabled},
            {"fields", scan.FieldsOf(name)},
            {"no_password", user.hash.empty()},
            {"scopes", user.scopes},
            {"fresh_scopes", user.fresh_scopes},
            {"sessions_after", time(user.sessions_after)},
            {"note", user.note}});
  }
  for (const auto& [id, one] : scan.keys) {
    const accounts::ApiKey& key = one.first;
    AddRow(report, "key", "id",
           {{"id", id},
            {"user", key.user},
            {"scopes", key.scopes},
            {"expires", time(key.expires)},
            {"note", key.note}});
  }
  for (const auto& [id, one] : scan.signers) {
    AddRow(report, "signer", "id",
           {{"id", id}, {"from", time(one.first.from)}, {"until", time(one.first.until)}});
  }
  return report;
}

}  // namespace

AccountsResult ListAccounts(AccountsHandler& handler) {
  const auto scan = ScanAccounts(handler, handler.args.prefix);
  if (!scan.ok()) return scan.status();
  if (!scan->bad.empty())
    handler.io.err << "holdfastctl: invalid records are omitted: `accounts check` lists them\n";
  return ListOf(*scan);
}

AccountsResult ShowUser(AccountsHandler& handler) {
  const std::string& prefix = handler.args.prefix;
  const auto user = handler.store.Fetch(accounts::UserPath(prefix, handler.args.subject));
  if (!user.ok()) return user.status();
  const absl::Status valid = accounts::CheckRecord(prefix, ViewOfEntry(*user));
  if (!valid.ok()) return absl::DataLossError(valid.message());
  auto scan = ScanAccounts(handler, accounts::ApiKeyPath(prefix, ""));
  if (!scan.ok()) return scan.status();
  scan->AddEntry(ViewOfEntry(*user));
  const auto fields = handler.store.Find(accounts::FieldsPath(prefix, handler.args.subject));
  if (!fields.ok()) return fields.status();
  if (const std::optional<Entry>& entry = *fields; entry.has_value()) {
    const absl::Status status = accounts::CheckRecord(prefix, ViewOfEntry(*entry));
    if (!status.ok()) return absl::DataLossError(status.message());
    scan->AddEntry(ViewOfEntry(*entry));
  }
  std::erase_if(scan->keys, [&](const auto& key) { return !scan->HasUserOf(key.second); });
  return ListOf(*scan);
}

AccountsResult CheckAccounts(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  auto scan = ScanAccounts(handler, args.prefix);
  if (!scan.ok()) return scan.status();
  for (const auto& [id, key] : scan->keys) {
    if (scan->HasUserOf(key)) continue;
    scan->ReportIfInvalid(accounts::ApiKeyPath(args.prefix, id),
                          "it is unusable: its user was removed, is invalid or was recreated");
  }
  for (const auto& [name, fields] : scan->fields) {
    if (scan->HasUser(name, fields)) continue;
    scan->ReportIfInvalid(accounts::FieldsPath(args.prefix, name),
                          "it is unused: its user was removed, is invalid or was recreated");
  }
  const absl::Status status =
      handler.store.ForEachEntry(args.signing_prefix, [&](const EntryView& entry) {
        const auto signer =
            scan->signers.find(std::string(entry.key.substr(args.signing_prefix.size())));
        if (signer == scan->signers.end())
          return scan->ReportIfInvalid(entry.key, "it has no valid signer");
        scan->ReportIfInvalid(entry.key,
                              internal::PrivateKeyOf(signer->second.first, entry).status());
      });
  if (absl::IsPermissionDenied(status)) {
    handler.io.err
        << "holdfastctl: the private keys are not checked: this user may not read them\n";
  } else if (!status.ok()) {
    return status;
  }
  if (scan->bad.empty() && scan->users.empty() && scan->signers.empty()) {
    return absl::NotFoundError(
        fmt::format("there are no accounts under \"{}\": check --prefix", args.prefix));
  }
  AccountsOutput report = scan->Counts();
  for (const auto& one : scan->bad) report.text += one["why"].get<std::string>() + "\n";
  if (!scan->bad.empty()) report.code = kRefused;
  return report;
}

}  // namespace holdfast::ctl::accounts_handler
