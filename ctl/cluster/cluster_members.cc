#include "ctl/cluster/cluster_members.h"

#include <algorithm>
#include <map>
#include <optional>
#include <ranges>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/shell_line.h"
#include "base/user_text.h"
#include "ctl/certs/revoke_command.h"
#include "ctl/remote/admin.h"
#include "ctl/remote/member_admin.h"

namespace holdfast::ctl {
namespace {

std::optional<PlannedMember> Named(const std::vector<PlannedMember>& members,
                                   const std::string& name) {
  const auto found = std::ranges::find(members, name, &PlannedMember::name);
  return found == members.end() ? std::nullopt : std::optional(*found);
}

// The steps are in an order in which each can be repeated: the cluster, the revocation, the new
// member's files, and last the removal of the old member's.
class Admission {
 public:
  explicit Admission(const ClusterWork& work) : work_(work), old_name_(work.args.old_member) {}

  ChangedMembers Run() {
    absl::Status status = Plan();
    if (status.ok()) status = AskCluster();
    if (status.ok()) status = CheckOldHasStopped();
    if (status.ok()) status = ChangeCluster();
    if (status.ok()) status = ChangeDirectory();
    if (status.ok()) status = work_.directory.RecordMembers().status();
    if (!status.ok()) return status;
    Report();
    return std::vector{new_.name};
  }

 private:
  // Checks all that needs no cluster, and changes nothing.
  absl::Status Plan() {
    absl::StatusOr<std::vector<PlannedMember>> members = work_.directory.Members();
    if (!members.ok()) return members.status();
    listed_ = *std::move(members);
    const absl::StatusOr<PlannedMember> given = ParsePlannedMember(work_.args.new_member);
    if (!given.ok()) return given.status();
    earlier_ = Named(listed_, given->name);
    new_ = given->hosts.empty() && earlier_ ? *earlier_ : *given;
    old_ = Named(listed_, old_name_);
    if (absl::Status status = CheckOldMember(); !status.ok()) return status;
    std::vector<PlannedMember> after = listed_;
    std::erase_if(after, [this](const PlannedMember& one) { return one.name == new_.name; });
    after.push_back(new_);
    if (absl::Status status = CheckPlannedMembers(after); !status.ok()) return status;
    return PlanSettings();
  }

  absl::Status CheckOldMember() const {
    if (old_name_.empty()) return absl::OkStatus();
    if (absl::Status status = CheckCertifiedName(old_name_); !status.ok()) return status;
    // A repeated command finds the old member gone, and the new one there.
    if (!old_ && !(earlier_ && work_.directory.HasIssued("members/" + old_name_))) {
      return absl::InvalidArgumentError(fmt::format("{}/hosts has no member named {}",
                                                    base::EscapeForMessage(work_.directory.path()),
                                                    old_name_));
    }
    if (old_ && !new_.hosts.empty() && PeerUrlOf(new_) == PeerUrlOf(*old_)) {
      return absl::InvalidArgumentError(
          fmt::format("a new machine at the address of {} keeps that name, and needs only `{}`",
                      old_name_, ClusterCommandLine("start", work_.directory)));
    }
    if (new_.name != old_name_) return absl::OkStatus();
    return absl::InvalidArgumentError("a member at a new address needs a new name");
  }

  absl::Status PlanSettings() {
    const std::optional<PlannedMember>& only = earlier_ ? earlier_ : old_;
    std::vector<ModelMember> models;
    // All are read, so that a damaged file is found before anything changes.
    for (const PlannedMember& member : listed_) {
      absl::StatusOr<SettingsText> settings = work_.directory.SettingsOf(member.name);
      if (!settings.ok()) return settings.status();
      if (!only || only->name == member.name) models.push_back({member, *std::move(settings)});
    }
    if (models.empty()) return absl::InvalidArgumentError("the directory has no members");
    inherited_ = InheritSettings(new_, models, work_.directory.token());
    return absl::OkStatus();
  }

  absl::Status AskCluster() {
    absl::StatusOr<Membership> membership = Membership::Ask(work_.root);
    if (!membership.ok()) return About("nothing was changed", membership.status());
    membership_ = *std::move(membership);
    for (const Membership::Member& member : membership_.members) {
      const auto is_there = [&member](const PlannedMember& one) {
        return std::ranges::contains(member.peer_urls, PeerUrlOf(one));
      };
      if (member.is_leaving || std::ranges::any_of(listed_, is_there) ||
          (is_there(new_) && !member.has_started)) {
        continue;
      }
      return absl::FailedPreconditionError(fmt::format(
          "the cluster has a member at {}, which the directory lacks. Use the newest copy of the "
          "directory, or if that member should go, run `holdfastctl member remove {:x}`",
          base::EscapeForMessage(fmt::format("{}", fmt::join(member.peer_urls, ","))), member.id));
    }
    const Membership::Member* const namesake = earlier_ ? membership_.At(*earlier_) : nullptr;
    if (namesake != nullptr && namesake->has_started &&
        (old_ || PeerUrlOf(*earlier_) != PeerUrlOf(new_))) {
      return absl::InvalidArgumentError(
          fmt::format("{} is the name of the member at {}; choose another one", new_.name,
                      earlier_->hosts.front()));
    }
    return absl::OkStatus();
  }

  // A member whose certificates are revoked cannot learn of its removal, and so would never stop.
  absl::Status CheckOldHasStopped() const {
    if (!old_ || work_.args.keeps_certificates) return absl::OkStatus();
    const absl::StatusOr<bool> is_revoked = work_.directory.IsRevoked("members/" + old_name_);
    if (!is_revoked.ok() || *is_revoked) return is_revoked.status();
    Common at_old = work_.root;
    at_old.endpoints = {ClientUrlOf(*old_)};
    if (!AskStatus(at_old).front().status.ok()) return absl::OkStatus();
    return absl::FailedPreconditionError(
        fmt::format("{} still runs, and would keep serving old data. Stop it first: "
                    "ssh -t {} sudo systemctl disable --now holdfastd",
                    old_name_, old_->hosts.front()));
  }

  absl::Status ChangeCluster() const {
    if (membership_.At(new_) != nullptr) return absl::OkStatus();
    MemberRequest request = {.peer_urls = {PeerUrlOf(new_)}};
    // An earlier run may have had a wrong address. After a forced recovery, the old member is gone.
    if (const auto* const misplaced = earlier_ ? membership_.At(*earlier_) : nullptr) {
      request.kind = MemberRequest::Kind::kUpdate;
      request.id = misplaced->id;
    } else if (const auto* const replaced = old_ ? membership_.At(*old_) : nullptr) {
      request.kind = MemberRequest::Kind::kReplace;
      request.id = replaced->id;
    }
    return ChangeMembers(work_.root, request).status();
  }

  absl::Status ChangeDirectory() const {
    absl::Status status;
    if (old_ && !work_.args.keeps_certificates)
      status = RevokeAllOf("members/" + old_name_, work_.directory, work_.root, work_.io);
    if (status.ok() && IsNewToDirectory())
      status = work_.directory.PutMember(new_, inherited_.settings);
    if (status.ok() && !old_name_.empty()) status = work_.directory.Remove("members/" + old_name_);
    return status;
  }

  bool IsNewToDirectory() const { return !earlier_ || earlier_->hosts != new_.hosts; }

  void Report() const {
    std::ostream& out = work_.io.out;
    out << fmt::format("{} at {} {}\n", new_.name, new_.hosts.front(),
                       old_name_.empty() ? "is added" : "replaces " + old_name_);
    const std::string file = fmt::format("{}/members/{}/holdfastd.toml",
                                         base::EscapeForMessage(work_.directory.path()), new_.name);
    if (IsNewToDirectory() && !inherited_.kept.empty()) {
      out << fmt::format("{} has taken over these settings: {}\n", file,
                         fmt::join(inherited_.kept, ", "));
    }
    if (IsNewToDirectory() && !inherited_.dropped.empty()) {
      out << fmt::format("{} lacks these settings, which depend on the machine: {}\n", file,
                         fmt::join(inherited_.dropped, ", "));
    }
    out << "Next, run: " << ClusterCommandLine("start", work_.directory) << "\n";
    if (old_name_.empty() || !work_.args.keeps_certificates) return;
    out << fmt::format("Once {} has stopped, run: holdfastctl certs revoke {} {}\n", old_name_,
                       base::ShellWord(work_.directory.path()),
                       base::ShellWord(work_.directory.path() + "/issued/members/" + old_name_));
  }

  const ClusterWork& work_;
  const std::string& old_name_;
  std::vector<PlannedMember> listed_;  // In the directory.
  PlannedMember new_;
  std::optional<PlannedMember> earlier_;  // What the directory has under the new member's name.
  std::optional<PlannedMember> old_;
  InheritedSettings inherited_;
  Membership membership_;
};

}  // namespace

absl::StatusOr<Membership> Membership::Ask(const Common& root) {
  const absl::StatusOr<MemberList> list = AskMembers(root);
  if (!list.ok()) return list.status();
  if (!list->linearizable) return absl::UnavailableError("the cluster has no quorum");
  const std::map<uint64_t, std::string> roles = AskRoles(root);
  Membership membership;
  for (const etcdserverpb::Member& member : list->response.members()) {
    const auto role = roles.find(member.id());
    if (role == roles.end()) return absl::UnavailableError("the members are changing");
    const std::string successor = fmt::format("joining for {:x}", member.id());
    membership.members.push_back(
        {.id = member.id(),
         .peer_urls = {member.peerurls().begin(), member.peerurls().end()},
         .has_started = !member.name().empty(),
         .is_joining = role->second.starts_with("joining"),
         .is_leaving = std::ranges::contains(roles | std::views::values, successor)});
  }
  return membership;
}

const Membership::Member* Membership::At(const PlannedMember& member) const {
  const Member* found = nullptr;
  for (const Member& one : members) {
    if (std::ranges::contains(one.peer_urls, PeerUrlOf(member)) &&
        (found == nullptr || one.is_joining)) {
      found = &one;
    }
  }
  return found;
}

ChangedMembers AdmitMember(const ClusterWork& work) { return Admission(work).Run(); }

}  // namespace holdfast::ctl
