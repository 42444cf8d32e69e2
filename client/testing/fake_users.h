// The users of a FakeStore, their tokens and their rights. Threads: under the world's mutex.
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

// What a request touches.
struct Need {
  std::string key;
  std::string range_end;
  FakeStore::Access access = FakeStore::Access::kRead;
};
std::vector<Need> NeedsOf(const etcdserverpb::RangeRequest& request);
std::vector<Need> NeedsOf(const etcdserverpb::PutRequest& request);
std::vector<Need> NeedsOf(const etcdserverpb::DeleteRangeRequest& request);
std::vector<Need> NeedsOf(const etcdserverpb::TxnRequest& request);

class FakeUsers {
 public:
  struct User {
    std::string password;
    std::map<std::string, FakeStore::Access> rights;  // by prefix
    absl::Duration max_age = absl::InfiniteDuration();
  };
  // Who asks, and whom.
  struct Asking {
    std::optional<std::string_view> token;
    absl::Duration age;     // of the member
    bool refusing = false;  // FakeStore::RefuseEverybody
    bool open = false;      // for a watch that exists: its token may have expired since
  };

  void set_enabled(bool enabled) { enabled_ = enabled; }
  void Set(std::string_view name, std::string_view password);
  void Delete(std::string_view name);
  User& Named(std::string_view name);  // REQUIRES: it exists
  std::string Issue(std::string_view name);
  void ExpireTokens();

  grpc::Status Login(const Asking& asking, const std::string& name, const std::string& password,
                     std::string* token);
  grpc::Status Judge(const Asking& asking, const std::vector<Need>& needs) const;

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
