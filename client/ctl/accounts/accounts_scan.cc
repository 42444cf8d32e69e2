// The subcommands of `holdfastctl accounts` that scan many records: list, show, check and approve.
#include <algorithm>
#include <map>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/user_text.h"
#include "client/accounts/signing.h"
#include "client/ctl/accounts/accounts_handler.h"

namespace holdfast::ctl::accounts_desk {
namespace {

// Maps a name or an id to its record and the revision that created the record.
template <class Record>
using Shelf = std::map<std::string, std::pair<Record, uint64_t>>;

struct Survey {
  std::string prefix;
  Shelf<accounts::User> users = {};
  Shelf<accounts::ApiKey> keys = {};
  Shelf<accounts::Signer> signers = {};
  int64_t approved_at = 0;
  nlohmann::json bad = nlohmann::json::array();

  void Blame(std::string_view key, const absl::Status& status) {
    if (!status.ok()) bad.push_back({{"key", key}, {"why", std::string(status.message())}});
  }
  void Blame(std::string_view key, const char* why) {
    Blame(key, absl::DataLossError(fmt::format("\"{}\": {}", base::Legible(key), why)));
  }

  template <class Record>
  static void Shelve(const EntryView& entry, const std::string& folder, Shelf<Record>& shelf) {
    if (!entry.key.starts_with(folder)) return;
    shelf[std::string(entry.key.substr(folder.size()))] = {*accounts::Parse<Record>(entry),
                                                           entry.create_revision};
  }

  void Take(const EntryView& entry) {
    const absl::Status status = accounts::CheckRecord(prefix, entry);
    if (!status.ok()) return Blame(entry.key, status);
    if (entry.key == accounts::ApprovalPath(prefix)) {
      approved_at = accounts::Parse<accounts::Approval>(entry)->at.value_or(0);
    }
    Shelve(entry, accounts::UserPath(prefix, ""), users);
    Shelve(entry, accounts::ApiKeyPath(prefix, ""), keys);
    Shelve(entry, accounts::SignerPath(prefix, ""), signers);
  }

  bool HasUserOf(const std::pair<accounts::ApiKey, uint64_t>& key) const {
    const auto user = users.find(key.first.user);
    return user != users.end() &&
           internal::IsKeyOf(key.first, key.second, user->second.first, user->second.second);
  }

  Report Counts() const {
    return {fmt::format("users: {}, API keys: {}, signers: {}, bad records: {}\n", users.size(),
                        keys.size(), signers.size(), bad.size()),
            {{"users", users.size()},
             {"keys", keys.size()},
             {"signers", signers.size()},
             {"bad", bad}}};
  }
};

absl::StatusOr<Survey> SurveyOf(Desk& desk, const std::string& folder) {
  Survey survey{desk.args.prefix};
  const absl::Status status =
      desk.Each(folder, [&](const EntryView& entry) { survey.Take(entry); });
  if (!status.ok()) return status;
  return survey;
}

// Adds `row` to the JSON output, and a line without its empty fields to the text output. Every
// number in `row` is printed as a time.
void AddRow(Report& report, const std::string& kind, const char* id, nlohmann::json row) {
  report.text += kind + " " + row[id].get<std::string>();
  for (const auto& [name, value] : row.items()) {
    const bool empty = value.is_string() ? value.get<std::string>().empty() : value.empty();
    if (name == id || empty || value == false) continue;
    report.text += "  " + name;
    if (value.is_number()) report.text += "=" + UtcText(value.get<int64_t>());
    if (value.is_string()) report.text += "=" + base::Legible(value.get<std::string>());
    if (value.is_array())
      report.text += fmt::format("={}", fmt::join(value.get<std::vector<std::string>>(), ","));
  }
  report.text += "\n";
  report.json[kind + "s"].push_back(std::move(row));
}

Report ListOf(const Survey& survey) {
  const auto time = [](std::optional<int64_t> at) {
    return at ? nlohmann::json(*at) : nlohmann::json();
  };
  Report report;
  for (const char* list : {"users", "keys", "signers"}) report.json[list] = nlohmann::json::array();
  for (const auto& [name, one] : survey.users) {
    const accounts::User& user = one.first;
    AddRow(report, "user", "name",
           {{"name", name},
            {"disabled", user.disabled},
            {"no_password", user.hash.empty()},
            {"scopes", user.scopes},
            {"fresh_scopes", user.fresh_scopes},
            {"sessions_after", time(user.sessions_after)},
            {"note", user.note}});
  }
  for (const auto& [id, one] : survey.keys) {
    const accounts::ApiKey& key = one.first;
    AddRow(report, "key", "id",
           {{"id", id},
            {"user", key.user},
            {"scopes", key.scopes},
            {"expires", time(key.expires)},
            {"note", key.note}});
  }
  for (const auto& [id, one] : survey.signers) {
    AddRow(report, "signer", "id",
           {{"id", id}, {"from", time(one.first.from)}, {"until", time(one.first.until)}});
  }
  return report;
}

}  // namespace

Reported ListAll(Desk& desk) {
  const auto survey = SurveyOf(desk, desk.args.prefix);
  if (!survey.ok()) return survey.status();
  if (!survey->bad.empty())
    desk.io.err << "holdfastctl: invalid records are omitted: `accounts check` lists them\n";
  return ListOf(*survey);
}

Reported ShowUser(Desk& desk) {
  const std::string& prefix = desk.args.prefix;
  const auto user = desk.Fetch(accounts::UserPath(prefix, desk.args.subject));
  if (!user.ok()) return user.status();
  const absl::Status sound = accounts::CheckRecord(prefix, ViewOfEntry(*user));
  if (!sound.ok()) return absl::DataLossError(sound.message());
  auto survey = SurveyOf(desk, accounts::ApiKeyPath(prefix, ""));
  if (!survey.ok()) return survey.status();
  survey->Take(ViewOfEntry(*user));
  std::erase_if(survey->keys, [&](const auto& key) { return !survey->HasUserOf(key.second); });
  return ListOf(*survey);
}

Reported CheckAll(Desk& desk) {
  const AccountsArgs& args = desk.args;
  auto survey = SurveyOf(desk, args.prefix);
  if (!survey.ok()) return survey.status();
  for (const auto& [id, key] : survey->keys) {
    if (survey->HasUserOf(key)) continue;
    survey->Blame(accounts::ApiKeyPath(args.prefix, id),
                  "it is unusable: its user was removed, is invalid or was recreated");
  }
  const absl::Status status = desk.Each(args.signing_prefix, [&](const EntryView& entry) {
    const auto signer =
        survey->signers.find(std::string(entry.key.substr(args.signing_prefix.size())));
    if (signer == survey->signers.end()) return survey->Blame(entry.key, "it has no valid signer");
    survey->Blame(entry.key, internal::PrivateKeyOf(signer->second.first, entry).status());
  });
  if (absl::IsPermissionDenied(status)) {
    desk.io.err << "holdfastctl: the private keys are not checked: this user may not read them\n";
  } else if (!status.ok()) {
    return status;
  }
  if (survey->bad.empty() && survey->users.empty() && survey->signers.empty()) {
    return absl::NotFoundError(
        fmt::format("there are no accounts under \"{}\": check --prefix", args.prefix));
  }
  Report report = survey->Counts();
  for (const auto& one : survey->bad) report.text += one["why"].get<std::string>() + "\n";
  if (!survey->bad.empty()) report.code = kRefused;
  return report;
}

Reported Approve(Desk& desk) {
  const auto survey = SurveyOf(desk, desk.args.prefix);
  if (!survey.ok()) return survey.status();
  const accounts::Approval approval{std::ssize(survey->users), std::ssize(survey->keys),
                                    std::max(desk.now, survey->approved_at)};
  const absl::Status status = desk.Commit(
      Txn().Then({Op::Put(accounts::ApprovalPath(desk.args.prefix), accounts::ToJson(approval)),
                  Op::DeletePrefix(accounts::RemovalPath(desk.args.prefix, ""))}));
  if (!status.ok()) return status;
  Report report = survey->Counts();
  report.text.insert(0, "Approved: ");
  return report;
}

}  // namespace holdfast::ctl::accounts_desk
