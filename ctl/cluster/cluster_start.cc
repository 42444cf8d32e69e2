#include "ctl/cluster/cluster_start.h"

#include <functional>
#include <ranges>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "absl/time/clock.h"
#include "base/steady.h"
#include "base/strings.h"
#include "ctl/cluster/cluster_members.h"
#include "ctl/cluster/machines.h"
#include "ctl/remote/admin.h"

namespace holdfast::ctl {
namespace {

using Members = std::vector<PlannedMember>;

constexpr absl::Duration kJoinPoll = absl::Milliseconds(250);
// A wait that is shorter than this is normal, and gets no message.
constexpr absl::Duration kQuietWait = absl::Seconds(10);

constexpr std::string_view kInstallScript = "install_files";
constexpr std::string_view kStartScript = R"sh(
install_files
systemctl --quiet enable --now holdfastd || {
  journalctl -u holdfastd -n 5 --no-pager >&2
  fail "the member has not started"
})sh";

std::vector<std::string> NamesOf(const Members& members) {
  return members | std::views::transform(&PlannedMember::name) | std::ranges::to<std::vector>();
}

// `done` is printed for each machine, unless it is empty.
absl::Status RunOnEach(const ClusterWork& work, const Members& members, std::string_view script,
                       std::string_view done) {
  absl::Status first;
  std::vector<std::string> failed;
  for (const PlannedMember& member : members) {
    const absl::Status status = RunOnMachine(work.directory, member, {.script = script}, work.io);
    first.Update(status);
    if (!status.ok()) {
      Complain(status, work.io.err);
      failed.push_back(member.name);
    } else if (!done.empty()) {
      work.io.out << fmt::format("{} at {}: {}\n", member.name, member.hosts.front(), done);
    }
  }
  if (failed.empty()) return absl::OkStatus();
  return {first.code(), fmt::format("this has failed for {}; run it again when that is fixed",
                                    fmt::join(failed, ", "))};
}

absl::Status CheckJoined(const Common& root, const Members& members) {
  const absl::StatusOr<Membership> membership = Membership::Ask(root);
  if (!membership.ok()) return membership.status();
  for (const PlannedMember& member : members) {
    const Membership::Member* const found = membership->At(member);
    if (found == nullptr) {
      return absl::FailedPreconditionError(fmt::format(
          "{0} is not a member of the cluster. Add it with `cluster add`, or if it has left, "
          "delete members/{0} from the directory",
          member.name));
    }
    if (found->is_joining)
      return absl::UnavailableError(fmt::format("{} has not copied the data yet", member.name));
  }
  return absl::OkStatus();
}

// A member that has lost its disk is a voter under its old id until its repair begins.
absl::Status CheckRunning(const Common& root, const Members& members) {
  Common each = root;
  each.endpoints = members | std::views::transform(ClientUrlOf) | std::ranges::to<std::vector>();
  for (const auto& [member, answer] : std::views::zip(members, AskStatus(each))) {
    if (answer.status.ok() && answer.status->leader() != 0) continue;
    return absl::UnavailableError(answer.status.ok()
                                      ? fmt::format("{} has no leader", member.name)
                                      : fmt::format("{} does not respond: {}", member.name,
                                                    base::Message(answer.status.status())));
  }
  return CheckJoined(root, members);
}

// Repeats `check` for as long as it returns Unavailable.
absl::Status Await(const ClusterWork& work, const std::function<absl::Status()>& check) {
  const absl::Duration begin = base::SteadyNow();
  for (absl::Status shown;; absl::SleepFor(kJoinPoll)) {
    absl::Status status = check();
    if (!absl::IsUnavailable(status)) return status;
    const absl::Duration waited = base::SteadyNow() - begin;
    if (waited >= work.args.wait)
      return About("gave up waiting; run this again, or see `holdfastctl doctor`", status);
    if (waited < kQuietWait || status == shown) continue;
    work.io.err << fmt::format("holdfastctl: waiting for up to {}, because {}\n",
                               absl::FormatDuration(work.args.wait), base::Message(status));
    shown = status;
  }
}

}  // namespace

ChangedMembers InstallMembers(const ClusterWork& work) {
  const absl::StatusOr<Members> members = SelectMembers(work.directory, work.args.members);
  if (!members.ok()) return members.status();
  const absl::Status status = RunOnEach(work, *members, kInstallScript, "has its files");
  if (!status.ok()) return status;
  return NamesOf(*members);
}

ChangedMembers StartMembers(const ClusterWork& work) {
  if (work.directory.IsRestoreUnfinished()) {
    return absl::FailedPreconditionError(
        "`cluster restore` was interrupted, so the members may have different data; run it again");
  }
  const absl::StatusOr<Members> members = SelectMembers(work.directory, work.args.members);
  if (!members.ok()) return members.status();
  absl::Status status = RunOnEach(work, *members, kStartScript, "runs");
  if (status.ok()) status = Await(work, [&] { return CheckRunning(work.root, *members); });
  if (!status.ok()) return status;
  const ChangedMembers recorded = work.directory.RecordMembers();
  if (!recorded.ok()) return recorded.status();
  if (!recorded->empty()) status = RunOnEach(work, *members, kInstallScript, "");
  if (!status.ok()) return status;
  work.io.out << fmt::format("The cluster is ready, with {}\n", fmt::join(NamesOf(*members), ", "));
  return NamesOf(*members);
}

ChangedMembers RecordMembers(const ClusterWork& work) {
  const absl::StatusOr<Members> members = work.directory.Members();
  if (!members.ok()) return members.status();
  const absl::Status status = Await(work, [&] { return CheckJoined(work.root, *members); });
  if (!status.ok()) return status;
  ChangedMembers recorded = work.directory.RecordMembers();
  for (const std::string& name : recorded.value_or(std::vector<std::string>()))
    work.io.out << "The settings of " << name << " now list the members\n";
  return recorded;
}

}  // namespace holdfast::ctl
