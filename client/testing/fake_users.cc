#include "client/testing/fake_users.h"

#include <algorithm>

#include "base/check.h"
#include "holdfast/types.h"
#include "protocol/etcd_texts.h"

namespace holdfast::testing::internal {
namespace {

bool IsWithinPrefix(const RequiredAccess& need, const std::string& prefix) {
  const std::string open_end(1, '\0');
  const std::string end = PrefixEnd(prefix);
  return need.key.starts_with(prefix) &&
         (end == open_end || (need.range_end != open_end && need.range_end <= end));
}

grpc::Status PermissionsTooOld() {
  return {grpc::StatusCode::UNAVAILABLE,
          "holdfast: RIGHTS_TOO_OLD: this member's are older than the user's limit: ask another "
          "member"};
}

}  // namespace

std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::RangeRequest& request) {
  return {{request.key(), request.range_end()}};
}

std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::PutRequest& request) {
  return {{request.key(), "", FakeStore::Access::kReadWrite}};
}

std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::DeleteRangeRequest& request) {
  return {{request.key(), request.range_end(), FakeStore::Access::kReadWrite}};
}

std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::TxnRequest& request) {
  std::vector<RequiredAccess> needs;
  const auto add = [&needs](const std::vector<RequiredAccess>& more) {
    needs.insert(needs.end(), more.begin(), more.end());
  };
  for (const auto& compare : request.compare())
    needs.push_back({compare.key(), compare.range_end()});
  for (const auto* branch : {&request.success(), &request.failure()}) {
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_range()) add(RequiredAccessOf(op.request_range()));
      if (op.has_request_put()) add(RequiredAccessOf(op.request_put()));
      if (op.has_request_delete_range()) add(RequiredAccessOf(op.request_delete_range()));
      if (op.has_request_txn()) add(RequiredAccessOf(op.request_txn()));
    }
  }
  return needs;
}

void FakeUsers::Set(std::string_view name, std::string_view password) {
  EndTokensOf(name);
  users_[std::string(name)].password = password;
}

void FakeUsers::Delete(std::string_view name) {
  EndTokensOf(name);
  users_.erase(std::string(name));
}

void FakeUsers::EndTokensOf(std::string_view name) {
  std::erase_if(tokens_, [name](const auto& token) { return token.second.user == name; });
}

FakeUsers::User& FakeUsers::GetUser(std::string_view name) {
  const auto it = users_.find(name);
  CHECK_MSG(it != users_.end(), "the FakeStore has no such user: call SetUser first");
  return it->second;
}

std::string FakeUsers::IssueToken(std::string_view name) {
  GetUser(name);
  std::string token = "fake-token." + std::to_string(++issued_);
  tokens_[token].user = name;
  return token;
}

void FakeUsers::ExpireTokens() {
  for (auto& [token, issued] : tokens_) issued.expired = true;
}

grpc::Status FakeUsers::Login(const RequestContext& context, const std::string& name,
                              const std::string& password, std::string* token) {
  if (!enabled_ && !context.rejects_all) {
    return {grpc::StatusCode::FAILED_PRECONDITION, protocol::etcd::kAuthNotEnabled};
  }
  const auto user = users_.find(name);
  if (context.rejects_all || user == users_.end() || user->second.password != password) {
    return {grpc::StatusCode::INVALID_ARGUMENT, protocol::etcd::kAuthFailed};
  }
  if (context.age > user->second.max_age) return PermissionsTooOld();
  *token = IssueToken(name);
  return grpc::Status::OK;
}

grpc::Status FakeUsers::Authorize(const RequestContext& context,
                                  const std::vector<RequiredAccess>& needs) const {
  if (!enabled_ && !context.rejects_all) return grpc::Status::OK;
  if (!context.token.has_value()) {
    return {grpc::StatusCode::INVALID_ARGUMENT, protocol::etcd::kUserEmpty};
  }
  const auto token = tokens_.find(*context.token);
  if (context.rejects_all || token == tokens_.end() ||
      (token->second.expired && !context.is_open_watch)) {
    return {grpc::StatusCode::UNAUTHENTICATED, protocol::etcd::kInvalidAuthToken};
  }
  const User& user = users_.at(token->second.user);
  if (context.age > user.max_age) return PermissionsTooOld();
  for (const RequiredAccess& need : needs) {
    const bool may = std::ranges::any_of(user.permissions, [&need](const auto& permission) {
      return permission.second >= need.access && IsWithinPrefix(need, permission.first);
    });
    if (!may) return {grpc::StatusCode::PERMISSION_DENIED, protocol::etcd::kPermissionDenied};
  }
  return grpc::Status::OK;
}

}  // namespace holdfast::testing::internal
