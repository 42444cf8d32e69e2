// Store gives one Workers KV request access to the cluster's keys. It calls the etcd API with that
// request's credentials, accounts for its memory, and returns the HTTP errors of errors.h. Not
// thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "wire/http/http_message.h"
#include "workers_kv/shared_state.h"
#include "workers_kv/task.h"

namespace holdfast::workers_kv {

// The value of the CF-Cache-Status header. kHit is recent data from a mirror (the local copy of a
// prefix in holdfast-agent, the caching proxy), kMiss is recent data from a member, and kStale is
// data that may be outdated.
enum class CacheStatus { kHit, kMiss, kStale };
std::string_view ToString(CacheStatus status);

// How stale a read may be while the cluster can provide newer data. During an outage, a read may
// return older data (Workers KV C1, C2).
struct ReadConsistency {
  std::optional<absl::Duration> max_age;  // If unset, the read is linearizable.

  static ReadConsistency Linearizable() { return {}; }
  // Accepts data of any age, for records that never change. The request's Holdfast-Max-Age-Ms
  // header, which otherwise fails a read of older data, does not apply.
  static ReadConsistency AnyAge() { return {absl::InfiniteDuration()}; }
  bool any_age() const { return max_age == absl::InfiniteDuration(); }
};

// The result of Store::Read, with one response for each range, in the same order.
struct Records {
  std::vector<etcdserverpb::RangeResponse> ranges;
  CacheStatus cache_status = CacheStatus::kMiss;
};

etcdserverpb::RangeRequest RangeOf(std::string key, std::string range_end = "");
// Adds a compare that holds if the key exists or, if `exists` is false, if it does not.
void RequireExists(std::string key, bool exists, etcdserverpb::TxnRequest* txn);
// These add an operation to the transaction's success branch. With an empty `range_end`, only `key`
// is deleted.
etcdserverpb::PutRequest* AddPut(std::string key, std::string value, etcdserverpb::TxnRequest* txn);
void AddDelete(std::string key, std::string range_end, etcdserverpb::TxnRequest* txn);

class Store {
 public:
  // `shared` is the state of the handler that serves the request, and must outlive this object.
  explicit Store(SharedState* shared) : shared_(shared) {}
  Store(const Store&) = delete;
  Store& operator=(const Store&) = delete;

  // Reads the credentials and the options from the request's headers. Call it first. Returns a 400
  // or 401 if a header is malformed. It does not verify the credentials.
  absl::Status Init(const server::HttpRequest& request);
  // Returns a digest of the request's credentials.
  const std::string& identity() const { return identity_; }
  SharedState& shared() const { return *shared_; }

  // Makes later reads include the writes to this namespace that this handler has acknowledged.
  // It also makes Write record its revision for that purpose, so call it before writing too.
  void UseNamespace(const Namespace& space) { namespace_id_ = space.id; }

  // Reads all ranges at one revision. `timeout` applies to each backend call that this makes.
  Task<absl::StatusOr<Records>> Read(const std::vector<etcdserverpb::RangeRequest>& ranges,
                                     ReadConsistency consistency, absl::Duration timeout);
  // Reads one range, with the timeout kCallTimeout (limits.h).
  Task<absl::StatusOr<Records>> Read(const etcdserverpb::RangeRequest& range,
                                     ReadConsistency consistency);
  // Runs the transaction. A failed compare is not an error, so check succeeded(). After a 504, the
  // write may or may not have taken effect.
  Task<absl::StatusOr<etcdserverpb::TxnResponse>> Write(const etcdserverpb::TxnRequest& txn);
  // Call this before a deletion of `keys` keys under `prefix` that takes several writes. A guard
  // sees one at a time, and would stop it halfway. Returns OK if the caller cannot see the limits.
  Task<absl::Status> CheckDeletionGuards(const std::string& prefix, int64_t keys);

  // Returns the time by which expired keys are hidden. If the cluster's time is not known yet, it
  // waits for a response only if `may_wait` is set.
  Task<ExpiryClock::Reading> Now(bool may_wait);

  // Charges `bytes` that are already in use to the memory budget, until the request ends. Returns a
  // 429 if they do not fit. Amounts up to 64 KiB are not charged.
  absl::Status Reserve(size_t bytes);
  // Like Reserve, for bytes that have yet to be read. It waits for the memory only if the request
  // holds none, and returns a 429 if the wait exceeds kMemoryWaitMax (30 s).
  Task<absl::Status> AwaitMemory(size_t bytes);
  // Ends the request, and returns a handle that keeps up to `bytes` of its memory reserved. The
  // handle is null if the request has never needed a reservation. Destroying it returns the memory
  // to the budget, so store it in HttpResponse::held_until_sent.
  std::shared_ptr<void> TakeReservation(size_t bytes);
  // Moves the coroutine to the worker thread if `bytes` exceeds 64 KiB, because processing that
  // much would delay a network thread. Returns a 429 if the worker's queue is full.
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
  MemoryBudget::Reservation& reservation();
  absl::Status ReadCredentials(const server::HttpRequest& request);
  BackendCall MakeCall(std::string_view method, const google::protobuf::MessageLite& request,
                       absl::Duration timeout) const;
  Task<BackendReply> Send(BackendCall call);
  Task<absl::Status> LogIn();
  // Makes one call. It logs in first if necessary, and again if a cached token has become invalid.
  // The reply's status is an HTTP error of errors.h.
  Task<BackendReply> Call(std::string_view method, const google::protobuf::MessageLite& request,
                          absl::Duration timeout, const CallMetadata& extra, bool is_write);
  Task<absl::StatusOr<ReadResult>> ReadOnce(const std::vector<etcdserverpb::RangeRequest>& ranges,
                                            bool serializable, bool needs_leader,
                                            absl::Duration timeout);

  SharedState* const shared_;
  std::string peer_;
  std::string certificate_name_;
  server::CallerCertificates certificates_;
  std::string identity_;
  // Empty if the caller has no token, and nullopt until it has logged in.
  std::optional<std::string> token_;
  std::optional<Login> login_;
  bool login_attempted_ = false;  // A login was attempted during this request.
  absl::Status login_error_;
  std::string change_reason_;
  std::string namespace_id_;
  absl::Duration age_limit_ = absl::InfiniteDuration();
  std::shared_ptr<MemoryBudget::Reservation> reservation_;  // Null until the request needs one.
  size_t response_bytes_ = 0;  // The part of the reservation that is for the last read.
};

}  // namespace holdfast::workers_kv
