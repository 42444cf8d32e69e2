// Logs in and manages users and roles through the etcd API, on both Holdfast and etcd.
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

// The password of all users in the clusters that the benchmark starts itself. Those listen on
// loopback and run for only minutes.
inline constexpr char kBenchPassword[] = "holdfast-bench";
inline constexpr char kBenchRole[] = "service";
// A flag for both holdfastd and etcd, for runs that do not measure the time of password hashing.
inline constexpr char kCheapHashesFlag[] = "--bcrypt-cost=4";

// Makes one user's calls to one member, on a dedicated connection. It never retries a call or
// renews a login, so errors have the member's own code and message. Only the const methods are
// thread-safe.
class UserCalls {
 public:
  // `token` is an auth token from an earlier login, or empty for none. `timeout` limits each call.
  explicit UserCalls(const std::string& endpoint, std::string token = "",
                     absl::Duration timeout = absl::Seconds(20));

  // Logs in and stores the new token. The request carries the previous token, as it does with
  // etcd's Go client.
  absl::Status LogIn(const std::string& user, const std::string& password = kBenchPassword);
  // Returns NotFound if the key does not exist.
  absl::Status Get(const std::string& key, bool serializable = true) const;
  absl::Status Put(const std::string& key, const std::string& value) const;
  // Calls AuthEnable or AuthDisable.
  absl::Status SwitchAuth(bool on) const;
  // Makes a unary call to the full gRPC `method` name. `response` may be null.
  absl::Status Call(const char* method, const google::protobuf::MessageLite& request,
                    google::protobuf::MessageLite* response = nullptr) const;

  const std::string& token() const { return token_; }
  const std::shared_ptr<grpc::Channel>& channel() const { return channel_; }

 private:
  std::shared_ptr<grpc::Channel> channel_;
  std::string token_;
  absl::Duration timeout_;
};

// Logs in at the first endpoint that responds, unless `credentials` are a token already. Registers
// the result as the login of all these endpoints, which LoginOf() in bench/cluster/connect.h then
// returns. Servers without auth are used without a token.
absl::Status LogInTo(const std::vector<std::string>& endpoints, const Credentials& credentials);

// Creates root, the role kBenchRole that may read and write `prefix`, and `users` with that role,
// and enables auth. On return, every member has applied this, and root is the registered login of
// the endpoints. REQUIRES: the cluster is new, and all members are up.
absl::Status SetUpAuth(const std::vector<std::string>& endpoints, const std::string& prefix,
                       const std::vector<std::string>& users);

// Waits until each member has applied all acknowledged writes. The registered login of the
// endpoints must be allowed to read `key`, which need not exist.
absl::Status AwaitApplied(const std::vector<std::string>& endpoints, const std::string& key);

}  // namespace holdfast::bench
