// Logins, users and roles by etcd's API, for Holdfast and etcd alike.
#pragma once

#include <grpcpp/channel.h>

#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "google/protobuf/message_lite.h"
#include "holdfast/credentials.h"

namespace holdfast::bench {

inline constexpr char kAuthenticateMethod[] = "/etcdserverpb.Auth/Authenticate";
inline constexpr char kUserAddMethod[] = "/etcdserverpb.Auth/UserAdd";
inline constexpr char kUserGrantRoleMethod[] = "/etcdserverpb.Auth/UserGrantRole";
inline constexpr char kKvRangeMethod[] = "/etcdserverpb.KV/Range";
inline constexpr char kKvPutMethod[] = "/etcdserverpb.KV/Put";

// Of all users of the clusters that the bench starts for itself, on loopback and for minutes.
inline constexpr char kBenchPassword[] = "holdfast-bench";
inline constexpr char kBenchRole[] = "service";
// For servers of both kinds, where the time of a hash is not what is measured.
inline constexpr char kCheapHashesFlag[] = "--bcrypt-cost=4";

// Somebody's calls to one member, on a connection of their own. Nothing is tried again and no login
// renewed: errors are the member's, code and text. Threads: one, but for what is const.
class UserCalls {
 public:
  explicit UserCalls(const std::string& endpoint, std::string token = "",
                     absl::Duration timeout = absl::Seconds(20));

  // Sends the token before along, as etcd's Go client does, and keeps the new one.
  absl::Status LogIn(const std::string& user, const std::string& password = kBenchPassword);
  // NotFound if there is no such key.
  absl::Status Get(const std::string& key, bool serializable = true) const;
  absl::Status Put(const std::string& key, const std::string& value) const;
  absl::Status SwitchAuth(bool on) const;
  // `response` may be null.
  absl::Status Call(const char* method, const google::protobuf::MessageLite& request,
                    google::protobuf::MessageLite* response = nullptr) const;

  const std::string& token() const { return token_; }
  const std::shared_ptr<grpc::Channel>& channel() const { return channel_; }

 private:
  std::shared_ptr<grpc::Channel> channel_;
  std::string token_;
  absl::Duration timeout_;
};

// Makes them the login of these endpoints (dial.h). Servers without auth are used without a token.
absl::Status LogInTo(const std::vector<std::string>& endpoints, const Credentials& credentials);

// In a fresh cluster with all members up: root, kBenchRole, which may read and write `prefix`, and
// `users` that hold it. Then auth is on, every member knows, and the endpoints' login is root's.
absl::Status SetUpAuth(const std::vector<std::string>& endpoints, const std::string& prefix,
                       const std::vector<std::string>& users);

// Returns when each member has applied all that was acknowledged. The endpoints' login must be
// allowed to read `key`, which need not exist.
absl::Status AwaitApplied(const std::vector<std::string>& endpoints, const std::string& key);

}  // namespace holdfast::bench
