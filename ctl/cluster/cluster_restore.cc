#include "ctl/cluster/cluster_restore.h"

#include <algorithm>
#include <filesystem>
#include <optional>
#include <ranges>
#include <set>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/time/clock.h"
#include "base/user_text.h"
#include "ctl/backup/backup_chain.h"
#include "ctl/certs/service_command.h"
#include "ctl/cluster/machines.h"
#include "ctl/common/moment.h"
#include "ctl/remote/admin.h"

namespace holdfast::ctl {
namespace {

namespace fs = std::filesystem;
using Members = std::vector<PlannedMember>;

// `$options` has several words, none of which needs quotes.
constexpr std::string_view kPrepareScript = R"sh(
if [ -n "$must_be_stopped" ] && systemctl is-active --quiet holdfastd; then
  fail "this member runs but cannot be asked, so the cluster may be working: stop it first"
fi
rm -rf "$data.restoring"
holdfastctl snapshot restore "$source" --data-dir "$data.restoring" --name "$name" \
  --initial-advertise-peer-urls "$peer_url" --initial-cluster "$members" \
  --initial-cluster-token "$new_token" --replace-source $options >/dev/null
chown -R holdfast: "$data.restoring")sh";

// The settings come first, because they keep a member without data from starting an empty cluster.
constexpr std::string_view kSwitchScript = R"sh(
install_files
systemctl stop holdfastd
[ ! -e "$data" ] || mv -T "$data" "$data$old_suffix"
mv -T "$data.restoring" "$data"
sync "$data/..")sh";

std::string OptionsOf(const RestoreArgs& args) {
  std::vector<std::string> words;
  if (args.point.revision != 0) words.push_back(fmt::format("--revision={}", args.point.revision));
  if (args.point.generation != 0)
    words.push_back(fmt::format("--generation={}", args.point.generation));
  if (args.point.unix_ms != 0) words.push_back("--at=" + ctl::TimeText(args.point.unix_ms));
  if (args.skip_room_check) words.emplace_back("--skip-room-check");
  return fmt::format("{}", fmt::join(words, " "));
}

struct ClusterState {
  std::optional<int64_t> revision;  // It is set if the cluster has a leader.
  // The members that may have a leader although none is known, because too few have responded.
  std::set<std::string> in_doubt;
};

// A restore needs no login, so a failed one is no error.
ClusterState AskCluster(const ClusterWork& work, const Members& members, size_t cluster_size) {
  // The members that an interrupted restore has not stopped yet may still have a leader.
  if (work.directory.IsRestoreUnfinished()) return {};
  ClusterState state;
  for (const PlannedMember& member : members) state.in_doubt.insert(member.name);
  // The shell's endpoints and login may be those of another cluster.
  Common root = {
      .endpoints = members | std::views::transform(ClientUrlOf) | std::ranges::to<std::vector>(),
      .timeout = work.root.timeout};
  if (!LogInAsRoot(work.directory, root).ok()) return state;
  for (const auto& [member, one] : std::views::zip(members, AskStatus(root))) {
    if (!one.status.ok()) continue;
    state.in_doubt.erase(member.name);
    if (one.status->leader() != 0)
      state.revision = std::max(state.revision.value_or(0), one.status->header().revision());
  }
  if (members.size() - state.in_doubt.size() > cluster_size / 2) state.in_doubt.clear();
  return state;
}

// Verifies the backup here, and shows what is about to happen.
absl::Status Confirm(const ClusterWork& work, const RestoreChain& chosen, const Members& members,
                     std::optional<int64_t> current) {
  const absl::StatusOr<VerifiedChain> chain = VerifyChain(chosen, /*dir=*/"");
  if (!chain.ok()) return chain.status();
  const backup::v1::Header& header = chain->sources.back().info.header;
  Io io = work.io;
  io.err << fmt::format(
      "This stops {}, moves their data aside, and restores revision {}, from a backup that was "
      "taken at {}.\n",
      fmt::join(members | std::views::transform(&PlannedMember::name), ", "), chain->revision,
      ctl::TimeText(header.wall_time_unix_ms()));
  if (std::ranges::none_of(members, [&header](const PlannedMember& member) {
        return std::ranges::contains(header.peer_urls(), PeerUrlOf(member));
      })) {
    io.err << "holdfastctl: WARNING: none of these members was in the cluster that was backed up\n";
  }
  if (current) {
    io.err << fmt::format(
        "holdfastctl: WARNING: the cluster is working, at revision {}. The restore discards all "
        "writes since the backup\n",
        *current);
    // Otherwise, repeating the command from a shell's history would lose data.
    if (work.args.is_confirmed || !io.terminal) {
      return absl::FailedPreconditionError(
          "nothing was changed: to restore a working cluster, stop its members first, or run this "
          "at a terminal without --yes");
    }
  }
  if (work.args.is_confirmed || (io.terminal && SaysYes(io))) return absl::OkStatus();
  return absl::InvalidArgumentError(
      io.terminal ? "nothing was changed"
                  : "nothing was changed: there is no terminal to ask for confirmation; add --yes "
                    "to proceed");
}

absl::Status PrepareOnEach(const ClusterWork& work, const RestoreChain& chain,
                           const Members& members, const Members& all, const ClusterState& state) {
  const fs::path source = work.args.restore.source;
  std::error_code ignored;
  MachineJob job = {.script = kPrepareScript,
                    .variables = {{"source", fs::is_directory(source, ignored)
                                                 ? "backup"
                                                 : "backup/" + source.filename().string()},
                                  {"members", InitialClusterOf(all)},
                                  {"new_token", "restored-" + RandomToken()},
                                  {"options", OptionsOf(work.args.restore)}},
                    .backup_files = chain.paths};
  if (!chain.following_path.empty()) job.backup_files.push_back(chain.following_path);
  for (const PlannedMember& member : members) {
    job.variables["name"] = member.name;
    job.variables["peer_url"] = PeerUrlOf(member);
    job.variables["must_be_stopped"] =
        work.args.is_confirmed && state.in_doubt.contains(member.name) ? "yes" : "";
    const absl::Status status = RunOnMachine(work.directory, member, job, work.io);
    if (!status.ok()) {
      Complain(status, work.io.err);
      return {status.code(),
              "no member was stopped. Run this again when that is fixed, or name a majority of the "
              "members with --members"};
    }
    work.io.out << fmt::format("{} at {}: has the backup\n", member.name, member.hosts.front());
  }
  return absl::OkStatus();
}

absl::Status SwitchOnEach(const ClusterWork& work, const Members& members) {
  absl::Status status = work.directory.RecordMembers().status();
  if (status.ok()) status = work.directory.SetRestoreUnfinished(true);
  if (!status.ok()) return status;
  // It is the same on all machines, so that one command can put the old data back.
  const std::string old_suffix =
      absl::FormatTime(".old-%Y%m%dT%H%M%E3SZ", absl::Now(), absl::UTCTimeZone());
  const MachineJob job = {.script = kSwitchScript, .variables = {{"old_suffix", old_suffix}}};
  for (const PlannedMember& member : members) {
    status = RunOnMachine(work.directory, member, job, work.io);
    if (!status.ok()) return About("the restore is unfinished, so run this again", status);
    work.io.out << fmt::format("{} at {}: is stopped, and restored; old data gets the suffix {}\n",
                               member.name, member.hosts.front(), old_suffix);
  }
  return work.directory.SetRestoreUnfinished(false);
}

}  // namespace

ChangedMembers RestoreMembers(const ClusterWork& work) {
  const absl::StatusOr<Members> all = work.directory.Members();
  if (!all.ok()) return all.status();
  const absl::StatusOr<Members> members = SelectMembers(work.directory, work.args.members);
  if (!members.ok()) return members.status();
  if (members->size() <= all->size() / 2) {
    return absl::InvalidArgumentError(
        fmt::format("a restore needs at least {} of the members", (all->size() / 2) + 1));
  }
  const std::string& source = work.args.restore.source;
  if (std::error_code ignored;
      !fs::is_directory(source, ignored) && !fs::is_regular_file(source, ignored)) {
    return absl::InvalidArgumentError(fmt::format(
        "\"{}\" is neither a directory nor a regular file", base::EscapeForMessage(source)));
  }
  const absl::StatusOr<RestoreChain> chain = ChainOfSource(work.args.restore, work.io);
  if (!chain.ok()) return chain.status();
  const ClusterState state = AskCluster(work, *members, all->size());
  absl::Status status = Confirm(work, *chain, *members, state.revision);
  if (status.ok()) status = PrepareOnEach(work, *chain, *members, *all, state);
  if (status.ok()) status = SwitchOnEach(work, *members);
  if (!status.ok()) return status;
  work.io.out << "Next, run: " << ClusterCommandLine("start", work.directory);
  if (!work.args.members.empty())
    work.io.out << fmt::format(" --members {}", fmt::join(work.args.members, ","));
  work.io.out << "\n";
  return *members | std::views::transform(&PlannedMember::name) | std::ranges::to<std::vector>();
}

}  // namespace holdfast::ctl
