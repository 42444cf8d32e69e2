// A caller's call, of any method, as bytes and callbacks.
//
// It outlives the port's own object: once it is finished, whatever is asked of it is dropped.
// Threads: all, with one read and one write at a time. No callback runs inside a method.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include <grpcpp/support/byte_buffer.h>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "agent/config/config.h"
#include "agent/store/envelope.h"
#include "base/runtime.h"
#include "wire/grpc/call_context.h"

namespace holdfast::agent {

class Call final : public server::BidiReactor<grpc::ByteBuffer, grpc::ByteBuffer> {
 public:
  // Somebody has to finish it. `listener` outlives it.
  static std::shared_ptr<Call> Make(server::CallContext* context, std::string path,
                                    const ListenerConfig* listener);

  const std::string& path() const { return path_; }
  const ListenerConfig& listener() const { return listener_; }
  // Only for whoever will finish the call, and until then.
  server::CallContext& context() const { return context_; }
  Envelope ToEnvelope(const base::Runtime& runtime) const {
    return Envelope::Of(path_, listener_.identity, context_, runtime);
  }

  // Null: the caller sends no more, or is gone.
  using OnRead = absl::AnyInvocable<void(const grpc::ByteBuffer*) &&>;
  void Read(OnRead then);
  // Of a method that takes one: it is carried out only once nothing follows it. Finishes a call
  // that does not bring it.
  static void ReadRequest(const std::shared_ptr<Call>& call,
                          absl::AnyInvocable<void(const grpc::ByteBuffer&) &&> then);
  // False: the caller is gone.
  void Write(const grpc::ByteBuffer& message, absl::AnyInvocable<void(bool) &&> then);

  // Takes effect behind the write that is under way.
  void Finish(const grpc::Status& status, const Metadata& trailers = {});
  // The last message, and OK. REQUIRES: no write is under way.
  void Answer(const grpc::ByteBuffer& message, const Metadata& trailers);
  void Refuse(const absl::Status& why, const Metadata& trailers = {});

  // Runs if the caller hangs up or its deadline passes; inside this, if it has. In place of the one
  // before.
  void OnGone(absl::AnyInvocable<void() &&> then);
  bool gone() const;

 private:
  Call(server::CallContext* context, std::string path, const ListenerConfig* listener)
      : context_(*context), path_(std::move(path)), listener_(*listener) {}
  // False: it was finished before. REQUIRES: mutex_.
  bool BeginFinish(const Metadata& trailers);

  void OnReadDone(bool ok) override;
  void OnWriteDone(bool ok) override;
  void OnCancel() override;
  void OnDone() override;

  server::CallContext& context_;
  const std::string path_;
  const ListenerConfig& listener_;
  std::shared_ptr<Call> self_;  // until OnDone
  grpc::ByteBuffer incoming_;
  grpc::ByteBuffer outgoing_;

  mutable std::mutex mutex_;
  OnRead on_read_;
  absl::AnyInvocable<void(bool) &&> on_written_;  // not null: a write is under way
  absl::AnyInvocable<void() &&> on_gone_;
  std::optional<grpc::Status> after_write_;
  bool finished_ = false;
  bool gone_ = false;
};

}  // namespace holdfast::agent
