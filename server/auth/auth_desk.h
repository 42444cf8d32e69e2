// The two ways of a call about users and roles: a change goes through the log, a question to the
// tables. For the services Auth and Access.
//
// Threads: all; nothing blocks.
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

// Whether it will do as a new one. `min_length`: in characters.
absl::Status CheckPassword(const base::Secret& password, size_t min_length);

class AuthDesk {
 public:
  using Reactor = UnaryReactor;
  using Header = etcdserverpb::ResponseHeader;
  static constexpr size_t kListingsWaitingMax = 1024;

  // Both outlive this. `password_min_length`: in characters.
  AuthDesk(const AuthHost* host, PasswordPool* pool, size_t password_min_length)
      : host_(*host), pool_(pool), password_min_length_(password_min_length) {}

  Reactor* Change(CallContext* context, auth::v1::Change change, Header* header);
  // With the hash of `password`; if that is empty with `hash`; if that is too, with none.
  Reactor* ChangeWithPassword(CallContext* context, auth::v1::Change change, base::Secret password,
                              const std::string& hash, Header* header);

  // Linearizable; with holdfast-max-age-ms from this member's own data. `fill` judges the caller
  // once more, by the tables that it shows (Auth P4).
  using Fill = std::function<absl::Status(const Rights&)>;
  enum class Question { kShort, kListing, kOfOwnData };
  Reactor* Ask(CallContext* context, Question question, Header* header, Fill fill);

  void Stop() { listings_.Stop(); }

 private:
  struct Call {
    CallContext* context;
    Reactor* reactor;
    Header* header;
  };
  void Submit(const Call& call, auth::v1::Change change);
  void SubmitFirst(const Call& call, auth::v1::Change change);
  void Propose(const Call& call, const auth::v1::Change& change);
  void Answer(const Call& call, const ReadTerms& terms, const Fill& fill) const;
  void End(const Call& call, const absl::Status& status) const;

  const AuthHost& host_;
  PasswordPool* const pool_;
  const size_t password_min_length_;
  ScanPool listings_{host_.runtime, 1, kListingsWaitingMax};
};

}  // namespace holdfast::server
