// The users, tokens and permissions of a FakeStore, the in-process cluster for testing services.
// The caller must hold the mutex of the fake store's shared state.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <grpcpp/support/status.h>

#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "holdfast/testing/fake_store.h"

namespace holdfast::testing::internal {

// A key range that a request touches, and the access that it requires.
struct RequiredAccess {
  std::string key;
  std::string range_end;
  FakeStore::Access access = FakeStore::Access::kRead;
};
// Return the ranges that a request touches. For a transaction, these are the ranges of its compares
// and of both branches.
std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::RangeRequest& request);
std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::PutRequest& request);
std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::DeleteRangeRequest& request);
std::vector<RequiredAccess> RequiredAccessOf(const etcdserverpb::TxnRequest& request);

class FakeUsers {
 public:
  struct User {
    std::string password;
    std::map<std::string, FakeStore::Access> permissions;  // By prefix.
    // If the member's data is older than this, the user's logins and requests fail with
    // UNAVAILABLE.
    absl::Duration max_age = absl::InfiniteDuration();
  };
  // The caller's token, and the state of the member that receives the request.
  struct RequestContext {
    std::optional<std::string_view> token;
    // How stale the member's data may be.
    absl::Duration age;
    // If true, every token and password is rejected. FakeStore::RefuseEverybody sets it.
    bool rejects_all = false;
    bool is_open_watch = false;  // True for an existing watch, whose token may have expired since.
  };

  // Enables or disables authentication. It is disabled at first.
  void set_enabled(bool enabled) { enabled_ = enabled; }
  // Set creates the user or changes its password. Both Set and Delete revoke the user's tokens.
  void Set(std::string_view name, std::string_view password);
  void Delete(std::string_view name);
  User& GetUser(std::string_view name);  // REQUIRES: the user exists.
  // Returns a new token without checking a password. REQUIRES: the user exists.
  std::string IssueToken(std::string_view name);
  // Makes all tokens issued so far expire. Open watches continue.
  void ExpireTokens();

  // Checks the password and sets `*token`. Returns etcd's errors for a wrong name or password, and
  // while authentication is disabled.
  grpc::Status Login(const RequestContext& context, const std::string& name,
                     const std::string& password, std::string* token);
  // Returns OK if the token is valid and each range in `needs` lies within one prefix for which its
  // user has that access. While authentication is disabled, it allows every request unless
  // `rejects_all` is set.
  grpc::Status Authorize(const RequestContext& context,
                         const std::vector<RequiredAccess>& needs) const;

 private:
  struct Issued {
    std::string user;
    bool expired = false;
  };
  void EndTokensOf(std::string_view name);

  bool enabled_ = false;
  std::map<std::string, User, std::less<>> users_;
  std::map<std::string, Issued, std::less<>> tokens_;
  int issued_ = 0;
};

}  // namespace holdfast::testing::internal
