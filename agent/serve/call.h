// An incoming gRPC call to the agent, for any method. Messages are raw bytes, and results are
// delivered through callbacks.
//
// A Call may outlive the server's own state for the RPC. Once it is finished, all further
// operations on it are ignored, and the callbacks of reads and writes are dropped.
//
// This class is thread-safe, but only one read and one write may be in flight at a time. Except for
// SetCancelCallback, no method runs a callback inline.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include <grpcpp/support/byte_buffer.h>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "agent/config/config.h"
#include "agent/serve/plain_status.h"
#include "agent/site/reader_table.h"
#include "agent/store/envelope.h"
#include "base/runtime.h"
#include "wire/grpc/call_context.h"

namespace holdfast::agent {

class Call final : public server::BidiReactor<grpc::ByteBuffer, grpc::ByteBuffer> {
 public:
  // Creates a call, which must eventually be finished. `path` is its method, in the form
  // /package.Service/Method. `listener` is where it arrived, and must outlive it.
  static std::shared_ptr<Call> Make(server::CallContext* context, std::string path,
                                    const ListenerConfig* listener);

  const std::string& path() const { return path_; }
  const ListenerConfig& listener() const { return listener_; }
  // True if the caller is an etcd client that knows nothing of Holdfast.
  bool is_of_plain_client() const { return is_of_plain_client_; }
  // Who is calling. It is empty unless the listener is a site agent's.
  const SiteReader& site_reader() const { return site_reader_; }
  // Only the code that will finish the call may use the context, and only until it does so.
  server::CallContext& context() const { return context_; }
  // Returns the method, credentials, metadata and deadline with which to forward this call. It uses
  // the context, so the same restriction applies.
  Envelope ToEnvelope(const base::Runtime& runtime) const {
    return Envelope::Of(path_, listener_.identity, context_, runtime);
  }

  // Receives the next message, or null if the client has finished sending or has disconnected. The
  // pointer is valid only during the callback.
  using OnRead = absl::AnyInvocable<void(const grpc::ByteBuffer*) &&>;
  void Read(OnRead then);
  // Reads the request of a method that takes exactly one. `then` runs only after the end of the
  // request stream is confirmed. If the client does not send exactly one message, the call is
  // finished with an error.
  static void ReadRequest(const std::shared_ptr<Call>& call,
                          absl::AnyInvocable<void(const grpc::ByteBuffer&) &&> then);
  // Sends a message. `then` receives false if the client has disconnected.
  void Write(const grpc::ByteBuffer& message, absl::AnyInvocable<void(bool) &&> then);

  // Declares that the request changes nothing, although its method could. Call it before Finish.
  void SetReadOnly() { is_read_only_ = true; }
  // Ends the call. If a write is in flight, this takes effect after it.
  void Finish(const grpc::Status& status, const Metadata& trailers = {});
  // Sends the last message and ends the call with OK.
  // REQUIRES: no write is in flight.
  void Respond(const grpc::ByteBuffer& message, const Metadata& trailers);
  // Like Finish, but takes an absl::Status.
  void Reject(const absl::Status& why, const Metadata& trailers = {});

  // Sets the callback that runs when the client disconnects or its deadline passes, and replaces
  // any earlier one. If that has already happened, the callback runs inline.
  void SetCancelCallback(absl::AnyInvocable<void() &&> then);
  bool cancelled() const;

 private:
  Call(server::CallContext* context, std::string path, const ListenerConfig* listener)
      : context_(*context),
        path_(std::move(path)),
        listener_(*listener),
        is_of_plain_client_(IsOfPlainClient(path_, *context)) {
    if (!listener->is_site) return;
    site_reader_ = {std::string(context->certificate_name()), context->caller().certificates,
                    context->peer()};
  }
  // Returns false if the call was already finished.
  // REQUIRES: mutex_ is held.
  bool BeginFinish(const Metadata& trailers);

  void OnReadDone(bool ok) override;
  void OnWriteDone(bool ok) override;
  void OnCancel() override;
  void OnDone() override;

  server::CallContext& context_;
  const std::string path_;
  const ListenerConfig& listener_;
  const bool is_of_plain_client_;
  SiteReader site_reader_;
  bool is_read_only_ = false;
  std::shared_ptr<Call> self_;  // Keeps this object alive until OnDone.
  grpc::ByteBuffer incoming_;
  grpc::ByteBuffer outgoing_;

  mutable std::mutex mutex_;
  OnRead on_read_;
  absl::AnyInvocable<void(bool) &&> on_written_;  // Not null while a write is in flight.
  absl::AnyInvocable<void() &&> on_cancelled_;
  std::optional<grpc::Status> after_write_;
  bool finished_ = false;
  bool cancelled_ = false;
};

}  // namespace holdfast::agent
