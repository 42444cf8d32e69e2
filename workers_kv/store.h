// The store as one HTTP request sees it: with that request's credentials, and with errors in the
// terms of errors.h. Threads: one at a time.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "wire/http_message.h"
#include "workers_kv/shared_state.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// A mirror's recent data, a member's recent data, or data that may be outdated.
enum class CacheStatus { kHit, kMiss, kStale };
std::string_view ToString(CacheStatus status);

// How old a response may be while the cluster can do better (Workers KV C1 and C2).
struct ReadLevel {
  std::optional<absl::Duration> max_age;  // Without one, the read is linearizable.

  static ReadLevel Linearizable() { return {}; }
  // For records that never change. The caller's Holdfast-Max-Age-Ms does not apply to these.
  static ReadLevel AnyAge() { return {absl::InfiniteDuration()}; }
  bool any_age() const { return max_age == absl::InfiniteDuration(); }
};

struct Records {
  std::vector<etcdserverpb::RangeResponse> ranges;
  CacheStatus cache_status = CacheStatus::kMiss;
};

etcdserverpb::RangeRequest RangeOf(std::string key, std::string range_end = "");
void RequireExists(std::string key, bool exists, etcdserverpb::TxnRequest* txn);
etcdserverpb::PutRequest* AddPut(std::string key, std::string value, etcdserverpb::TxnRequest* txn);
void AddDelete(std::string key, std::string range_end, etcdserverpb::TxnRequest* txn);

class Store {
 public:
  explicit Store(SharedState* shared) : shared_(shared) {}
  Store(const Store&) = delete;
  Store& operator=(const Store&) = delete;

  // Takes the credentials and the options from the request's headers. Call it first.
  absl::Status ActFor(const server::HttpRequest& request);
  // A digest of the credentials.
  const std::string& identity() const { return identity_; }
  SharedState& shared() const { return *shared_; }

  // From now on, reads include the writes to this namespace that this handler has acknowledged.
  void UseNamespace(const Namespace& space) { namespace_id_ = space.id; }

  // Reads all ranges at one revision. `timeout` applies to each call that this takes.
  Task<absl::StatusOr<Records>> Read(const std::vector<etcdserverpb::RangeRequest>& ranges,
                                     ReadLevel level, absl::Duration timeout);
  Task<absl::StatusOr<Records>> Read(const etcdserverpb::RangeRequest& range, ReadLevel level);
  Task<absl::StatusOr<etcdserverpb::TxnResponse>> Write(const etcdserverpb::TxnRequest& txn);

  // As ExpiryClock::Read. Only if `may_wait` does it wait for the cluster's first response.
  Task<ExpiryClock::Reading> Now(bool may_wait);

  // Counts so many bytes, which are in use already, against the memory budget until the request
  // ends.
  absl::Status Reserve(size_t bytes);
  // The same for bytes that are still to be read. It waits for them if it holds no others.
  Task<absl::Status> AwaitMemory(size_t bytes);
  // Ends the request, and returns what keeps up to so many of its bytes reserved.
  std::shared_ptr<void> TakeMemory(size_t bytes);
  // Continues on the worker thread if work on so many bytes would delay a network thread.
  Task<absl::Status> LeaveNetworkThreadFor(size_t bytes);

 private:
  struct Login {
    std::string user;
    std::string password;
  };
  struct ReadResult {
    Records records;
    absl::Duration age;
    int64_t revision = 0;
    bool from_mirror = false;
  };
  MemoryBudget::Share& share();
  absl::Status ReadCredentials(const server::HttpRequest& request);
  BackendCall MakeCall(std::string_view method, const google::protobuf::MessageLite& request,
                       absl::Duration timeout) const;
  Task<BackendReply> Send(BackendCall call);
  Task<absl::Status> LogIn();
  // Logs in first if that is needed, and again if a cached token has become invalid. The status of
  // the reply is in the terms of errors.h.
  Task<BackendReply> Call(std::string_view method, const google::protobuf::MessageLite& request,
                          absl::Duration timeout, const CallMetadata& extra, bool is_write);
  Task<absl::StatusOr<ReadResult>> ReadOnce(const std::vector<etcdserverpb::RangeRequest>& ranges,
                                            bool serializable, bool needs_leader,
                                            absl::Duration timeout);

  SharedState* const shared_;
  std::string peer_;
  std::string certificate_name_;
  std::string identity_;
  std::optional<std::string> token_;  // Empty if the caller has none; nullopt until it logs in.
  std::optional<Login> login_;
  bool logged_in_ = false;  // It has tried to, during this request.
  absl::Status login_error_;
  std::string why_;
  std::string namespace_id_;
  absl::Duration age_limit_ = absl::InfiniteDuration();
  std::shared_ptr<MemoryBudget::Share> share_;  // Null until the request needs one.
  size_t response_bytes_ = 0;                   // The part of it that is for the last read.
};

}  // namespace holdfast::workers_kv
