// Implements `holdfastctl accounts import`, which adds users from an htpasswd file.
#include <algorithm>
#include <cerrno>
#include <fstream>
#include <map>
#include <span>
#include <system_error>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/password.h"
#include "base/user_text.h"
#include "client/accounts/user_changes.h"
#include "ctl/accounts/accounts_handler.h"

namespace holdfast::ctl::accounts_handler {
namespace {

struct HtpasswdFile {
  std::map<std::string, std::string> hashes;  // By the key of the user's record.
  std::vector<std::string> unusable;          // Describes the lines with another kind of hash.
};

// A line is NAME:HASH, which may be followed by :COMMENT.
absl::Status ParseUserLine(const AccountsArgs& args, int number, std::string_view bytes,
                           HtpasswdFile& file) {
  const auto text = base::DecodeText(bytes);
  if (!text.ok()) return text.status();
  const std::string_view line = base::Trim(*text);
  if (line.find_first_of("\r\n") != line.npos) {
    return absl::InvalidArgumentError("lines end with CR alone: save the file with LF or CR LF");
  }
  if (line.empty() || line.starts_with('#')) return absl::OkStatus();
  const size_t colon = line.find(':');
  if (colon >= line.size() - 1) return absl::InvalidArgumentError("it is not NAME:HASH");
  const std::string_view name = base::Trim(line.substr(0, colon));
  const std::string_view rest = line.substr(colon + 1);
  const std::string_view hash = base::Trim(rest.substr(0, rest.find(':')));
  const auto [user, is_new] = file.hashes.emplace(accounts::UserPath(args.prefix, name), hash);
  if (!is_new) return absl::InvalidArgumentError("an earlier line has the same name");
  if (base::BcryptCostOf(hash).value_or(base::kImportedCostMax + 1) > base::kImportedCostMax) {
    file.unusable.push_back(fmt::format("line {}: {}", number, base::EscapeForMessage(name)));
    return absl::OkStatus();
  }
  return accounts::CheckRecord(
      args.prefix, {user->first, accounts::ToJson(internal::MakeUser(hash, UserOptionsOf(args)))});
}

absl::StatusOr<HtpasswdFile> ReadHtpasswd(const AccountsArgs& args, std::istream& standard_input) {
  std::ifstream named;
  if (args.subject != "-") named.open(args.subject, std::ios::binary);
  std::istream& in = args.subject == "-" ? standard_input : named;
  if (!in) return absl::InvalidArgumentError(std::generic_category().message(errno));
  HtpasswdFile file;
  std::string line(accounts::kRecordBytesMax, '\0');
  int number = 1;
  for (; in.getline(line.data(), std::ssize(line)); ++number) {
    const size_t size = in.gcount() - (in.eof() ? 0 : 1);
    const absl::Status status = ParseUserLine(args, number, {line.data(), size}, file);
    if (!status.ok()) return About(fmt::format("line {}", number), status);
  }
  if (in.bad()) return absl::InvalidArgumentError(std::generic_category().message(errno));
  if (!in.eof())
    return absl::InvalidArgumentError(
        fmt::format("line {} is too long, or lines end with CR alone", number));
  if (file.hashes.empty()) return absl::InvalidArgumentError("it contains no users");
  if (file.unusable.empty()) return file;
  return absl::InvalidArgumentError(fmt::format(
      "nothing was imported, because these users have no bcrypt hash with a cost of at most {}:\n"
      "    {}\n"
      "Give them new passwords with `htpasswd -B`. Or delete their lines, and add them with "
      "`accounts add NAME`",
      base::kImportedCostMax, fmt::join(file.unusable, "\n    ")));
}

// Returns a line that names the first few users, or nothing if there are none.
std::string LineOfUsers(std::string_view what, const std::vector<std::string>& names) {
  constexpr size_t kNamesShownMax = 10;
  if (names.empty()) return "";
  const size_t shown = std::min(names.size(), kNamesShownMax);
  return fmt::format("{}: {} ({}{})\n", what, names.size(),
                     fmt::join(std::span(names).first(shown), ", "),
                     shown < names.size() ? ", ..." : "");
}

}  // namespace

// Validates the whole file before it writes anything. A file that is imported again may be older
// than the accounts, so it neither changes a user nor brings a removed one back.
AccountsResult ImportUsers(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  auto file = ReadHtpasswd(args, handler.io.in);
  if (!file.ok()) return About(base::EscapeForMessage(args.subject), file.status());
  std::map<std::string, std::string>& hashes = file->hashes;
  const std::string folder = accounts::UserPath(args.prefix, "");
  size_t existing = 0;
  std::vector<std::string> with_other_hash;
  absl::Status status = handler.store.ForEachEntry(folder, [&](const EntryView& entry) {
    const auto listed = hashes.extract(std::string(entry.key));
    if (listed.empty()) return;
    ++existing;
    if (accounts::Parse<accounts::User>(entry).value_or(accounts::User()).hash != listed.mapped())
      with_other_hash.push_back(base::EscapeForMessage(entry.key.substr(folder.size())));
  });
  const std::string tombstones = accounts::RemovalPath(args.prefix, folder);
  std::vector<std::string> removed;
  if (status.ok()) {
    status = handler.store.ForEachEntry(tombstones, [&](const EntryView& entry) {
      const std::string name(entry.key.substr(tombstones.size()));
      if (hashes.erase(folder + name) > 0) removed.push_back(base::EscapeForMessage(name));
    });
  }
  const UserOptions options = UserOptionsOf(args);
  for (auto next = hashes.begin(); status.ok() && next != hashes.end();) {
    Txn txn;
    for (; next != hashes.end() && txn.then_ops().size() < kWritesPerTxn; ++next) {
      txn.If({CompareUnchanged({next->first})})
          .Then(
              {Op::Put(next->first, accounts::ToJson(internal::MakeUser(next->second, options)))});
    }
    status = handler.store.Commit(txn);
    if (!status.ok() && !absl::IsAborted(status)) {
      handler.io.err
          << "holdfastctl: some users may have been added; run the same command again to "
             "add the rest\n";
    }
  }
  if (!status.ok()) return status;
  return AccountsOutput{
      fmt::format("Users added: {}; already present and left unchanged: {}\n{}{}", hashes.size(),
                  existing,
                  LineOfUsers("Present with another hash, which `accounts password` changes",
                              with_other_hash),
                  LineOfUsers("Removed earlier, and added only by `accounts add`", removed)),
      {{"added", hashes.size()},
       {"existing", existing},
       {"other_hash", with_other_hash.size()},
       {"removed", removed.size()}}};
}

}  // namespace holdfast::ctl::accounts_handler
