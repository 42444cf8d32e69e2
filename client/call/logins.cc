#include "client/call/logins.h"

#include <utility>

#include <fmt/format.h>

#include "absl/strings/match.h"
#include "base/proto_buffer.h"
#include "base/strings.h"
#include "client/call/dispatcher.h"
#include "client/call/endpoint_set.h"
#include "etcd/auth.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast::internal {
namespace {

bool MeansAuthDisabled(const absl::Status& status) {
  return absl::IsUnimplemented(status) ||
         (absl::IsFailedPrecondition(status) &&
          absl::StrContains(status.message(), protocol::etcd::kAuthNotEnabled));
}

absl::Status WithFileProblem(const absl::Status& why, const absl::Status& file_problem) {
  if (file_problem.ok()) return why;
  return {why.code(), fmt::format("{} The previously loaded secret is still in use because of {}.",
                                  base::Message(why), base::Message(file_problem))};
}

}  // namespace

Logins::Logins(Dispatcher* dispatcher, Credentials credentials, uint64_t seed)
    : dispatcher_(*dispatcher),
      credentials_(std::move(credentials)),
      rng_(seed),
      current_{.token = std::make_shared<const base::Secret>("none")} {}

absl::Duration Logins::Now() const {
  return absl::Nanoseconds(dispatcher_.clock()->Sample().boot_ns);
}

Logins::IssuedToken Logins::current_token() const {
  const absl::MutexLock lock(&mutex_);
  return current_;
}

absl::Status Logins::failure() const {
  const absl::MutexLock lock(&mutex_);
  return failure_;
}

void Logins::InheritSecret(const Logins& parent) {
  const absl::MutexLock parent_lock(&parent.mutex_);
  const absl::MutexLock lock(&mutex_);
  login_ = parent.login_;
}

bool Logins::has_secret() const {
  const absl::MutexLock lock(&mutex_);
  return login_.secret != nullptr;
}

void Logins::Renew(uint64_t rejected, std::optional<size_t> first, Done done, bool one_round) {
  // The file is read before taking the lock, because every call needs that lock.
  const absl::StatusOr<LoginSecret> read = ReadLoginSecret(credentials_);
  absl::ReleasableMutexLock lock(&mutex_);
  std::optional<absl::Status> result;
  if (current_.number != rejected) {
    result = absl::OkStatus();
  } else if (waiting_.empty()) {
    result = ResultWithoutLogin(read);
  }
  if (result.has_value()) {
    lock.Release();
    return std::move(done)(*result);
  }
  waiting_.push_back(std::move(done));
  if (waiting_.size() > 1) return;
  const LoginSecret login = login_;
  lock.Release();
  SendLogin(login, first, one_round);
}

bool Logins::UseSecretIfNew(const absl::StatusOr<LoginSecret>& read) {
  file_problem_ = read.status();
  if (!read.ok()) return false;
  if (login_.secret != nullptr && login_.secret->Reveal() == read->secret->Reveal()) return false;
  // Earlier failures do not apply to the new secret.
  login_ = *read;
  failure_ = absl::OkStatus();
  backoff_until_ = -absl::InfiniteDuration();
  return true;
}

std::optional<absl::Status> Logins::ResultWithoutLogin(const absl::StatusOr<LoginSecret>& read) {
  UseSecretIfNew(read);
  if (login_.secret == nullptr) {
    failure_ = absl::UnauthenticatedError(file_problem_.message());
    return failure_;
  }
  if (Now() < backoff_until_) return backoff_error_;
  if (!login_.user.empty()) return std::nullopt;
  // Creates a new object even for the same token, because a stream that was opened before auth was
  // enabled has no user and must be replaced.
  SetToken(std::make_shared<const base::Secret>(*login_.secret));
  return absl::OkStatus();
}

void Logins::SendLogin(const LoginSecret& login, std::optional<size_t> first, bool one_round) {
  CallSpec spec;
  spec.what = {.verb = "The login of", .key = ShortText(login.user)};
  spec.method = Method::kAuthenticate;
  // Any member can serve a login, with or without a leader (Auth L1).
  spec.rungs = {{.linearizable = false}};
  spec.deadline = kDeadline;
  spec.first_endpoint = first;
  spec.one_round = one_round;
  spec.encode = [login](const Rung&) {
    etcdserverpb::AuthenticateRequest request;
    request.set_name(login.user);
    request.mutable_password()->assign(login.secret->Reveal());
    std::string body = request.SerializeAsString();
    base::Wipe(request.mutable_password());
    return body;
  };
  const auto token = std::make_shared<AuthToken>();
  spec.decode = [token](RpcReply& reply, AnswerHeader*) {
    etcdserverpb::AuthenticateResponse response;
    if (!base::ParseFromBuffer(reply.body, &response)) return false;
    const auto checked = ReadLoginSecret(Credentials::Token(std::move(*response.mutable_token())));
    if (checked.ok()) *token = checked->secret;
    return checked.ok();
  };
  dispatcher_.Start(std::move(spec), [this, token](const Call::Verdict& verdict) {
    OnLoginResponse(verdict.status(), *token);
  });
}

void Logins::OnLoginResponse(const absl::Status& status, AuthToken token) {
  const absl::StatusOr<LoginSecret> read = ReadLoginSecret(credentials_);
  absl::ReleasableMutexLock lock(&mutex_);
  if (status.ok() || MeansAuthDisabled(status)) {
    SetToken(std::move(token));
  } else if (UseSecretIfNew(read)) {
    // A caller that arrived after the file was replaced must not fail because of the old password.
    ++failed_;
    lock.Release();
    return SendLogin(*read, std::nullopt);
  } else if (absl::IsInvalidArgument(status) || absl::IsUnauthenticated(status) ||
             absl::IsPermissionDenied(status)) {
    BackOff(WithFileProblem(absl::UnauthenticatedError(status.message()), file_problem_));
  } else if (absl::IsUnauthenticated(failure_)) {
    // Servers delay their response to a password that they have rejected before, so a missing
    // response does not cancel the earlier rejection.
    BackOff(failure_);
  } else if (absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
             absl::IsCancelled(status)) {
    // This is an outage. The retry budget limits the load, and a back-off would only delay the
    // recovery.
    failure_ = status;
    ++failed_;
  } else {
    BackOff(WithFileProblem(status, file_problem_));
  }
  const absl::Status result = failure_;
  std::vector<Done> waiting = std::exchange(waiting_, {});
  lock.Release();
  for (Done& done : waiting) std::move(done)(result);
}

absl::Status Logins::OnNewTokenRejected(const std::string& message) {
  const absl::MutexLock lock(&mutex_);
  // Calls that fail together count as one failure.
  if (Now() < backoff_until_) return backoff_error_;
  const absl::Status rejection = absl::UnauthenticatedError(fmt::format(
      "The store rejects the token: {}. {}", message,
      credentials_.user().empty() ? "Give this client a new one."
                                  : "The store had only just issued it: check the servers."));
  BackOff(WithFileProblem(rejection, file_problem_));
  return backoff_error_;
}

void Logins::SetToken(AuthToken token) {
  current_ = {std::move(token), current_.number + 1};
  failure_ = absl::OkStatus();
}

void Logins::BackOff(absl::Status why) {
  const absl::Duration now = Now();
  // Time resets the back-off. A successful login does not, because its token may be rejected again.
  if (now > backoff_until_ + kBackoffMax) backoffs_ = 0;
  backoff_until_ = now + FullJitter({.base = kBackoffFirst, .cap = kBackoffMax}, backoffs_++, rng_);
  failure_ = backoff_error_ = std::move(why);
  ++failed_;
}

void Logins::DumpTo(std::string* out) const {
  const absl::MutexLock lock(&mutex_);
  *out += fmt::format("logins: {} succeeded, {} failed{}\n", current_.number, failed_,
                      current_.token == nullptr ? "; the store has auth disabled" : "");
  const absl::Status& trouble = failure_.ok() ? file_problem_ : failure_;
  if (!trouble.ok()) *out += fmt::format("  last error: {}\n", base::Message(trouble));
}

void Logins::MetricsTo(std::string* out) const {
  const absl::MutexLock lock(&mutex_);
  *out += fmt::format(
      "# HELP holdfast_client_logins_total Logins, by outcome.\n"
      "# TYPE holdfast_client_logins_total counter\n"
      "holdfast_client_logins_total{{outcome=\"ok\"}} {}\n"
      "holdfast_client_logins_total{{outcome=\"failed\"}} {}\n",
      current_.number, failed_);
}

}  // namespace holdfast::internal
