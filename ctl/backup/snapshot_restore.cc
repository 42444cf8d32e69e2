// Implements `holdfastctl snapshot restore`.
#include <algorithm>
#include <filesystem>
#include <set>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "absl/strings/str_split.h"
#include "base/password.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "ctl/backup/backup_chain.h"
#include "ctl/backup/backup_users.h"
#include "ctl/backup/restore_directory.h"
#include "ctl/backup/snapshot_commands.h"
#include "ctl/common/json_fields.h"
#include "ctl/common/moment.h"
#include "ctl/common/passwords.h"
#include "protocol/store_order.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using nlohmann::ordered_json;

std::string Hex(const std::string& bytes) { return absl::BytesToHexString(base::ToAbsl(bytes)); }

// Removes the spaces from a list of NAME=URL or URL items. Each member derives the id of the new
// cluster from this text independently, so it must be the same on all of them.
std::string NormalizeUrlList(const std::string& list) {
  std::vector<std::string> items;
  for (const std::string_view item : base::SplitCommaList(list)) {
    const size_t equals = item.find('=');
    items.push_back(equals == std::string_view::npos
                        ? std::string(item)
                        : fmt::format("{}={}", base::Trim(item.substr(0, equals)),
                                      base::Trim(item.substr(equals + 1))));
  }
  return fmt::format("{}", fmt::join(items, ","));
}

// Makes the checks that are cheap to do before anything is written. holdfastd checks the rest.
absl::Status CheckCluster(const RestoreArgs& args) {
  std::set<std::string> named, advertised;
  for (const std::string_view part : base::SplitCommaList(args.initial_cluster)) {
    const std::pair<std::string, std::string> item =
        absl::StrSplit(base::ToAbsl(part), absl::MaxSplits('=', 1));
    if (item.first.empty() || item.second.empty()) {
      return absl::InvalidArgumentError(
          "--initial-cluster must be NAME=URL[,NAME=URL...], the same on all members");
    }
    if (item.first == args.name) named.insert(item.second);
  }
  for (const std::string_view url : base::SplitCommaList(args.initial_advertise_peer_urls)) {
    advertised.insert(std::string(url));
  }
  if (named.empty()) {
    return absl::InvalidArgumentError(
        base::ToAbsl(fmt::format("--initial-cluster does not name this member, '{}'", args.name)));
  }
  if (named != advertised) {
    return absl::InvalidArgumentError(base::ToAbsl(
        fmt::format("--initial-cluster has {} for '{}', but --initial-advertise-peer-urls has {}",
                    fmt::join(named, ","), args.name, fmt::join(advertised, ","))));
  }
  // No address tells a drill from a recovery (decision 029).
  if (args.replace_source == args.copy) {
    return absl::InvalidArgumentError(
        "give either --copy or --replace-source. A copy, as for a test, harms no other cluster. A "
        "replacement stops the members of the cluster that was backed up, and takes its clients");
  }
  if (args.bump_revision < 0) {
    return absl::InvalidArgumentError("--bump-revision cannot be negative");
  }
  return absl::OkStatus();
}

// Returns the new root password, or an empty secret if none was given.
absl::StatusOr<base::Secret> RootPassword(const RestoreArgs& args, Io io) {
  if (args.root_password_file.empty()) return base::Secret();
  auto password = ReadNewPassword("root", {.file = args.root_password_file}, io);
  const absl::Status status =
      password.ok() ? base::CheckNewPassword(password->Reveal()) : password.status();
  if (!status.ok()) return About("--root-password-file", status);
  return password;
}

// Hashes the password with a salt that is derived from the backup and the cluster token. Each
// member is restored separately, and all of them must compute the same hash.
absl::StatusOr<std::string> RootHash(const base::Secret& password, const RestoreArgs& args,
                                     const std::vector<BackupSource>& sources) {
  if (password.empty()) return std::string();
  Sha256 seed;
  for (const BackupSource& source : sources) seed.Add(source.info.sha256);
  seed.Add(args.initial_cluster_token);
  return base::HashPassword(password, base::kBcryptCostDefault, seed.Finish());
}

AuthSummary AuthOfBackup(const std::vector<BackupSource>& sources) {
  AuthSummary auth;
  for (const BackupSource& source : sources) auth = source.info.auth.value_or(auth);
  return auth;
}

// Returns the users and roles that the new cluster gets from the backup, and whether its auth is
// on.
AuthSummary RestoredAuth(const RestoreArgs& args, const std::vector<BackupSource>& sources) {
  AuthSummary auth = args.without_users ? AuthSummary() : AuthOfBackup(sources);
  auth.enabled |= !args.root_password_file.empty();
  return auth;
}

// Users and roles have no history. An operator who restores a revision from before an incident must
// be warned if the users and roles are from a later one.
void WarnOfLaterUsers(int64_t revision, const std::vector<BackupSource>& sources, Io io) {
  const BackupInfo& last = sources.back().info;
  if (sources.size() < 2 || last.header.revision() <= revision) return;
  const AuthSummary after = last.auth.value_or(AuthSummary());
  const AuthSummary before = sources[sources.size() - 2].info.auth.value_or(AuthSummary());
  if (after.revision == before.revision && after.enabled == before.enabled) return;
  io.err << fmt::format(
      "holdfastctl: WARNING: users and roles are those of revision {}, and may have changed after "
      "{}. For the earlier ones: --revision {}\n",
      last.header.revision(), revision, last.header.after_revision());
}

// Warns that the restore brings back any access that was revoked after the backup.
void WarnOfRevocations(const VerifiedChain& chain, uint64_t users, Io io) {
  const char* const kind = "holdfastctl: WARNING: {} revert to the backup of revision {}. {}\n";
  if (chain.has_accounts) {
    io.err << fmt::format(fmt::runtime(kind), "accounts", chain.revision,
                          "Users who were disabled or removed since, old passwords and removed API "
                          "keys work again: repeat those revocations before services connect. "
                          "Afterwards, `holdfastctl doctor` lists those that you have missed");
  }
  if (users > 0) {
    io.err << fmt::format(fmt::runtime(kind), "the store's users and roles", chain.revision,
                          "Deleted users, old passwords and revoked permissions work again: repeat "
                          "those revocations before clients connect");
  }
}

// If the source was itself restored hours ago, the whole default would lead past the clock's
// revision. Two restores would then begin at the same one.
int64_t DefaultBump(int64_t revision, const backup::v1::Header& header) {
  const int64_t lead = protocol::RevisionOfTime(header.wall_time_unix_ms()) - revision;
  return lead < -60 * protocol::kRevisionsPerSecond
             ? kDefaultBumpRevision
             : std::clamp<int64_t>(lead, 1, kDefaultBumpRevision);
}

// With this, a member that imports the merged file gets the same cluster id as one that imports the
// original files (decision 036). A member of 1.0.0 also takes its cluster version from it.
ordered_json MergedFrom(const VerifiedChain& chain) {
  ordered_json from = {{"sha256", ordered_json::array()},
                       {"rules", ordered_json::array()},
                       {"attributes", chain.had_attributes}};
  for (const BackupSource& source : chain.sources)
    from["sha256"].push_back(Hex(source.info.sha256));
  for (const auto& [key, value] : chain.rule_records)
    from["rules"].push_back(ordered_json::array({Hex(key), Hex(value)}));
  return from;
}

std::string PlanText(const RestoreArgs& args, const VerifiedChain& chain,
                     const std::vector<FramesSummary>& written, const std::string& root_hash) {
  ordered_json files = ordered_json::array();
  for (const FramesSummary& file : written) {
    files.push_back({{"name", RestoreDirectory::NameOf(files.size())},
                     {"bytes", file.bytes},
                     {"sha256", Hex(file.sha256)}});
  }
  ordered_json plan = {{"format", 2},
                       {"name", args.name},
                       {"initial_cluster", args.initial_cluster},
                       {"initial_cluster_token", args.initial_cluster_token},
                       {"initial_advertise_peer_urls", args.initial_advertise_peer_urls},
                       {"revision", chain.revision},
                       {"bump_revision", args.bump_revision},
                       {"without_users", args.without_users},
                       {"root_password_hash", root_hash},
                       {"files", files}};
  if (written.size() < chain.sources.size()) plan["merged_from"] = MergedFrom(chain);
  if (args.revision_from_clock) plan["revision_from_clock"] = true;
  if (args.replace_source) {
    const backup::v1::Header& header = chain.sources.back().info.header;
    plan["replaces"] = {
        {"store", StoreOf(header).ToText()},
        {"peer_urls",
         std::vector<std::string>(header.peer_urls().begin(), header.peer_urls().end())},
        {"given_up", std::vector<std::string>(header.given_up().begin(), header.given_up().end())},
        {"required", true}};
  }
  // A name from the command line may be invalid UTF-8, which must not make dump() throw.
  return plan.dump(2, ' ', false, ordered_json::error_handler_t::replace) + "\n";
}

}  // namespace

absl::StatusOr<RestoreChain> ChainOfSource(const RestoreArgs& args, Io io) {
  if (std::error_code ignored; fs::is_directory(args.source, ignored))
    return ChooseChain(args.source, args.point, io.err);
  if (args.point.unix_ms != 0 || args.point.generation != 0) {
    return absl::InvalidArgumentError(fmt::format(
        "--at and --generation need a directory of `holdfastctl backup`, and {} is not one",
        args.source));
  }
  return RestoreChain{{args.source}, args.point.revision};
}

ExitCode SnapshotRestore(const Common& common, const RestoreArgs& given, Io io,
                         std::vector<std::string>* files) {
  RestoreArgs args = given;
  args.initial_cluster = NormalizeUrlList(given.initial_cluster);
  args.initial_advertise_peer_urls = NormalizeUrlList(given.initial_advertise_peer_urls);
  if (absl::Status status = CheckCluster(args); !status.ok()) return Complain(status, io.err);
  const auto password = RootPassword(args, io);
  if (!password.ok()) return Complain(password.status(), io.err);
  // A pipe must be copied into the directory while it is verified. A file is verified first, so
  // nothing is written if it is corrupt.
  absl::StatusOr<std::unique_ptr<RestoreDirectory>> directory(nullptr);
  std::error_code missing;
  if (std::filesystem::equivalent(
          std::filesystem::weakly_canonical(args.source, missing).parent_path(),
          args.data_dir + "/restore", missing)) {
    return Complain(absl::FailedPreconditionError(
                        "the backup is inside the data directory: move it out, and try again"),
                    io.err);
  }
  if (IsStream(args.source)) directory = RestoreDirectory::Make(args.data_dir);
  if (!directory.ok()) return Complain(directory.status(), io.err);
  const auto chosen = ChainOfSource(args, io);
  if (!chosen.ok()) return Complain(chosen.status(), io.err);
  const auto chain = VerifyChain(*chosen, args.data_dir + "/restore");
  if (!chain.ok()) return Complain(chain.status(), io.err);
  const std::vector<BackupSource>& sources = chain->sources;
  const backup::v1::Header& header = sources.back().info.header;
  if (args.without_users && password->empty() && AuthOfBackup(sources).enabled) {
    return Complain(absl::FailedPreconditionError(
                        "the backup has auth on, and without its users any client could access the "
                        "keys; nothing was restored: add --root-password-file"),
                    io.err);
  }
  if (args.replace_source && !StoreOf(header).known()) {
    return Complain(
        absl::FailedPreconditionError("the backup does not say which store it is of: restore with "
                                      "--copy, and stop the old members yourself"),
        io.err);
  }
  if (*directory == nullptr) directory = RestoreDirectory::Make(args.data_dir);
  if (!directory.ok()) return Complain(directory.status(), io.err);
  const int64_t revision = chain->revision;
  if (args.revision_from_clock) args.bump_revision = DefaultBump(revision, header);
  const auto root_hash = RootHash(*password, args, sources);
  if (!root_hash.ok()) return Complain(root_hash.status(), io.err);
  const auto written = (*directory)->WriteBackup(*chain, !args.skip_room_check);
  if (!written.ok()) return Complain(written.status(), io.err);
  if (absl::Status status = (*directory)->WritePlan(PlanText(args, *chain, *written, *root_hash));
      !status.ok()) {
    return Complain(status, io.err);
  }
  if (files != nullptr)
    *files = sources.size() > 1 ? chosen->paths : std::vector{(*directory)->backup_path()};
  if (!args.is_drill) (*directory)->WarnOfSmallDisk(io.err);
  if (!args.without_users) WarnOfLaterUsers(revision, sources, io);
  const int64_t begins = revision + args.bump_revision;
  const AuthSummary auth = RestoredAuth(args, sources);
  if (!args.is_drill) WarnOfRevocations(*chain, auth.users, io);
  if (common.json) {
    ordered_json out = {{"dataDir", args.data_dir},
                        {"revision", revision},
                        {"firstRevision", begins},
                        {"files", sources.size()},
                        {"replacesSource", args.replace_source}};
    AddSnakeCase(out);
    out["backup_time_unix_ms"] = header.wall_time_unix_ms();
    AddAuthFields(out, auth);
    io.out << JsonLine(out);
    return kOk;
  }
  io.out << fmt::format(
      "{} is ready for member '{}': start holdfastd with --data-dir={} --name={}.\n"
      "It will contain the data of revision {}, and continue from revision {}{}.\n",
      args.data_dir, args.name, args.data_dir, args.name, revision, begins,
      args.revision_from_clock ? " or a later one" : "");
  io.out << fmt::format(
      "Keys in the full backup: {}. Increments: {}.\nThe last of these files was taken at {}.\n",
      sources.front().info.counts.records, sources.size() - 1,
      TimeText(header.wall_time_unix_ms()));
  io.out << fmt::format("It restores {} users and {} roles from the backup. Auth will be {}.\n",
                        auth.users, auth.roles,
                        !auth.enabled       ? "off: any client that can connect has full access"
                        : password->empty() ? "on"
                                            : "on, and root has the new password");
  io.out << fmt::format(
      fmt::runtime(
          args.replace_source
              ? "It replaces cluster {:x}, unless that is running: old members will stop.\n"
              : "It is a copy, and does not replace cluster {:x}.\n"),
      header.cluster_id());
  return kOk;
}

}  // namespace holdfast::ctl
