// What a service knows of a call beside its messages, whichever way the call came (Wire W1).
//
// Lives until the OnDone of the call's reactor has returned; with DefaultReactor, until Finish.
// Threads: all, but AddTrailingMetadata one at a time.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "absl/functional/function_ref.h"
#include "absl/time/time.h"
#include "wire/caller.h"
#include "wire/grpc/reactor.h"
#include "wire/grpc/witness.h"

namespace holdfast::server {

class CallContext {
 public:
  // The values of a key as they were sent, the first at 0; of one that ends in -bin, decoded.
  virtual std::optional<std::string_view> MetadataAt(std::string_view key, size_t index) const = 0;
  std::optional<std::string_view> Metadata(std::string_view key) const {
    return MetadataAt(key, 0);
  }
  // All that was sent, as MetadataAt has it. HTTP/2's own fields may be among them.
  using MetadataVisitor = absl::FunctionRef<void(std::string_view key, std::string_view value)>;
  virtual void ForEachMetadata(MetadataVisitor visit) const = 0;
  // How long the caller still waits; infinite without a deadline.
  virtual absl::Duration TimeLeft() const = 0;
  // The call was broken off before its status went out.
  virtual bool IsCancelled() const = 0;
  // HOST:PORT of the caller.
  virtual std::string peer() const = 0;
  // The name in the certificate that the caller's connection proved; empty: none.
  virtual std::string_view certificate_name() const = 0;
  // Set by the doorkeeper, before the service has the call.
  const Caller& caller() const { return caller_; }
  void set_caller(const Caller& caller) { caller_ = caller; }
  // Likewise. Null: nobody listens.
  const std::shared_ptr<Witness>& witness() const { return witness_; }
  void set_witness(std::shared_ptr<Witness> witness) { witness_ = std::move(witness); }

  // Wire W10: false while the connection has so much to send that a response which may be large
  // should not be made yet.
  virtual bool HasRoomForResponse() const { return true; }
  // Calls `then` once, when there may be room or the call is cancelled. REQUIRES: there was none.
  virtual void WaitForRoom(absl::AnyInvocable<void() &&> then) { std::move(then)(); }

  // Before Finish.
  virtual void AddTrailingMetadata(std::string_view key, std::string_view value) = 0;
  // Breaks the call off. Its reactor still has to finish.
  virtual void TryCancel() = 0;
  // For a unary call that needs no reaction.
  UnaryReactor* DefaultReactor() { return &plain_reactor_; }

 protected:
  ~CallContext() = default;

  void TellWitnessOfEnd(const grpc::Status& status) const {
    if (witness_ == nullptr) return;
    witness_->OnEnd({static_cast<absl::StatusCode>(status.error_code()), status.error_message()});
  }

 private:
  Caller caller_;
  std::shared_ptr<Witness> witness_;
  PlainReactor plain_reactor_;
};

}  // namespace holdfast::server
