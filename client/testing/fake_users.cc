#include "client/testing/fake_users.h"

#include <algorithm>

#include "base/check.h"
#include "holdfast/types.h"

namespace holdfast::testing::internal {
namespace {

bool LiesIn(const Need& need, const std::string& prefix) {
  const std::string open_end(1, '\0');
  const std::string end = PrefixEnd(prefix);
  return need.key.starts_with(prefix) &&
         (end == open_end || (need.range_end != open_end && need.range_end <= end));
}

grpc::Status RightsTooOld() {
  return {grpc::StatusCode::UNAVAILABLE,
          "holdfast: RIGHTS_TOO_OLD: this member's are older than the user's limit: ask another "
          "member"};
}

}  // namespace

std::vector<Need> NeedsOf(const etcdserverpb::RangeRequest& request) {
  return {{request.key(), request.range_end()}};
}

std::vector<Need> NeedsOf(const etcdserverpb::PutRequest& request) {
  return {{request.key(), "", FakeStore::Access::kReadWrite}};
}

std::vector<Need> NeedsOf(const etcdserverpb::DeleteRangeRequest& request) {
  return {{request.key(), request.range_end(), FakeStore::Access::kReadWrite}};
}

std::vector<Need> NeedsOf(const etcdserverpb::TxnRequest& request) {
  std::vector<Need> needs;
  const auto add = [&needs](const std::vector<Need>& more) {
    needs.insert(needs.end(), more.begin(), more.end());
  };
  for (const auto& compare : request.compare())
    needs.push_back({compare.key(), compare.range_end()});
  for (const auto* branch : {&request.success(), &request.failure()}) {
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_range()) add(NeedsOf(op.request_range()));
      if (op.has_request_put()) add(NeedsOf(op.request_put()));
      if (op.has_request_delete_range()) add(NeedsOf(op.request_delete_range()));
      if (op.has_request_txn()) add(NeedsOf(op.request_txn()));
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

FakeUsers::User& FakeUsers::Named(std::string_view name) {
  const auto it = users_.find(name);
  CHECK_MSG(it != users_.end(), "the FakeStore has no such user: call SetUser first");
  return it->second;
}

std::string FakeUsers::Issue(std::string_view name) {
  Named(name);
  std::string token = "fake-token." + std::to_string(++issued_);
  tokens_[token].user = name;
  return token;
}

void FakeUsers::ExpireTokens() {
  for (auto& [token, issued] : tokens_) issued.expired = true;
}

grpc::Status FakeUsers::Login(const Asking& asking, const std::string& name,
                              const std::string& password, std::string* token) {
  if (!enabled_ && !asking.refusing) {
    return {grpc::StatusCode::FAILED_PRECONDITION, "etcdserver: authentication is not enabled"};
  }
  const auto user = users_.find(name);
  if (asking.refusing || user == users_.end() || user->second.password != password) {
    return {grpc::StatusCode::INVALID_ARGUMENT,
            "etcdserver: authentication failed, invalid user ID or password"};
  }
  if (asking.age > user->second.max_age) return RightsTooOld();
  *token = Issue(name);
  return grpc::Status::OK;
}

grpc::Status FakeUsers::Judge(const Asking& asking, const std::vector<Need>& needs) const {
  if (!enabled_ && !asking.refusing) return grpc::Status::OK;
  if (!asking.token.has_value()) {
    return {grpc::StatusCode::INVALID_ARGUMENT, "etcdserver: user name is empty"};
  }
  const auto token = tokens_.find(*asking.token);
  if (asking.refusing || token == tokens_.end() || (token->second.expired && !asking.open)) {
    return {grpc::StatusCode::UNAUTHENTICATED, "etcdserver: invalid auth token"};
  }
  const User& user = users_.at(token->second.user);
  if (asking.age > user.max_age) return RightsTooOld();
  for (const Need& need : needs) {
    const bool may = std::ranges::any_of(user.rights, [&need](const auto& right) {
      return right.second >= need.access && LiesIn(need, right.first);
    });
    if (!may) return {grpc::StatusCode::PERMISSION_DENIED, "etcdserver: permission denied"};
  }
  return grpc::Status::OK;
}

}  // namespace holdfast::testing::internal
