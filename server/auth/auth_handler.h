// Executes the calls that manage users and roles, for etcd's Auth service and Holdfast's Access
// service. A change is proposed to the Raft log, and a query reads the auth tables in memory.
//
// Thread-safe. No call blocks. Change, ChangeWithPassword and Query return the reactor for the RPC
// method to return. `header` is the header of the call's response, and must stay valid until the
// call finishes.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "base/secret.h"
#include "holdfast/auth.pb.h"
#include "server/auth/auth_host.h"
#include "server/auth/password_pool.h"
#include "server/request/scan_pool.h"
#include "wire/grpc/reactor.h"

namespace holdfast::server {

// Returns OK if `password` is acceptable as a new password. `min_length` is in characters.
absl::Status CheckPassword(const base::Secret& password, size_t min_length);

class AuthHandler {
 public:
  using Reactor = UnaryReactor;
  using Header = etcdserverpb::ResponseHeader;
  // Beyond this many waiting listings, another fails with ErrTooManyRequests.
  static constexpr size_t kListingsWaitingMax = 1024;

  // `host` and `pool` must outlive this object. `password_min_length` is in characters.
  AuthHandler(const AuthHost* host, PasswordPool* pool, size_t password_min_length)
      : host_(*host), pool_(pool), password_min_length_(password_min_length) {}

  // Proposes `change` in the caller's name. Once it is applied, fills `header` and finishes the
  // call.
  Reactor* Change(CallContext* context, const auth::v1::Change& change, Header* header);
  // Like Change, but first sets the change's password hash. It hashes `password` if there is one,
  // and otherwise uses `hash`, which the client has computed. If both are empty, the change has no
  // hash. That fails with InvalidArgument if there is a minimum password length, unless the change
  // has `no_password`.
  Reactor* ChangeWithPassword(CallContext* context, auth::v1::Change change, base::Secret password,
                              const std::string& hash, Header* header);

  // Serves a query: calls `fill` to build the response, and finishes the call with its status. The
  // query is linearizable, unless its kind is local or the call has the holdfast-max-age-ms
  // metadata, which limits how stale the data may be. In those cases it reads this member's local
  // data. `fill` must authorize the caller again, against the same tables that it reads (Auth P4).
  using Fill = std::function<absl::Status(const CallerPermissions&)>;
  // kShort and kLocal run `fill` directly. A listing can be large, so it runs on a worker thread.
  enum class QueryKind { kShort, kListing, kLocal, kLocalListing };
  Reactor* Query(CallContext* context, QueryKind query_kind, Header* header, Fill fill);

  // Stops the worker thread. Later listings fail with ErrStopped.
  void Stop() { listings_.Stop(); }

 private:
  struct Call {
    CallContext* context;
    Reactor* reactor;
    Header* header;
  };
  void Submit(const Call& call, const auth::v1::Change& change);
  void RunQuery(const Call& call, const ReadTerms& read_options, const Fill& fill) const;
  void FinishCall(const Call& call, const absl::Status& status) const;

  const AuthHost& host_;
  PasswordPool* const pool_;
  const size_t password_min_length_;
  ScanPool listings_{host_.runtime, 1, kListingsWaitingMax};
};

}  // namespace holdfast::server
