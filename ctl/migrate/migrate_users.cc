#include "ctl/migrate/migrate_users.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include <fmt/format.h>

#include "base/prefix_end.h"
#include "base/strings.h"
#include "ctl/migrate/holdfast_users.h"
#include "ctl/remote/admin.h"
#include "etcd/auth.grpc.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast::ctl {
namespace {

// The number of marker keys in one request or response: about 1 MiB with the longest names.
constexpr int kUserMarkersPerRequest = 1000;
// With this many hashes, the check for empty passwords takes long enough to be announced.
constexpr int kManyHashes = 200;

absl::Status AnnotateWithSide(const char* side, const char* login, const absl::Status& status) {
  const bool refused =
      IsAccessDenied(status) || base::Message(status).ends_with(protocol::etcd::kSnapshotDenied);
  return About(refused ? fmt::format("{} (--users needs a {} with role root)", side, login) : side,
               status);
}

}  // namespace

std::string UserMarkerPrefix() { return std::string(kMarkerKey, kMarkerKeyBytes) + "/"; }

bool HasMigratedUsers(Remote& target) {
  etcdserverpb::RangeRequest request;
  request.set_key(UserMarkerPrefix());
  request.set_range_end(base::PrefixEnd(request.key()));
  request.set_count_only(true);
  etcdserverpb::RangeResponse found;
  return target.Range(request, &found).ok() && found.count() > 0;
}

UserMigration::UserMigration(Common common, const MigrateArgs& args, Remote* source, Io io)
    : common_(std::move(common)),
      args_(args),
      source_(*source),
      io_(io),
      etcd_(source, args.etcd_snapshot, &io.err) {}

absl::StatusOr<UserSet> UserMigration::ReadSource() {
  const auto state = source_.State();
  if (!state.ok()) return state.status();
  source_id_ = fmt::format("{:x}", state->store.cluster_id);
  if (state->store.incarnation == 0) return etcd_.Read();
  if (!args_.etcd_snapshot.empty()) {
    return absl::InvalidArgumentError("it is Holdfast, not etcd: leave out --etcd-snapshot");
  }
  auto set = ReadHoldfastUsers(source_);
  if (!set.ok()) return set;
  for (const auto& [name, user] : set->users) valid_hashes_.insert(user.hash);
  return set;
}

absl::Status UserMigration::ReadTarget() {
  const auto endpoints = EndpointsForHashes(common_);
  if (!endpoints.ok()) return endpoints.status();
  endpoints_ = *endpoints;
  auto remote = Remote::Open(endpoints_, common_.timeout, common_.tls, common_.credentials);
  if (!remote.ok()) return remote.status();
  target_ = *std::move(remote);
  auto current = ReadHoldfastUsers(*target_);
  if (!current.ok()) return current.status();
  target_users_ = *std::move(current);
  migrated_.clear();
  const std::string prefix = UserMarkerPrefix();
  etcdserverpb::RangeRequest request;
  request.set_key(prefix);
  request.set_range_end(base::PrefixEnd(prefix));
  request.set_limit(kUserMarkersPerRequest);
  etcdserverpb::RangeResponse page;
  do {
    if (absl::Status status = target_->Range(request, &page); !status.ok()) return status;
    for (const mvccpb::KeyValue& kv : page.kvs()) {
      if (kv.value() == source_id_) migrated_.insert(kv.key().substr(prefix.size()));
      request.set_key(kv.key() + '\0');
    }
  } while (page.more());
  return absl::OkStatus();
}

void UserMigration::PrintOnce(const std::vector<std::string>& lines, const char* label) {
  for (const std::string& line : lines) {
    if (printed_.insert(line).second) io_.err << fmt::format("holdfastctl: {}{}\n", label, line);
  }
}

absl::Status UserMigration::Plan() {
  auto source_users = ReadSource();
  if (!source_users.ok())
    return AnnotateWithSide("the source", "--from-user", source_users.status());
  if (absl::Status status = ReadTarget(); !status.ok())
    return AnnotateWithSide("the target", "--user", status);
  // An earlier run has checked these hashes, so the cutover need not wait for another check.
  for (const auto& [name, user] : target_users_.users) valid_hashes_.insert(user.hash);
  const auto unseen = std::count_if(
      source_users->users.begin(), source_users->users.end(), [this](const auto& user) {
        return !user.second.hash.empty() && !valid_hashes_.contains(user.second.hash);
      });
  if (unseen >= kManyHashes) {
    io_.err << fmt::format(
        "holdfastctl: checking for empty passwords, which takes as long as {} logins\n", unseen);
  }
  PrintOnce(DropUnsupportedAuth(&*source_users, &valid_hashes_), "WARNING: ");
  summary_ =
      fmt::format("{} users and {} roles", source_users->users.size(), source_users->roles.size());
  auto plan = PlanUsers(*source_users, target_users_, migrated_);
  if (!plan.ok()) return plan.status();
  plan_ = *std::move(plan);
  PrintOnce(plan_.notes, "");
  if (plan_.enable_auth && !args_.finish) {
    PrintOnce({"the target is open to any client until --users --finish turns auth on"},
              "WARNING: ");
  }
  return absl::OkStatus();
}

absl::Status UserMigration::UpdateMarkers(const MigratedNames& names, const MigratedNames& except,
                                          bool migrated) {
  std::vector<std::string> left;
  std::set_difference(names.begin(), names.end(), except.begin(), except.end(),
                      std::back_inserter(left));
  const int most = std::min(args_.max_txn_ops, kUserMarkersPerRequest);
  while (!left.empty()) {
    etcdserverpb::TxnRequest request;
    for (; !left.empty() && request.success_size() < most; left.pop_back()) {
      etcdserverpb::RequestOp& op = *request.add_success();
      if (migrated) {
        op.mutable_request_put()->set_key(UserMarkerPrefix() + left.back());
        op.mutable_request_put()->set_value(source_id_);
      } else {
        op.mutable_request_delete_range()->set_key(UserMarkerPrefix() + left.back());
      }
    }
    etcdserverpb::TxnResponse response;
    absl::Status status = target_->Call(&etcdserverpb::KV::Stub::Txn, request, &response);
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

absl::Status UserMigration::Write() {
  const UserChanges changes = ChangesBetween(target_users_, plan_.wanted);
  for (const auto& [step, some] : changes) changes_ += some.size();
  absl::Status status = UpdateMarkers(plan_.migrated, migrated_, /*migrated=*/true);
  if (status.ok()) status = ApplyUserChanges(*target_, changes, plan_.wanted);
  if (status.ok()) status = UpdateMarkers(migrated_, plan_.migrated, /*migrated=*/false);
  if (!status.ok())
    return About("not all users are copied yet; run the same command again to continue", status);
  const auto now = ReadHoldfastUsers(*target_);
  if (!now.ok() || *now == plan_.wanted) return now.status();
  return absl::DataLossError(
      "the users of source and target differ: another client changed the target's users during the "
      "migration. Run it again");
}

void UserMigration::Report() {
  io_.err << fmt::format(
      "holdfastctl: {} of the source are in the target and verified, after {} changes\n", summary_,
      changes_);
}

absl::Status UserMigration::CutOver() {
  if (!plan_.root_hash.empty()) {
    etcdserverpb::AuthUserChangePasswordRequest request;
    request.set_name(kRootName);
    request.set_hashedpassword(plan_.root_hash);
    etcdserverpb::AuthUserChangePasswordResponse response;
    const absl::Status status =
        SendOnce(common_, endpoints_, [&](const auto& channel, auto* context) {
          return etcdserverpb::Auth::Stub(channel).UserChangePassword(context, request, &response);
        });
    if (!status.ok()) {
      return About(
          "everything is copied, but root may have either password: run `user passwd root` and "
          "`auth enable`",
          status);
    }
    io_.err << "holdfastctl: the target's root now has the password of the source's root\n";
  }
  if (plan_.enable_auth) {
    etcdserverpb::AuthEnableResponse response;
    const absl::Status status =
        SendOnce(common_, endpoints_, [&](const auto& channel, auto* context) {
          return etcdserverpb::Auth::Stub(channel).AuthEnable(context, {}, &response);
        });
    if (!status.ok())
      return About(
          "everything is copied, but auth may still be off in the target: run `auth enable`",
          status);
  }
  io_.err << fmt::format("holdfastctl: auth is {} in the target\n",
                         plan_.enable_auth || target_users_.enabled ? "on" : "off");
  return absl::OkStatus();
}

}  // namespace holdfast::ctl
