// Implements `holdfastctl accounts import`, which adds users from a file in the format of `htpasswd
// -B`.
#include <cerrno>
#include <fstream>
#include <map>
#include <system_error>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/user_text.h"
#include "client/ctl/accounts/accounts_handler.h"

namespace holdfast::ctl::accounts_handler {
namespace {

using RecordsByKey = std::map<std::string, std::string>;

absl::Status ParseUserLine(const AccountsArgs& args, std::string_view bytes, RecordsByKey& users) {
  const auto text = base::DecodeText(bytes);
  if (!text.ok()) return text.status();
  const std::string_view line = base::Trim(*text);
  if (line.find_first_of("\r\n") != line.npos) {
    return absl::InvalidArgumentError("lines end with CR alone: save the file with LF or CR LF");
  }
  if (line.empty() || line.starts_with('#')) return absl::OkStatus();
  const size_t colon = line.find(':');
  if (colon >= line.size() - 1) return absl::InvalidArgumentError("it is not NAME:HASH");
  const auto [user, is_new] =
      users.emplace(accounts::UserPath(args.prefix, base::Trim(line.substr(0, colon))),
                    accounts::ToJson(UserOfArgs(args, base::Trim(line.substr(colon + 1)))));
  if (!is_new) return absl::InvalidArgumentError("an earlier line has the same name");
  return accounts::CheckRecord(args.prefix, {user->first, user->second});
}

absl::StatusOr<RecordsByKey> UsersOfFile(const AccountsArgs& args) {
  std::ifstream file(args.subject, std::ios::binary);
  RecordsByKey users;
  std::string line(accounts::kRecordBytesMax, '\0');
  int number = 1;
  for (; file.getline(line.data(), std::ssize(line)); ++number) {
    const size_t size = file.gcount() - (file.eof() ? 0 : 1);
    const absl::Status status = ParseUserLine(args, {line.data(), size}, users);
    if (!status.ok()) return About(fmt::format("line {}", number), status);
  }
  if (!file.is_open() || file.bad())
    return absl::InvalidArgumentError(std::generic_category().message(errno));
  if (!file.eof())
    return absl::InvalidArgumentError(
        fmt::format("line {} is too long, or lines end with CR alone", number));
  if (users.empty()) return absl::InvalidArgumentError("it contains no users");
  return users;
}

// A file that is imported again may still list users who have been removed since.
absl::Status WarnOfRemovedUsers(AccountsHandler& handler, const RecordsByKey& users) {
  constexpr size_t kNamesShownMax = 10;
  const std::string folder = accounts::UserPath(handler.args.prefix, "");
  const std::string tombstones = accounts::RemovalPath(handler.args.prefix, folder);
  std::vector<std::string> names;
  size_t count = 0;
  absl::Status status = handler.ForEachEntry(tombstones, [&](const EntryView& entry) {
    const std::string name(entry.key.substr(tombstones.size()));
    if (users.contains(folder + name) && ++count <= kNamesShownMax)
      names.push_back(base::EscapeForMessage(name));
  });
  if (status.ok() && count > 0) {
    handler.io.err << fmt::format(
        "holdfastctl: warning: this adds users again who were removed ({} in all): {}. If they "
        "must not log in, remove them again, and delete them from the file\n",
        count, fmt::join(names, ", "));
  }
  return status;
}

}  // namespace

// Validates the whole file before it writes anything. Existing users are left unchanged, so an
// interrupted import can be run again.
AccountsResult ImportUsers(AccountsHandler& handler) {
  auto users = UsersOfFile(handler.args);
  if (!users.ok()) return About(base::EscapeForMessage(handler.args.subject), users.status());
  size_t existing = 0;
  absl::Status status = handler.ForEachEntry(
      accounts::UserPath(handler.args.prefix, ""),
      [&](const EntryView& entry) { existing += users->erase(std::string(entry.key)); });
  if (status.ok()) status = WarnOfRemovedUsers(handler, *users);
  for (auto next = users->begin(); status.ok() && next != users->end();) {
    Txn txn;
    for (; next != users->end() && txn.then_ops().size() < kWritesPerTxn; ++next) {
      txn.If({CompareUnchanged({next->first})}).Then({Op::Put(next->first, next->second)});
    }
    status = handler.Commit(txn);
    if (!status.ok() && !handler.conflicted) {
      handler.io.err
          << "holdfastctl: some users may have been added; run the same command again to "
             "add the rest\n";
    }
  }
  if (!status.ok()) return status;
  return AccountsOutput{fmt::format("Users added: {}; already present and left unchanged: {}\n",
                                    users->size(), existing),
                        {{"added", users->size()}, {"existing", existing}}};
}

}  // namespace holdfast::ctl::accounts_handler
