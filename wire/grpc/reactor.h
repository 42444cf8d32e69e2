// Reactors are the objects through which a service reads, writes and finishes a gRPC call (Wire
// W1).
//
// They follow the contract of gRPC's callback API: each read and write completes exactly once,
// OnCancel is called at most once, and OnDone is called last and only after Finish. Holdfast has
// its own classes because gRPC offers no public way to drive its reactors from another transport.
//
// They are thread-safe, but allow only one read and one write at a time. No callback runs inside a
// Start method or Finish, so these are safe under a lock. They may already be called in the
// constructor.
#pragma once

#include <grpcpp/support/status.h>

#include <atomic>
#include <mutex>
#include <optional>
#include <utility>

namespace holdfast::server {

class ServerReactor {
 public:
  // Carries out what a reactor starts. The pointers have the message types of the call's method.
  class Operations {
   public:
    // Sends the response headers (gRPC's initial metadata).
    virtual void SendHead() = 0;
    virtual void Read(void* request) = 0;
    virtual void Write(const void* response) = 0;
    // `last_response` may be null.
    virtual void Finish(const void* last_response, grpc::Status status) = 0;

   protected:
    ~Operations() = default;
  };

  virtual ~ServerReactor() = default;

  // Sends the response headers without waiting for the first response. It has no callback.
  void StartSendInitialMetadata();
  void Finish(grpc::Status status) { FinishWith(nullptr, std::move(status)); }

  // `ok` is false if no request was read, because the client has sent its last one or the call has
  // ended.
  virtual void OnReadDone(bool /*ok*/) {}
  // `ok` is false if the call has ended, so that nothing more can be written.
  virtual void OnWriteDone(bool /*ok*/) {}
  // Called if the call is aborted, for example by the client or its deadline. The reactor must
  // still call Finish.
  virtual void OnCancel() {}
  // The call does not use the reactor afterwards, so a reactor may delete itself here.
  virtual void OnDone() = 0;

  // Attaches the reactor to its call, and passes on what it has started so far. The call's Binding
  // (binding.h) does this when the service's method has returned the reactor. Services do not call
  // it.
  void Bind(Operations* operations);

 protected:
  void ReadInto(void* request);
  void WriteFrom(const void* response);
  void FinishWith(const void* last_response, grpc::Status status);

 private:
  // The operations that were started before Bind.
  struct Backlog {
    bool send_head = false;
    void* read = nullptr;
    const void* write = nullptr;
    const void* last_response = nullptr;
    std::optional<grpc::Status> status;
  };

  // Returns the call's operations. If there are none yet, it calls `defer` and returns null.
  template <class Defer>
  Operations* BoundOr(const Defer& defer);

  std::atomic<Operations*> operations_ = nullptr;
  std::mutex mutex_;
  Backlog backlog_;
};

// Finishing with OK sends the response that the method was given.
class UnaryReactor : public ServerReactor {};

// A response must stay unchanged until its OnWriteDone, or until OnDone if it is the last.
template <class Response>
class WriteReactor : public ServerReactor {
 public:
  void StartWrite(const Response* response) { WriteFrom(response); }
  void StartWriteAndFinish(const Response* response, grpc::Status status) {
    FinishWith(response, std::move(status));
  }
};

template <class Request, class Response>
class BidiReactor : public WriteReactor<Response> {
 public:
  // Reads the next request into `*request`, which must stay valid until OnReadDone.
  void StartRead(Request* request) { this->ReadInto(request); }
};

// A reactor for a unary call that needs no callbacks. The call owns it.
class PlainReactor final : public UnaryReactor {
  void OnDone() override {}
};

}  // namespace holdfast::server
