// Gives a service everything about a call other than its messages, such as metadata, deadline and
// caller. It is the same for calls from the network and from inside the process (W1 in
// docs/internals/wire.md).
//
// It lives until the OnDone of the call's reactor (the service's object that handles the call) has
// returned or, with DefaultReactor, until Finish. All methods are thread-safe, except that only one
// thread at a time may call AddTrailingMetadata, and that the setters must be called before the
// service gets the call.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "absl/functional/function_ref.h"
#include "absl/strings/cord.h"
#include "absl/time/time.h"
#include "wire/grpc/audit_hook.h"
#include "wire/grpc/reactor.h"
#include "wire/net/caller.h"

namespace holdfast::server {

class CallContext {
 public:
  // Returns the value at `index`, counted from 0, among those that were sent for `key`. Values of
  // keys that end in -bin are decoded. Returns nullopt if there is no such value.
  virtual std::optional<std::string_view> MetadataAt(std::string_view key, size_t index) const = 0;
  std::optional<std::string_view> Metadata(std::string_view key) const {
    return MetadataAt(key, 0);
  }
  // ForEachMetadata visits all metadata, decoded as by MetadataAt. It may include HTTP/2's own
  // header fields.
  using MetadataVisitor = absl::FunctionRef<void(std::string_view key, std::string_view value)>;
  virtual void ForEachMetadata(MetadataVisitor visit) const = 0;
  // Returns the time until the caller's deadline, which is infinite if there is none.
  virtual absl::Duration TimeLeft() const = 0;
  // Returns whether the call was aborted before its status was sent.
  virtual bool IsCancelled() const = 0;
  // Returns the caller's address as HOST:PORT.
  virtual std::string peer() const = 0;
  // Returns the name in the verified client certificate of the caller's connection, or an empty
  // string.
  virtual std::string_view certificate_name() const = 0;
  // The caller is the identity that the call acts for, such as a logged-in user. The auth
  // interceptor sets it before the service gets the call.
  const Caller& caller() const { return caller_; }
  void set_caller(const Caller& caller) { caller_ = caller; }
  // The auth interceptor also sets the audit hook. It is null if the call is not audited.
  const std::shared_ptr<AuditHook>& audit_hook() const { return audit_hook_; }
  void set_audit_hook(std::shared_ptr<AuditHook> audit_hook) {
    audit_hook_ = std::move(audit_hook);
  }

  // Returns false while the connection has so much to send that the service should not yet create a
  // response that may be large (Wire W10).
  virtual bool HasSendCapacity() const { return true; }
  // Calls `then` once, on the event loop of the connection, when there may be capacity again or the
  // call is cancelled.
  // REQUIRES: HasSendCapacity has returned false.
  virtual void WaitForSendCapacity(absl::AnyInvocable<void() &&> then) { std::move(then)(); }
  // Returns a number that changes whenever the caller has taken a part of a response. It takes no
  // lock.
  virtual uint64_t SendProgress() const { return 0; }
  // Returns whether the caller is in this process, and so makes its own copy of each response.
  virtual bool IsLocal() const { return false; }

  // Must be called before Finish.
  virtual void AddTrailingMetadata(std::string_view key, std::string_view value) = 0;
  // For a unary call, before Finish. If the call succeeds, these bytes are sent in place of the
  // method's response, without being copied first.
  void SetEncodedResponse(absl::Cord bytes) { encoded_response_ = std::move(bytes); }
  std::optional<absl::Cord> TakeEncodedResponse() { return std::exchange(encoded_response_, {}); }
  // Cancels the call. Its reactor must still call Finish.
  virtual void TryCancel() = 0;
  // The same, but with an error after which clients try again. `why` may not reach the caller.
  virtual void CutOff(const grpc::Status& /*why*/) { TryCancel(); }
  // Returns a reactor for a unary call that needs no callbacks. The service calls its Finish, and
  // does not delete it.
  UnaryReactor* DefaultReactor() { return &plain_reactor_; }

 protected:
  ~CallContext() = default;

  // The transport calls this when the service finishes the call.
  void NotifyAuditHookOfEnd(const grpc::Status& status) const {
    if (audit_hook_ == nullptr) return;
    audit_hook_->OnEnd(
        {static_cast<absl::StatusCode>(status.error_code()), status.error_message()});
  }

 private:
  Caller caller_;
  std::shared_ptr<AuditHook> audit_hook_;
  std::optional<absl::Cord> encoded_response_;
  PlainReactor plain_reactor_;
};

}  // namespace holdfast::server
